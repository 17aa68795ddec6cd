//! Runs the commands of the manual as a reader types them.
//!
//! The `sh`, `python`, `js` and `go` blocks of each Markdown page run from top to bottom in one
//! shell, which stops at the first failure. The shell starts in an empty directory, with an empty
//! home directory and a loopback network of its own. A comment `prints: TEXT` requires that its
//! block prints a line that ends with TEXT. A comment on the line before a block changes how it is
//! tested:
//!
//! | comment | meaning |
//! |---|---|
//! | `<!-- test: interop -->` | the block runs, and needs kcat, etcdctl, kafka-python or boto3 |
//! | `<!-- test: NAME -->` | the Rust test NAME runs the block instead |
//! | `<!-- test: with FILE -->` | the block runs in another shell, in a copy of the repository, after `stand_ins/FILE` |
//!
//! `systemd.sh` replaces systemd. `dry_run.sh` is for builds, test suites and benchmarks: the shell
//! executes every line, but these programs only check their arguments. Packages, targets, features
//! and profiles must exist, each test filter must select a test, and a benchmark's own parser must
//! accept its flags. In both cases a Rust source file must name each variable of ours that a block
//! sets. `docs/internals/testing.md` lists the checks.
//!
//! `TEST_MANUAL_PAGE=docs/topics.md` runs only that page.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::interop::install;
use crate::support::namespaces;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Runs before the page. The tmpfs keeps `synod doctor` from judging the test machine's disk.
const SETUP: &str = r#"
set -eEo pipefail
PATH=$PATH:/usr/sbin:/sbin ip link set lo up
mkdir work
mount -t tmpfs none work
cd work
trap 'echo "line $LINENO failed" >&2' ERR
trap '[ $? = 0 ] || find . -maxdepth 1 -name "*.log" -exec tail -v -n 15 {} +' EXIT
if [ -e ../stand_ins ]; then
    tar -C ~/repository --exclude={.git,target,synod-data} -c . | tar -x --no-same-owner
    source ../stand_ins
fi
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
pub(crate) struct Block {
    /// Number of the line with the opening fence.
    pub(super) line: usize,
    pub(super) language: String,
    /// What follows `test:` in the comment before the block.
    pub(super) test: Option<String>,
    pub(crate) text: String,
}

#[test]
#[ignore = "interop: needs kcat, etcdctl, Python, Java, curl, ip, and root or user namespaces"]
fn the_commands_of_every_page_work() {
    let only = env::var("TEST_MANUAL_PAGE").ok();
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
#[ignore = "long: needs Python, Java, ip, and root or user namespaces"]
fn a_stale_command_fails_its_dry_run() {
    for (command, expected) in [
        ("cargo test --test integration no_such_test", "no_such_test selects no test"),
        ("cargo test --test integration a_stale_command", "a_stale_command selects no test"),
        ("cargo test --test tidy -- --ignored readme", "readme selects no test"),
        ("cargo test --test stale", "there is no test target stale"),
        ("cargo build -p stale", "there is no package stale"),
        ("cargo build --features stale", "there is no feature stale"),
        ("cargo build --profile stale", "has no [profile.stale]"),
        ("cargo run -- serve --stale", "unexpected argument '--stale'"),
        ("target/dist/synod bench produce --stale", "unexpected argument '--stale'"),
        ("benches/compare/java_client.py stale", "unknown case stale"),
        (".ci/fuzz log/fuzz 1 stale", "fuzz/stale: No such file"),
        ("cargo test --test tidy | grep STALE", "page.md:2: the block failed"),
        ("SYNOD_STALE=1 cargo test --test tidy", "page.md:2: nothing reads SYNOD_STALE"),
        ("TEST_STALE=1 cargo test --test tidy", "page.md:2: nothing reads TEST_STALE"),
    ] {
        let text = format!("<!-- test: with dry_run.sh -->\n```sh\n{command}\n```\n");
        let failure = run(&Page { path: "page.md".into(), blocks: blocks(&text) }).unwrap_err();
        assert!(failure.contains(expected), "{command}: {failure}");
    }
}

#[test]
fn every_block_of_commands_runs_or_names_its_test() {
    let sources = sources();
    let mut violations = Vec::new();
    for Page { path, blocks } in pages() {
        for Block { line, language, test, .. } in blocks {
            if ["", "bash", "shell", "console"].contains(&language.as_str()) {
                violations.push(format!("{path}:{line}: use `sh` for commands, `text` for output"));
            }
            if let Some(name) = test.filter(|it| it != "interop" && !it.starts_with("with "))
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

fn sources() -> String {
    files("rs").into_iter().map(|(_, text)| text).collect()
}

fn pages() -> Vec<Page> {
    files("md").into_iter().map(|(path, text)| Page { path, blocks: blocks(&text) }).collect()
}

pub(crate) fn blocks(page: &str) -> Vec<Block> {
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
        ["sh", "python", "js", "go"].contains(&self.language.as_str())
            && self.test.as_ref().is_none_or(|it| it == "interop" || it.starts_with("with "))
    }

    /// The name of the file with the block's stand-ins.
    fn stand_ins(&self) -> Option<&str> {
        self.test.as_ref()?.strip_prefix("with ")
    }

    /// The first `SYNOD_` or `TEST_` variable that the block sets and no source file has as a
    /// string.
    fn unknown_variable(&self) -> Option<&str> {
        let names = self.text.split_whitespace().filter_map(|it| Some(it.split_once('=')?.0));
        let mut names =
            names.filter(|name| name.starts_with("SYNOD_") || name.starts_with("TEST_"));
        names.find(|name| !sources().contains(&format!("\"{name}\"")))
    }

    /// The block as shell code, with as many lines as it has on the page.
    fn script(&self) -> String {
        let text = &self.text;
        match self.language.as_str() {
            "python" => format!("echo '{SEPARATOR}'; python3 <<'```'\n{text}```\n"),
            "js" => format!("echo '{SEPARATOR}'; node --input-type=module <<'```'\n{text}```\n"),
            "go" => format!("echo '{SEPARATOR}'; cat <<'```' >a.go; go run a.go\n{text}```\n"),
            // `set -e` alone ignores a failure before `&&`.
            _ => format!("echo '{SEPARATOR}'\n{text}(exit $?)\n"),
        }
    }

    /// The first `# prints:` comment that the output does not satisfy in order, and its line.
    pub(super) fn missing_from(&self, output: &str) -> Option<(usize, &str)> {
        let mut printed = output.lines();
        let lines = (self.line + 1..).zip(self.text.lines());
        let mut expected = lines.filter_map(|(at, it)| Some((at, it.split_once(" prints: ")?.1)));
        expected.find(|(_, text)| !printed.any(|line| line.ends_with(text)))
    }
}

/// Runs the blocks of a page. The error has the page, the line and the output of the block.
fn run(Page { path, blocks }: &Page) -> Result<(), String> {
    let blocks = || blocks.iter().filter(|block| block.runs());
    // A stand-in would ignore the variable, where `synod` rejects it.
    for block in blocks().filter(|block| block.stand_ins().is_some()) {
        if let Some(name) = block.unknown_variable() {
            return Err(format!("{path}:{}: nothing reads {name}", block.line));
        }
    }
    let shells: BTreeSet<_> = blocks().map(Block::stand_ins).collect();
    shells.into_iter().try_for_each(|stand_ins| {
        let blocks: Vec<_> = blocks().filter(|block| block.stand_ins() == stand_ins).collect();
        run_in_one_shell(path, &blocks)
    })
}

fn run_in_one_shell(path: &str, blocks: &[&Block]) -> Result<(), String> {
    let mut script = String::new();
    for block in blocks {
        // The shell's line numbers are those of the page.
        script += &"\n".repeat(block.line - 1 - script.lines().count());
        script += &block.script();
    }
    let (succeeded, output) = execute(&script, blocks);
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
fn execute(script: &str, blocks: &[&Block]) -> (bool, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = |name| directory.path().join(name);
    fs::write(file("page"), script).expect("a script");
    fs::create_dir(file("home")).expect("a home directory");
    let mut shell = namespaces::bash(SETUP);
    shell.current_dir(&directory).env("HOME", file("home"));
    if let Some(name) = blocks[0].stand_ins() {
        let stand_ins = Path::new(ROOT).join("broker/tests/interop/stand_ins").join(name);
        fs::copy(stand_ins, file("stand_ins")).expect("a file in stand_ins/");
        link_inputs(&file("home"));
    } else if blocks.iter().any(|block| block.test.is_some()) {
        let (kcat, etcdctl) = (install::kcat(), install::etcdctl());
        shell.env("PATH", namespaces::path_with(&[kcat.join("usr/bin"), etcdctl.join("usr/bin")]));
        shell.env("LD_LIBRARY_PATH", kcat.join(format!("usr/lib/{}-linux-gnu", env::consts::ARCH)));
        let modules = env::join_paths(["kafka-python.txt", "sqs.txt"].map(install::python));
        shell.env("PYTHONPATH", modules.expect("paths")).env("AWS_EC2_METADATA_DISABLED", "true");
        let cache = Command::new("go").args(["env", "GOCACHE"]).output().expect("Go is installed");
        shell.env("GOCACHE", String::from_utf8_lossy(&cache.stdout).trim());
    }
    let output = File::create(file("output")).expect("a file for the output");
    shell.stdin(Stdio::null()).stderr(output.try_clone().expect("a descriptor")).stdout(output);
    let status = shell.status().expect("timeout and unshare are installed");
    let output = fs::read(file("output")).expect("the output");
    (status.success(), String::from_utf8_lossy(&output).into_owned())
}

/// Links the directories that the stand-ins use into the shell's home directory.
fn link_inputs(home: &Path) {
    let parent = |path| Path::new(path).parent().expect("a directory");
    let jars = install::java();
    for (name, directory) in [
        ("repository", Path::new(ROOT)),
        ("build", parent(env!("CARGO_BIN_EXE_synod"))),
        ("toolchain", parent(env!("CARGO"))),
        ("oracle", Path::new(jars.strip_suffix("/jars/*").expect("a class path"))),
    ] {
        symlink(directory, home.join(name)).expect("a link");
    }
}
