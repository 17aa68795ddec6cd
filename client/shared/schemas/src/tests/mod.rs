mod compatibility;
mod decoding;
mod limits;
mod printing;

use crate::{Format, Schema};

fn parsed(format: Format, text: &str) -> Schema {
    Schema::new(format, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}
