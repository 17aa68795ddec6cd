# Kubernetes on the network of machines.sh: the real API server, controllers and scheduler, with
# Synod as their etcd, and node.py for the rest. Needs $repository and $tests.
ln -s "$repository/deploy" .
export KUBECONFIG=$PWD/kubeconfig
set -E
trap 'echo "${BASH_SOURCE##*/}:$LINENO failed: $BASH_COMMAND" >&2' ERR

# start NAME COMMAND...: like `serve`, but on the switch itself.
start() {
    mkdir "$1"
    "${@:2}" &>"$1/log" &
    pid[$1]=$!
}

# eventually COMMAND...
eventually() {
    local deadline=$((SECONDS + 90))
    until "$@" &>eventually.out; do
        ((SECONDS < deadline)) || { cat eventually.out; echo "never succeeded: $*"; exit 1; }
        sleep 0.2
    done
}

# prints PATTERN COMMAND...: the command prints a matching line, whatever its exit code.
prints() {
    local output
    output=$("${@:2}" 2>&1) || true
    grep -Eq -- "$1" <<<"$output" || { echo "$output"; return 1; }
}

# Without a kubelet, the API server cannot execute commands in a pod.
kubectl() {
    case "$1 $2" in
    'exec -i') sh "$3/run" "${@:5}" ;;
    exec*) sh "$2/run" "${@:4}" </dev/null ;;
    'rollout status') command kubectl "$@" --timeout=90s ;;
    *) command kubectl "$@" ;;
    esac
}

# manual HEADING [N]: runs the first, or the Nth, block of commands under this heading.
manual() {
    local block
    block=$(awk -v heading="## $1" -v wanted="${2:-1}" '
        /^## / { inside = $0 == heading }
        /^```$/ { printing = 0 }
        printing
        inside && /^```sh$/ { printing = ++count == wanted }' "$repository/docs/kubernetes.md")
    echo "$SECONDS s: $*"
    [[ $block ]]
    eval "$block"
}

# load HOSTS SETTING...: starts load.py on machine e, with this file as its /etc/hosts.
load() {
    serve e unshare --mount sh -c 'mount --bind "$0" /etc/hosts && exec "$@"' "$PWD/$1" \
        python3 "$tests/load.py" "${@:2}"
    says e '^written'
    flowing
}

# The load reads back records that it has not written yet, from every partition.
flowing() {
    local written
    written=$(awk '/^written/ { count = $2 } END { print count }' e/log)
    eventually awk "/^written/ && \$4 > $written { found = 1 } END { exit !found }" e/log
}

# Every record was read once and in order, and no container has exited on its own.
verify() {
    flowing
    stop e
    echo "$SECONDS s: $(grep ^verified e/log)"
    diff /dev/null exits
}

healthy() { prints "healthy: $2 brokers" kubectl exec "$1" -- synod cluster health --wait=60; }

# Each broker's rack is the zone of its node, and all three zones have a broker.
racks_are_zones() {
    kubectl get pods -l app.kubernetes.io/instance=synod --no-headers \
        -o 'custom-columns=:.metadata.name,:.spec.nodeName' |
        sed -E 's/synod-([0-9]) +node-(.).*/\1 zone-\2/' >zones
    kubectl exec synod-0 -- synod cluster brokers |
        sed -En 's/^([0-9]).* (zone-.) .*/\1 \2/p' | diff zones -
    [[ $(cut -d' ' -f2 zones | sort -u | wc -l) == 3 ]]
}

# kubernetes FLAG...: starts it all, with these flags for the API server.
kubernetes() {
    ip link set lo up
    # Otherwise the MAC address of the Services would change as pods come and go.
    ip link set switch address 02:00:00:00:00:01
    ip address add 10.0.0.254/24 dev switch
    touch exits cluster-hosts
    synod cert pki --hosts 10.0.0.254 >/dev/null
    echo admin,admin,1,system:masters >pki/tokens.csv
    cat >kubeconfig <<END
{apiVersion: v1, kind: Config, current-context: test,
 clusters: [{name: test,
             cluster: {server: "https://10.0.0.254:6443", certificate-authority: pki/ca.pem}}],
 users: [{name: test, user: {token: admin}}],
 contexts: [{name: test, context: {cluster: test, user: test}}]}
END
    chmod 600 kubeconfig
    start etcd synod serve --data-dir etcd/data --kv-listen 127.0.0.1:2379 --shards 1 \
        --set kv.watch_progress_interval=5s
    ready etcd
    start apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 \
        --bind-address=10.0.0.254 --advertise-address=10.0.0.254 --endpoint-reconciler-type=none \
        --tls-cert-file=pki/node-1.pem --tls-private-key-file=pki/node-1.key \
        --token-auth-file=pki/tokens.csv --authorization-mode=RBAC \
        --service-cluster-ip-range=10.0.0.128/26 --service-account-issuer=test \
        --service-account-key-file=pki/node-1.pem \
        --service-account-signing-key-file=pki/node-1.key \
        --disable-admission-plugins=TaintNodesByCondition "$@"
    eventually curl -sS --fail --cacert pki/ca.pem --oauth2-bearer admin \
        https://10.0.0.254:6443/{readyz,api/v1/namespaces/default} --fail-early
    local common=(--kubeconfig=kubeconfig --leader-elect=false --secure-port=0) node
    start scheduler kube-scheduler "${common[@]}"
    start controllers kube-controller-manager "${common[@]}" --root-ca-file=pki/ca.pem \
        --controllers=statefulset,endpointslice,disruption,root-ca-cert-publisher \
        --controllers=persistentvolume-binder,pvc-protection
    kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
    for node in a1 a2 a3 b1 b2 c1; do
        cat <<END
---
apiVersion: v1
kind: Node
metadata:
  name: node-$node
  labels: {kubernetes.io/hostname: node-$node, topology.kubernetes.io/zone: zone-${node::1}}
status: {allocatable: {cpu: 64, memory: 256Gi, pods: 10}}
END
    done | kubectl create --validate=false -f - >/dev/null
    eventually kubectl get configmap kube-root-ca.crt
    start node python3 "$tests/node.py"
}
