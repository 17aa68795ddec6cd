//! Compares the committed records of a partition on two clusters.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use synod_client::Error;
use synod_client::admin::ConfigResource;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::ConsumerRecord;

use super::source::{Both, Reader};

/// Most keys of a compacted partition that may wait for a later record.
const KEY_COUNT: usize = 4_000_000;

/// The outcome of a comparison so far.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    is_compacted: bool,
    pub(super) equal: u64,
    /// Records that only one side has, because the other has compacted them away.
    pub(super) compacted: u64,
    difference: Option<String>,
    /// By the hash of its key: a record that only one side has, and whether that is the source. A
    /// later record with the key must explain it.
    unmatched: HashMap<u64, (i64, bool)>,
    hasher: RandomState,
}

fn missing(offset: i64, is_at_source: bool) -> String {
    let side = if is_at_source { "the source" } else { "this cluster" };
    format!("only {side} has a record at offset {offset}")
}

impl Comparison {
    fn handle_both(&mut self, source: &ConsumerRecord, local: &ConsumerRecord) {
        let parts = [
            ("keys", source.key == local.key),
            ("values", source.value == local.value),
            ("headers", source.headers == local.headers),
            ("timestamps", source.timestamp == local.timestamp),
        ];
        match parts.iter().find(|(_, is_same)| !is_same) {
            Some((part, _)) => {
                self.difference = Some(format!("the {part} at offset {} differ", local.offset))
            }
            None => self.equal += 1,
        }
        self.handle_later(local);
    }

    fn handle_one(&mut self, record: &ConsumerRecord, is_at_source: bool) {
        self.handle_later(record);
        self.compacted += u64::from(self.is_compacted);
        if !self.is_compacted {
            self.difference = Some(missing(record.offset, is_at_source));
        } else if self.unmatched.len() >= KEY_COUNT {
            self.difference =
                Some("one side is compacted much further than the other; try later".into());
        } else if record.key.is_some() && record.value.is_some() {
            self.unmatched.insert(self.hasher.hash_one(&record.key), (record.offset, is_at_source));
        }
    }

    fn handle_later(&mut self, record: &ConsumerRecord) {
        if !self.unmatched.is_empty() {
            self.unmatched.remove(&self.hasher.hash_one(&record.key));
        }
    }

    /// The first difference that compaction does not explain.
    pub(super) fn difference(&self) -> Option<String> {
        let unmatched = self.unmatched.values().min().map(|&(offset, side)| missing(offset, side));
        self.difference.clone().or(unmatched)
    }
}

pub(super) struct Comparer {
    source: Reader,
    local: Reader,
}

impl Comparer {
    pub(super) fn new(both: &Both) -> Result<Comparer, Error> {
        Ok(Comparer { source: Reader::new(&both.source)?, local: Reader::new(&both.local)? })
    }

    /// Compares `range`. Records after it, up to the source's and the local end in `ends`, may have
    /// replaced some in it. `progress` gets each offset.
    pub(super) async fn compare(
        &mut self,
        (partition, is_compacted): (&TopicPartition, bool),
        range: Range<i64>,
        ends: [i64; 2],
        mut progress: impl FnMut(i64),
    ) -> Result<Comparison, Error> {
        let mut found = Comparison { is_compacted, ..Comparison::default() };
        self.source.open(partition, range.clone()).await?;
        self.local.open(partition, range.clone()).await?;
        let (mut source, mut local) = tokio::try_join!(self.source.next(), self.local.next())?;
        while found.difference.is_none() {
            let offset = |it: &Option<ConsumerRecord>| it.as_ref().map_or(i64::MAX, |it| it.offset);
            let order = offset(&source).cmp(&offset(&local));
            match (&source, &local, order) {
                (Some(source), Some(local), Ordering::Equal) => found.handle_both(source, local),
                (Some(source), _, Ordering::Less) => found.handle_one(source, true),
                (_, Some(local), _) => found.handle_one(local, false),
                _ => break,
            }
            progress(offset(&source).min(offset(&local)));
            if order.is_le() {
                source = self.source.next().await?;
            }
            if order.is_ge() {
                local = self.local.next().await?;
            }
        }
        for (reader, end) in [&mut self.source, &mut self.local].into_iter().zip(ends) {
            let is_needed = found.difference.is_none() && !found.unmatched.is_empty();
            reader.open(partition, range.end..if is_needed { end } else { 0 }).await?;
            while let Some(record) = reader.next().await?.filter(|_| !found.unmatched.is_empty()) {
                found.handle_later(&record);
            }
        }
        Ok(found)
    }
}

impl Both {
    pub(super) async fn is_compacted(&self, topic: &str) -> Result<bool, Error> {
        let settings = self.local.describe_config(&ConfigResource::Topic(topic.into())).await?;
        let policy = settings.into_iter().find(|it| it.name == "cleanup.policy");
        Ok(policy.and_then(|it| it.value).is_some_and(|it| it.contains("compact")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: i64, key: &'static str, value: Option<&'static str>) -> ConsumerRecord {
        crate::records::fixtures::record("t", 0, offset, Some(key), value)
    }

    #[test]
    fn only_a_later_record_or_a_tombstone_explains_a_missing_one() {
        let mut found = Comparison { is_compacted: true, ..Comparison::default() };
        found.handle_one(&record(0, "a", Some("1")), true);
        found.handle_one(&record(1, "b", Some("1")), false);
        found.handle_both(&record(2, "a", Some("2")), &record(2, "a", Some("2")));
        assert_eq!(found.difference().unwrap(), "only this cluster has a record at offset 1");
        found.handle_one(&record(3, "b", None), false);
        assert_eq!((found.difference(), found.equal, found.compacted), (None, 1, 3));
        found.handle_both(&record(4, "a", Some("3")), &record(4, "a", Some("4")));
        assert_eq!(found.difference().unwrap(), "the values at offset 4 differ");
    }

    #[test]
    fn without_compaction_every_record_must_be_on_both_sides() {
        let mut found = Comparison::default();
        found.handle_one(&record(7, "a", None), true);
        assert_eq!(found.difference().unwrap(), "only the source has a record at offset 7");
    }
}
