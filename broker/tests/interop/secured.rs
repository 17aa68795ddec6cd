//! Every client library with every authentication method, on one broker whose users and ACLs were
//! created with Kafka's tools.
//!
//! Each method has its own user, and a topic and group of the same name that only this user may
//! access. So a successful write and read proves that the client got the right principal.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::{fs, thread};

use kafka_protocol::messages::{ApiKey, RequestHeader};
use kafka_protocol::protocol::Decodable;
use serde_json::{Value, json};

use crate::interop::client::Client;
use crate::interop::tools::{CONFIGS, Step, TOPICS, run_on, step};
use crate::support::broker::Broker;
use crate::support::guarded::{self, password, prepare};
use crate::support::issuer::Issuer;
use crate::support::wire::framed;

const ACLS: &str = "org.apache.kafka.tools.AclCommand";

/// Users with a password, and the mechanism that each logs in by.
const PASSWORDS: [(&str, &str); 3] =
    [("plain", "PLAIN"), ("sha256", "SCRAM-SHA-256"), ("sha512", "SCRAM-SHA-512")];

/// The other users.
const OTHERS: [&str; 3] = ["ANONYMOUS", "certified", "bearer"];

#[test]
#[ignore = "interop"]
fn every_library_by_every_mechanism_under_rules_of_kafkas_tools() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let (broker, relay) = &start(directory);
    run_on(broker.listener("SASL_SSL"), &tools(directory));
    thread::scope(|scope| {
        for client in Client::ALL {
            scope.spawn(move || visit(client, broker, relay, directory));
        }
    });
}

/// Returns the broker, and the address of the relay before its listener of short sessions.
fn start(directory: &Path) -> (Broker, String) {
    let write = |name, text: String| fs::write(directory.join(name), text).expect("a file");
    let read = |name| fs::read_to_string(directory.join(name)).expect("a file");
    prepare(directory, "cert . --nodes 1 --users certified");
    write("identity.pem", read("certified.key") + &read("certified.pem"));
    let issuer = Issuer::new();
    write("token", issuer.token("bearer"));
    write("forged", Issuer::new().token("bearer"));

    let relay = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = relay.local_addr().expect("an address").to_string();
    let at = directory.display();
    let settings = [
        "listeners=SSL://127.0.0.1:0,MTLS://127.0.0.1:0,SASL_SSL://127.0.0.1:0,SHORT://127.0.0.1:0",
        "listener.security.protocol.map=MTLS:SSL,SHORT:SASL_PLAINTEXT",
        "listener.name.mtls.ssl.client.auth=required",
        "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
        "listener.name.short.connections.max.reauth.ms=3000",
        &format!("advertised.listeners=SHORT://{address}"),
        &format!("tls.certificate={at}/node-1.pem"),
        &format!("tls.key={at}/node-1.key"),
        &format!("tls.ca_file={at}/ca.pem"),
    ];
    let broker = guarded::start(directory, &issuer, &settings);
    let (to, directory) = (broker.listener("SHORT").to_owned(), directory.to_owned());
    thread::spawn(move || {
        for client in relay.incoming().flatten() {
            let (to, directory) = (to.clone(), directory.clone());
            thread::spawn(move || pass_on(client, &to, &directory));
        }
    });
    (broker, address)
}

/// Passes a connection on, and leaves a file once it writes after its second login. Seen from
/// outside, a client that is cut off and comes back looks like one that renews its session.
fn pass_on(mut client: TcpStream, to: &str, directory: &Path) -> io::Result<()> {
    let mut broker = TcpStream::connect(to)?;
    let (mut answers, mut back) = (broker.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut answers, &mut back).and(back.shutdown(Shutdown::Both)));
    let (mut size, mut logins) = ([0; 4], 0);
    while client.read_exact(&mut size).is_ok() {
        let mut body = vec![0; u32::from_be_bytes(size) as usize];
        client.read_exact(&mut body)?;
        let header = RequestHeader::decode(&mut &body[..], 1).expect("a request");
        logins += u32::from(header.request_api_key == ApiKey::SaslHandshake as i16);
        if logins > 1 && header.request_api_key == ApiKey::Produce as i16 {
            fs::write(renewed(directory, &header.client_id.unwrap_or_default()), "")?;
        }
        broker.write_all(&framed(&body))?;
    }
    broker.shutdown(Shutdown::Both)
}

fn renewed(directory: &Path, client: &str) -> PathBuf {
    directory.join(format!("renewed-{client}"))
}

/// kafka-topics, kafka-configs and kafka-acls: what the libraries need, and a tour of the rest.
fn tools(directory: &Path) -> Vec<Step> {
    let by = |user: &str, class, args: &str| {
        let file = directory.join(format!("{user}.properties"));
        let properties = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username={user} password={};\n",
            directory.display(),
            password(user),
        );
        fs::write(&file, properties).expect("a file");
        step(class, &format!("--command-config {} {args}", file.display()))
    };
    let acls = |args: &str| by("admin", ACLS, args);
    let configs = |args: &str| by("admin", CONFIGS, args);
    let mut steps = Vec::new();
    for (user, mechanism) in PASSWORDS.into_iter().chain([("brief", "SCRAM-SHA-512")]) {
        let mechanism = mechanism.replace("PLAIN", "SCRAM-SHA-256");
        let config = format!("{mechanism}=[iterations=4097,password={}]", password(user));
        steps.push(configs(&format!("--alter --user {user} --add-config {config}")));
    }
    for user in PASSWORDS.map(|it| it.0).into_iter().chain(OTHERS) {
        steps.push(by("admin", TOPICS, &format!("--create --topic {user} --partitions 1")));
        let rights = format!("--producer --consumer --topic {user} --group {user}");
        steps.push(acls(&format!("--add --allow-principal User:{user} {rights}")));
    }
    let denial = "--deny-principal User:* --deny-host 127.0.0.1 --operation Write \
        --topic sha --resource-pattern-type prefixed";
    steps.extend([
        // For a topic that it may not even see, kafka-python 2.0 would wait a minute.
        acls("--add --allow-principal User:plain --operation Describe --topic bearer"),
        acls(&format!("--add {denial}")),
        acls("--list --topic sha256 --resource-pattern-type match")
            .shows("principal=User:*, host=127.0.0.1, operation=WRITE, permissionType=DENY")
            .shows("principal=User:sha256, host=*, operation=READ, permissionType=ALLOW")
            .hides("sha512"),
        acls(&format!("--remove --force {denial}")),
        by("brief", ACLS, "--list").fails().shows("ClusterAuthorizationException"),
        configs("--alter --user brief --add-config producer_byte_rate=1024,request_percentage=5"),
        configs("--alter --user brief --delete-config request_percentage"),
        configs("--alter --user brief --delete-config SCRAM-SHA-512"),
        configs("--describe --entity-type users")
            .shows("'brief' are producer_byte_rate=1024.0")
            .shows("'sha512' are SCRAM-SHA-512=iterations=4097")
            .hides("request_percentage")
            .hides("'brief' are SCRAM"),
        by("brief", ACLS, "--list").fails().shows("SaslAuthenticationException"),
        configs("--alter --user-defaults --client slow --add-config consumer_byte_rate=2048"),
        configs("--describe --user-defaults --client slow").shows("consumer_byte_rate=2048.0"),
        configs("--alter --ip 127.0.0.2 --add-config connection_creation_rate=7"),
        configs("--describe --entity-type ips").shows("connection_creation_rate=7.0"),
    ]);
    steps
}

/// One process of the library goes every way, and then those that are closed.
fn visit(client: Client, broker: &Broker, relay: &str, directory: &Path) {
    let file = |name| directory.join(name);
    let tls = json!({
        "do": "secured", "value": client.name(), "authority": file("ca.pem"),
        "address": broker.listener("SSL"), "protocol": "SSL", "topic": "ANONYMOUS",
    });
    let identity = file("identity.pem");
    let mutual =
        json!({ "address": broker.listener("MTLS"), "identity": identity, "topic": "certified" });
    let sasl =
        with(&tls, json!({ "address": broker.listener("SASL_SSL"), "protocol": "SASL_SSL" }));
    let [plain, sha256, sha512] = PASSWORDS.map(|(user, mechanism)| {
        let login = json!({ "mechanism": mechanism, "user": user, "password": password(user) });
        with(&with(&sasl, login), json!({ "topic": user }))
    });
    let bearer = json!({ "mechanism": "OAUTHBEARER", "token": file("token"), "topic": "bearer" });
    let bearer = with(&sasl, bearer);
    let wrong = json!({ "password": "wrong", "doomed": true });
    let closed = [
        (with(&plain, json!({ "topic": "bearer" })), "authoriz"),
        (with(&plain, wrong.clone()), failed_login(client)),
        (with(&sha512, wrong), failed_login(client)),
        (with(&bearer, json!({ "token": file("forged"), "doomed": true })), ""),
    ];
    let until = renewed(directory, client.name());
    let lasting =
        with(&sha256, json!({ "address": relay, "protocol": "SASL_PLAINTEXT", "until": until }));
    let mut jobs = vec![with(&tls, mutual), tls, plain, sha256, sha512, bearer];
    if !matches!(client, Client::KafkaPython2 | Client::Aiokafka) {
        jobs.push(lasting);
    }
    let open = jobs.len();
    jobs.extend(closed.iter().map(|(job, _)| job.clone()));
    let results = client.run(broker.kafka(), &jobs);
    for (job, result) in jobs.iter().zip(&results).take(open) {
        assert_eq!(result["read"], client.name(), "{result} of {job}");
    }
    for ((job, why), result) in closed.iter().zip(&results[open..]) {
        let error = result["error"].as_str().map(str::to_lowercase);
        assert!(error.is_some_and(|error| error.contains(why)), "{result} of {job}");
    }
}

/// A part of what the library makes of a refused password, in lower case.
fn failed_login(client: Client) -> &'static str {
    match client {
        Client::KafkaPython2 => "nobrokersavailable",
        Client::KafkaPython3 | Client::Aiokafka => "unable to bootstrap",
        _ => "authentication",
    }
}

/// The job with further or other fields.
fn with(job: &Value, fields: Value) -> Value {
    let objects = [job, &fields].map(|it| it.as_object().expect("an object").clone());
    Value::Object(objects.into_iter().flatten().collect())
}
