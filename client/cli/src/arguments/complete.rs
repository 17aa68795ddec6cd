//! Shell completion of the cluster's topic and group names.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::security::Escaped;

use crate::access::admin_args::AdminArgs;

/// How long the person at the keyboard waits for a cluster that does not answer.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn topics() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        offer(current, async |admin| {
            let topics = admin.topics().await?.into_iter().filter(|topic| !topic.is_internal);
            Ok(topics.map(|topic| topic.name.to_string()).collect())
        })
    })
}

pub(crate) fn groups() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        offer(current, async |admin| {
            let groups = admin.reachable_groups().await.groups;
            Ok(groups.into_iter().map(|group| group.id).collect())
        })
    })
}

/// Names that go on from what is typed; none when the cluster cannot be asked.
fn offer(
    current: &OsStr,
    list: impl AsyncFnOnce(Admin) -> Result<Vec<String>, Error>,
) -> Vec<CompletionCandidate> {
    let typed: Vec<_> = std::env::args_os().filter_map(|word| word.into_string().ok()).collect();
    let asked = async { list(connection(&typed)?.admin().await.ok()?).await.ok() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let names = runtime.ok().and_then(|runtime| {
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, asked).await.ok()? })
    });
    let names = names.unwrap_or_default().into_iter();
    let names = names.filter(|name| !name.contains(Escaped::is_needed)).map(OsString::from);
    let fitting =
        names.filter(|name| name.as_encoded_bytes().starts_with(current.as_encoded_bytes()));
    fitting.map(CompletionCandidate::new).collect()
}

/// What an unfinished command line says about reaching the cluster.
fn connection(words: &[String]) -> Option<AdminArgs> {
    let command = AdminArgs::augment_args(Command::new("synod").no_binary_name(true));
    let known = command.get_arguments().filter_map(|arg| {
        let flag = format!("--{}", arg.get_long()?);
        let value = match flag.as_str() {
            "--json" => None,
            "--brokers" => given(words, &["-b", "--brokers", "--bootstrap-server"]),
            "--tls-ca" => given(words, &[&flag, "--tls-authority"]),
            "--tls-certificate" => given(words, &[&flag, "--tls-cert"]),
            "--tls" => given(words, &[&flag]).map(|next| (next != "false").to_string()),
            _ => given(words, &[&flag]),
        };
        Some(format!("{flag}={}", value?))
    });
    let known: Vec<String> = known.collect();
    let mut args = AdminArgs::from_arg_matches(&command.try_get_matches_from(known).ok()?).ok()?;
    args.access.is_unattended = true;
    Some(args)
}

/// The value of a flag. Some shells hand the line over with words broken at `=` and `:`, and none
/// has expanded `~` yet.
fn given(words: &[String], flags: &[&str]) -> Option<String> {
    let mut rest = words.iter().flat_map(|word| word.splitn(2, '=')).filter(|it| !it.is_empty());
    rest.find(|word| flags.contains(word))?;
    let mut value = rest.next().unwrap_or_default().to_owned();
    while rest.next() == Some(":") {
        value = format!("{value}:{}", rest.next()?);
    }
    match value.strip_prefix("~/") {
        Some(path) => Some(std::env::home_dir()?.join(path).display().to_string()),
        None => Some(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completion_uses_the_brokers_on_the_command_line() {
        let given = |line: &str| {
            given(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), &["-b", "--brokers"])
        };
        assert_eq!(given("synod consume -b a:1,b:2 t").unwrap(), "a:1,b:2");
        assert_eq!(given("synod consume --brokers a : 1,b : 2 t").unwrap(), "a:1,b:2");
        assert_eq!(given("synod consume --brokers = a t").unwrap(), "a");
        assert_eq!(given("synod consume t"), None);
        assert_eq!(given("synod consume -b").unwrap(), "");
        assert_eq!(given("synod consume --brokers=a:1 t").unwrap(), "a:1");
    }
}
