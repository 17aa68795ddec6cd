//! Reading, searching and writing records, for the pages and the API.

mod browse;
mod cursor;
mod produce;
mod query;
mod reader;
mod row;
mod scan;
mod transactions;

pub(crate) use browse::{Browse, PAGE_SIZE};
pub(crate) use cursor::Cursor;
pub(crate) use produce::{produce, producer_config};
pub(crate) use query::Query;
pub(crate) use reader::Reader;
pub(crate) use row::{Preview, Row};
pub(crate) use scan::{Limits, Ranges, Scan};
pub(crate) use transactions::uncommitted;
