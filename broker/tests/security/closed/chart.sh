# The containers of the chart in `manifests`, as three pods.
domain=synod-brokers.default.svc.cluster.local
names 10.0.0.1=synod-0.$domain 10.0.0.2=synod-1.$domain 10.0.0.3=synod-2.$domain
synod cert tls --nodes 0,1,2 --hosts "*.$domain"
echo sesame >password
machines=(a b c)
for id in 0 1 2; do
    machine=${machines[id]}
    mkdir "$machine"/{admin,external}
    ln -s ../tls "$machine/tls"
    ln -s ../tls "$machine/peers"
    cp password "$machine/admin"
    sed -n "s/.*address-of-broker-$id.toml: //p" <<<"$manifests" \
        >"$machine/external/address-of-broker-$id.toml"
    pod=$(sed "s/\$(POD_INDEX)/$id/g; s/\$(POD_NAME)/synod-$id/g; s#/etc/synod/##; s#/var/lib/synod/##" \
        <<<"$manifests")
    on "$machine" synod user create admin $(sed -n 's/.*args: \[\(--data-dir.*\), \(.*\)\]/\1 \2/p' <<<"$pod")
    mapfile -t args < <(sed -n 's/^ *- "\?\(--[^"]*\)"\?$/\1/p' <<<"$pod")
    serve "$machine" synod serve "${args[@]}"
done
ready a b c
synod cluster health --wait=60 -b "synod-0.$domain:9092" --tls-ca tls/ca.pem --user admin \
    --password-file password
closed a b c
[[ $tried == *'9092 9094'* ]]
