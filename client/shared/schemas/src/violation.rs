//! Why data does not fit a schema.

use std::fmt;

use crate::limits::quoted;

/// Steps of a path that a message shows. The innermost ones are kept.
const STEP_COUNT: usize = 16;

/// Boxed, so that the result of each step of a check fits into a register.
#[derive(Debug)]
pub(crate) struct Violation(Box<Detail>);

#[derive(Debug)]
struct Detail {
    /// From the value outwards.
    steps: Vec<String>,
    reason: String,
}

pub(crate) type Checked<T = ()> = Result<T, Violation>;

impl Violation {
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> Violation {
        Violation(Box::new(Detail { steps: Vec::new(), reason: reason.into() }))
    }

    #[cold]
    pub(crate) fn in_field(self, name: &str) -> Violation {
        self.within(field_step(name))
    }

    #[cold]
    pub(crate) fn in_item(self, index: usize) -> Violation {
        self.within(format!("[{index}]"))
    }

    /// How far inside the data it was found.
    pub(crate) fn depth(&self) -> usize {
        self.0.steps.len()
    }

    fn within(mut self, step: String) -> Violation {
        if self.0.steps.len() <= STEP_COUNT {
            self.0.steps.push(if self.0.steps.len() < STEP_COUNT { step } else { "…".into() });
        }
        self
    }
}

/// The step of a JSON path that leads to a member.
pub(crate) fn field_step(name: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || letter == '_';
    match (1..=100).contains(&name.len()) && name.chars().all(is_plain) {
        true => format!(".{name}"),
        false => format!("[{}]", quoted(name)),
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Detail { steps, reason } = &*self.0;
        if !steps.is_empty() {
            write!(f, "${}: ", steps.iter().rev().map(String::as_str).collect::<String>())?;
        }
        f.write_str(reason)
    }
}
