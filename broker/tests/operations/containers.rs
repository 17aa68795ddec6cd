//! A broker in a container or a systemd unit: volumes, key stores, probes and the console.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::security::site::Site;

/// `serve` starts a broker and sets `$ready` to its first line.
const PRELUDE: &str = r#"
    set -o pipefail; trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT
    trap 'echo "failed: $BASH_COMMAND"' ERR
    fails() { if "$@" 2>&1; then false; fi; }
    serve() {
        rm -f out; mkfifo out
        synod serve --peer-listen 127.0.0.1:0 "$@" > out &
        read -r ready < out
    }
    address() { grep -oP " $1=\K\S+" <<< "$ready"; }
    stop() { kill $!; wait $!; }
"#;

#[test]
fn probe_and_systemd_see_a_broker_with_tls_and_a_token_become_ready() {
    let site = Site::new();
    let broker = site.start("http.tls=true http.token_file=~password");
    let probe = format!("SYNOD_HTTP_LISTEN={} synod probe", broker.http());
    assert_eq!(site.run(&probe), "ready\n");
    let socket = UnixDatagram::bind(site.path("notify")).expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    site.run("mkfifo seen");
    let script = "NOTIFY_SOCKET=notify serve --listen 127.0.0.1:0 --http-listen 127.0.0.1:0
        SYNOD_HTTP_LISTEN=$(address http) synod probe; read -t 90 <> seen";
    std::thread::scope(|scope| {
        scope.spawn(|| site.run(&format!("{PRELUDE}{script}")));
        let mut message = [0; 512];
        while !message.starts_with(b"READY=1\nWATCHDOG=1\nSTATUS=running") {
            socket.recv(&mut message).expect("a message");
        }
        site.run("timeout 60 sh -c 'echo > seen'");
    });
}

#[test]
fn brokers_of_a_zookeeper_cluster_do_not_start_as_separate_clusters() {
    let script =
        "export SYNOD_KAFKA_ENVIRONMENT=true KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_LOG_DIRS=d
        export KAFKA_BROKER_ID=1
        fails synod config check | grep SYNOD_CLUSTER
        env -u KAFKA_ZOOKEEPER_CONNECT synod config check
        SYNOD_PEER_LISTEN=0.0.0.0:9192 SYNOD_CLUSTER=1@a:9192,2@b:9192,3@c:9192 synod config check
        mkdir d; touch d/meta; synod config check";
    Site::new().run(&format!("{PRELUDE}{script}"));
}

#[test]
#[ignore = "root: needs mount and network namespaces"]
fn container_uses_the_volume_and_opens_its_console_only_to_the_host() {
    let script = r#"
        ip link set lo up; ip link add va type veth peer name vb; ip link set va up; ip link set vb up
        ip address add 192.0.2.2/24 dev va; ip route add default via 192.0.2.1
        ip address add 192.0.2.1/32 dev vb
        mount -t tmpfs none /var/lib; mkdir -p volume /var/lib/{synod,kafka/data}
        mount --bind volume /var/lib/kafka/data
        export SYNOD_KAFKA_ENVIRONMENT=true SYNOD_CONSOLE_ANONYMOUS_CLIENTS=gateway
        serve
        curl -sf --interface 192.0.2.1 192.0.2.2:9644/api/v1/topics
        curl -s --interface 192.0.2.2 192.0.2.2:9644/api/v1/topics | grep 'is not in console.anon'
        stop; test -e volume/meta; mv volume/* /var/lib/synod
        fails synod serve | grep 'has data; move it to /var/lib/kafka/data'
        SYNOD_DATA_DIR=/var/lib/synod serve; test ! -e volume/meta"#;
    let site = Site::new();
    site.write("script", &format!("{PRELUDE}{script}"));
    site.run("unshare --mount --net bash -e script");
}

#[test]
#[ignore = "root: needs mount and network namespaces"]
fn container_with_an_unusable_volume_does_not_start() {
    let script = r#"
        mount -t tmpfs none /var/lib; mkdir -p volume /var/lib/{synod,kafka/data}
        mount --bind volume /var/lib/kafka/data
        export SYNOD_KAFKA_ENVIRONMENT=true
        touch volume/meta.properties
        fails timeout 60 synod serve | grep "the volume has Apache Kafka's data"
        rm volume/meta.properties; mount -o remount,bind,ro /var/lib/kafka/data
        fails timeout 60 synod serve | grep 'may not write to the volume'
        test -z "$(ls -A /var/lib/synod)""#;
    let site = Site::new();
    site.write("script", &format!("{PRELUDE}{script}"));
    site.run("unshare --mount --net bash -e script");
}

#[test]
#[ignore = "interop: needs Java's keytool"]
fn broker_and_client_use_jks_and_pkcs12_stores() {
    let script = r#"
        for name in node-1 alice; do
            openssl pkcs12 -export -in tls/*$name.pem -inkey tls/*$name.key -name key \
                -out $name.pkcs12 -passout 'pass:store #1'
            keytool -importkeystore -srckeystore $name.pkcs12 -srcstorepass 'store #1' -alias key \
                -destkeystore $name.jks -deststoretype jks -deststorepass 'store #1' -destkeypass of-key
        done
        echo of-key > key
        export SYNOD_KAFKA_ENVIRONMENT=true SYNOD_HTTP_LISTEN=127.0.0.1:0 KAFKA_LOG_DIRS=data \
            KAFKA_LISTENERS=SSL://127.0.0.1:0 KAFKA_SSL_CLIENT_AUTH=required \
            KAFKA_SSL_KEYSTORE_PASSWORD='store #1' KAFKA_SSL_KEY_PASSWORD=file:key \
            KAFKA_SSL_TRUSTSTORE_PASSWORD=of-trust
        for type in jks pkcs12; do
            keytool -importcert -noprompt -file tls/ca.pem -keystore ca.$type -storetype $type \
                -storepass of-trust
            export KAFKA_SSL_KEYSTORE_LOCATION=node-1.$type KAFKA_SSL_TRUSTSTORE_LOCATION=ca.$type
            serve
            printf '%s\n' security.protocol=SSL ssl.key.password=of-key \
                ssl.keystore.{location=alice.$type,'password=store #1'} \
                ssl.truststore.{location=ca.$type,password=of-trust} > client
            list="synod cluster connections -b $(address kafka) --command-config"
            $list client | grep CN=alice
            fails $list <(sed s/of-trust/other/ client) | grep 'password is missing or wrong'
            stop
            synod config check > shown; fails synod config import client >> shown
            fails grep 'of-trust\|store #1' shown
            printf '\377\377\377\377' | dd of=node-1.$type bs=1 seek=27 conv=notrunc
            fails synod serve --peer-listen 127.0.0.1:0 | grep "node-1.$type: .* corrupt"
        done"#;
    Site::new().run(&format!("{PRELUDE}{script}"));
}

#[test]
#[ignore = "interop: needs Java's keytool"]
fn suitable_key_of_a_store_is_used_and_a_jks_truststore_needs_no_password() {
    let script = r#"
        add() {
            openssl pkcs12 -export -in $3.pem -inkey $3.key -name $2 -out one -passout pass:secret
            keytool -importkeystore -srckeystore one -srcstorepass secret \
                -destkeystore $1 -deststoretype ${1#*.} -deststorepass secret
        }
        synod cert other --users bob
        add broker.jks a tls/ca; add broker.jks b tls/alice
        add broker.jks c tls/node-2; add broker.jks d tls/node-1
        add client.pkcs12 a other/bob; add client.pkcs12 b tls/alice
        keytool -importcert -noprompt -file tls/ca.pem -keystore ca.jks -storetype jks -storepass unused
        export SYNOD_KAFKA_ENVIRONMENT=true SYNOD_HTTP_LISTEN=127.0.0.1:0 KAFKA_LOG_DIRS=data \
            KAFKA_LISTENERS=SSL://127.0.0.1:0 KAFKA_SSL_CLIENT_AUTH=required \
            KAFKA_SSL_KEYSTORE_LOCATION=broker.jks KAFKA_SSL_KEYSTORE_PASSWORD=secret \
            KAFKA_SSL_TRUSTSTORE_LOCATION=ca.jks SYNOD_PEERS_TLS=require
        printf '%s\n' security.protocol=SSL ssl.truststore.location=ca.jks \
            ssl.keystore.{location=client.pkcs12,password=secret} > client
        list() { synod cluster connections -b $(address kafka) --command-config client; }
        serve; list | grep CN=alice; stop
        serve --set tls.key_alias=B; fails list | grep certificate; stop
        fails synod serve --peer-listen 127.0.0.1:0 --set tls.key_alias=e | grep 'usable keys'
        "#;
    Site::new().run(&format!("{PRELUDE}{script}"));
}
