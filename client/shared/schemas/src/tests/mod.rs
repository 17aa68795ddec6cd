mod compatibility;
mod decoding;
mod limits;
mod printing;
mod round_trips;
mod validation;

use crate::{Format, Schema};

fn parsed(format: Format, text: &str) -> Schema {
    Schema::new(format, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}
