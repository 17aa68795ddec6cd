//! Escapes and truncates client-supplied text for log messages.

use std::fmt::{self, Write};

/// Longest piece of a client's text in an event, in characters.
const SHOWN_LENGTH: usize = 80;

/// A client's text as an event may show it: control characters escaped, of bounded length.
pub fn shown(text: &str) -> impl fmt::Display + fmt::Debug + '_ {
    Shown(text)
}

struct Shown<'a>(&'a str);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut chars = self.0.chars();
        for c in chars.by_ref().take(SHOWN_LENGTH) {
            // Letters of all scripts stay readable; what could move a terminal's cursor does not.
            if c.is_alphanumeric() || c.is_ascii_graphic() || c == ' ' {
                f.write_char(c)?;
            } else {
                write!(f, "{}", c.escape_default())?;
            }
        }
        if chars.next().is_some() { f.write_char('…') } else { Ok(()) }
    }
}

impl fmt::Debug for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.to_string().replace('"', "\\u{22}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_length_is_bounded() {
        assert_eq!(shown("kcat-1.7 é").to_string(), "kcat-1.7 é");
        assert_eq!(shown("a\nb\x1b[31m").to_string(), "a\\nb\\u{1b}[31m");
        assert_eq!(shown("\u{202e}x").to_string(), "\\u{202e}x");
        let long = "x".repeat(SHOWN_LENGTH);
        assert_eq!(shown(&long).to_string(), long);
        assert_eq!(shown(&format!("{long}y")).to_string(), format!("{long}…"));
        assert_eq!(format!("{:?}", shown("x")), "\"x\"");
        assert_eq!(format!("{:?}", shown("x\" y=")), r#""x\u{22} y=""#);
    }
}
