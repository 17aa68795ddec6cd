# A secured cluster of the release in $previous, whose other ports are open, follows the changelog.
export SYNOD_OBJECT_STORE_URL=file://$PWD/store
eval "${page[0]}"
machines=(- a b c)
start() { serve "${machines[$1]}" "$2" serve -c synod.toml --node-id "$1"; }
for id in 1 2 3; do
    cp -a "mq$id/." "${machines[id]}"
    sed -i '/^peers.tls/d; /^http.token_file/d; $a acl.enabled = true\nkv.protocol = "SASL_SSL"' \
        "${machines[id]}/synod.toml"
    start $id "$previous"
done
ready a b c
synod profile set admin -b mq1:9093,mq2:9093,mq3:9093 --tls-ca tls/ca.pem --user admin \
    --password-file admin.txt
synod profile use admin
synod cluster health --wait=60
synod topic create orders
synod user create shop --new-password-file shop.txt
synod acl allow shop --producer --topic orders
synod access-key create shop >/dev/null
for ((number = 0; ; number++)); do
    echo $number
    [[ ! -e enough ]] || break
    sleep 0.01
done | tee sent | synod produce orders --user shop --password-file shop.txt &
producer=$!

# roll SED: changes each broker's file, and restarts it with the new binary.
roll() {
    for id in 1 2 3; do
        stop "${machines[id]}"
        sed -i "$1" "${machines[id]}/synod.toml"
        start $id synod
        ready "${machines[id]}"
        synod cluster health --wait=60
        synod backup create "backup-$((++backups))" --wait
    done
}
prints 'set: open_ports = "peer"$' on a synod config check -c synod.toml
roll '$a open_ports = "peer,http,sqs,registry"'
serves mq1:9644 /metrics
synod cluster upgrade --yes
roll '$a peers.tls = "accept"'
roll 's/"accept"/"dial"/'
roll 's/"dial"/"require"/; /^open_ports/d'

touch enough
wait $producer
synod consume orders --exit | cmp - sent
for number in 1 2 3; do synod backup verify backup-$number; done
closed a b c
