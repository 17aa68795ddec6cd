//! Consumer group members that join, commit offsets and fetch them, and sometimes continue after
//! their session has expired.

use bytes::Bytes;
use std::sync::mpsc::{self, TryRecvError};
use synod_log::key::PartitionKey;
use synod_wire::Str;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, Violation};
use crate::cluster::process::Input;
use crate::cluster::process::machine_of;
use crate::workloads::consumer_groups::{CONSUMERS, Consumer};
use crate::world::{Event, World};
use synod_groups::groups::request::{
    Claim, Commit, Fetch, Fetched, Join, JoinAnswer, Protocol, Reply, Sync, Synced,
};
use synod_groups::groups::{
    CommittedOffset, GroupError, GroupRequest, TopicPartition, partition_of,
};

/// The topic that has the groups' logs.
pub(crate) const OFFSETS_ID: [u8; 16] = *b"committed offset";

/// Partitions of that topic.
pub(crate) const OFFSETS_PARTITIONS: u32 = 2;

const GROUPS: usize = 2;
const MEMBERS: usize = 3;

/// Whether a partition is a log of groups, which clients do not write.
pub(crate) fn is_of_groups(key: PartitionKey) -> bool {
    key.topic == OFFSETS_ID
}

type Answer<T> = mpsc::Receiver<Result<T, GroupError>>;

/// A consumer, and what it waits for.
#[derive(Debug)]
struct Member {
    group: usize,
    id: Str,
    /// The generation that it was told of last.
    generation: i32,
    route: Route,
    doing: Doing,
}

/// The broker that a member asked last, and whether that has answered as its coordinator. It stays
/// with that one until it is refused, as long as others may know a newer one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Route {
    asked: usize,
    pub(crate) is_answered: bool,
}

#[derive(Debug)]
enum Doing {
    /// It is to join, perhaps again.
    Out,
    Joining(mpsc::Receiver<JoinAnswer>),
    /// With how often the group had begun again.
    Syncing(Answer<Synced>, u32),
    /// It is a member, and the one that consumes or not.
    Idle {
        consumes: bool,
    },
    Beating(Answer<()>, bool),
    /// Commits this offset; the group had this generation then, as its members knew.
    Committing(Answer<Vec<Result<(), GroupError>>>, i64, i32),
    /// Asks what is committed, which was at least this offset then.
    Fetching(Answer<Vec<Fetched>>, i64, bool),
}

/// All members of all groups.
#[derive(Debug)]
pub(crate) struct Groups {
    members: Vec<Member>,
    pub(crate) consumers: [Consumer; CONSUMERS],
}

impl Default for Groups {
    fn default() -> Groups {
        let member = |index| Member {
            group: index % GROUPS,
            id: Str::EMPTY,
            generation: -1,
            route: Route::default(),
            doing: Doing::Out,
        };
        Groups {
            members: (0..GROUPS * MEMBERS).map(member).collect(),
            consumers: Default::default(),
        }
    }
}

fn name(group: usize) -> Str {
    format!("group {group}").into()
}

fn consumed() -> TopicPartition {
    TopicPartition { topic: "lasting".into(), partition: 0 }
}

impl World {
    /// Has all members begin.
    pub(crate) fn begin_groups(&mut self) {
        for member in 0..GROUPS * MEMBERS {
            let at = self.now + self.random.below(300 * MS);
            self.agenda.add(at, Event::Consume(member));
        }
        (0..CONSUMERS).for_each(|member| self.agenda.add(self.now, Event::Reconcile(member)));
    }

    /// A member looks at the answer that came, and asks the next thing.
    ///
    /// # Errors
    /// The answer breaks a promise.
    pub(crate) fn consume(&mut self, index: usize) -> Checked {
        if self.clients.quiet {
            return Ok(());
        }
        let doing = std::mem::replace(&mut self.groups.members[index].doing, Doing::Out);
        let next = self.hear_coordinator(index, doing)?;
        let next = match next {
            Doing::Out => self.join_group(index),
            Doing::Idle { consumes } => self.work(index, consumes),
            waiting => waiting,
        };
        self.groups.members[index].doing = next;
        // Now and then it is silent for longer than its session lasts.
        let silent = self.healed_at.is_none() && self.random.chance(2);
        let pause = if silent { 2 * SECOND } else { self.random.range(5 * MS, 60 * MS) };
        self.agenda.add(self.now + pause, Event::Consume(index));
        Ok(())
    }

    /// What a member does next after what it was told; the same if nothing came.
    fn hear_coordinator(&mut self, index: usize, doing: Doing) -> Result<Doing, Violation> {
        let member = &mut self.groups.members[index];
        let offsets = &mut self.invariants.offsets;
        let (now, group, generation) = (self.now, member.group, member.generation);
        let trace = &mut self.trace;
        let tell = |what: &dyn std::fmt::Debug| {
            trace.say(now, format_args!("m{index} of group {group} in {generation}: {what:?}"));
        };
        Ok(match doing {
            Doing::Out | Doing::Idle { .. } => doing,
            Doing::Joining(answer) => match answer.try_recv() {
                Err(TryRecvError::Empty) => Doing::Joining(answer),
                Err(TryRecvError::Disconnected) => Doing::Out,
                Ok(answer) => self.hear_join(index, answer),
            },
            Doing::Syncing(answer, beginnings) => match answer.try_recv() {
                Err(TryRecvError::Empty) => Doing::Syncing(answer, beginnings),
                Ok(Ok(synced)) => {
                    // A generation counts once it is decided. One that was only told of may come
                    // again after a failover.
                    tell(&synced);
                    offsets.generation_told(member.group, member.generation, beginnings);
                    member.route.is_answered = true;
                    Doing::Idle { consumes: !synced.assignment.is_empty() }
                }
                Ok(Err(GroupError::UnknownMember)) => {
                    member.id = Str::EMPTY;
                    Doing::Out
                }
                _ => Doing::Out,
            },
            Doing::Beating(answer, consumes) => match answer.try_recv() {
                Err(TryRecvError::Empty) => Doing::Beating(answer, consumes),
                Ok(Err(error)) => after(member, error, consumes),
                answered => {
                    member.route.is_answered = answered.is_ok();
                    Doing::Idle { consumes }
                }
            },
            Doing::Committing(answer, offset, newest) => match answer.try_recv() {
                Err(TryRecvError::Empty) => Doing::Committing(answer, offset, newest),
                Ok(Err(error)) => after(member, error, true),
                Ok(Ok(outcomes)) => match outcomes.first() {
                    Some(Ok(())) => {
                        tell(&("committed", offset, newest));
                        offsets.committed(member.group, offset, member.generation, newest)?;
                        member.route.is_answered = true;
                        Doing::Idle { consumes: true }
                    }
                    Some(Err(error)) => after(member, *error, true),
                    None => Doing::Idle { consumes: true },
                },
                Err(TryRecvError::Disconnected) => Doing::Idle { consumes: true },
            },
            Doing::Fetching(answer, floor, consumes) => match answer.try_recv() {
                Err(TryRecvError::Empty) => Doing::Fetching(answer, floor, consumes),
                Ok(Ok(fetched)) => {
                    let offset = fetched.first().and_then(|it| it.offset.as_ref());
                    offsets.fetched(member.group, offset.map(|it| it.offset), floor)?;
                    member.route.is_answered = true;
                    Doing::Idle { consumes }
                }
                _ => Doing::Idle { consumes },
            },
        })
    }

    /// A member that is in has the group synced, and the first of all consumes.
    fn hear_join(&mut self, index: usize, answer: JoinAnswer) -> Doing {
        let member = &mut self.groups.members[index];
        match answer {
            JoinAnswer { error: None, member: id, joined: Some(joined) } => {
                (member.id, member.generation) = (id, joined.generation);
                member.route.is_answered = true;
                let shares = joined.members.iter().enumerate().map(|(place, it)| {
                    let share = if place == 0 { "consume" } else { "" };
                    (it.id.clone(), Bytes::from_static(share.as_bytes()))
                });
                let assignments = shares.collect();
                return self.sync(index, assignments);
            }
            JoinAnswer { error: Some(GroupError::UnknownMember), .. } => member.id = Str::EMPTY,
            JoinAnswer { error: Some(GroupError::MemberIdRequired), member: id, .. } => {
                member.id = id;
            }
            _ => {}
        }
        Doing::Out
    }

    fn join_group(&mut self, index: usize) -> Doing {
        let new_member = Str::from(format!("m{index} {}", self.random.next()));
        let member = &self.groups.members[index];
        let join = Join {
            group: name(member.group),
            member: member.id.clone(),
            new_member,
            can_come_back: true,
            session_timeout_ms: 1_000,
            rebalance_timeout_ms: 1_000,
            protocol_type: "consumer".into(),
            protocols: vec![Protocol { name: "one".into(), metadata: Bytes::new() }],
            ..Join::default()
        };
        self.ask_coordinator(index, |reply| GroupRequest::Join(Box::new(join), reply))
            .map_or(Doing::Out, Doing::Joining)
    }

    fn sync(&mut self, index: usize, assignments: Vec<(Str, Bytes)>) -> Doing {
        let sync = Sync { claim: self.member_claim(index), assignments, ..Sync::default() };
        self.ask_coordinator(index, |reply| GroupRequest::Sync(Box::new(sync), reply)).map_or(
            Doing::Out,
            |answer| {
                let group = self.groups.members[index].group;
                Doing::Syncing(answer, self.invariants.offsets.beginnings(group))
            },
        )
    }

    /// Heartbeats, and looks up what is committed; the one that consumes also commits.
    fn work(&mut self, index: usize, consumes: bool) -> Doing {
        let (claim, group) = (self.member_claim(index), self.groups.members[index].group);
        let what = if consumes { self.random.below(3) } else { 2 * self.random.below(2) };
        let asked = match what {
            0 => self
                .ask_coordinator(index, |reply| GroupRequest::Heartbeat(claim, reply))
                .map(|answer| Doing::Beating(answer, consumes)),
            1 => {
                let (offset, newest) = self.invariants.offsets.next(group);
                let committed = CommittedOffset { offset, ..CommittedOffset::default() };
                let offsets = vec![(consumed(), committed)];
                let commit = Commit { claim, offsets, ..Commit::default() };
                self.ask_coordinator(index, |reply| GroupRequest::Commit(commit, reply))
                    .map(|answer| Doing::Committing(answer, offset, newest))
            }
            _ => {
                let floor = self.invariants.offsets.floor(group);
                let fetch =
                    Fetch { group: claim.group, partitions: Some(vec![consumed()]), member: None };
                self.ask_coordinator(index, |reply| GroupRequest::Fetch(fetch, reply))
                    .map(|answer| Doing::Fetching(answer, floor, consumes))
            }
        };
        asked.unwrap_or(Doing::Idle { consumes })
    }

    fn member_claim(&self, index: usize) -> Claim {
        let Member { group, id, generation, .. } = &self.groups.members[index];
        Claim { group: name(*group), member: id.clone(), instance: None, generation: *generation }
    }

    fn ask_coordinator<T: Send + 'static>(
        &mut self,
        index: usize,
        request: impl FnOnce(Reply<T>) -> GroupRequest,
    ) -> Option<mpsc::Receiver<T>> {
        let Member { group, mut route, .. } = self.groups.members[index];
        let answer = self.send_to_coordinator(&name(group), &mut route, request);
        self.groups.members[index].route = route;
        answer
    }

    /// Sends a request to the coordinator, or now and then to another broker.
    pub(crate) fn send_to_coordinator<T: Send + 'static>(
        &mut self,
        group: &str,
        route: &mut Route,
        request: impl FnOnce(Reply<T>) -> GroupRequest,
    ) -> Option<mpsc::Receiver<T>> {
        let partition = partition_of(group, OFFSETS_PARTITIONS);
        let key = PartitionKey { topic: OFFSETS_ID, partition };
        let leader = machine_of(self.controller.get(key)?.ballot.node.0);
        let astray = self.random.chance(20);
        let broker = match astray {
            true => self.random.index(self.machines.len()),
            false if std::mem::take(&mut route.is_answered) => route.asked,
            false => leader,
        };
        route.asked = broker;
        let (reply, answer) = Reply::channel();
        let input = Input::Serve(key, Box::new(request(reply)));
        let at = self.now + self.random.range(100, 2 * MS as Micros);
        self.agenda.add(at, Event::Input { broker, pid: None, input });
        Some(answer)
    }

    /// Whether the topic with the groups' logs is there.
    pub(crate) fn has_offsets_topic(&self) -> bool {
        self.controller.get(PartitionKey { topic: OFFSETS_ID, partition: 0 }).is_some()
    }
}

/// What a member does that was refused.
fn after(member: &mut Member, error: GroupError, consumes: bool) -> Doing {
    match error {
        GroupError::UnknownMember => {
            member.id = Str::EMPTY;
            Doing::Out
        }
        GroupError::IllegalGeneration | GroupError::RebalanceInProgress => Doing::Out,
        _ => Doing::Idle { consumes },
    }
}
