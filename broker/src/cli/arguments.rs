//! Other ways to write a command line: connection flags before the command, `--wait 60`, and the
//! flags with which Kafka's tools name actions, topics and groups.
//!
//! A line is rewritten only if it is invalid as typed, so a valid line never changes its meaning:
//! `cluster drain --wait 3` drains broker 3.

use std::ffi::OsString;

use clap::{Arg, Args, Command};
use synod_cli::StoreArgs;

/// The readings of an invalid command line to try, in order.
pub(super) fn alternatives(program: &Command, args: &[OsString]) -> [Vec<OsString>; 2] {
    let (command, path, rest) = split(program, args);
    let rest = with_positionals(command, rest);
    [[&path[..], &rest].concat(), [path, with_joined_values(command, &rest)].concat()]
}

/// The command that the line names, the words that name it, and its arguments.
fn split<'a>(
    program: &'a Command,
    args: &[OsString],
) -> (&'a Command, Vec<OsString>, Vec<OsString>) {
    let connection = StoreArgs::augment_args(Command::new("connection"));
    let (path, mut rest) = args.split_at(args.len().min(1));
    let (mut command, mut path, mut early) = (program, path.to_vec(), Vec::new());
    while command.has_subcommands() {
        let Some(word) = rest.first().and_then(|word| word.to_str()) else { break };
        // As in `kafka-topics.sh --list`. The program's own `--version` is not a command.
        let name = word.strip_prefix("--").filter(|_| path.len() > 1).unwrap_or(word);
        let count = if let Some(found) = command.find_subcommand(name) {
            command = found;
            path.push(name.into());
            rest = &rest[1..];
            continue;
        } else if let Some((flag, has_value)) = flag_of(&connection, word) {
            let is_next = match flag.is_require_equals_set() {
                true => rest.get(1).is_some_and(is_optional_value),
                false => flag.get_action().takes_values(),
            };
            1 + usize::from(is_next && !has_value)
        } else if POSITIONALS.contains(&name) && name != word {
            2
        } else {
            break;
        };
        let (flag, after) = rest.split_at(count.min(rest.len()));
        early.extend(with_joined_values(&connection, flag));
        rest = after;
    }
    // Without a command, the error is about the command and not about its flags.
    if command.is_subcommand_required_set() {
        early.clear();
    }
    (command, path, [&early, rest].concat())
}

/// Positional arguments that Kafka's tools take as flags.
const POSITIONALS: [&str; 2] = ["topic", "group"];

/// Replaces `--topic orders` with `orders` if the command takes the topic as a positional argument.
fn with_positionals(command: &Command, mut args: Vec<OsString>) -> Vec<OsString> {
    let is_positional = |name: &&str| {
        command.get_positionals().any(|it| it.get_id().as_str().starts_with(name))
            && flag_of(command, &format!("--{name}")).is_none()
    };
    for name in POSITIONALS.into_iter().filter(is_positional) {
        let flag = format!("--{name}");
        args.retain(|word| *word != *flag);
        for word in &mut args {
            let value = word.to_str().and_then(|it| it.strip_prefix(&flag)?.strip_prefix('='));
            if let Some(value) = value.filter(|it| !it.starts_with('-')) {
                *word = value.into();
            }
        }
    }
    args
}

/// Replaces `--wait 60` with `--wait=60`, for every flag whose value is optional.
fn with_joined_values(command: &Command, args: &[OsString]) -> Vec<OsString> {
    let lacks_value = |word: &OsString| {
        let flag = word.to_str().and_then(|word| flag_of(command, word));
        flag.is_some_and(|(flag, has_value)| flag.is_require_equals_set() && !has_value)
    };
    let (flags, trailing) = args.split_at(args.iter().take_while(|it| *it != "--").count());
    let mut joined: Vec<OsString> = Vec::new();
    for word in flags {
        match joined.last_mut() {
            Some(flag) if lacks_value(flag) && is_optional_value(word) => {
                flag.push("=");
                flag.push(word);
            }
            _ => joined.push(word.clone()),
        }
    }
    [&joined, trailing].concat()
}

/// Optional values are seconds or booleans.
fn is_optional_value(word: &OsString) -> bool {
    word == "true"
        || word == "false"
        || word.as_encoded_bytes().first().is_some_and(u8::is_ascii_digit)
}

/// The flag of `command` that `word` names, and whether the word includes its value.
fn flag_of<'a>(command: &'a Command, word: &str) -> Option<(&'a Arg, bool)> {
    let mut flags = command.get_arguments();
    if let Some(long) = word.strip_prefix("--") {
        let (name, has_value) = long.split_once('=').map_or((long, false), |it| (it.0, true));
        let is_named = |it: &&Arg| {
            it.get_long() == Some(name) || it.get_all_aliases().is_some_and(|it| it.contains(&name))
        };
        return Some((flags.find(is_named)?, has_value));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let short = letters.next()?;
    Some((flags.find(|it| it.get_short() == Some(short))?, letters.next().is_some()))
}
