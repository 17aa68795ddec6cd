//! Holds positions back until the records that were written before them are copied.
//!
//! A position says that some input has been processed, and the output can be in any partition. So
//! the source's ends are read after the positions, which then wait for all partitions to get there.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_client::cluster::{Isolation, OffsetSpec, Topic, TopicPartition};
use synod_cluster::metadata::mirror::SourceWatch;
use synod_cluster::text::shown;
use synod_mirror::{Fault, Status};
use synod_wire::Uuid;
use synod_wire::mirror::MirrorState;
use tokio::time::Instant;

use super::positions::Positions;
use super::{Notes, Scan, promotion};

/// A transaction's offsets can be visible before its other markers are written. One that is still
/// open after this time is taken to have been undecided when the positions were read.
const MARKER_WAIT: Duration = Duration::from_secs(5);

/// Positions that wait longer give a warning.
const REPORTED_AFTER: Duration = Duration::from_secs(10);

const COPYING: &[MirrorState] = &[MirrorState::Mirroring, MirrorState::Draining];
const DRAINING: &[MirrorState] = &[MirrorState::Draining];

/// A failover promotes its topics one by one, and the output may be in a later one.
const PROMOTED: &[MirrorState] = &[MirrorState::Promoted, MirrorState::FailingOver];

/// The last stable offset and the high watermark of a partition of the source.
#[derive(Clone, Copy)]
struct End {
    stable: u64,
    high_watermark: u64,
}

/// `None`: the source has not reported the partition's end.
type Ends = BTreeMap<TopicPartition, Option<End>>;

/// What positions wait for in one partition.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Goal {
    SourceEnd,
    /// The source's markers for the transactions that began before this offset, until a deadline.
    Markers(u64, Instant),
    Copy(u64),
}

impl Goal {
    fn next(self, end: End, now: Instant) -> Goal {
        match self {
            Goal::SourceEnd => Goal::Markers(end.high_watermark, now + MARKER_WAIT).next(end, now),
            Goal::Markers(before, deadline) if end.stable >= before || now >= deadline => {
                Goal::Copy(end.high_watermark)
            }
            _ => self,
        }
    }
}

/// The mirror's topics in one scan.
struct Copies {
    topics: BTreeMap<String, TopicCopy>,
    /// Whether all draining topics are sealed.
    is_promotion_due: bool,
}

struct TopicCopy {
    source_id: Uuid,
    state: MirrorState,
    /// The copied end of each partition.
    ends: BTreeMap<i32, u64>,
}

impl Copies {
    fn of(scan: &Scan<'_>, status: &Status) -> Copies {
        let mut topics = BTreeMap::new();
        for topic in scan.source.topics() {
            let Some(state) = state(scan, &topic.name) else { continue };
            let end = |at: TopicPartition| Some((at.partition, scan.copy_of(status, &at)?.end));
            let ends = partitions(topic).filter_map(end).collect();
            topics.insert(topic.name.to_string(), TopicCopy { source_id: topic.id, state, ends });
        }
        Copies { topics, is_promotion_due: promotion::is_due(scan.image, scan.mirror) }
    }

    fn is_in(&self, states: &[MirrorState], topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|copy| states.contains(&copy.state))
    }

    fn end(&self, at: &TopicPartition) -> u64 {
        self.topics
            .get(&*at.topic)
            .and_then(|copy| copy.ends.get(&at.partition))
            .map_or(0, |end| *end)
    }

    /// For a topic that copies nothing more: the states of the topics that its positions wait for.
    /// Topics that are promoted together do not wait for the others.
    fn sealed_with(&self, topic: &str) -> Option<&'static [MirrorState]> {
        match self.topics.get(topic)?.state {
            MirrorState::Draining if self.is_promotion_due => Some(DRAINING),
            MirrorState::Promoted => Some(PROMOTED),
            _ => None,
        }
    }
}

struct Held {
    positions: Positions,
    /// The ids of the source's topics when the positions were read.
    source_ids: BTreeMap<String, Uuid>,
    goals: BTreeMap<TopicPartition, Goal>,
    since: Instant,
}

#[derive(Default)]
pub(super) struct Barrier {
    held: Option<Held>,
    passed: Option<Held>,
}

impl Barrier {
    pub(super) fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Takes the positions that were just read, and returns the latest that may be stored.
    pub(super) async fn pass(
        &mut self,
        scan: &Scan<'_>,
        status: &Status,
        mut read: Positions,
        notes: &mut Notes,
    ) -> Result<Positions, Fault> {
        let copies = Copies::of(scan, status);
        let states = self.prepare(&copies, &mut read);
        let ends = read_ends(scan, |topic| copies.is_in(&states, topic)).await?;
        Ok(self.decide(&copies, &read, &ends, Instant::now(), notes))
    }

    /// Drops the positions of topics that the mirror does not have, or that were created again.
    /// Returns the states of the topics whose ends [`Self::decide`] needs.
    fn prepare(&mut self, copies: &Copies, read: &mut Positions) -> Vec<MirrorState> {
        read.retain(|(_, at), _| copies.topics.contains_key(&*at.topic));
        for Held { positions, source_ids, .. } in self.held.iter_mut().chain(&mut self.passed) {
            let current_id = |name: &str| copies.topics.get(name).map(|copy| &copy.source_id);
            positions.retain(|(_, at), _| source_ids.get(&*at.topic) == current_id(&at.topic));
        }
        let mut states = Vec::new();
        if self.must_advance(read) {
            states.extend(COPYING);
        }
        for sealed in [DRAINING, PROMOTED] {
            if read.keys().any(|(_, at)| copies.sealed_with(&at.topic) == Some(sealed)) {
                states.extend(sealed);
            }
        }
        states
    }

    fn must_advance(&self, read: &Positions) -> bool {
        let has_changed =
            self.passed.as_ref().map_or(!read.is_empty(), |passed| passed.positions != *read);
        has_changed || self.is_holding()
    }

    fn decide(
        &mut self,
        copies: &Copies,
        read: &Positions,
        ends: &Ends,
        now: Instant,
        notes: &mut Notes,
    ) -> Positions {
        if self.must_advance(read) {
            self.advance(copies, read, ends, now, notes);
        }
        let mut passed =
            self.passed.as_ref().map(|passed| passed.positions.clone()).unwrap_or_default();
        passed.retain(|(_, at), _| copies.is_in(COPYING, &at.topic));
        for sealed in [DRAINING, PROMOTED] {
            let own =
                read.iter().filter(|((_, at), _)| copies.sealed_with(&at.topic) == Some(sealed));
            let own = Vec::from_iter(own.map(|(key, position)| (key.clone(), position.clone())));
            if own.is_empty() {
                continue;
            }
            let incomplete = ends.iter().find(|(at, end)| {
                let is_complete = end.is_some_and(|end| end.high_watermark <= copies.end(at));
                copies.is_in(sealed, &at.topic) && !is_complete
            });
            match incomplete {
                None => passed.extend(own),
                Some((at, None)) if sealed == DRAINING => {
                    notes.problem(subject(at), "cannot read its end at the source")
                }
                // That also keeps a promotion from completing.
                Some(_) => {}
            }
        }
        passed
    }

    fn advance(
        &mut self,
        copies: &Copies,
        read: &Positions,
        ends: &Ends,
        now: Instant,
        notes: &mut Notes,
    ) {
        let held = self.held.get_or_insert_with(|| Held {
            positions: read.clone(),
            source_ids: copies
                .topics
                .iter()
                .map(|(name, copy)| (name.clone(), copy.source_id))
                .collect(),
            goals: ends.keys().map(|at| (at.clone(), Goal::SourceEnd)).collect(),
            since: now,
        });
        held.goals.retain(|at, _| copies.is_in(COPYING, &at.topic) && ends.contains_key(at));
        held.goals.retain(|at, goal| {
            let Some(Some(end)) = ends.get(at) else { return true };
            *goal = goal.next(*end, now);
            !matches!(*goal, Goal::Copy(offset) if offset.min(end.high_watermark) <= copies.end(at))
        });
        match held.goals.keys().next() {
            None => self.passed = self.held.take(),
            Some(at) if now - held.since >= REPORTED_AFTER => {
                notes.warn(
                    subject(at),
                    "group offsets, queues and schedules are copied when it has caught up",
                );
            }
            Some(_) => {}
        }
    }
}

fn subject(at: &TopicPartition) -> String {
    format!("topic {}", shown(&at.topic))
}

/// The state that a topic of the source has in this mirror, or is about to have.
fn state(scan: &Scan<'_>, name: &str) -> Option<MirrorState> {
    let Some(local) = scan.image.topic(name) else {
        let is_wanted = scan.selection.has_topic(scan.source.topic(name)?)
            && !scan.mirror.excluded.contains(name);
        return (is_wanted && scan.mirror.state != MirrorState::Promoted)
            .then_some(MirrorState::Mirroring);
    };
    let mirrored = scan.source_of(local).and(local.mirror.as_ref())?;
    (mirrored.watch != SourceWatch::Reversed).then_some(mirrored.state)
}

fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| TopicPartition::new(&*topic.name, partition.index))
}

async fn read_ends(scan: &Scan<'_>, is_wanted: impl Fn(&str) -> bool) -> Result<Ends, Fault> {
    let topics = scan.source.topics().filter(|topic| is_wanted(&topic.name));
    let wanted = Vec::from_iter(topics.flat_map(|topic| partitions(topic)));
    if wanted.is_empty() {
        return Ok(Ends::new());
    }
    let admin = scan.link.admin().await?;
    let list = async |isolation| {
        let found = admin.cluster().list_offsets(wanted.clone(), OffsetSpec::End, isolation).await;
        found.into_iter().map(|(at, listed)| {
            (at, listed.ok().flatten().map(|found| found.offset.cast_unsigned()))
        })
    };
    let both = list(Isolation::ReadCommitted).await.zip(list(Isolation::ReadUncommitted).await);
    let end = |(stable, high_watermark)| End { stable, high_watermark };
    Ok(both.map(|((at, stable), (_, high))| (at, stable.zip(high).map(end))).collect())
}
