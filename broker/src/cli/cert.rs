//! `synod cert`

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::json;
use synod_cli::replace_file;
use synod_client::security::{pem, provider};

use super::output;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// An authority outlives many certificates.
const AUTHORITY_DAYS: u32 = 3650;

const EXAMPLES: &str = "\
Examples:
  synod cert certs --nodes 1,2,3 --hosts mq1.lan,mq2.lan,mq3.lan
  synod cert certs --users alice,bob    # signed by the existing CA

Every broker and client needs ca.pem. Anyone with ca.key can impersonate any
user or broker, so do not copy it to the brokers.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CertArgs {
    /// Output directory; an existing ca.pem and ca.key are kept, other files are replaced
    dir: PathBuf,
    /// Broker ids to create node-ID.pem and node-ID.key for [default: 1, unless only --users is
    /// set]
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    nodes: Vec<u32>,
    /// Host names and IP addresses that clients use for these brokers, in addition to localhost
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,
    /// Users to create NAME.pem and NAME.key for; their principal is User:CN=NAME
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = parse_user)]
    users: Vec<String>,
    /// Validity of the certificates in days
    #[arg(long, default_value = "365", value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

type Outcome<T> = Result<T, Box<dyn Error>>;

impl CertArgs {
    pub(super) fn run(self) -> ExitCode {
        let names = match self.make() {
            Ok(names) => names,
            Err(error) => return output::fail(format_args!("{}: {error}", self.dir.display())),
        };
        let path = |name, ending| self.dir.join(format!("{name}.{ending}")).display().to_string();
        let made = names.iter().map(|name| (name, path(name, "pem"), path(name, "key")));
        let text: String = if self.json {
            let made = made.map(|it| json!({ "name": it.0, "certificate": it.1, "key": it.2 }));
            format!("{:#}\n", made.collect::<serde_json::Value>())
        } else {
            made.map(|(_, certificate, key)| format!("created {certificate} and {key}\n")).collect()
        };
        output::print(text.as_bytes())
    }

    /// Writes the files, and says whose they are.
    fn make(&self) -> Outcome<Vec<String>> {
        fs::create_dir_all(&self.dir)?;
        let mut made = Vec::new();
        if !self.dir.join("ca.pem").exists() && !self.dir.join("ca.key").exists() {
            let key = KeyPair::generate()?;
            self.write("ca", &authority(&key).self_signed(&key)?, &key)?;
            made.push("ca".to_owned());
        }
        let key = KeyPair::try_from(&self.read("ca.key", pem::private_key)?)?;
        let issuer = Issuer::new(authority(&key), key);
        let trusted = Arc::new(self.read("ca.pem", pem::authorities)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(trusted, provider()).build()?;
        for (name, hosts) in self.holders() {
            let mut params = subject(&name, self.days);
            params.extended_key_usages =
                if hosts.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
            params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.use_authority_key_identifier_extension = true;
            let key = KeyPair::generate()?;
            let certificate = params.signed_by(&key, &issuer)?;
            verifier.verify_client_cert(certificate.der(), &[], UnixTime::now()).map_err(
                |_| "ca.pem and ca.key are not a pair created by synod cert; use another directory",
            )?;
            self.write(&name, &certificate, &key)?;
            made.push(name);
        }
        Ok(made)
    }

    /// Who gets a certificate, and for which hosts.
    fn holders(&self) -> Vec<(String, Vec<String>)> {
        let only_users = !self.users.is_empty() && self.hosts.is_empty();
        let nodes = if self.nodes.is_empty() && !only_users { &[1] } else { &self.nodes[..] };
        let nodes = nodes.iter().map(|id| {
            let own = format!("node-{id}.synod.internal");
            let usual = [own.as_str(), "localhost", "127.0.0.1", "::1"].map(str::to_owned);
            (format!("node-{id}"), [&usual[..], &self.hosts[..]].concat())
        });
        nodes.chain(self.users.iter().map(|name| (name.clone(), Vec::new()))).collect()
    }

    fn read<T>(&self, name: &str, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
        let file = fs::read(self.dir.join(name)).map_err(|error| error.to_string());
        file.and_then(|file| parse(&file)).map_err(|reason| format!("{name}: {reason}"))
    }

    fn write(&self, name: &str, certificate: &rcgen::Certificate, key: &KeyPair) -> Outcome<()> {
        replace_file(&self.dir.join(format!("{name}.key")), key.serialize_pem().as_bytes(), 0o600)?;
        replace_file(&self.dir.join(format!("{name}.pem")), certificate.pem().as_bytes(), 0o644)?;
        Ok(())
    }
}

/// The name follows from the key: two authorities differ in it, and a later run finds it again.
fn authority(key: &KeyPair) -> CertificateParams {
    let mark = Vec::from_iter(key.public_key_raw().iter().rev().take(4).copied());
    let name = format!("Synod test CA {}", hex::encode(mark));
    let mut params = subject(&name, AUTHORITY_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Valid since yesterday, for clocks that are behind.
fn subject(name: &str, days: u32) -> CertificateParams {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    params
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let host = text.trim().trim_matches(['[', ']']).to_ascii_lowercase();
    if host.trim_end_matches('.').ends_with(".synod.internal") {
        return Err("these names are reserved for broker identities; use --nodes to assign them");
    }
    let is_host = ServerName::try_from(host.strip_prefix("*.").unwrap_or(&host)).is_ok();
    is_host.then_some(host).ok_or("expected a host name or an IP address, without a port")
}

fn parse_user(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    let lower = name.to_lowercase();
    if lower == "ca" || lower.strip_prefix("node-").is_some_and(|id| id.parse::<u32>().is_ok()) {
        return Err("this name is reserved for the CA or a broker");
    }
    let is_plain = name.chars().all(|c| c.is_alphanumeric() || "._-@ ".contains(c));
    let fits = is_plain && (1..=64).contains(&name.len());
    fits.then(|| name.to_owned()).ok_or("expected 1 to 64 letters, digits, spaces and . _ - @")
}
