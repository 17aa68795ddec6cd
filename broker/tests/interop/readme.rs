//! The README's lines, run as a reader types them: in order, in one directory, on a machine that
//! has nothing else.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use synod_broker::demo::port::Port;

use crate::interop::install;
use crate::support::broker::Broker;
use crate::support::cli;

/// What the reader runs before there is a `synod`; whoever runs this test just did the same.
const CARGO_LINES: [&str; 4] = [
    "cargo run --release -- serve",
    "cargo test --workspace",
    "cargo install --locked --git URL synod-broker",
    "cargo install --locked --path broker",
];

/// The lines of a fenced block, and its language.
struct Block {
    language: String,
    text: String,
}

fn blocks(readme: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut parts = readme.split("\n```");
    parts.next();
    // Fences open and close in turns.
    while let (Some(block), Some(_prose)) = (parts.next(), parts.next()) {
        let (language, text) = block.split_once('\n').expect("a line behind the fence");
        blocks.push(Block { language: language.to_owned(), text: text.to_owned() });
    }
    blocks
}

/// The reader's machine: one directory, and a broker in another terminal.
struct Machine {
    directory: PathBuf,
    broker: Option<Broker>,
}

impl Machine {
    /// Other ports than the README's, which may be taken here.
    fn adapt(&self, text: &str) -> String {
        let broker = self.broker.as_ref().expect("`synod serve` stands before what needs it");
        text.replace("localhost:9092", broker.kafka()).replace("localhost:9644", broker.http())
    }

    fn run(&self, program: &str, text: &str) -> String {
        let kcat = install::kcat();
        let library = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        let synod = Path::new(env!("CARGO_BIN_EXE_synod")).parent().expect("a folder");
        let path = std::env::var("PATH").unwrap_or_default();
        let path = format!("{}:{}:{path}", synod.display(), kcat.join("usr/bin").display());
        let mut command = Command::new(program);
        command.args(["-c", &self.adapt(text)]).current_dir(&self.directory).env("PATH", path);
        command.env("LD_LIBRARY_PATH", kcat.join(library));
        command.env("PYTHONPATH", install::python("kafka-python.txt"));
        if let Some(broker) = &self.broker {
            command.env("SYNOD_BROKERS", broker.kafka());
        }
        let output = command.stdin(Stdio::null()).output().expect(program);
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said).into_owned();
        // That this machine's disk is nearly full is rightly a problem to the doctor.
        let mut problems = said.lines().filter(|line| line.starts_with("PROBLEM"));
        let is_only_full = text.starts_with("synod doctor")
            && problems.all(|problem| problem.split_whitespace().nth(1) == Some("disk"));
        assert!(output.status.success() || is_only_full, "{text}\n{}\n{said}", output.status);
        said
    }

    /// A line of a shell. Brokers run in a terminal of their own, on free ports of this machine.
    fn type_in(&mut self, line: &str) -> String {
        let command = line.split(" #").next().unwrap_or_default().trim();
        if command.starts_with("cargo ") {
            assert!(CARGO_LINES.contains(&command), "{command}: does it work?");
        } else if let Some(args) = command.strip_prefix("synod serve") {
            self.broker = None;
            let args = args.replace("'[::]:9092'", "127.0.0.1:0");
            let file = self.directory.join("synod.toml").display().to_string();
            let args: Vec<&str> = args
                .split_whitespace()
                .map(|arg| if arg == "synod.toml" { &file } else { arg })
                .collect();
            self.broker = Some(Broker::start_in_with(&self.directory.join("synod-data"), &args));
        } else {
            return self.run("bash", line);
        }
        String::new()
    }
}

/// Starts what the README starts on three machines, as three processes of this one.
fn form_cluster(text: &str, directory: &Path) -> Vec<Broker> {
    let ports = ["a", "b", "c"].map(|machine| (machine, Port::reserve().expect("a free port")));
    let adapt = |text: String, (machine, port): &(&str, Port)| {
        text.replace(&format!("{machine}:9192"), &port.address().to_string())
    };
    let text = ports.iter().fold(text.replace("0.0.0.0:9092", "127.0.0.1:0"), adapt);
    // None is ready before all are there.
    thread::scope(|scope| {
        let starting = text.lines().zip(&ports).map(|(line, (machine, port))| {
            let command = line.split(" #").next().and_then(|line| line.strip_prefix("synod serve"));
            let args = format!("{} --peer-listen {}", command.expect("a broker"), port.address());
            scope.spawn(move || {
                let args: Vec<&str> = args.split_whitespace().collect();
                Broker::start_in_with(&directory.join(machine), &args)
            })
        });
        let starting: Vec<_> = starting.collect();
        starting.into_iter().map(|broker| broker.join().expect("it is ready")).collect()
    })
}

#[test]
#[ignore = "interop"]
fn every_line_of_the_readme_works_in_order() {
    let readme = include_str!("../../../README.md");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine { directory: directory.path().to_owned(), broker: None };
    let mut said = String::new();
    for Block { language, text } in blocks(readme) {
        match language.as_str() {
            "sh" if text.contains("# on a\n") => {
                let brokers = form_cluster(&text, directory.path());
                assert_eq!(brokers.len(), 3);
                let told = cli::printed(&brokers[2], &["cluster", "health", "--wait=60"]);
                assert!(told.contains("healthy"), "{told}");
            }
            "sh" => text.lines().for_each(|line| said += &machine.type_in(line)),
            "python" => said += &machine.run("python3", &text),
            // Examples in Rust are compiled with the client's documentation.
            "rust,no_run" | "toml" | "text" => {}
            other => panic!("a block of {other:?}: run it here, or say why not"),
        }
    }
    for expected in ["alice apples", "hello", "0 99 b'99'", "synod_topic", "billing"] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
}
