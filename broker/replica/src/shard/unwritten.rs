//! Journal records that could not be written because the disk was full.

use std::collections::BTreeSet;

use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;

/// Journal records to retry once there is space. Operations that need them keep waiting.
///
/// While this is not empty, newer records are queued here too: a promise or mark that overtook an
/// older one would be undone when the older one is finally written. For marks only the partition is
/// stored, because the retry writes its current mark.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    promises: Vec<JournalRecord>,
    marked: BTreeSet<PartitionKey>,
}

impl Unwritten {
    pub(super) fn is_empty(&self) -> bool {
        self.promises.is_empty() && self.marked.is_empty()
    }

    pub(super) fn add(&mut self, records: impl IntoIterator<Item = JournalRecord>) {
        for record in records {
            match record {
                JournalRecord::Mark { key, .. } => {
                    self.marked.insert(key);
                }
                promise => self.promises.push(promise),
            }
        }
    }

    /// Takes the records to retry. `mark` returns a partition's current mark, or `None` if the
    /// partition is gone.
    pub(super) fn take(
        &mut self,
        mark: impl Fn(PartitionKey) -> Option<u64>,
    ) -> Vec<JournalRecord> {
        let mut records = std::mem::take(&mut self.promises);
        for key in std::mem::take(&mut self.marked) {
            if let Some(durable_end) = mark(key) {
                records.push(JournalRecord::Mark { key, durable_end });
            }
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_log::journal::PersistedPromise;

    #[test]
    fn retry_keeps_the_order_of_promises_and_writes_current_marks() {
        let key = |partition| PartitionKey { topic: *b"0123456789abcdef", partition };
        let promise = |partition| JournalRecord::Promise {
            key: key(partition),
            promise: PersistedPromise::default(),
        };
        let mark =
            |partition, durable_end| JournalRecord::Mark { key: key(partition), durable_end };
        let mut unwritten = Unwritten::default();
        assert!(unwritten.is_empty());
        unwritten.add([mark(1, 5), promise(2), mark(3, 1)]);
        unwritten.add([promise(1), mark(1, 9)]);
        assert!(!unwritten.is_empty());
        let end = |key: PartitionKey| (key.partition != 3).then_some(12);
        assert_eq!(unwritten.take(end), [promise(2), promise(1), mark(1, 12)]);
        assert!(unwritten.is_empty());
    }
}
