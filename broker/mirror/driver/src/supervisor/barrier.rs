//! Holds positions back until the records that were written before them are copied.
//!
//! A position says that some input has been processed, and the output can be in any partition. So
//! the source's ends are read after the positions, which then wait for all partitions to get there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_client::cluster::{Isolation, Metadata, OffsetSpec, Topic, TopicPartition};
use synod_mirror::{Fault, Status};
use synod_node::metadata::mirror::SourceWatch;
use synod_node::text::shown;
use synod_wire::mirror::MirrorState;
use tokio::time::Instant;

use super::positions::Positions;
use super::{Notes, Scan, promotion};

/// A transaction's offsets can be visible before its other markers are written. One that is still
/// open after this time is taken to have been undecided when the positions were read.
const MARKER_WAIT: Duration = Duration::from_secs(5);

/// Positions that wait longer give a warning.
const REPORTED_AFTER: Duration = Duration::from_secs(10);

/// The last stable offset and the high watermark of the source's partitions, where known.
type Ends = BTreeMap<TopicPartition, Option<(u64, u64)>>;

/// What positions wait for in one partition.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Goal {
    SourceEnd,
    /// The source's markers for the transactions that began before this offset, until a deadline.
    Markers(u64, Instant),
    Copy(u64),
}

impl Goal {
    fn next(self, (stable, end): (u64, u64), now: Instant) -> Goal {
        match self {
            Goal::SourceEnd => Goal::Markers(end, now + MARKER_WAIT).next((stable, end), now),
            Goal::Markers(before, deadline) if stable >= before || now >= deadline => {
                Goal::Copy(end)
            }
            _ => self,
        }
    }
}

struct Held {
    positions: Positions,
    /// The source's topics when they were read.
    source: Arc<Metadata>,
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
        read.retain(|(_, at), _| state(scan, &at.topic).is_some());
        // A topic may have been created again since.
        for Held { positions, source, .. } in self.held.iter_mut().chain(&mut self.passed) {
            let is_same = |name: &str| {
                source.topic(name).map(|it| it.id) == scan.source.topic(name).map(|it| it.id)
            };
            positions.retain(|(_, at), _| is_same(&at.topic));
        }
        let is_copied = |topic: &str| {
            matches!(state(scan, topic), Some(MirrorState::Mirroring | MirrorState::Draining))
        };
        let has_changed = self.passed.as_ref().map_or(!read.is_empty(), |it| it.positions != read);
        if has_changed || self.is_holding() {
            self.advance(scan, status, &read, &ends(scan, is_copied).await?, notes);
        }
        let mut passed = self.passed.as_ref().map(|it| it.positions.clone()).unwrap_or_default();
        passed.retain(|(_, at), _| is_copied(&at.topic));
        // Topics that are promoted together do not wait for the others.
        let draining = promotion::is_due(scan.image, scan.mirror).then_some(MirrorState::Draining);
        for sealed in draining.into_iter().chain([MirrorState::Promoted]) {
            let is_sealed = |topic: &str| state(scan, topic) == Some(sealed);
            let own = Positions::from_iter(
                read.clone().into_iter().filter(|it| is_sealed(&it.0.1.topic)),
            );
            if own.is_empty() {
                continue;
            }
            // A failover promotes its topics one by one, and the output may be in a later one.
            let is_failing_over =
                |topic: &str| state(scan, topic) == Some(MirrorState::FailingOver);
            let is_promoted = sealed == MirrorState::Promoted;
            let ends =
                ends(scan, |it| is_sealed(it) || (is_promoted && is_failing_over(it))).await?;
            match ends
                .iter()
                .find(|(at, it)| it.is_none_or(|it| it.1 > copied_end(scan, status, at)))
            {
                None => passed.extend(own),
                Some((at, None)) if sealed == MirrorState::Draining => {
                    notes.problem(subject(at), "cannot read its end at the source")
                }
                // That also keeps a promotion from completing.
                Some(_) => {}
            }
        }
        Ok(passed)
    }

    fn advance(
        &mut self,
        scan: &Scan<'_>,
        status: &Status,
        read: &Positions,
        ends: &Ends,
        notes: &mut Notes,
    ) {
        let held = self.held.get_or_insert_with(|| Held {
            positions: read.clone(),
            source: scan.source.clone(),
            goals: ends.keys().map(|at| (at.clone(), Goal::SourceEnd)).collect(),
            since: Instant::now(),
        });
        held.goals.retain(|at, goal| match ends.get(at) {
            Some(Some(ends)) => {
                *goal = goal.next(*ends, Instant::now());
                !matches!(*goal, Goal::Copy(end) if end.min(ends.1) <= copied_end(scan, status, at))
            }
            found => found.is_some(),
        });
        match held.goals.keys().next() {
            None => self.passed = self.held.take(),
            Some(at) if held.since.elapsed() >= REPORTED_AFTER => {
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

fn copied_end(scan: &Scan<'_>, status: &Status, at: &TopicPartition) -> u64 {
    scan.copy_of(status, at).map_or(0, |it| it.end)
}

async fn ends(scan: &Scan<'_>, is_wanted: impl Fn(&str) -> bool) -> Result<Ends, Fault> {
    let of_topic = |topic: &Topic| {
        Vec::from_iter(
            topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index)),
        )
    };
    let wanted = Vec::from_iter(
        scan.source.topics().filter(|it| is_wanted(&it.name)).flat_map(|it| of_topic(it)),
    );
    let admin = scan.link.admin().await?;
    let list = async |isolation| {
        let found = admin.cluster().list_offsets(wanted.clone(), OffsetSpec::End, isolation).await;
        found
            .into_iter()
            .map(|(at, it)| (at, it.ok().flatten().map(|it| it.offset.cast_unsigned())))
    };
    let both = list(Isolation::ReadCommitted).await.zip(list(Isolation::ReadUncommitted).await);
    Ok(both.map(|((at, stable), (_, end))| (at, stable.zip(end))).collect())
}

#[test]
fn goal_includes_the_markers_of_transactions_that_were_open() {
    let now = Instant::now();
    assert_eq!(Goal::SourceEnd.next((5, 5), now).next((9, 9), now), Goal::Copy(5));
    let open = Goal::SourceEnd.next((3, 5), now);
    assert_eq!(open.next((4, 7), now), open);
    assert_eq!(open.next((6, 8), now), Goal::Copy(8));
    assert_eq!(open.next((3, 5), now + MARKER_WAIT), Goal::Copy(5));
}
