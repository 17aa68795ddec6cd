//! S13: in a consumer group (KIP-848), a partition has one owner at a time.
//!
//! A member that was removed still believes that it owns its partitions, so belief is not enough.
//! An accepted heartbeat proves that the member owned the partitions that it reports, from when it
//! got them until it sent the heartbeat. Such periods of two members must not overlap.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::agenda::Micros;
use crate::checks::violation::{Checked, demand};
use synod_groups::groups::Partition;

pub(crate) const NAME: &str = "S13 one owner per partition";

/// For each partition, the last proven period of each member.
#[derive(Debug, Default)]
pub(crate) struct Owners(BTreeMap<Partition, BTreeMap<usize, Range<Micros>>>);

impl Owners {
    pub(crate) fn confirmed(
        &mut self,
        partition: Partition,
        member: usize,
        period: Range<Micros>,
    ) -> Checked {
        let periods = self.0.entry(partition).or_default();
        for (other, known) in periods.iter().filter(|(other, _)| **other != member) {
            demand(NAME, known.end <= period.start || period.end <= known.start, || {
                format!("{partition:?}: c{member} owned it in {period:?}, c{other} in {known:?}")
            })?;
        }
        periods.insert(member, period);
        Ok(())
    }
}
