//! Finds the records of open and aborted transactions. Only a read of committed records shows that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_client::cluster::Isolation;

use super::{Limits, Query, Scan};
use crate::response::Problem;

/// Takes partitions and offsets that the query has returned, and labels the uncommitted ones.
pub(crate) async fn uncommitted(
    query: &Query,
    mut places: BTreeSet<(i32, i64)>,
) -> Result<BTreeMap<(i32, i64), &'static str>, Problem> {
    if query.isolation == Isolation::ReadCommitted || places.is_empty() {
        return Ok(BTreeMap::new());
    }
    let query = Query {
        isolation: Isolation::ReadCommitted,
        partitions: places.iter().map(|it| it.0).collect(),
        filter: Default::default(),
        max_bytes: None,
        ..query.clone()
    };
    let mut ranges = query.ranges().await?;
    for (partition, range) in &mut ranges {
        let offsets = || places.iter().filter(|it| it.0 == *partition).map(|it| it.1);
        *range = offsets().min().unwrap_or(0)..range.end.min(offsets().max().unwrap_or(0) + 1);
    }
    let mut scan = Scan::new(query, Limits::SEARCH)?;
    scan.assign(ranges).await?;
    while !scan.is_at_end() && !scan.is_at_limit() {
        for record in scan.next(Duration::from_millis(20)).await? {
            places.remove(&(record.partition, record.offset));
        }
    }
    let label = |(partition, offset)| match scan.unread.get(&partition) {
        Some(unread) if offset >= unread.end => "In or after an open transaction",
        Some(unread) if offset < unread.start => "Aborted",
        _ => "Perhaps uncommitted",
    };
    Ok(places.into_iter().map(|it| (it, label(it))).collect())
}
