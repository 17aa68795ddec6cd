//! `synod mirror import-users`. No request reveals SCRAM credentials, but Kafka's metadata log has
//! them, and `kafka-dump-log.sh --cluster-metadata-decoder` prints its records as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde::Deserialize;
use synod_client::text_of_file;
use synod_wire::security::{Escaped, ScramCredential, ScramMechanism};

use crate::access::admin_args::AdminArgs;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, print};
use crate::terminal::prompt;

const FILE_SIZE: u64 = 256 << 20;

/// The types of the records that set and remove a credential end with this.
const TYPE: &str = "USER_SCRAM_CREDENTIAL_RECORD";

/// The options of `synod mirror import-users`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Output of kafka-dump-log.sh --cluster-metadata-decoder, the oldest records first; - for
    /// standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// List the users, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Deserialize)]
struct Record {
    r#type: String,
    data: Data,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Data {
    name: String,
    mechanism: i8,
    salt: Option<String>,
    stored_key: Option<String>,
    server_key: Option<String>,
    iterations: Option<u32>,
}

type Credentials = BTreeMap<(String, ScramMechanism), ScramCredential>;

pub(super) async fn run(args: ImportArgs) -> Result<(), Failure> {
    let (path, mut bytes) = (args.file.display(), Vec::new());
    let read = match args.file.as_os_str() == "-" {
        true => std::io::stdin().take(FILE_SIZE).read_to_end(&mut bytes),
        false => std::fs::File::open(&args.file)
            .and_then(|it| it.take(FILE_SIZE).read_to_end(&mut bytes)),
    };
    let size = read.map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?;
    if size as u64 == FILE_SIZE {
        return Err(Failure::usage(format!(
            "{path} is too large; keep only its lines with {TYPE}"
        )));
    }
    let credentials =
        parse(&bytes).map_err(|reason| Failure::usage(format!("{path}: {reason}")))?;
    let names: BTreeSet<_> = credentials.keys().map(|(name, _)| name.clone()).collect();
    if !args.dry_run {
        let consequence =
            format!("This replaces any passwords of {}.", counted(names.len(), "user"));
        prompt::confirm_on_terminal(args.yes, &consequence)?;
        let users = credentials.into_iter().map(|((name, _), it)| (name, it)).collect();
        args.admin.admin().await?.import_users(users).await?;
    }
    args.admin.show(&names, |names| {
        let verb = if args.dry_run { "would import" } else { "imported" };
        let list = names.iter().map(|it| Escaped(it).to_string()).collect::<Vec<_>>().join(", ");
        print(&format!("{verb} {}: {list}\n", counted(names.len(), "user")))
    })
}

/// No error quotes the file, since its keys are secret.
fn parse(file: &[u8]) -> Result<Credentials, String> {
    const EXPECTED: &str = "expected the output of kafka-dump-log.sh --cluster-metadata-decoder";
    let text = text_of_file(file).map_err(|error| format!("{error}; {EXPECTED}"))?;
    let (text, mut credentials) = (text.replace("\r\n", "\n"), Credentials::new());
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        let json = line.find('{').map(|at| line[at..].trim_end());
        // The type comes first. A later match is in the data of another record.
        let has_type = |json: &&str| json.split(',').next().is_some_and(|it| it.contains(TYPE));
        let Some(json) = json.filter(has_type) else { continue };
        let malformed = || format!("line {number} is not a complete credential record");
        let Record { r#type, data } = serde_json::from_str(json).map_err(|_| malformed())?;
        let mechanism = ScramMechanism::from_code(data.mechanism).ok_or_else(malformed)?;
        let key = (data.name, mechanism);
        if r#type != TYPE {
            credentials.remove(&key);
            continue;
        }
        let bytes = |text: Option<String>| {
            text.and_then(|it| STANDARD.decode(it).ok()).ok_or_else(malformed)
        };
        let (salt, stored_key, server_key) =
            (bytes(data.salt)?, bytes(data.stored_key)?, bytes(data.server_key)?);
        let iterations = data.iterations.ok_or_else(malformed)?;
        credentials
            .insert(key, ScramCredential { mechanism, iterations, salt, stored_key, server_key });
    }
    match credentials.is_empty() {
        true => Err(format!("it has no SCRAM users; {EXPECTED}")),
        false => Ok(credentials),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = include_str!("metadata_dump.txt");

    #[test]
    fn last_record_of_each_user_wins_in_any_file_encoding() {
        let utf16 = format!("\u{feff}{DUMP}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let ends = ["\n", "\r\n", "\r"].map(|end| DUMP.replace('\n', end).into_bytes());
        for file in ends.into_iter().chain([utf16]) {
            let found: Vec<_> = parse(&file).unwrap().into_iter().collect();
            let [((name, ScramMechanism::Sha512), it)] = &found[..] else { panic!("{found:?}") };
            assert_eq!((name.as_str(), it.iterations), ("zoë", 4096));
            assert_eq!([&it.salt, &it.stored_key, &it.server_key], [&[1], &[2], &[3]]);
        }
    }

    #[test]
    fn errors_name_the_line_and_no_key() {
        let cut = DUMP.replace(r#","iterations":4096}}"#, "");
        assert_eq!(
            parse(cut.as_bytes()).unwrap_err(),
            "line 2 is not a complete credential record"
        );
        assert!(parse(b"").unwrap_err().starts_with("it has no SCRAM users"));
    }
}
