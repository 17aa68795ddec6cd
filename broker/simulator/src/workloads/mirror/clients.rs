//! The local clients of a mirrored topic: a producer that has the id of a mirrored one and writes
//! as early as it can, and a group that moves here while its offsets are still being copied.

use std::sync::mpsc::{Receiver, TryRecvError};

use synod_cluster::reply::Reply;
use synod_groups::groups::request::{Claim, Commit, Fetch, Fetched};
use synod_groups::groups::{
    CommittedOffset, CopyOffsets, GroupError, GroupRequest, SourceOffset, TopicPartition,
};
use synod_replica::calls::Calls;
use synod_replica::partition::{AppendItem, AppendOutcome};
use synod_wire::batch::BatchBuilder;

use super::source::build;
use super::{MIRROR_ID, MIRROR_TOPIC, PARTITIONS, key_of};
use crate::agenda::{MS, Micros};
use crate::checks::violation::Checked;
use crate::cluster::process::Input;
use crate::invariants::s28_mirrors::{OWN_METADATA, OWN_TIMESTAMP, check_offset};
use crate::workloads::groups::Route;
use crate::world::{Event, World};

const GROUP: &str = "moving";

/// How many batches the producer writes to each partition.
const BATCH_COUNT: i32 = 3;

/// After this time without a response a client tries again.
const TIMEOUT: Micros = 400 * MS;

type Response<T> = Receiver<Result<Vec<T>, GroupError>>;

#[derive(Debug, Default)]
pub(super) struct Clients {
    /// For each partition: the next sequence number, and the request in flight with its time.
    sequences: [i32; PARTITIONS],
    appends: [Option<(Receiver<Vec<AppendOutcome>>, Micros)>; PARTITIONS],
    route: Route,
    /// The greatest offset that the group has committed at the source.
    source_offset: u64,
    copy_count: u64,
    commit: Option<Response<Result<(), GroupError>>>,
    has_committed: bool,
    /// With whether the group had committed here before it asked.
    fetch: Option<(Response<Fetched>, bool)>,
}

impl Clients {
    pub(super) fn have_written(&self) -> bool {
        self.sequences == [BATCH_COUNT; PARTITIONS]
    }
}

fn consumed() -> TopicPartition {
    TopicPartition { topic: MIRROR_TOPIC.into(), partition: 0 }
}

impl World {
    pub(super) fn write_to_mirror(&mut self, partition: usize) {
        let clients = &mut self.mirror.clients;
        let batch = |sequence| build(BatchBuilder::new(), (0, sequence), 1, OWN_TIMESTAMP);
        if let Some((response, since)) = clients.appends[partition].take() {
            match response.try_recv().map(|outcomes| outcomes.into_iter().next()) {
                Err(TryRecvError::Empty) if self.now < since + TIMEOUT => {
                    return clients.appends[partition] = Some((response, since));
                }
                Ok(Some(Ok(appended))) => {
                    let acked = (appended.base_offset, clients.sequences[partition]);
                    self.invariants.mirrors[partition].acked.push(acked);
                    clients.sequences[partition] += 1;
                }
                _ => {}
            }
        }
        let (key, sequence) = (key_of(partition), clients.sequences[partition]);
        if let Some(broker) = self.leader(key).filter(|_| sequence < BATCH_COUNT) {
            let (reply, response) = Reply::channel();
            self.mirror.clients.appends[partition] = Some((response, self.now));
            self.append(broker, AppendItem::new(key, batch(sequence)), reply);
        }
    }

    /// A supervisor on some broker copies what the group has committed at the source.
    pub(super) fn copy_group(&mut self) {
        let mirror = &mut self.mirror;
        let (offset, leader_epoch) = (mirror.logs[0].end(), Some(mirror.logs[0].epoch()));
        mirror.clients.source_offset = mirror.clients.source_offset.max(offset);
        mirror.clients.copy_count += 1;
        let source = SourceOffset {
            topic: MIRROR_TOPIC.into(),
            topic_id: MIRROR_ID,
            partition: 0,
            offset,
            leader_epoch,
            metadata: String::new(),
            mirror_end: self.invariants.decided.end(key_of(0)),
            shared_end: None,
        };
        let (group, number) = (GROUP.into(), mirror.clients.copy_count);
        let copy = CopyOffsets { group, number, offsets: vec![source] };
        let input = Input::Call(Reply::new(move |calls: Calls| {
            if let Some(key) = calls.group_coordinator(GROUP) {
                calls.call(key, copy, Reply::new(drop));
            }
        }));
        let broker = mirror.random.index(self.machines.len());
        let at = self.now + mirror.random.range(100, 500 * MS);
        self.agenda.add(at, Event::Input { broker, pid: None, input });
    }

    /// Looks at the coordinator's last responses, and asks again.
    pub(super) fn use_group(&mut self, has_moved: bool) -> Checked {
        let clients = &mut self.mirror.clients;
        if let Some((response, had_committed)) = clients.fetch.take()
            && let Ok(Ok(fetched)) = response.try_recv()
        {
            let limit = self.invariants.decided.end(key_of(0)).min(clients.source_offset);
            check_offset(fetched.first().and_then(|it| it.offset.as_ref()), limit, had_committed)?;
        }
        let committed = clients.commit.take().and_then(|it| it.try_recv().ok());
        clients.has_committed |= committed == Some(Ok(vec![Ok(())]));
        let (mut route, has_committed) = (clients.route, clients.has_committed);
        if has_moved && !has_committed {
            let claim = Claim { group: GROUP.into(), generation: -1, ..Claim::default() };
            let offset =
                CommittedOffset { metadata: OWN_METADATA.into(), ..CommittedOffset::default() };
            let commit = Commit { claim, offsets: vec![(consumed(), offset)], ..Commit::default() };
            // Clocks jump by years.
            let commit = Commit { retention_ms: Some(1 << 50), ..commit };
            let request = |reply| GroupRequest::Commit(commit, reply);
            self.mirror.clients.commit = self.send_to_coordinator(GROUP, &mut route, request);
        } else {
            let fetch =
                Fetch { group: GROUP.into(), partitions: Some(vec![consumed()]), member: None };
            let response =
                self.send_to_coordinator(GROUP, &mut route, |it| GroupRequest::Fetch(fetch, it));
            self.mirror.clients.fetch = response.map(|it| (it, has_committed));
        }
        self.mirror.clients.route = route;
        Ok(())
    }
}
