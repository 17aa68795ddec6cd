use std::time::Duration;

use super::{Import, Status};
use crate::config::{Config, Layers, Loaded, PeerTls, show_json};

/// The settings of the `server.properties` that Kafka 4 ships.
const SHIPPED: &str = include_str!("../../../tests/fixtures/kafka/server.properties");

/// What Testcontainers' `org.testcontainers.kafka.KafkaContainer` sets.
const TESTCONTAINERS: &str = include_str!("../../../tests/fixtures/kafka/testcontainers.env");

fn import(text: &str) -> Import {
    Import::new("server.properties", text.as_bytes()).unwrap()
}

fn file(text: &str) -> Layers {
    Layers { file: Some(("synod.toml".into(), text.into())), ..Layers::default() }
}

fn imported(text: &str) -> Config {
    let import = import(text);
    assert!(import.is_complete(), "{import:?}");
    load(&file(&import.to_toml())).config
}

fn pairs(text: &str) -> Vec<(String, String)> {
    let pairs = text.split_whitespace().map(|it| it.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

fn image(variables: &str) -> Layers {
    Layers { env: pairs(&format!("SYNOD_KAFKA_ENVIRONMENT=true {variables}")), ..Layers::default() }
}

fn set(settings: &str) -> Layers {
    let flags = pairs(settings).into_iter().map(|(key, value)| ("--set".into(), key, value));
    Layers { flags: flags.collect(), ..Layers::default() }
}

fn load(layers: &Layers) -> Loaded {
    layers.load().unwrap_or_else(|error| panic!("{error}"))
}

fn error(layers: &Layers) -> String {
    layers.load().expect_err("a problem").to_string()
}

fn listeners(config: &Config) -> String {
    let describe = |it: crate::config::ListenerConfig| {
        let advertised = it.advertise.map_or(String::new(), |it| format!(">{it}"));
        format!("{}/{}/{}{advertised}", it.name, it.protocol, it.address)
    };
    config.client_listeners().into_iter().map(describe).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_shipped_file_becomes_a_single_broker_without_warnings() {
    let outcomes = import(SHIPPED).outcomes;
    assert_eq!(outcomes.len(), 24);
    for it in outcomes {
        assert!(matches!(it.status, Status::Translated | Status::NotNeeded), "{it:?}");
        assert_ne!(it.settings.is_empty(), it.note.is_empty(), "{it:?}");
    }
    let config = imported(SHIPPED);
    assert_eq!(listeners(&config), "PLAINTEXT/PLAINTEXT/0.0.0.0:9092>localhost:9092");
    assert_eq!(config.peer_listen.to_string(), "0.0.0.0:9093");
    assert_eq!((config.cluster, config.join), (None, None));
    assert_eq!(config.data_dir.to_str(), Some("/tmp/kraft-combined-logs"));
    assert_eq!(config.topic_defaults["retention.ms"], "604800000");
    assert!(!config.topic_defaults.contains_key("retention.bytes"));
    assert_eq!(config.storage.retention_check_interval, Duration::from_secs(300));
}

#[test]
fn every_setting_in_the_table_takes_a_value_in_kafkas_unit() {
    let rows = super::describe_kafka_keys().into_iter();
    let mut count = 0;
    for (keys, setting) in rows.filter_map(|row| Some((row.0, row.1?))) {
        let unit = keys[0].rsplit('.').next().unwrap();
        let (value, own, topic) = match unit {
            "ms" => ("120000", "2m", "120000"),
            "minutes" => ("120", "2h", "7200000"),
            "hours" => ("2", "2h", "7200000"),
            "bytes" if keys[0] != "offset.metadata.max.bytes" => {
                ("209715200", "200MiB", "209715200")
            }
            _ => continue,
        };
        let json = show_json(&load(&set(&format!("{}={value}", keys[0]))));
        let expected = if setting.contains("_defaults.") { topic } else { own };
        assert_eq!(json[&setting]["value"], expected, "{keys:?}");
        count += 1;
    }
    assert!(count > 20, "{count}");
}

#[test]
fn retention_follows_kafkas_precedence_in_every_source() {
    for (settings, expected) in [
        ("log.retention.hours=1", "3600000"),
        ("log.retention.minutes=2 log.retention.hours=1", "120000"),
        ("log.retention.hours=1 log.retention.ms=5 log.retention.minutes=2", "5"),
        ("log.retention.hours=-1", "-1"),
        ("log.retention.minutes=-7", "-1"),
        ("log.retention.ms=-1 log.retention.hours=1", "-1"),
        ("log.retention.hours=2147483647", "7730941129200000"),
    ] {
        let lines = settings.replace(' ', "\n");
        let variables = settings.replace("log.", "KAFKA_LOG.").replace('.', "_").to_uppercase();
        let ours = variables.replace("KAFKA_", "SYNOD_");
        let layers = [set(settings), file(&lines), image(&variables), image(&ours)];
        for config in layers.iter().map(|it| load(it).config).chain([imported(&lines)]) {
            assert_eq!(config.topic_defaults["retention.ms"], expected, "{settings}");
        }
    }
    let both = load(&set("topic_defaults.retention.ms=9 log.retention.ms=5")).config;
    assert_eq!(both.topic_defaults["retention.ms"], "9");
}

#[test]
fn what_would_open_the_broker_or_delete_records_earlier_keeps_it_from_starting() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let users =
        format!("listener.name.a.plain.sasl.jaas.config={plain} required user_a=\"s3cr3t\";");
    for line in [
        &users,
        "authorizer.class.name=com.acme.Ranger",
        "sasl.enabled.mechanisms=PLAIN,GSSAPI",
        "sasl.enabled.mechanisms=AWS_MSK_IAM",
        "ssl.truststore.certificates=s3cr3t",
        "ssl.keystore.key=s3cr3t",
        "ssl.enabled.protocols=TLSv1.3",
        "ssl.cipher.suites=TLS_AES_256_GCM_SHA384",
        "ssl.client.auth=yes",
        "ssl.client.auht=required",
        "principal.builder.class=com.acme.Builder",
        "create.topic.policy.class.name=com.acme.Policy",
        "confluent.authorizer.access.rule.providers=CONFLUENT",
        "ldap.java.naming.security.credentials=s3cr3t",
        "max.connections.per.ip.overrides=10.0.0.7:0",
        "log.cleaner.enable=false",
        "log.retention.hours=0",
        "log.retention.hours=",
        "log.retention.hours=8760 # a year",
        "log.retention.hours=8,760",
        "log.retention.ms=${env:RETENTION}",
        "log.retention.bytes=1\\\nssl.key.password=s3cr3t",
        "offsets.retention.minutes=2147483648",
        "listeners=SSL://:9093,PLAINTEXT",
        "listeners=CONTROLLER://:9093",
        "log.dirs=\"/data\"",
        "process.roles=brokers",
        "controller.quorum.bootstrap.servers=a:9093,b:9093,c:9093",
    ] {
        let (key, value) = line.split_once('=').unwrap();
        let import = import(line);
        assert_eq!(import.outcomes[0].status, Status::Unresolved, "{line}");
        assert!(!import.is_complete());
        let mut variables = image("");
        variables
            .env
            .push((format!("KAFKA_{}", key.replace('.', "_").to_uppercase()), value.into()));
        for text in [error(&file(&import.to_toml())), error(&variables)] {
            assert!(text.contains(&format!("Kafka's {key}: ")), "{text}");
            assert!(!text.contains("s3cr3t"), "{text}");
        }
        assert!(!format!("{import:?}").contains("s3cr3t"), "{line}");
    }
}

#[test]
fn a_secured_cluster_stays_secured() {
    let secured = "node.id=2
        process.roles=broker,controller
        controller.quorum.voters=1@a:9093, 2@b:9093, 3@c:9093
        controller.listener.names=KRAFT
        listeners=OUTSIDE://:9092,KRAFT://:9093
        listener.security.protocol.map=OUTSIDE:SASL_SSL,KRAFT:SSL
        listener.name.kraft.ssl.client.auth=required
        listener.name.outside.sasl.enabled.mechanisms=SCRAM-SHA-512
        listener.name.outside.scram-sha-512.sasl.jaas.config=\\
            org.apache.kafka.common.security.scram.ScramLoginModule required password=\"s3cr3t\";
        listener.name.outside.scram-sha-512.connections.max.reauth.ms=60000
        ssl.keystore.type=PEM
        ssl.keystore.location=/etc/keystore
        ssl.truststore.location=/etc/ca.crt
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:admin;User:CN=b";
    assert!(!import(secured).to_toml().contains("s3cr3t"));
    let config = imported(secured);
    assert_eq!(listeners(&config), "OUTSIDE/SASL_SSL/0.0.0.0:9092");
    assert_eq!(config.listeners[0].sasl.mechanisms.len(), 1);
    assert_eq!(config.listeners[0].sasl.session_lifetime, Duration::from_secs(60));
    assert_eq!((config.peers.tls, config.voter_count()), (PeerTls::Require, 3));
    assert!(config.acl.enabled && config.acl.super_users.len() == 2);

    let replication = secured.replace("KRAFT:SSL", "KRAFT:PLAINTEXT");
    let open = import(&replication);
    assert!(!open.is_complete());
    assert!(open.problems[0].to_string().ends_with(r#"open_ports = "peer""#), "{open:?}");
    let permitted = file(&format!("open_ports = 'peer'\n{}", open.to_toml()));
    assert_eq!(load(&permitted).config.peers.tls, PeerTls::Off);
    for key in ["inter.broker.listener.name=OUTSIDE", "security.inter.broker.protocol=SASL_SSL"] {
        assert_eq!(imported(&format!("{replication}\n{key}")).peers.tls, PeerTls::Require);
    }
    let alone = imported(&secured.replace("1@a:9093, 2@b:9093, 3@c:9093", "2@b:9093"));
    assert_eq!(
        (alone.peers.tls, &*alone.peer_listen.to_string()),
        (PeerTls::Off, "127.0.0.1:9093")
    );

    let misnamed = import(&secured.replace("names=KRAFT", "names=KRAFTS"));
    assert_eq!(misnamed.outcomes[3].status, Status::Unresolved, "KRAFT must not serve clients");

    let incomplete = import(&secured.replace("ssl.keystore.location", "#"));
    assert!(!incomplete.is_complete());
    assert!(incomplete.problems.iter().any(|it| it.to_string().starts_with("server.properties:5")));
}

#[test]
fn a_dedicated_controller_is_drained_and_a_plain_broker_joins() {
    let quorum = "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=c:9093";
    let controller = imported(&format!(
        "{quorum}\nprocess.roles=controller\nlisteners=CONTROLLER://:9093
         advertised.listeners=CONTROLLER://c:9093"
    ));
    assert!(controller.start_drained);
    assert_eq!(listeners(&controller), "CONTROLLER/PLAINTEXT/127.0.0.1:0");
    assert!(controller.topic_defaults.is_empty(), "it follows the cluster's policy");
    assert_eq!(controller.peer_advertise.unwrap().to_string(), "c:9093");

    let broker = format!("{quorum}\nprocess.roles=broker\nlisteners=PLAINTEXT://b:9092");
    let config = imported(&broker);
    assert_eq!(listeners(&config), "PLAINTEXT/PLAINTEXT/b:9092>b:9092");
    assert_eq!(config.join.unwrap().to_string(), "c:9093");
    let config = imported(&format!("{broker}\ncontroller.quorum.voters=1@x:1,2@y:1"));
    assert_eq!((config.seeds().count(), &config.cluster, config.start_drained), (2, &None, false));
}

#[test]
fn a_file_from_the_zookeeper_era_keeps_its_addresses() {
    let old = "broker.id=0\nhost.name=10.0.0.1\nport=9093\nadvertised.host.name=mq1
               log.dir=/a\nlog.dirs=/b,/c\nmax.connections=2147483647
               socket.request.max.bytes=536870912";
    let config = imported(old);
    assert_eq!(listeners(&config), "PLAINTEXT/PLAINTEXT/10.0.0.1:9093>mq1:9093");
    assert_eq!((config.node_id, config.data_dir.to_str()), (0, Some("/b")));
    assert_eq!(config.limits.connections, Config::default().limits.connections);
    assert_eq!(config.limits.in_flight_size.0, 512 << 20);
}

#[test]
fn zookeeper_file_is_unresolved_unless_it_names_the_other_brokers() {
    let file = "broker.id=1\nzookeeper.connect=z:2181";
    let alone = import(file);
    assert!(!alone.is_complete() && alone.to_toml().contains("unresolved.\"zookeeper.connect\""));
    let migrating = import(&format!("{file}\ncontroller.quorum.voters=1@a:9093,2@b:9093,3@c:9093"));
    assert!(migrating.is_complete(), "{migrating:?}");
}

#[test]
fn a_file_gives_the_same_result_however_it_was_saved() {
    let text = format!("{SHIPPED}super.users=User:zoë\n");
    let expected = import(&text).to_toml();
    let rewritten = [
        text.replace('\n', "\r\n"),
        text.replace('\n', "\r"),
        text.replace('\n', " \t\n\n  ! a comment \\\n  "),
        text.replace('=', " : "),
        text.replace('=', "\t"),
        text.replace("=PLAINTEXT", "=\\\n    PLAINTEXT").replace("log.dirs", "log.\\ \n dirs"),
        text.replace(':', "\\:").replace('ë', "\\u00eb"),
        format!("\u{feff}log.retention.hours=1\n\u{feff}{text}"),
    ];
    let mut files = rewritten.map(String::into_bytes).to_vec();
    files.push(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect());
    for file in files {
        assert_eq!(Import::new("f", &file).unwrap().to_toml(), expected, "{}", file.escape_ascii());
    }
    let twice = import("num.partitions=1\n\nnum.partitions=2");
    assert_eq!(twice.outcomes[0].note, "server.properties:3 sets the key again");
    for (content, start) in [
        (&b"node.id=1\r\npassword=\"s3cr3t\";"[..], "f:2: "),
        (b"node.id=1\n\nMIIEvQ+s3cr3t", "f:3: "),
        (b"log.retention\xe2\x80\x8b.hours=1", "f:1: "),
        (b"# nothing", "f: the file has no settings"),
        (b"n\0o\0d\0e\0", "f: not a text file"),
    ] {
        let error = Import::new("f", content).unwrap_err();
        assert!(error.starts_with(start) && !error.contains("s3cr3t"), "{error}");
    }
}

#[test]
fn a_kafka_key_without_effect_is_an_error_that_names_its_counterpart() {
    for (setting, words) in [
        ("num.io.threads=8", "shards"),
        ("controller.listener.names=C", "peer_listen"),
        ("zookeeper.connect=z:2181", "cluster or join"),
        ("log.retention.hour=1", "did you mean \"log.retention.hours\"?"),
        ("log.retention.days=1", "lists all settings"),
        ("retention.hours=1", "lists all settings"),
    ] {
        for text in
            [error(&set(setting)), error(&file(&format!("{}'", setting.replace('=', "='"))))]
        {
            assert!(text.contains(words), "{text}");
        }
    }
    assert!(error(&file(SHIPPED)).ends_with("convert it: synod config import synod.toml"));
    assert!(!error(&file("listeners = 'PLAINTEXT://a:1\nshards = 2")).contains("import"));
}

#[test]
fn testcontainers_variables_apply_without_warnings() {
    let others = "KAFKA_HEAP_OPTS=-Xmx1G KAFKA_OPTS=-ea KAFKA_JMX_PORT=1 SYNOD_VERSION=1 \
                  KAFKA_SERVICE_HOST=10.0.0.1 KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_PORT_9092_TCP_PORT=1";
    let Loaded { config, warnings, .. } = load(&image(&format!("{TESTCONTAINERS} {others}")));
    assert_eq!(warnings, [""; 0]);
    assert_eq!(
        listeners(&config),
        "PLAINTEXT/PLAINTEXT/0.0.0.0:9092>localhost:9092 BROKER/PLAINTEXT/0.0.0.0:9093>localhost:9093"
    );
    assert_eq!(config.peer_listen.to_string(), "0.0.0.0:9094");
    assert_eq!(config.groups.initial_rebalance_delay, Duration::ZERO);
}

#[test]
fn kafkas_variables_win_over_container_defaults_and_the_file_but_not_over_ours() {
    let config = load(&image("")).config;
    assert_eq!(listeners(&config), "PLAINTEXT/PLAINTEXT/0.0.0.0:9092");
    assert_eq!(config.http_listen.to_string(), "0.0.0.0:9644");
    assert_eq!(config.data_dir.to_str(), Some("/var/lib/synod"));

    let kafkas = "KAFKA_LOG_DIRS=/kafka KAFKA_CFG_LISTENERS=PLAINTEXT://:1";
    let with_file = |variables: &str| {
        let config =
            load(&Layers { env: image(variables).env, ..file("data_dir = '/file'") }).config;
        format!("{} {}", config.data_dir.display(), listeners(&config))
    };
    assert_eq!(with_file(""), "/file PLAINTEXT/PLAINTEXT/0.0.0.0:9092");
    assert_eq!(with_file(kafkas), "/kafka PLAINTEXT/PLAINTEXT/0.0.0.0:1");
    let ours = format!("{kafkas} SYNOD_DATA_DIR=/ours SYNOD_LISTEN=a:2");
    assert_eq!(with_file(&ours), "/ours PLAINTEXT/PLAINTEXT/a:2");
    let ours = format!("{kafkas} SYNOD_LISTENERS=SASL_PLAINTEXT://a:3");
    assert_eq!(with_file(&ours), "/kafka SASL_PLAINTEXT/SASL_PLAINTEXT/a:3");
    let broker = image("KAFKA_PROCESS_ROLES=broker").env;
    let replicated = Layers { env: broker, ..file("default_replication_factor = 3") };
    assert_eq!(load(&replicated).config.default_replication_factor, 3);
    let advertised = with_file("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://mq1:4");
    assert_eq!(advertised, "/file PLAINTEXT/PLAINTEXT/0.0.0.0:4>mq1:4");
}

#[test]
fn underscores_in_a_variable_are_read_as_in_kafkas_image() {
    let loaded = load(&image(
        "KAFKA_LISTENERS=A_B://:1,C-D://:2 KAFKA_NUM_PARTITON=3
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A_B:SASL_PLAINTEXT,C-D:SASL_PLAINTEXT
         KAFKA_LISTENER_NAME_A__B_SASL_ENABLED_MECHANISMS=PLAIN
         KAFKA_LISTENER_NAME_C___D_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256
         KAFKA_OPTS=-Djava.security.auth.login.config=/jaas.conf",
    ));
    let counts: Vec<_> =
        loaded.config.listeners.iter().map(|it| it.sasl.mechanisms.len()).collect();
    assert_eq!(counts, [1, 2]);
    let [unknown, jaas] = &loaded.warnings[..] else { panic!("{:?}", loaded.warnings) };
    assert!(unknown.contains("KAFKA_NUM_PARTITON") && jaas.contains("synod user create"));
}

#[test]
fn outside_the_image_only_broker_variables_give_a_warning() {
    let others = "KAFKA_SERVICE_HOST=10.0.0.1 KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_HEAP_OPTS=-Xmx1G
        KAFKA_BOOTSTRAP_SERVERS=a:1 KAFKA_BROKERS=a:1 KAFKA_TOPIC=t KAFKA_SASL_JAAS_CONFIG=x
        KAFKA_SSL_TRUSTSTORE_LOCATION=t.jks KAFKA_COMPRESSION_TYPE=lz4 KAFKA_GROUP_ID=g
        KAFKA_ZOOKEEPER_SERVICE_HOST=10.0.0.2 KAFKA_ZOOKEEPER_SERVICE_PORT=2181";
    let outside = |variables: &str| load(&Layers { env: pairs(variables), ..Layers::default() });
    assert_eq!(outside(others).warnings, [""; 0]);
    let loaded = outside(&format!("{others} KAFKA_NODE_ID=7 KAFKA_LOG_RETENTION_HOURS=x"));
    assert_eq!(loaded.config, Config::default());
    let [warning] = &loaded.warnings[..] else { panic!("{:?}", loaded.warnings) };
    assert!(warning.contains("(KAFKA_LOG_RETENTION_HOURS, KAFKA_NODE_ID)"), "{warning}");
}

#[test]
fn both_ends_of_kafkas_ranges_are_accepted() {
    let int_max = i64::from(i32::MAX);
    for (key, least, greatest) in [
        ("log.retention.check.interval.ms", 1, i64::MAX),
        ("offsets.retention.check.interval.ms", 1, i64::MAX),
        ("offsets.retention.minutes", 1, int_max),
        ("offset.metadata.max.bytes", 0, int_max),
        ("producer.id.expiration.ms", 1, int_max),
        ("transactional.id.expiration.ms", 1, int_max),
        ("transaction.max.timeout.ms", 1, int_max),
        ("group.initial.rebalance.delay.ms", 0, int_max),
        // Each of these two is bounded by the other's default.
        ("group.min.session.timeout.ms", 0, 1_800_000),
        ("group.max.session.timeout.ms", 6000, int_max),
        ("connections.max.idle.ms", -1, i64::MAX),
        ("max.connections", 1, int_max - 1),
        ("max.connections.per.ip", 1, int_max - 1),
        ("socket.request.max.bytes", 1, int_max),
        ("queued.max.request.bytes", 0, i64::MAX),
        ("fetch.max.bytes", 1024, int_max),
    ] {
        for value in [least, greatest] {
            let config = imported(&format!("{key}={value}"));
            synod_cluster::kafka_config::StaticConfigs::new(&config).expect(key);
            load(&image(&format!("KAFKA_{}={value}", key.replace('.', "_").to_uppercase())));
        }
    }
    let config = imported("log.retention.check.interval.ms=500\nconnections.max.idle.ms=-1");
    assert_eq!(config.storage.retention_check_interval, Duration::from_millis(500));
    assert_eq!(config.limits.idle_timeout, Duration::from_secs(365 * 86_400));
}
