//! JSON output of bounded size and depth.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

/// Deepest nesting of arrays and objects.
pub(crate) const MAX_DEPTH: usize = 100;

/// A few bytes can describe billions of nulls, so the output is limited by the input's size.
pub(crate) fn max_size(input_size: usize) -> usize {
    input_size.saturating_mul(64).clamp(64 << 10, 16 << 20)
}

/// JSON that is being written. Commas are inserted where they belong.
#[derive(Debug)]
pub(crate) struct Json {
    text: String,
    max_size: usize,
    depth: usize,
}

impl Json {
    pub(crate) fn for_input_of(size: usize) -> Self {
        Self { text: String::with_capacity(64 + 2 * size), max_size: max_size(size), depth: 0 }
    }

    pub(crate) fn into_text(self) -> String {
        self.text
    }

    /// Where the next value will start.
    pub(crate) fn position(&self) -> usize {
        self.text.len() + usize::from(self.needs_comma())
    }

    pub(crate) fn since(&self, position: usize) -> &str {
        &self.text[position..]
    }

    /// Makes the last value the only member of an object.
    pub(crate) fn wrap(&mut self, position: usize, name: &str) {
        self.text.insert_str(position, &format!("{{{}:", Value::from(name)));
        self.text.push('}');
    }

    fn needs_comma(&self) -> bool {
        !self.text.is_empty() && !self.text.ends_with(['[', '{', ':'])
    }

    /// Writes a number, a boolean or null.
    pub(crate) fn literal(&mut self, value: impl Display) -> Result<(), String> {
        if self.needs_comma() {
            self.text.push(',');
        }
        // Writing to a string cannot fail.
        let _ = write!(self.text, "{value}");
        match self.text.len() > self.max_size {
            true => Err(format!("the decoded record exceeds {} bytes", self.max_size)),
            false => Ok(()),
        }
    }

    pub(crate) fn string(&mut self, text: &str) -> Result<(), String> {
        self.literal(Value::from(text))
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.string(&BASE64.encode(bytes))
    }

    /// JSON has no numbers for NaN and the infinities, so they become strings.
    pub(crate) fn float(&mut self, value: impl Into<f64> + std::fmt::Debug) -> Result<(), String> {
        let digits = format!("{value:?}");
        match value.into() {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            value if value.is_nan() => self.string("NaN"),
            _ => self.literal(digits),
        }
    }

    pub(crate) fn key(&mut self, name: &str) -> Result<(), String> {
        self.string(name).map(|()| self.text.push(':'))
    }

    /// Starts an array with `[` or an object with `{`.
    pub(crate) fn open(&mut self, bracket: char) -> Result<(), String> {
        self.depth += 1;
        match self.depth > MAX_DEPTH {
            true => Err(format!("the record is nested more than {MAX_DEPTH} levels deep")),
            false => self.literal(bracket),
        }
    }

    pub(crate) fn close(&mut self, bracket: char) -> Result<(), String> {
        self.depth -= 1;
        self.text.push(bracket);
        Ok(())
    }
}
