//! The commands and flags of `synod`, from the definitions that its help is made of.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clap::{Arg, Command};

use crate::markdown::{code, codes, definitions, paragraph, prose, table};

/// An argument's names and its description.
type Row = [String; 2];

/// Flags that several commands share, by their heading in the help.
type CommonFlags = BTreeMap<String, Vec<Row>>;

/// The flags that a group of commands has described so far, each with its first command.
type Described = BTreeMap<Row, String>;

/// The common flags that every command with a connection to a cluster takes.
const IMPLIED: [&str; 2] = ["Connection", "Security"];

/// Flags that are the same in so many commands are described only once.
const REPEATS: usize = 4;

/// The heading of those flags.
const OTHER: &str = "Other";

pub(crate) fn without_json() -> String {
    let program = program();
    let has_json = |it: &Command| it.get_arguments().any(|arg| arg.get_long() == Some("json"));
    let names = leaves(&program).into_iter().filter(|it| !has_json(it)).map(short_name);
    paragraph(&format!("Every command takes `--json`, except {}.", codes(names)))
}

pub(crate) fn all() -> String {
    let program = program();
    let mut common = common_flags(&leaves(&program));
    common.insert(OTHER.into(), repeated_flags(&leaves(&program), &common));
    let overview =
        subcommands(&program).map(|it| [format!("[`{0}`](#synod-{0})", it.get_name()), about(it)]);
    let mut text = table(["command", "description"], overview);
    text += "## Common flags\n\n";
    text += &paragraph(
        "Every command that connects to a cluster takes the connection and security flags. Below, \
         each command names the others that it takes, except `--json`.",
    );
    for (heading, rows) in &common {
        text += &format!("### {heading} flags\n\n{}", definitions(rows.clone()));
    }
    text.extend(
        subcommands(&program).map(|command| section(command, "##", &common, &mut Described::new())),
    );
    text
}

fn program() -> Command {
    let mut program = synod_broker::cli::command();
    // Gives subcommands their full names.
    program.build();
    program
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

/// The commands that can be run, as opposed to those that group others.
fn leaves(command: &Command) -> Vec<&Command> {
    if command.has_subcommands() {
        subcommands(command).flat_map(leaves).collect()
    } else {
        vec![command]
    }
}

fn short_name(command: &Command) -> &str {
    command.get_bin_name().expect("a full name").trim_start_matches("synod ")
}

fn about(command: &Command) -> String {
    sentence(&command.get_about().expect("every command has help").to_string())
}

fn sentence(text: &str) -> String {
    format!("{}.", prose(text.trim().trim_end_matches('.')))
}

/// The visible arguments of a command, each with its heading in the help.
fn rows(command: &Command) -> impl Iterator<Item = (Option<&str>, Row)> {
    let is_listed =
        |arg: &&Arg| !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    let (positionals, flags): (Vec<_>, Vec<_>) =
        command.get_arguments().filter(is_listed).partition(|arg| arg.is_positional());
    let all = positionals.into_iter().chain(flags);
    all.map(|arg| (arg.get_help_heading(), [names(arg), description(arg)]))
}

fn names(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}"));
    codes(short.into_iter().chain([arg.to_string()]))
}

fn description(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).expect("every argument has help");
    let help = help.to_string();
    // Variables that clap does not read itself are named at the end of the help.
    let (help, variables) = help.split_once("[env: ").unwrap_or((help.as_str(), ""));
    let mut variables: Vec<_> =
        variables.split([',', ' ', ']']).filter(|it| !it.is_empty()).map(String::from).collect();
    variables.extend(arg.get_env().map(|it| it.to_string_lossy().into_owned()));
    let mut text = sentence(help);
    let mut note = |title: &str, items: Vec<String>| {
        if !items.is_empty() {
            text += &format!(" {title}: {}.", codes(items));
        }
    };
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values().into_iter();
        let values = values.filter(|it| !it.is_hide_set() && !arg.is_hide_possible_values_set());
        let values = Vec::from_iter(values.map(|it| it.get_name().to_owned()));
        let words = Vec::from_iter(help.split([' ', ',', ':', ';', '.']));
        if !values.iter().all(|value| words.contains(&value.as_str())) {
            note("Values", values);
        }
        let defaults = arg.get_default_values().iter().filter(|_| !arg.is_hide_default_value_set());
        note("Default", defaults.map(|it| it.to_string_lossy().into_owned()).collect());
    }
    note("Variable", variables);
    let aliases = arg.get_all_aliases().unwrap_or_default();
    note("Alias", aliases.iter().map(|alias| format!("--{alias}")).collect());
    text
}

/// A flag is common if more than half of the commands with its heading have it, and at least two.
fn common_flags(commands: &[&Command]) -> CommonFlags {
    let all: Vec<Vec<_>> = commands.iter().map(|command| rows(command).collect()).collect();
    let mut common = CommonFlags::new();
    for flag @ (heading, row) in all.iter().flatten() {
        let Some(title) = heading else { continue };
        let with_heading = all.iter().filter(|rows| rows.iter().any(|it| it.0 == *heading)).count();
        let with_flag = all.iter().filter(|rows| rows.contains(flag)).count();
        if with_flag >= 2 && 2 * with_flag > with_heading {
            let group = common.entry((*title).to_owned()).or_default();
            if !group.contains(row) {
                group.push(row.clone());
            }
        }
    }
    common
}

/// The other flags that many commands have. A name stands for one flag only, the most frequent one.
fn repeated_flags(commands: &[&Command], common: &CommonFlags) -> Vec<Row> {
    let mut counts: BTreeMap<Row, usize> = BTreeMap::new();
    for (_, row) in commands.iter().flat_map(|command| rows(command)) {
        if row[0].starts_with("`-") && !common.values().any(|group| group.contains(&row)) {
            *counts.entry(row).or_default() += 1;
        }
    }
    let mut repeated = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count >= REPEATS));
    repeated.sort_by_key(|(row, count)| (long_name(row).to_owned(), Reverse(*count)));
    repeated.dedup_by_key(|(row, _)| long_name(row).to_owned());
    repeated.into_iter().map(|(row, _)| row).collect()
}

/// Such as `--wait`.
fn long_name([names, _]: &Row) -> &str {
    names.split(['`', ' ', '[']).find(|word| word.starts_with("--")).unwrap_or(names)
}

/// The section of a command, with those of its subcommands.
fn section(
    command: &Command,
    level: &str,
    common: &CommonFlags,
    described: &mut Described,
) -> String {
    let mut text = format!("{level} synod {}\n\n", short_name(command));
    let aliases = codes(command.get_all_aliases());
    let aliases = if aliases.is_empty() { aliases } else { format!("Alias: {aliases}.") };
    text += &paragraph(&format!("{} {aliases}", about(command)));
    if !command.has_subcommands() {
        text += &arguments(command, common, described);
    }
    text += &notes(command);
    text.extend(
        subcommands(command).map(|it| section(it, &format!("{level}#"), common, described)),
    );
    text
}

/// The command's own arguments, and the names of the common ones and of those that an earlier
/// command of its group has too.
fn arguments(command: &Command, common: &CommonFlags, described: &mut Described) -> String {
    let mut own: Vec<Row> = rows(command).map(|(_, row)| row).collect();
    let mut also = Vec::new();
    for (heading, group) in common {
        if heading == OTHER {
            let shared = own.extract_if(.., |row| group.contains(row));
            let names = shared.map(|row| code(long_name(&row)));
            also.extend(names.filter(|name| name != "`--json`"));
        } else if group.iter().all(|row| own.contains(row)) {
            own.retain(|row| !group.contains(row));
            if !IMPLIED.contains(&heading.as_str()) {
                also.push(format!("[{heading} flags](#{}-flags)", heading.to_lowercase()));
            }
        }
    }
    let mut as_before: BTreeMap<String, Vec<String>> = BTreeMap::new();
    own.retain(|row| {
        let first = described.entry(row.clone()).or_insert_with(|| short_name(command).into());
        let is_repeated = row[0].starts_with("`-") && first != short_name(command);
        if is_repeated {
            as_before.entry(first.clone()).or_default().push(long_name(row).into());
        }
        !is_repeated
    });
    for (first, names) in as_before {
        also.push(format!("{} as for `{first}`", codes(names)));
    }
    let mut text = usage(command) + &definitions(own);
    if !also.is_empty() {
        text += &paragraph(&format!("Also: {}.", also.join(", ")));
    }
    text
}

/// The usage line, if it says more than the list of arguments: that some flag is required.
fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    let lines: Vec<_> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    if !usage.contains("--") {
        return String::new();
    }
    format!("```text\n{}\n```\n\n", lines.join("\n"))
}

/// The rest of the long help. Examples are left out, because no test runs them.
fn notes(command: &Command) -> String {
    let about = command.get_long_about().map(ToString::to_string).unwrap_or_default();
    let after = command.get_after_long_help().or(command.get_after_help());
    let after = after.map(ToString::to_string).unwrap_or_default();
    let parts = about.split("\n\n").skip(1).chain(after.split("\n\n"));
    let parts = parts.filter(|part| !part.trim().is_empty() && !part.starts_with("Example"));
    let markdown = |part: &str| {
        if part.lines().any(|line| line.starts_with(' ')) {
            format!("```text\n{}\n```\n\n", part.trim_end())
        } else {
            paragraph(&prose(part))
        }
    };
    parts.map(markdown).collect()
}
