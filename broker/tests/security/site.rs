//! A test directory with a CA, certificates for three nodes and for alice, and the brokers' data.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use synod_client::security::{Sasl, ScramMechanism, Tls, pem, provider};
use synod_client::wire::messages::metadata::MetadataRequest;
use synod_client::{ClientConfig, Connection, Error};
use tempfile::TempDir;

use crate::support::broker::{Broker, Refusal};

pub(crate) const PASSWORD: &str = "a-word-for-no-log";

pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Site(TempDir);

impl Site {
    pub(crate) fn new() -> Site {
        let site = Site(tempfile::tempdir().expect("a temporary directory"));
        site.write("password", PASSWORD);
        site.run("synod cert tls --nodes 1,2,3 --users alice");
        site
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).expect(name);
    }

    /// Runs lines of the shell here, which must all succeed. Returns what they printed.
    pub(crate) fn run(&self, script: &str) -> String {
        let synod = Path::new(env!("CARGO_BIN_EXE_synod")).parent().expect("a folder");
        let path = format!("{}:{}", synod.display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = Command::new("bash");
        shell.env_clear().env("PATH", path).env("HOME", self.0.path()).current_dir(&self.0);
        let output = shell.args(["-ec", script]).output().expect("a shell");
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        assert!(output.status.success(), "{script}\n{stdout}{stderr}");
        stdout.into()
    }

    /// Runs `synod doctor`, which must find no problem, except that this machine's disk may be
    /// nearly full. Returns what it printed.
    pub(super) fn doctor(&self, args: &str) -> String {
        let text = self.run(&format!("synod doctor {args} && echo exit 0 || echo exit $?"));
        let problems = text.lines().filter_map(|line| line.strip_prefix("PROBLEM"));
        let checks: Vec<_> = problems.filter_map(|rest| rest.split_whitespace().next()).collect();
        assert!(checks.iter().all(|check| *check == "disk"), "{text}");
        assert!(text.ends_with(if checks.is_empty() { "exit 0\n" } else { "exit 1\n" }), "{text}");
        text
    }

    /// Arguments for these settings, in which `~` is this directory, and a node's certificate.
    pub(super) fn args(&self, node: &str, settings: &str) -> Vec<String> {
        let files = format!("tls.certificate=~tls/node-{node}.pem tls.key=~tls/node-{node}.key");
        let all = format!("{files} tls.ca_file=~tls/ca.pem {settings}");
        let here = self.path("").display().to_string();
        all.split_whitespace().map(|it| format!("--set={}", it.replace('~', &here))).collect()
    }

    pub(crate) fn try_start(&self, settings: &str) -> Result<Broker, Refusal> {
        let args = self.args("1", settings);
        Broker::try_start(&self.path("data"), &args.iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub(crate) fn start(&self, settings: &str) -> Broker {
        self.try_start(settings).unwrap_or_else(|refusal| panic!("{}", refusal.stderr))
    }

    /// A client that trusts the authority in a folder, and may show `NAME.pem`.
    pub(super) fn client(&self, address: &str, folder: &str, name: Option<&str>) -> ClientConfig {
        let file = |name: &str, ending| self.read(&format!("{name}{ending}")).into_bytes();
        let mut tls = Tls::with_ca(&file(folder, "/ca.pem")).expect("an authority");
        if let Some(name) = name {
            tls = tls.identity(&file(name, ".pem"), &file(name, ".key")).expect("a certificate");
        }
        ClientConfig::new([address]).tls(tls)
    }

    /// A bare connection under TLS, which may show `NAME.pem`.
    pub(crate) fn dial(&self, address: &str, name: Option<&str>) -> impl Read + Write + use<> {
        let file = |name: &str, ending| self.read(&format!("{name}.{ending}")).into_bytes();
        let dial = || -> Result<_, Box<dyn std::error::Error>> {
            let builder = rustls::ClientConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(pem::authorities(&file("tls/ca", "pem"))?);
            let config = match name.map(|name| (file(name, "pem"), file(name, "key"))) {
                Some((chain, key)) => builder
                    .with_client_auth_cert(pem::certificates(&chain)?, pem::private_key(&key)?)?,
                None => builder.with_no_client_auth(),
            };
            let tls = rustls::ClientConnection::new(config.into(), "localhost".try_into()?)?;
            Ok(rustls::StreamOwned::new(tls, TcpStream::connect(address)?))
        };
        dial().expect("a connection")
    }

    /// A client that logs in under TLS.
    pub(super) fn user(&self, address: &str, name: &str) -> ClientConfig {
        self.client(address, "tls", None).sasl(Sasl::scram(ScramMechanism::Sha512, name, PASSWORD))
    }
}

/// A connection on which a request was answered.
pub(super) async fn connect(address: &str, config: &ClientConfig) -> Result<Connection, Error> {
    let connection = Connection::open(address, config).await?;
    connection.send(&MetadataRequest::default()).await.map(|_| connection)
}

pub(crate) fn http_get(mut stream: impl Read + Write, path: &str, token: &str) -> String {
    let request = format!("GET {path} HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n");
    let mut answer = Vec::new();
    // A connection that is refused ends in some error, and has no answer.
    let _ = stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_end(&mut answer));
    String::from_utf8_lossy(&answer).into()
}

pub(super) fn metric(broker: &Broker, name: &str) -> u64 {
    let text = http_get(TcpStream::connect(broker.http()).expect("HTTP"), "/metrics", "");
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}

/// Looks until it is so.
pub(super) async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_so().await {
        assert!(Instant::now() < deadline, "{what}: not within {WAIT_TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(super) async fn says(broker: &Broker, words: &str) {
    until(words, async || broker.stderr().contains(words)).await;
}

/// For tests with thousands of connections.
pub(crate) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the hard limit");
}
