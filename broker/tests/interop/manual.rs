//! Runs the commands of the manual as a reader types them.
//!
//! The `sh` and `python` blocks of each Markdown page run from top to bottom in one shell, which
//! stops at the first failure. The shell starts in an empty directory, with an empty home directory
//! and a loopback network of its own. A comment `# prints: TEXT` requires that its block prints a
//! line that ends with TEXT. A comment on the line before a block changes how it is tested:
//!
//! | comment | meaning |
//! |---|---|
//! | `<!-- test: interop -->` | the block runs, and needs kcat, etcdctl or kafka-python |
//! | `<!-- test: NAME -->` | the Rust test NAME runs the block instead |
//! | `<!-- test: none, REASON -->` | no test runs the block |
//!
//! `SYNOD_MANUAL_PAGE=docs/topics.md` runs only that page.

use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use crate::interop::install;
use crate::support::namespaces;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Runs before the page. The tmpfs keeps `synod doctor` from judging the test machine's disk.
const SETUP: &str = r#"
set -eEo pipefail
PATH=$PATH:/usr/sbin:/sbin ip link set lo up
mkdir home work
mount -t tmpfs none work
cd work
trap 'echo "line $LINENO failed" >&2' ERR
trap '[ $? = 0 ] || find . -maxdepth 1 -name "*.log" -exec tail -v -n 15 {} +' EXIT
source ../page
"#;

/// Separates the output of the blocks.
const SEPARATOR: &str = "=== next block ===";

struct Page {
    /// From the root of the repository.
    path: String,
    blocks: Vec<Block>,
}

/// A fenced block.
struct Block {
    /// Number of the line with the opening fence.
    line: usize,
    language: String,
    /// What follows `test:` in the comment before the block.
    test: Option<String>,
    text: String,
}

#[test]
#[ignore = "interop: needs kcat, etcdctl, Python, curl, ip, and root or user namespaces"]
fn the_commands_of_every_page_work() {
    let only = env::var("SYNOD_MANUAL_PAGE").ok();
    let mut pages = pages();
    pages.retain(|page| only.as_ref().is_none_or(|only| *only == page.path));
    pages.retain(|page| page.blocks.iter().any(Block::runs));
    assert!(!pages.is_empty(), "no page has commands");
    let failures: Vec<_> = pages.iter().filter_map(|page| run(page).err()).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn a_failed_command_or_missing_output_is_reported_with_its_line() {
    for (second_block, expected) in [
        ("true\nsynod unknown | cat\ntrue", "line 7 failed"),
        ("false && true", "page.md:5: the block failed"),
        ("echo two  # prints: one", "page.md:6: the block did not print \"one\""),
    ] {
        let text = format!("```sh\necho one  # prints: one\n```\n\n```sh\n{second_block}\n```\n");
        let failure = run(&Page { path: "page.md".into(), blocks: blocks(&text) }).unwrap_err();
        assert!(failure.contains(expected), "{failure}");
    }
}

#[test]
fn every_block_of_commands_runs_or_names_its_test_or_gives_a_reason() {
    let sources: String = files("rs").into_iter().map(|(_, text)| text).collect();
    let mut violations = Vec::new();
    for Page { path, blocks } in pages() {
        for Block { line, language, test, .. } in blocks {
            if ["", "bash", "shell", "console"].contains(&language.as_str()) {
                violations.push(format!("{path}:{line}: use `sh` for commands, `text` for output"));
            }
            if let Some(name) = test.filter(|it| it != "interop" && !it.starts_with("none, "))
                && !sources.contains(&format!("fn {name}()"))
            {
                violations.push(format!("{path}:{line}: there is no test {name}"));
            }
        }
    }
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

/// The path and text of each file of the repository with this extension.
fn files(extension: &str) -> Vec<(String, String)> {
    let mut files = Vec::new();
    let mut directories = vec![Path::new(ROOT).to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).expect("a readable directory") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().expect("a name").to_string_lossy().into_owned();
            if path.is_dir() && !name.starts_with('.') && name != "target" {
                directories.push(path);
            } else if path.extension().is_some_and(|it| it == extension) {
                let text = fs::read_to_string(&path).expect("UTF-8");
                let path = path.strip_prefix(ROOT).expect("below the root");
                files.push((path.display().to_string(), text));
            }
        }
    }
    files.sort();
    files
}

fn pages() -> Vec<Page> {
    files("md").into_iter().map(|(path, text)| Page { path, blocks: blocks(&text) }).collect()
}

fn blocks(page: &str) -> Vec<Block> {
    let (mut blocks, mut previous) = (Vec::new(), "");
    let mut lines = (1..).zip(page.lines());
    while let Some((line, content)) = lines.next() {
        // A block in a list is indented.
        if let Some((indent, language)) = content.split_once("```")
            && indent.trim().is_empty()
        {
            let inside = lines.by_ref().map(|(_, it)| it).take_while(|it| it.trim() != "```");
            let text =
                inside.flat_map(|it| [it.strip_prefix(indent).unwrap_or(it), "\n"]).collect();
            let test = previous.strip_prefix("<!-- test: ").and_then(|it| it.strip_suffix(" -->"));
            blocks.push(Block {
                line,
                language: language.into(),
                test: test.map(Into::into),
                text,
            });
        }
        previous = content.trim();
    }
    blocks
}

impl Block {
    fn runs(&self) -> bool {
        ["sh", "python"].contains(&self.language.as_str())
            && self.test.as_ref().is_none_or(|test| test == "interop")
    }

    /// The block as shell code, with as many lines as it has on the page.
    fn script(&self) -> String {
        let text = &self.text;
        match self.language.as_str() {
            "python" => format!("echo '{SEPARATOR}'; python3 <<'```'\n{text}```\n"),
            // `set -e` alone ignores a failure before `&&`.
            _ => format!("echo '{SEPARATOR}'\n{text}(exit $?)\n"),
        }
    }

    /// The first `# prints:` comment that the output does not satisfy in order, and its line.
    fn missing_from(&self, output: &str) -> Option<(usize, &str)> {
        let mut printed = output.lines();
        let lines = (self.line + 1..).zip(self.text.lines());
        let mut expected = lines.filter_map(|(at, it)| Some((at, it.split_once("# prints: ")?.1)));
        expected.find(|(_, text)| !printed.any(|line| line.ends_with(text)))
    }
}

/// Runs the blocks of a page. The error has the page, the line and the output of the block.
fn run(Page { path, blocks }: &Page) -> Result<(), String> {
    let blocks: Vec<_> = blocks.iter().filter(|block| block.runs()).collect();
    let mut script = String::new();
    for block in &blocks {
        // The shell's line numbers are those of the page.
        script += &"\n".repeat(block.line - 1 - script.lines().count());
        script += &block.script();
    }
    let (succeeded, output) = execute(&script, blocks.iter().any(|block| block.test.is_some()));
    let separator = format!("{SEPARATOR}\n");
    let results: Vec<_> = blocks.iter().zip(output.split(&separator).skip(1)).collect();
    let Some((last, printed)) = results.last() else {
        return Err(format!("{path}: cannot set up the shell:\n{output}"));
    };
    if !succeeded || results.len() < blocks.len() {
        return Err(format!("{path}:{}: the block failed or timed out:\n{printed}", last.line));
    }
    for (block, printed) in results {
        if let Some((line, text)) = block.missing_from(printed) {
            return Err(format!("{path}:{line}: the block did not print {text:?}:\n{printed}"));
        }
    }
    Ok(())
}

/// Returns whether the script succeeded, and its stdout and stderr together.
fn execute(script: &str, needs_clients: bool) -> (bool, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = |name| directory.path().join(name);
    fs::write(file("page"), script).expect("a script");
    let mut shell = namespaces::bash(SETUP);
    shell.current_dir(&directory).env("HOME", file("home"));
    if needs_clients {
        let (kcat, etcdctl) = (install::kcat(), install::etcdctl());
        shell.env("PATH", namespaces::path_with(&[kcat.join("usr/bin"), etcdctl.join("usr/bin")]));
        shell.env("LD_LIBRARY_PATH", kcat.join(format!("usr/lib/{}-linux-gnu", env::consts::ARCH)));
        shell.env("PYTHONPATH", install::python("kafka-python.txt"));
    }
    let output = File::create(file("output")).expect("a file for the output");
    shell.stdin(Stdio::null()).stderr(output.try_clone().expect("a descriptor")).stdout(output);
    let status = shell.status().expect("timeout and unshare are installed");
    let output = fs::read(file("output")).expect("the output");
    (status.success(), String::from_utf8_lossy(&output).into_owned())
}
