//! Chooses the batches and aborted transactions of a fetch response.
//!
//! The log covers every offset with a batch, so compaction leaves empty ones. Apache Kafka rarely
//! sends those, and some clients crash or stall on them. All clients skip missing offsets.

use std::collections::BTreeSet;
use std::iter;

use bytes::Bytes;
use synod_log::batch::BatchHeader;
use synod_log::transactions::AbortedTransaction;

/// Iterates over the headers of consecutive complete batches.
fn headers(mut run: &[u8]) -> impl Iterator<Item = BatchHeader> {
    iter::from_fn(move || {
        let header = BatchHeader::parse_whole(run).ok()?;
        run = &run[header.size()..];
        Some(header)
    })
}

/// Drops the empty batches without copying the others. An empty batch that ends at `end` stays:
/// only that batch can move a consumer's position to the end of the partition.
pub(super) fn without_empty(runs: &[Bytes], end: u64) -> Vec<Bytes> {
    let mut kept = Vec::with_capacity(runs.len());
    for run in runs {
        let (mut start, mut at) = (0, 0);
        for header in headers(run) {
            if header.record_count() == 0 && header.end_offset() < end {
                kept.extend((start < at).then(|| run.slice(start..at)));
                start = at + header.size();
            }
            at += header.size();
        }
        kept.extend((start < run.len()).then(|| run.slice(start..)));
    }
    kept
}

/// The aborted transactions that have records in `runs`, in the order of those records.
///
/// kafkajs takes at most one entry from the list for each record. With any other list it falls
/// behind, and then returns aborted records or hides committed ones.
pub(super) fn aborted_in(runs: &[Bytes], all: &[AbortedTransaction]) -> Vec<AbortedTransaction> {
    let mut left: BTreeSet<_> = all.iter().map(|it| (it.producer_id, it.first_offset)).collect();
    let mut listed = Vec::new();
    for header in runs.iter().flat_map(|run| headers(run)) {
        if left.is_empty() {
            break;
        }
        let Some(producer_id) = header.producer_id() else { continue };
        let begun = left.range((producer_id, 0)..=(producer_id, header.base_offset())).next();
        if let Some(&(_, first_offset)) = begun.filter(|_| header.is_transactional()) {
            left.remove(&(producer_id, first_offset));
            if !header.is_control() {
                listed.push(AbortedTransaction { producer_id, first_offset });
            }
        }
    }
    listed
}

#[cfg(test)]
mod tests {
    use synod_log::batch::{Batch, field};

    use super::*;

    const DATA: i16 = 0x10;
    const MARKER: i16 = 0x30;

    /// One batch for each offset from `base` on, given as record count, producer and attributes.
    fn run(base: u64, batches: &[(i32, i64, i16)]) -> Bytes {
        let headers = batches.iter().zip(base..).map(|(&(count, producer, attributes), offset)| {
            let mut header = *Batch::gap(&(offset..offset + 1), 0).header().as_bytes();
            field::RECORD_COUNT.put(&mut header, count);
            field::PRODUCER_ID.put(&mut header, producer);
            field::ATTRIBUTES.put(&mut header, attributes);
            header
        });
        headers.flatten().collect()
    }

    #[test]
    fn only_an_empty_batch_at_the_end_of_the_partition_is_kept() {
        let (gap, emptied, full) = ((0, -1, 0), (0, 7, 0), (1, -1, 0));
        let runs = [run(0, &[gap, emptied, full, full, gap]), run(5, &[gap, full, emptied, gap])];
        let offsets = |end| -> Vec<u64> {
            let kept = without_empty(&runs, end);
            kept.iter().flat_map(|run| headers(run)).map(|it| it.base_offset()).collect()
        };
        assert_eq!(offsets(10), [2, 3, 6]);
        assert_eq!(offsets(9), [2, 3, 6, 8]);
        assert!(without_empty(&[run(0, &[gap, emptied])], 3).is_empty());
    }

    #[test]
    fn aborted_transactions_are_listed_by_their_first_record_in_the_response() {
        let aborted =
            |(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset };
        // Producer 3 has only the marker of its first transaction here, then a committed one.
        let batches = [(2, DATA), (3, MARKER), (1, DATA), (3, DATA), (3, MARKER), (3, DATA)];
        let runs = [run(10, &batches.map(|(producer, attributes)| (1, producer, attributes)))];
        let all = [(3, 2), (1, 0), (2, 1), (4, 3), (3, 15)].map(aborted);
        assert_eq!(aborted_in(&runs, &all), [(2, 1), (1, 0), (3, 15)].map(aborted));
    }
}
