//! Decides when a fetch response is due, and which partitions it reports.
//!
//! Records are *withheld* if a quota or a download keeps them from a client that may read them. A
//! response without any records must not report such a partition as empty: brod takes that for a
//! compacted gap, and skips an offset. Beside the records of another partition it may, as Kafka
//! does whenever a response is full.

use std::iter::zip;

use synod_wire::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use synod_wire::{ErrorCode, Str, Uuid};

use crate::fetch_sessions::{Sessions, Told, TopicKey, Turn};

/// The result of reading one partition.
#[derive(Debug)]
pub(super) struct PartitionRead {
    pub(super) data: PartitionData,
    /// Whether the client may read further records that `data` lacks.
    pub(super) has_more: bool,
}

impl PartitionRead {
    pub(super) fn complete(data: PartitionData) -> PartitionRead {
        PartitionRead { data, has_more: false }
    }

    pub(super) fn failed(partition_index: i32, error_code: ErrorCode) -> PartitionRead {
        PartitionRead::complete(PartitionData {
            partition_index,
            error_code,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            ..Default::default()
        })
    }

    /// Whether it redirects the client to another offset or another broker.
    pub(super) fn is_directed(&self) -> bool {
        self.data.diverging_epoch.end_offset >= 0 || self.data.preferred_read_replica >= 0
    }

    fn has_news(&self) -> bool {
        self.data.records.size() > 0 || !self.data.error_code.is_none() || self.is_directed()
    }
}

/// The result of one pass over the requested partitions.
#[derive(Debug, Default)]
pub(super) struct Look {
    pub(super) partitions: Vec<PartitionRead>,
    /// Bytes of records.
    pub(super) size: usize,
    /// Whether an error, a redirect or a quota requires an immediate response.
    pub(super) urgent: bool,
    /// Partitions that do not exist.
    pub(super) unknown_count: usize,
}

impl Look {
    /// Whether to respond before `max_wait_ms` has passed.
    ///
    /// The `unknown_before` partitions that were already unknown when the request arrived do not
    /// end the wait. Clients keep requesting them along with others, and would do so in a busy
    /// loop.
    pub(super) fn is_due(&self, min_size: usize, unknown_before: usize) -> bool {
        // Whole batches rarely fill a size limit, so a backlog might never reach `min_size`.
        let min_size = if self.has_more() { 1 } else { min_size };
        let nothing_else = self.unknown_count == self.partitions.len();
        self.urgent || nothing_else || self.unknown_count > unknown_before || self.size >= min_size
    }

    fn has_more(&self) -> bool {
        self.partitions.iter().any(|partition| partition.has_more)
    }

    /// Whether there are records to read, and all of them are withheld.
    pub(super) fn is_withheld(&self) -> bool {
        self.size == 0 && self.has_more()
    }
}

/// Builds the response from the partitions that the session must report, grouped by topic in the
/// session's order.
pub(super) fn build(sessions: &Sessions, turn: Turn, mut look: Look) -> FetchResponse {
    let is_withheld = look.is_withheld();
    // Java's client and Sarama reject a full response that omits partitions, unless it omits all
    // and has a throttle time. Java's client then does not adopt the session.
    if is_withheld && !turn.incremental {
        if !look.partitions.iter().any(PartitionRead::has_news) {
            sessions.close(turn.session_id);
            return FetchResponse { throttle_time_ms: 1, ..Default::default() };
        }
        for partition in look.partitions.iter_mut().filter(|partition| partition.has_more) {
            let index = partition.data.partition_index;
            *partition = PartitionRead::failed(index, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
    }
    let is_omitted = |partition: &PartitionRead| is_withheld && partition.has_more;
    let report = |partition: &PartitionRead| {
        let PartitionData { high_watermark, log_start_offset, .. } = partition.data;
        match is_omitted(partition) {
            true => (Told::NOTHING, false),
            false => (Told { high_watermark, log_start_offset }, partition.has_news()),
        }
    };
    let reports: Vec<(Told, bool)> = look.partitions.iter().map(report).collect();
    let included = turn.finish(&reports);
    let mut response = FetchResponse { session_id: turn.session_id, ..Default::default() };
    let mut last = None;
    for ((wanted, partition), included) in zip(turn.wanted, look.partitions).zip(included) {
        if !included || is_omitted(&partition) {
            continue;
        }
        match response.responses.last_mut() {
            Some(topic) if last.as_ref() == Some(&wanted.topic) => {
                topic.partitions.push(partition.data);
            }
            _ => {
                last = Some(wanted.topic.clone());
                let (topic, topic_id) = match wanted.topic {
                    TopicKey::Name(name) => (name, Uuid::default()),
                    TopicKey::Id(id) => (Str::EMPTY, id),
                };
                let partitions = vec![partition.data];
                response.responses.push(FetchableTopicResponse { topic, topic_id, partitions });
            }
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use bytes::Bytes;

    use super::*;
    use crate::fetch_sessions::{Claim, Wanted};

    const OPEN: Claim = Claim { id: 0, epoch: 0, uses_topic_ids: false };

    fn at_end(high_watermark: i64) -> PartitionRead {
        PartitionRead::complete(PartitionData { high_watermark, ..Default::default() })
    }

    fn withheld() -> PartitionRead {
        PartitionRead { has_more: true, ..at_end(9) }
    }

    fn with_records() -> PartitionRead {
        let mut read = at_end(9);
        read.data.records = vec![Bytes::from(vec![0; 100])].into();
        read
    }

    fn look(partitions: [PartitionRead; 2]) -> Look {
        let size = partitions.iter().map(|partition| partition.data.records.size()).sum();
        Look { partitions: partitions.into(), size, ..Look::default() }
    }

    fn fetch(sessions: &Sessions, claim: Claim, partitions: [PartitionRead; 2]) -> FetchResponse {
        let wanted = ["a", "b"].map(|topic| Wanted {
            topic: TopicKey::Name(topic.into()),
            partition: 0,
            fetch_offset: 0,
            max_size: 1000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
        });
        let turn = sessions.begin(claim, wanted.into(), &[], Instant::now()).unwrap();
        build(sessions, turn, look(partitions))
    }

    fn codes(response: &FetchResponse) -> Vec<(&str, ErrorCode)> {
        let topics = response.responses.iter();
        topics.map(|topic| (&*topic.topic, topic.partitions[0].error_code)).collect()
    }

    #[test]
    fn fetch_waits_for_withheld_records_only_if_it_has_no_others() {
        assert!(!look([withheld(), at_end(0)]).is_due(0, 0));
        assert!(look([at_end(0), at_end(0)]).is_due(0, 0));
        assert!(look([withheld(), with_records()]).is_due(1000, 0));
        assert!(!look([at_end(0), with_records()]).is_due(1000, 0));
    }

    #[test]
    fn full_response_with_only_withheld_records_is_throttled_and_keeps_no_session() {
        let sessions = Sessions::new(1);
        let response = fetch(&sessions, OPEN, [withheld(), at_end(0)]);
        assert_eq!(response, FetchResponse { throttle_time_ms: 1, ..Default::default() });
        assert_ne!(fetch(&sessions, OPEN, [at_end(0), at_end(0)]).session_id, 0);
    }

    #[test]
    fn full_response_with_records_or_an_error_reports_every_partition() {
        let sessions = Sessions::new(0);
        let response = fetch(&sessions, OPEN, [withheld(), with_records()]);
        assert_eq!(codes(&response), [("a", ErrorCode::NONE), ("b", ErrorCode::NONE)]);
        let error = ErrorCode::OFFSET_OUT_OF_RANGE;
        let response = fetch(&sessions, OPEN, [withheld(), PartitionRead::failed(0, error)]);
        assert_eq!(codes(&response), [("a", ErrorCode::NOT_LEADER_OR_FOLLOWER), ("b", error)]);
    }

    #[test]
    fn incremental_response_omits_a_withheld_partition_and_reports_its_offsets_later() {
        let sessions = Sessions::new(1);
        let id = fetch(&sessions, OPEN, [at_end(0), at_end(0)]).session_id;
        let response = fetch(&sessions, Claim { id, epoch: 1, ..OPEN }, [withheld(), at_end(1)]);
        assert_eq!(codes(&response), [("b", ErrorCode::NONE)]);
        let response = fetch(&sessions, Claim { id, epoch: 2, ..OPEN }, [at_end(9), at_end(1)]);
        assert_eq!(codes(&response), [("a", ErrorCode::NONE)]);
    }
}
