kubernetes
manual 'Install the chart'
racks_are_zones
label() {
    KUBERNETES_SERVICE_HOST=10.0.0.254 KUBERNETES_SERVICE_PORT=6443 \
        synod node-label "$@" --service-account synod-0/volumes/account
}
prints 'node-a1 has no label shelf' label node-a1 shelf
prints 'cannot get Kubernetes node gone: .*404' label gone shelf
load cluster-hosts bootstrap.servers=synod:9092

manual 'Scale up'
healthy synod-4 5
racks_are_zones
kubectl exec synod-0 -- synod topic reassign orders --partition 0 --to 4,3,0 --wait
[[ $(cat synod-?/log | grep -c '^synod ready') == 5 ]]
prints 'conflict.*kubectl' helm upgrade synod deploy/helm/synod
prints 'replicas must be at least 3' helm upgrade synod deploy/helm/synod --set replicas=1

# The disruption budget allows one eviction at a time.
evict() {
    echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'$1'"}}' |
        kubectl create --raw /api/v1/namespaces/default/pods/$1/eviction -f -
}
evict_and_keep_down() { kill -STOP ${pid[node]} && evict $1 || ! kill -CONT ${pid[node]}; }
eventually evict_and_keep_down synod-3
prints 'disruption budget' evict synod-4
kill -CONT ${pid[node]}
eventually prints '^2$' grep -c '^synod ready' synod-3/log
healthy synod-0 5
flowing

# idled COUNT POD...
idled() {
    for pod in "${@:2}"; do eventually prints "^$1$" grep -c 'serves no clients' $pod/log; done
}
manual 'Scale down' 1
idled 1 synod-3 synod-4
flowing
manual 'Rolling restart and upgrade'
idled 2 synod-3 synod-4
healthy synod-0 3
flowing

# A decommissioned broker does not return with its claim, but does with a new one.
kubectl scale statefulset/synod --replicas=4
kubectl wait --for=delete pod/synod-4
kubectl scale statefulset/synod --replicas=5
idled 3 synod-4
healthy synod-0 3
manual 'Scale down' 2
helm upgrade synod deploy/helm/synod --set replicas=4 --force-conflicts >/dev/null
kubectl rollout status statefulset/synod
healthy synod-3 4

manual 'Replace a lost volume'
kubectl rollout status statefulset/synod
healthy synod-1 4
verify
