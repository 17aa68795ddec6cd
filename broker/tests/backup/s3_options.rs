//! Checksums, encryption, proxies and CAs.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::{fs, thread};

use super::Store;
use super::minio::{self, mc};
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::guarded;

#[test]
#[ignore = "interop"]
fn uploads_to_a_bucket_with_object_lock_have_a_checksum_and_are_encrypted() {
    let (store, _minio) = minio::start_without_bucket();
    mc(&store, "mb --with-lock minio/bucket");
    mc(&store, "retention set --default compliance 1d minio/bucket");
    let (_broker, cli) = store.start(&[
        "--set=object_store.server_side_encryption=aws:kms",
        "--set=object_store.kms_key_id=test-key",
    ]);
    cli.back_up_two_topics();
    let objects = mc(&store, "stat --json --recursive minio/bucket/a/prefix/backups/");
    let object = json(objects.lines().next().expect("an object"));
    assert!(object["checksum"]["SHA256"].is_string(), "{object}");
    let headers = &object["metadata"];
    assert_eq!(headers["X-Amz-Object-Lock-Mode"], "COMPLIANCE");
    assert_eq!(headers["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"], "arn:aws:kms:test-key");
    let (_restored, restored) = store.start(&["--restore=first"]);
    restored.assert_has_topics_of(&cli);
}

/// Starts a proxy that tunnels everything to one server. Returns its port, and its requests.
fn start_proxy(server: String) -> (u16, Receiver<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let (sender, requests) = mpsc::channel();
    let forward = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
    };
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut client, _) = listener.accept()?;
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let _ = sender.send(lines.take_while(|it| !it.is_empty()).collect());
            let upstream = TcpStream::connect(&server)?;
            let _ = client.write_all(b"HTTP/1.1 200 OK\r\n\r\n");
            forward(client.try_clone()?, upstream.try_clone()?);
            forward(upstream, client);
        }
    });
    (port, requests)
}

#[test]
#[ignore = "interop"]
fn virtual_hosted_bucket_is_reached_through_a_proxy_with_a_password() {
    let (store, _minio) = minio::start();
    let address = minio::address(&store);
    let host = address.replace("127.0.0.1", "localhost");
    let (port, requests) = start_proxy(address.into());
    let (broker, cli) = store.start(&[
        "--set=object_store.virtual_hosted=true",
        &format!("--set=object_store.endpoint_url=https://{host}"),
        &format!("--set=object_store.proxy_url=http://me:hidden%40@127.0.0.1:{port}"),
    ]);
    cli.back_up_two_topics();
    assert!(mc(&store, "ls minio/bucket/a/prefix/backups/").contains("first."));
    let request = requests.try_recv().expect("a request");
    assert_eq!(request[0], format!("CONNECT bucket.{host} HTTP/1.1"));
    assert!(request.contains(&"Proxy-Authorization: Basic bWU6aGlkZGVuQA==".into()), "{request:?}");
    assert!(!broker.stderr().contains("hidden"));
}

#[test]
#[ignore = "interop"]
fn ca_file_adds_to_the_cas_of_the_system() {
    let (store, _minio) = minio::start();
    let path = store.directory.path();
    guarded::prepare(path, "cert other --nodes 1");
    let unrelated = format!("--set=object_store.ca_file={}/other/ca.pem", path.display());
    let (_untrusting, cli) = store.start(&[&unrelated]);
    cli.fails("backup list", "invalid peer certificate");
    let system = format!("{}/certs/ca.pem", path.display());
    let broker = Broker::start_with_variable("SSL_CERT_FILE", &system, &store.args(&[&unrelated]));
    Cli(broker.kafka().into()).run("backup list");
}

#[test]
fn invalid_or_ineffective_options_are_rejected_at_startup() {
    let directory = Store::new().directory;
    let credentials = directory.path().join("credentials");
    fs::write(&credentials, "AWS_ACCESS_KEY_ID=dummy\nAWS_SECRET_ACCESS_KEY=dummy")
        .expect("a file");
    guarded::prepare(directory.path(), "cert certs --nodes 1");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = listener.local_addr().expect("an address");
    let path = directory.path().display();
    let valid = format!(
        "url=s3://bucket endpoint_url=https://{at} credentials_file={path}/credentials \
         ca_file={path}/certs/ca.pem"
    );
    for (settings, reason) in [
        (format!("url=file://{path}/store server_side_encryption=AES256"), "the store is s3://"),
        (format!("url=file://{path}/store virtual_hosted=true"), "the store is s3://"),
        ("virtual_hosted=true".into(), "has a host name"),
        ("server_side_encryption=kms".into(), "AES256, aws:kms or"),
        ("server_side_encryption=AES256 kms_key_id=a".into(), "is aws:kms"),
        (format!("proxy_url=socks5://me:hidden@{at}"), "HOST:PORT"),
        (format!("proxy_url=http://me:a@hidden@{at}"), "percent-encoded"),
        ("proxy_url=http://me:hidden@".into(), "no valid host and port"),
        (format!("proxy_url=http://{at} endpoint_url=http://{at}"), "the store uses HTTPS"),
    ] {
        let all = valid.split(' ').chain(settings.split(' '));
        let args = Vec::from_iter(all.map(|it| format!("--set=object_store.{it}")));
        let args = Vec::from_iter(args.iter().map(String::as_str));
        let refusal =
            Broker::try_start(&directory.path().join("data"), &args).expect_err(&settings);
        assert_eq!(refusal.status.code(), Some(2));
        assert!(refusal.stderr.contains(reason), "{settings}: {}", refusal.stderr);
        assert!(!refusal.stderr.contains("hidden"), "{}", refusal.stderr);
    }
}
