# The cluster of docs/secured-service.md, whose blocks are in the array `page`.
export SYNOD_OBJECT_STORE_URL=file://$PWD/store
eval "${page[0]//mq1,mq2,mq3/mq1,mq2,mq3,mq4}"
machines=(- a b c)
for id in 1 2 3; do
    cp -a "mq$id/." "${machines[id]}"
    serve "${machines[id]}" $(sed -n "s/# on mq$id//p" <<<"${page[1]}")
done
eval "${page[2]}"
eval "${page[3]//curl /curl -sSf }" >used
grep -q 'Your apples are on their way' used
grep -q 'synod_topic.*orders' used
[[ $(cat [abc]/log) != *'audit: denied'* ]]
prints 'changes: 0' synod apply service.toml --dry-run --profile admin
eval "${page[4]}" &>rejected
[[ $(grep -c '^rejected$\|^denied$' rejected) == 2 ]]
grep 'User:shop lacks the permission Read on topic orders' rejected
closed a b c

# new_broker SED: empties machine d, and gives it the page's file without `cluster`.
synod cert tls --nodes 4 --hosts mq4
new_broker() {
    rm -rf d/*
    cp metrics.txt tls/ca.pem d
    cp tls/node-4.pem d/node.pem
    cp tls/node-4.key d/node.key
    configure "$1"
}
configure() {
    sed '/^cluster/c advertised.listeners = "SASL_SSL://mq4:9093"' synod.toml | sed "$1" >d/synod.toml
}
serve_new() { serve d synod serve -c synod.toml --node-id 4 --peer-listen mq4:9192 "$@"; }
as() { synod "${@:2}" --profile "$1" -b mq4:9093; }
enforces() {
    prints 'User:shop lacks the permission Read' as shop consume orders --exit
    prints apples as admin consume orders --exit
}
exits_with() {
    ! wait "${pid[d]}" || return 1
    grep -- "$1" d/log
    ! grep '^synod ready' d/log
}
plain='/^acl/d; s/SASL_SSL/PLAINTEXT/'

# A restore, without the settings for ACLs.
synod backup create monday --wait --profile admin
new_broker "$plain"
serve_new --restore monday --set object_store.access=read-only
exits_with 'listener PLAINTEXT .* unlike the listeners of this cluster'
new_broker '/^acl/d'
serve_new --restore monday --set object_store.access=read-only
ready d
enforces
closed d
stop d

# A promotion.
mirror() {
    new_broker "$1"
    printf '%s\n' security.protocol=SASL_SSL ssl.ca.location=ca.pem sasl.mechanism=PLAIN \
        sasl.username=admin "sasl.password=$(<admin.txt)" >d/source
    for name in admin shop; do
        synod user create $name --data-dir d/synod-data --new-password-file $name.txt
    done
    serve_new --set mirror_credentials_dir=. --set object_store.url=
    ready d
}
create=(mirror create old --source mq1:9093 --credentials source)
mirror '/^acl/d'
prints 'this cluster does not; .* --skip-acls' as admin "${create[@]}"
[[ $(as admin mirror status -J 2>&1) != *'"old"'* ]]
stop d
mirror ''
as admin "${create[@]}"
as admin mirror status old --wait
as admin mirror promote old --yes
enforces
closed d
stop d

# A join, without the settings for ACLs.
new_broker "$plain"
serve_new --join 1@mq1:9192
exits_with 'To permit this on purpose, set: open_ports = "PLAINTEXT'
configure '/^acl/d'
serve_new --join 1@mq1:9192
ready d
enforces
prints 'lacks the permission Alter' as shop user create guest --new-password-file shop.txt
closed d
