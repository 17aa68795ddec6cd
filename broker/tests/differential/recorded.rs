//! Kafka's recorded responses, and Synod's known differences from them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::support::differences::Differences;

/// Cases in the order in which they ran, each with its answer.
type Answers = [(String, String)];

#[derive(Debug)]
pub(crate) struct Recorded {
    file: PathBuf,
    text: String,
    differences: Differences,
}

impl Recorded {
    /// Reads `oracle.txt` and `differences.toml` in this folder of the tests.
    pub(crate) fn of(folder: &str) -> Recorded {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(folder);
        let file = folder.join("oracle.txt");
        let text = fs::read_to_string(&file).expect("recorded answers");
        Recorded { file, text, differences: Differences::load(&folder.join("differences.toml")) }
    }

    /// Checks that the oracle still answers so; with `TEST_ORACLE_RECORD=1`, records it again.
    pub(crate) fn check_oracle(self, answers: &Answers) {
        let text: String =
            answers.iter().map(|(case, answer)| format!("{case} => {answer}\n")).collect();
        if env::var("TEST_ORACLE_RECORD").is_ok_and(|value| value == "1") {
            fs::write(self.file, text).expect("the recorded answers can be written");
            return;
        }
        let wrong: Vec<String> = (self.text.lines().zip(text.lines()))
            .filter(|(recorded, answer)| recorded != answer)
            .map(|(recorded, answer)| format!("recorded {recorded}\nanswered {answer}"))
            .collect();
        assert!(wrong.is_empty(), "the oracle changed its mind:\n{}", wrong.join("\n"));
        assert_eq!(self.text.lines().count(), answers.len(), "number of cases");
    }

    /// As [`Recorded::check`], and no recorded answer and no difference may be left over.
    pub(crate) fn check_all(mut self, answers: &Answers) {
        self.check(answers);
        let count = self.text.lines().count();
        assert_eq!(count, answers.len(), "oracle.txt has more cases: record it again");
        let unmet = self.differences.unmet();
        assert!(unmet.is_empty(), "no longer different, drop from differences.toml: {unmet:?}");
    }

    /// Checks Synod's answers against the recorded ones, but for known differences.
    pub(crate) fn check(&mut self, answers: &Answers) {
        let recorded: HashMap<_, _> =
            self.text.lines().filter_map(|line| line.split_once(" => ")).collect();
        let mut wrong = Vec::new();
        for (case, answer) in answers {
            let oracle = recorded.get(case.as_str());
            let oracle =
                oracle.unwrap_or_else(|| panic!("{case:?} is not in oracle.txt: record it"));
            if answer == oracle {
                continue;
            }
            match self.differences.expected(case) {
                Some(known) if known.synod == *answer => {}
                _ => wrong.push(format!("{case}\n  oracle {oracle}\n  synod  {answer}")),
            }
        }
        let count = wrong.len();
        assert!(wrong.is_empty(), "{count} cases differ from the oracle:\n{}", wrong.join("\n"));
    }
}
