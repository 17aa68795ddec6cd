//! The parts that pages are made of. They escape all text; only `Html` is inserted as it is.

mod blocks;
mod chart;
pub(crate) mod format;
mod forms;
mod layout;
mod table;

pub(crate) use blocks::*;
pub(crate) use chart::*;
pub(crate) use forms::*;
pub(crate) use layout::*;
pub(crate) use table::*;
