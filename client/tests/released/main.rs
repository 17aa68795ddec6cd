//! Programs that were written against a released client still compile and print the same text.
//!
//! `record.py` generated the included files. They name every public item with its full type,
//! match every struct and enum exhaustively, and hold the examples of the documentation. A compile
//! error in one of them means that today's code breaks a user's program: keep the old item, or add
//! an alias. The files do not end in `.rs`, so that formatters and mass renames leave them alone.

#![cfg(feature = "cli")]

mod text_forms;

/// Only what differs from the second release. That release added variants and fields to some
/// types, so these matches are not exhaustive.
#[allow(warnings, clippy::all, clippy::unwrap_used)]
mod first_release {
    include!("0cb0778.rs.in");
}

#[allow(warnings, clippy::all, clippy::unwrap_used)]
mod second_release {
    include!("244b34a.rs.in");
}

/// Only what the third release added.
#[allow(warnings, clippy::all, clippy::unwrap_used)]
mod third_release {
    include!("fb3dffb.rs.in");
}

/// Only what the fourth release added.
#[allow(warnings, clippy::all, clippy::unwrap_used)]
mod fourth_release {
    include!("5e79b63.rs.in");
}
