//! A real Kubernetes API server with Synod as its etcd.

use synod_broker::local_cluster::port::Port;

use super::{start, transcript};
use crate::interop::install;
use crate::security::site::Site;

/// `apiserver` starts it and waits until it is ready; `api PATH [CURL OPTIONS]` calls it.
const FUNCTIONS: &str = r#"
    echo 'token,admin,1,system:masters' >tokens.csv
    api() {
        curl -sS --fail --max-time 60 --noproxy '*' --insecure -H 'Authorization: Bearer token' \
            -H 'Content-Type: application/json' "https://127.0.0.1:$port$1" "${@:2}"
    }
    apiserver() {
        "$binary" --etcd-servers=http://$ETCDCTL_ENDPOINTS --cert-dir=. --token-auth-file=tokens.csv \
            --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port=$port \
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 \
            --service-account-issuer=test --service-account-key-file=tls/alice.pem \
            --service-account-signing-key-file=tls/alice.key 2>log &
        SECONDS=0
        until api /readyz 2>/dev/null && api /api/v1/namespaces/default -o /dev/null; do
            if ((SECONDS > 120)) || ! kill -0 $!; then tail -n 40 log; return 1; fi
            sleep 0.2
        done
    }
    secrets=/api/v1/namespaces/default/secrets
"#;

const SCRIPT: &str = r#"
    apiserver
    data=$(head -c 1000000 /dev/zero | base64 -w0)
    for name in $(seq 70); do
        echo '{"metadata": {"name": "s'$name'"}, "data": {"k": "'$data'"}}' |
            api $secrets -d @- -o /dev/null
    done
    kill -9 $!; wait $! || true

    apiserver
    names() { api "$1" -H 'Accept: application/json;as=Table;g=meta.k8s.io;v=v1' >table; }
    names "$secrets?resourceVersion=0"
    echo cached $(grep -o '"Opaque"' table | wc -l)   # cached 70
    version=$(grep -o '"resourceVersion": *"[0-9]*' table | sed -n '1s/.*"//p')
    api $secrets/s70 -X DELETE -o /dev/null
    api "$secrets?watch=1&timeoutSeconds=1&resourceVersion=$version" | cut -c1-17   # {"type":"DELETED"
    names $secrets
    echo listed $(grep -o '"Opaque"' table | wc -l)   # listed 69"#;

#[test]
#[ignore = "long: needs kube-apiserver and curl"]
fn kube_apiserver_restarts_with_more_than_64_mib_of_secrets() {
    let binary = install::kubernetes().join("kube-apiserver");
    let (broker, _) = start(&["--set=kv.watch_progress_interval=5s"]);
    let port = Port::reserve().expect("a free port");
    let variables = format!("binary='{}' port={}", binary.display(), port.address().port());
    transcript(&Site::new(), &broker, &[&variables, FUNCTIONS, SCRIPT].concat());
}
