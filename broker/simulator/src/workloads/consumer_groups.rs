//! Members of a consumer group (KIP-848). They revoke partitions slowly, miss responses, leave, and
//! sometimes continue after their session has expired.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, TryRecvError};

use synod_wire::Str;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::Checked;
use crate::workloads::groups::Route;
use crate::world::{Event, World};
use synod_groups::groups::request::{ModernHeartbeat, Reconciled};
use synod_groups::groups::{GroupError, GroupRequest, GroupType, Partition};

pub(crate) const CONSUMERS: usize = 3;

const GROUP: Str = Str::from_static("consumer group");

/// A member and its heartbeat in flight.
#[derive(Debug, Default)]
pub(crate) struct Consumer {
    route: Route,
    epoch: i32,
    /// The partitions that it consumes, and since when.
    owned: BTreeMap<Partition, Micros>,
    /// The partitions that it was last told to consume.
    assigned: BTreeSet<Partition>,
    in_flight: Option<(Micros, mpsc::Receiver<Result<Reconciled, GroupError>>)>,
}

impl Consumer {
    fn give_up(&mut self, epoch: i32) {
        *self = Consumer { epoch, route: self.route, ..Consumer::default() };
    }
}

impl World {
    /// A member looks at the response that came, and sends its next heartbeat.
    ///
    /// # Errors
    /// Two members owned a partition at once.
    pub(crate) fn send_heartbeat(&mut self, index: usize) -> Checked {
        if self.clients.quiet {
            return Ok(());
        }
        let silent = self.healed_at.is_none() && self.random.chance(2);
        let pause = if silent { 2 * SECOND } else { self.random.range(5 * MS, 60 * MS) };
        self.agenda.add(self.now + pause, Event::Reconcile(index));
        if let Some((sent_at, response)) = self.groups.consumers[index].in_flight.take() {
            match response.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.groups.consumers[index].in_flight = Some((sent_at, response));
                    return Ok(());
                }
                Ok(outcome) if !self.random.chance(5) => self.reconcile(index, sent_at, outcome)?,
                _ => {}
            }
        }
        let consumer = &mut self.groups.consumers[index];
        if self.random.chance(30) {
            consumer.owned.retain(|partition, _| consumer.assigned.contains(partition));
        }
        if consumer.epoch > 0 && self.random.chance(3) {
            consumer.give_up(ModernHeartbeat::LEAVE);
        }
        let beat = ModernHeartbeat {
            group: GROUP,
            group_type: GroupType::Consumer,
            member: format!("c{index}").into(),
            epoch: consumer.epoch,
            rebalance_timeout_ms: Some(1_000),
            topics: Some(vec!["lasting".into()]),
            owned: Some(consumer.owned.keys().copied().collect()),
            ..ModernHeartbeat::default()
        };
        let mut route = consumer.route;
        let request = |reply| GroupRequest::ModernHeartbeat(Box::new(beat), reply);
        let response = self.send_to_coordinator(&GROUP, &mut route, request);
        let consumer = &mut self.groups.consumers[index];
        (consumer.route, consumer.in_flight) = (route, response.map(|it| (self.now, it)));
        Ok(())
    }

    fn reconcile(
        &mut self,
        index: usize,
        sent_at: Micros,
        outcome: Result<Reconciled, GroupError>,
    ) -> Checked {
        use GroupError::{FencedEpoch, GroupNotFound, UnknownMember};
        self.trace.say(self.now, format_args!("c{index} of the consumer group: {outcome:?}"));
        let consumer = &mut self.groups.consumers[index];
        match outcome {
            Ok(Reconciled { epoch, assignment, .. }) if epoch > 0 => {
                for (partition, since) in &consumer.owned {
                    self.invariants.owners.confirmed(*partition, index, *since..sent_at)?;
                }
                (consumer.epoch, consumer.route.is_answered) = (epoch, true);
                if let Some(topics) = assignment {
                    let all = topics.iter();
                    let all = all.flat_map(|it| it.partitions.iter().map(|at| (it.topic_id, *at)));
                    consumer.assigned = all.collect();
                }
                for partition in &consumer.assigned {
                    consumer.owned.entry(*partition).or_insert(self.now);
                }
            }
            Ok(_) | Err(FencedEpoch | GroupNotFound | UnknownMember) => {
                consumer.give_up(ModernHeartbeat::JOIN);
            }
            Err(_) => {}
        }
        Ok(())
    }
}
