//! Asks the leaders of partitions whether a group with old offsets has unread records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use synod_log::key::PartitionKey;
use synod_replica::calls::{Caller, Port};

use super::partition_state::ReadOffsets;

/// Most calls in flight.
const CALL_COUNT: usize = 256;

/// The offsets of a partition; `None` if its leader did not respond.
type Response = (PartitionKey, Option<Range<u64>>);

/// The offsets of the partitions that one pass of retention has asked for.
#[derive(Debug, Default)]
pub(super) struct LogRanges {
    caller: Option<Caller<Response>>,
    in_flight: BTreeSet<PartitionKey>,
    known: BTreeMap<PartitionKey, Option<Range<u64>>>,
}

impl LogRanges {
    pub(super) fn connect(&mut self, port: Port) {
        self.caller = Some(Caller::new(port));
    }

    /// Forgets the responses, so that the next pass asks again.
    pub(super) fn clear(&mut self) {
        self.known.clear();
    }

    /// Whether a record may follow one of these positions; `None` while responses are missing.
    pub(super) fn poll_unread(&mut self, positions: &[(PartitionKey, u64)]) -> Option<bool> {
        while let Some(response) = self.caller.as_ref().and_then(Caller::poll) {
            self.handle_response(response);
        }
        let mut missing = Vec::new();
        for (key, position) in positions {
            match self.known.get(key) {
                Some(Some(log)) if log.start.max(*position) >= log.end => {}
                Some(_) => return Some(true),
                None => missing.push(*key),
            }
        }
        missing.iter().for_each(|key| self.request(*key));
        missing.is_empty().then_some(false)
    }

    pub(super) fn handle_response(&mut self, (key, log): Response) {
        self.in_flight.remove(&key);
        self.known.insert(key, log);
    }

    fn request(&mut self, key: PartitionKey) {
        if let Some(caller) = &self.caller
            && self.in_flight.len() < CALL_COUNT
            && self.in_flight.insert(key)
        {
            caller.call(key, ReadOffsets, move |result| (key, result.ok().flatten()));
        }
    }
}
