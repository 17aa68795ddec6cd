//! Rules of the tree that no compiler checks: sizes, who may depend on whom, where `unsafe` lives,
//! words we do not use. All violations are told at once.

mod layers;

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Longest line, in characters.
const LINE_LENGTH: usize = 100;

/// Longest line that rustfmt may leave: it wraps at [`LINE_LENGTH`] what can be wrapped, and passes
/// over long paths, strings and the inside of macros.
const UNWRAPPED_LENGTH: usize = 112;

/// Most lines of one file.
const FILE_LINES: usize = 600;

/// Most lines of one function.
const FUNCTION_LINES: usize = 80;

/// Most lines of the README.
const README_LINES: usize = 150;

/// The command that runs the default tests; the README tells it and `.ci/run` runs it.
const TEST_COMMAND: &str = "cargo test --workspace";

fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.parent().expect("the package stands in the workspace").to_owned()
}

/// A source file: its path from the root, and its text.
struct File {
    path: String,
    text: String,
}

fn rust_files() -> Vec<File> {
    files_ending_with(".rs", 50)
}

fn markdown_files() -> Vec<File> {
    files_ending_with(".md", 10)
}

/// The project's files with this suffix, of which there must be more than `min_count`.
fn files_ending_with(suffix: &str, min_count: usize) -> Vec<File> {
    let root = root();
    let mut files = Vec::new();
    let mut directories = vec![root.clone()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).expect("a readable directory") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if path.is_dir() && !name.starts_with('.') && !["target", "synod-data"].contains(&name)
            {
                directories.push(path);
            } else if name.ends_with(suffix) {
                let text = fs::read_to_string(&path).expect("UTF-8");
                let path = path.strip_prefix(&root).expect("below the root");
                files.push(File { path: path.display().to_string(), text });
            }
        }
    }
    assert!(files.len() > min_count, "only {} files end with {suffix}", files.len());
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

fn refuse(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn lines_and_files_are_of_readable_size() {
    let mut violations = Vec::new();
    for File { path, text } in rust_files() {
        let line_count = text.lines().count();
        if line_count > FILE_LINES {
            violations.push(format!("{path}: {line_count} lines; at most {FILE_LINES}"));
        }
        for (index, line) in text.lines().enumerate() {
            let length = line.chars().count();
            let comment = line.trim_start().strip_prefix("//");
            let limit = match comment.map(|text| text.trim_start_matches(['/', '!'])) {
                // A table cannot be wrapped.
                Some(text) if text.starts_with(" |") => usize::MAX,
                Some(_) => LINE_LENGTH,
                None => UNWRAPPED_LENGTH,
            };
            if length > limit {
                let at = index + 1;
                violations.push(format!("{path}:{at}: {length} columns; at most {limit}"));
            }
        }
    }
    refuse(violations);
}

/// rustfmt puts a function's closing brace below its first letter, so indentation finds its end.
#[test]
fn functions_are_of_readable_size() {
    let mut violations = Vec::new();
    for File { path, text } in rust_files() {
        let mut open: Option<(usize, usize, &str)> = None;
        for (index, line) in text.lines().enumerate() {
            let indent = line.len() - line.trim_start().len();
            if let Some((begin, at_indent, name)) = open {
                let (head, tail) = (line.trim_start(), line.trim_end());
                if indent == at_indent && head.starts_with(')') && tail.ends_with(';') {
                    open = None;
                } else if indent == at_indent && head.starts_with('}') {
                    let length = index + 1 - begin;
                    if length > FUNCTION_LINES {
                        violations.push(format!(
                            "{path}:{begin}: {name} has {length} lines; at most {FUNCTION_LINES}"
                        ));
                    }
                    open = None;
                }
            } else if let Some(name) = function_name(line)
                && !line.trim_end().ends_with(['}', ';'])
            {
                open = Some((index, indent, name));
            }
        }
    }
    refuse(violations);
}

/// The name of the function whose head begins on this line.
fn function_name(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ")?;
    let is_head = before.split_whitespace().all(|word| {
        word.starts_with("pub")
            || ["const", "async", "extern", "in", "unsafe"].contains(&word)
            || word.ends_with(')')
    });
    is_head.then(|| after.split(['(', '<']).next().unwrap_or(after))
}

#[test]
fn unsafe_is_only_in_mappings_and_system_calls() {
    const ALLOWED: [&str; 2] = ["log/src/mmap.rs", "log/system/src/linux/"];
    let mut violations = Vec::new();
    for File { path, text } in rust_files() {
        if ALLOWED.iter().any(|allowed| path.starts_with(allowed))
            || path == "broker/tests/tidy/main.rs"
        {
            continue;
        }
        for (index, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            let forms = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe extern"];
            if forms.iter().any(|form| code.contains(form)) {
                violations.push(format!("{path}:{}: unsafe outside {ALLOWED:?}", index + 1));
            }
        }
    }
    refuse(violations);
}

#[test]
fn words_and_names_are_ours() {
    let mut violations = Vec::new();
    for File { path, text } in rust_files() {
        let name = path.rsplit('/').next().unwrap_or_default();
        if ["util.rs", "utils.rs", "helpers.rs", "common.rs", "manager.rs", "impls.rs"]
            .contains(&name)
        {
            violations.push(format!("{path}: the name says nothing; name the noun it owns"));
        }
        if path == "broker/tests/tidy/main.rs" {
            continue;
        }
        for (index, line) in text.lines().enumerate() {
            let at = index + 1;
            if function_name(line).is_some_and(|name| name.starts_with("get_")) {
                violations.push(format!("{path}:{at}: getters have no get_"));
            }
            for word in line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
                if ["TODO", "FIXME", "XXX", "leo", "lso", "HW", "LEO", "LSO"].contains(&word) {
                    violations.push(format!("{path}:{at}: {word:?} is no word of ours"));
                }
            }
        }
    }
    refuse(violations);
}

/// Words that the project used to have for common things, and what to write instead.
const RETIRED_WORDS: [(&str, &str); 24] = [
    ("anew", "again"),
    ("appoint appoints appointed appointing appointment appointments", "assign a leader"),
    ("carrier carriers carriable", "WAL"),
    ("damage damages damaged rot rots rotten", "corruption"),
    ("enrol enrolled enrolment", "node identity"),
    ("fold folds folded folding", "apply, replay or state"),
    ("lineage lineages", "incarnation history"),
    ("mend mends mended", "repair"),
    ("mistake mistakes", "error"),
    ("newcomer newcomers", "adding replica"),
    ("patience patiently", "timeout"),
    ("room", "space, capacity or budget"),
    ("roster rosters", "membership"),
    ("shortage shortages", "resource exhaustion"),
    ("sound", "intact or valid"),
    ("standings", "ISR"),
    ("steward", "rebalancer"),
    ("stranger strangers", "unauthenticated connection"),
    ("trouble troubles", "fault"),
    ("twin twins", "simulated disk"),
    ("underway", "in flight or in progress"),
    ("upkeep upkeeps", "maintenance"),
    ("vow vows vowed", "promise"),
    ("wish wishes", "desired state"),
];

/// Released names that contain a retired word, as they appear in a line, and `Iterator::fold`.
const RELEASED_NAMES: [&[&str]; 6] = [
    // Variants and a field of the client's `ReplicaStatus`, which are also JSON.
    &["Shortage", "Damaged", ".trouble", "trouble:"],
    // Removed names that the changelog lists.
    &["`storage.carrier_size`", "`sound`"],
    // A JSON key and a metric.
    &["damaged_count", "synod_partition_damaged_ranges"],
    // Descriptions of error codes.
    &["damaged or malformed", "move is under way"],
    // Files of the data directory, in listings and errors.
    &["carrier/", "enrolment  ", "its enrolment;"],
    &[".fold(", ".try_fold("],
];

/// Names on disk, between brokers, in JSON and in metric labels. They are allowed directly after a
/// quotation mark, a backtick or a slash.
const QUOTED_NAMES: [&str; 8] =
    ["appointed", "carrier", "damage", "enrolment", "lineage", "roster", "shortage", "trouble"];

/// The words of a line in lower case, with identifiers split at underscores and capitals.
fn words_of(line: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut previous = ' ';
    for letter in line.chars() {
        if letter.is_ascii_alphabetic() {
            let continues = previous.is_ascii_uppercase()
                || previous.is_ascii_lowercase() && letter.is_ascii_lowercase();
            match words.last_mut() {
                Some(word) if continues => word.push(letter.to_ascii_lowercase()),
                _ => words.push(letter.to_ascii_lowercase().to_string()),
            }
        }
        previous = letter;
    }
    words
}

#[test]
fn retired_words_stay_out_of_code_and_docs() {
    let retired: HashMap<&str, &str> = RETIRED_WORDS
        .iter()
        .flat_map(|(forms, instead)| forms.split(' ').map(|form| (form, *instead)))
        .collect();
    let quoted = QUOTED_NAMES.map(|name| ['"', '`', '/'].map(|mark| format!("{mark}{name}")));
    let allowed: Vec<&str> = RELEASED_NAMES
        .concat()
        .into_iter()
        .chain(quoted.iter().flatten().map(|it| &**it))
        .collect();
    let mut violations = Vec::new();
    for File { path, text } in rust_files().into_iter().chain(markdown_files()) {
        // The differential cases must match the names in what was recorded from Kafka.
        if ["tests/tidy", "/differential/"].iter().any(|it| path.contains(it)) {
            continue;
        }
        let text = allowed.iter().fold(text, |text, name| text.replace(name, " "));
        for (index, line) in text.replace("under way", "underway").lines().enumerate() {
            for word in words_of(line) {
                if let Some(instead) = retired.get(word.as_str()) {
                    violations.push(format!("{path}:{}: for {word:?} write {instead}", index + 1));
                }
            }
        }
    }
    refuse(violations);
}

/// The command line is shown by its help and manual pages instead.
#[test]
fn every_public_type_of_the_client_has_an_example() {
    let mut violations = Vec::new();
    let mut count = 0;
    for File { path, text } in rust_files() {
        if !path.starts_with("client/src/") {
            continue;
        }
        let mut has_example = false;
        for (index, line) in text.lines().enumerate() {
            let kinds = ["pub struct ", "pub enum ", "pub trait ", "pub type "];
            if line.starts_with("///") {
                has_example |= line.contains("```");
            } else if kinds.iter().any(|kind| line.starts_with(kind)) {
                count += 1;
                if !has_example {
                    violations.push(format!("{path}:{}: a type without example", index + 1));
                }
            }
            has_example &= line.starts_with("///") || line.starts_with("#[");
        }
    }
    assert!(count > 40, "the walk lost its way: {count} types");
    refuse(violations);
}

#[test]
fn readme_and_ci_agree_on_the_test_command() {
    for name in ["README.md", ".ci/run"] {
        let text = fs::read_to_string(root().join(name)).expect(name);
        assert!(text.lines().any(|line| line.trim().ends_with(TEST_COMMAND)), "{name}");
    }
}

#[test]
fn the_readme_is_short() {
    let count = fs::read_to_string(root().join("README.md")).expect("the README").lines().count();
    assert!(count <= README_LINES, "README.md: {count} lines; at most {README_LINES}");
}

/// The lines of a Markdown page that are outside fenced code, with their numbers.
fn prose_lines(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    (1..).zip(page.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

#[test]
fn markdown_prose_is_wrapped() {
    let mut violations = Vec::new();
    for File { path, text } in markdown_files() {
        for (at, line) in prose_lines(&text) {
            let length = line.chars().count();
            // Table rows and the comments that name a test cannot be wrapped.
            if length > LINE_LENGTH && !line.starts_with('|') && !line.starts_with("<!--") {
                violations.push(format!("{path}:{at}: {length} columns; at most {LINE_LENGTH}"));
            }
        }
    }
    refuse(violations);
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let headings = prose_lines(page).filter(|(_, line)| line.starts_with('#'));
    headings.map(|(_, heading)| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    })
}

#[test]
fn markdown_links_resolve() {
    let mut violations = Vec::new();
    for File { path, text } in markdown_files() {
        let page = root().join(&path);
        for (at, line) in prose_lines(&text) {
            let links = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
            for link in links.filter(|link| !link.contains("://")) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
                let has_anchor = |text: String| anchors(&text).any(|it| it == anchor);
                if !target.exists() {
                    violations.push(format!("{path}:{at}: there is no file {file}"));
                } else if !anchor.is_empty() && !fs::read_to_string(target).is_ok_and(has_anchor) {
                    violations.push(format!("{path}:{at}: there is no heading for {link}"));
                }
            }
        }
    }
    refuse(violations);
}

/// Files that manuals and tests name by their whole path move as often as any other.
#[test]
fn named_files_exist() {
    let root = root();
    let mut violations = Vec::new();
    for File { path, text } in markdown_files().into_iter().chain(rust_files()) {
        for (index, line) in text.lines().enumerate() {
            let is_path = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
            for named in line.split(|c| !is_path(c)) {
                let from_the_top = ["broker/", "client/", "log/src/", "benches/", "deploy/"];
                let is_file = named.rsplit('/').next().is_some_and(|name| name.contains('.'));
                let is_whole = from_the_top.iter().any(|top| named.starts_with(top));
                if is_whole && is_file && !root.join(named.trim_end_matches('.')).exists() {
                    violations.push(format!("{path}:{}: there is no {named}", index + 1));
                }
            }
        }
    }
    refuse(violations);
}

#[test]
fn the_top_level_stays_small() {
    let known = [
        "CONTRIBUTING.md",
        "Cargo.toml",
        "Cargo.lock",
        "LICENSE",
        "README.md",
        "benches",
        "broker",
        "client",
        "deploy",
        "docs",
        "log",
        "synod-data",
        "target",
    ];
    let unknown: Vec<String> = fs::read_dir(root())
        .expect("the root")
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .filter(|name| !name.starts_with('.') && !known.contains(&name.as_str()))
        .collect();
    refuse(unknown.into_iter().map(|name| format!("{name} at the top level")).collect());
}
