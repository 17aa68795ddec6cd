//! A mirror of a modelled source. An operator pauses and resumes it, and ends it with a promotion
//! or a failover. The supervisor's requests are scripted here; the copiers and the controller are
//! the brokers' own.

mod clients;
mod reads;
pub(crate) mod source;

use synod_cluster::controller::mirrors::{MirrorRequest, SourceEnd, SourceTopic};
use synod_cluster::controller::request::NewTopic;
use synod_cluster::controller::{Ask, ControllerRequest};
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_wire::mirror::{MirrorOperation, MirrorSettings, MirrorState};

use self::clients::Clients;
pub(crate) use self::reads::Reads;
use self::source::SourceLog;
use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, demand};
use crate::cluster::process::Input;
use crate::world::{Event, World};

const MIRROR_ID: [u8; 16] = *b"mirrored topic!!";
pub(crate) const MIRROR_TOPIC: &str = "copy";
pub(crate) const PARTITIONS: usize = 2;

/// How often the source acts, and after how many such steps everybody else does.
const STEP: Micros = 20 * MS;
const SLOW_STEPS: u64 = 6;

pub(crate) fn is_mirrored(key: PartitionKey) -> bool {
    key.topic == MIRROR_ID
}

fn key_of(partition: usize) -> PartitionKey {
    PartitionKey { topic: MIRROR_ID, partition: partition as u32 }
}

#[derive(Debug)]
pub(crate) struct Mirror {
    random: Random,
    pub(crate) logs: [SourceLog; PARTITIONS],
    held: Vec<reads::Held>,
    clients: Clients,
    step_count: u64,
    pub(crate) skips_deleted: bool,
    /// When the source's producers stop and the promotion begins, and whether it is a failover.
    cut_over: (Micros, bool),
    /// Whether the source may lose, delete or replace what the mirror needs, and whether it has.
    is_unreliable: bool,
    has_failed: bool,
    is_replaced: bool,
    /// How many more batches forgotten producers write during the promotion.
    late_count: u64,
}

impl Mirror {
    pub(crate) fn new(seed: u64, horizon: Micros) -> Mirror {
        let mut random = Random::of(seed, 28);
        let cut_over = random.range(SECOND, horizon.clamp(SECOND, 60 * SECOND));
        Mirror {
            logs: [0, random.pick(&[0, 7, 5 << 31])].map(SourceLog::new),
            held: Vec::new(),
            clients: Clients::default(),
            step_count: 0,
            skips_deleted: random.chance(25),
            cut_over: (cut_over, random.chance(35)),
            is_unreliable: random.chance(40),
            has_failed: false,
            is_replaced: false,
            late_count: random.pick(&[0, 1, 2]),
            random,
        }
    }

    /// A forgotten producer may write.
    fn write_late(&mut self) {
        if self.late_count > 0 && self.random.chance(50) {
            self.late_count -= 1;
            self.logs[self.random.index(PARTITIONS)].write(0, &mut self.random);
        }
    }
}

fn operation(operation: MirrorOperation) -> MirrorRequest {
    MirrorRequest::Operate("old".into(), operation, "source".into())
}

impl World {
    /// The next request that creates the mirror or its topic.
    pub(crate) fn set_up_mirror(&mut self) -> Option<Ask> {
        let image = self.controller.image();
        if image.topic(MIRROR_TOPIC).is_some() {
            return None;
        }
        let Some(mirror) = image.mirrors().first() else {
            let settings =
                MirrorSettings { skip_deleted: self.mirror.skips_deleted, ..Default::default() };
            return Some(Ask::Mirrors(operation(MirrorOperation::Create(settings))));
        };
        let id = TopicId::from_bytes(MIRROR_ID);
        let topic = NewTopic {
            partition_count: Some(PARTITIONS as i32),
            replication_factor: Some(self.options.replica_count as i16),
            ..NewTopic::with_defaults(id, MIRROR_TOPIC)
        };
        let topics = vec![SourceTopic::new(topic, id)];
        Some(Ask::Mirrors(MirrorRequest::AddTopics(mirror.id, topics)))
    }

    pub(crate) fn begin_mirror(&mut self) {
        let mirror = &mut self.mirror;
        mirror.cut_over.0 = mirror.cut_over.0.max(self.now + 500 * MS);
        for log in &mut mirror.logs {
            (0..mirror.random.below(20)).for_each(|_| log.write_any(&mut mirror.random));
        }
        self.agenda.add(self.now, Event::Mirror);
    }

    pub(crate) fn run_mirror(&mut self) -> Checked {
        let image = self.controller.image().clone();
        let Some((topic, mirror)) = image.topic(MIRROR_TOPIC).zip(image.mirrors().first()) else {
            return Ok(());
        };
        if self.check_mirror_is_promoted().is_ok() && self.clients.quiet {
            return Ok(());
        }
        let is_copying = topic.mirror_state().is_some();
        self.agenda.add(self.now + if is_copying { STEP } else { 5 * STEP }, Event::Mirror);
        (0..PARTITIONS).for_each(|partition| self.change_source(partition));
        self.serve_reads();
        self.mirror.step_count += 1;
        if is_copying && !self.mirror.step_count.is_multiple_of(SLOW_STEPS) {
            return Ok(());
        }
        (0..PARTITIONS).for_each(|partition| self.write_to_mirror(partition));
        if !self.clients.quiet && self.mirror.random.chance(50) {
            self.copy_group();
        }
        if let Some(request) = self.next_mirror_request(topic, mirror.id, mirror.is_paused) {
            self.trace.say(self.now, format_args!("mirror: {request:?}"));
            let broker = self.mirror.random.index(self.machines.len());
            let input = Input::Ask(ControllerRequest::new(Ask::Mirrors(request)).0);
            let at = self.now + self.mirror.random.range(100, 100 * MS);
            self.agenda.add(at, Event::Input { broker, pid: None, input });
        }
        self.use_group(self.now > self.mirror.cut_over.0 * 2 / 3)
    }

    fn change_source(&mut self, partition: usize) {
        let (mirror, key) = (&mut self.mirror, key_of(partition));
        let (log, random) = (&mut mirror.logs[partition], &mut mirror.random);
        let (is_running, copied) = (self.now < mirror.cut_over.0, self.invariants.decided.end(key));
        match random.below(100) {
            _ if !is_running && mirror.cut_over.1 => {}
            0 | 1 if self.healed_at.is_none() => {
                let lost = if mirror.is_unreliable { random.pick(&[0, 0, 1, 4]) } else { 0 };
                mirror.has_failed |= lost > 0;
                log.elect(lost);
                // The new leader writes before the mirror hears of it.
                (0..lost * 2).for_each(|_| log.write_any(random));
            }
            _ if !is_running => log.end_transactions(random),
            2 if mirror.is_unreliable || mirror.skips_deleted => {
                log.write_any(random);
                log.delete_before(log.end().saturating_sub(random.below(8)));
                // Even a mirror that may skip stops if it cannot abort its open transactions.
                mirror.has_failed |= log.start > copied;
            }
            3 => log.delete_before(copied.saturating_sub(random.below(8))),
            4 if mirror.is_unreliable && random.chance(5) => {
                (mirror.is_replaced, mirror.has_failed) = (true, true);
            }
            5..10 => {
                (0..3).for_each(|_| log.write_any(random));
                log.compact(random);
            }
            10..30 => log.write_any(random),
            _ => {}
        }
        self.invariants.deletion.allow(key, log.start);
    }

    fn next_mirror_request(
        &mut self,
        topic: &TopicImage,
        id: u64,
        is_paused: bool,
    ) -> Option<MirrorRequest> {
        let (state, mirror) = (topic.mirror_state()?, &mut self.mirror);
        let ((due, is_failover), is_faulty) = (mirror.cut_over, self.healed_at.is_none());
        let is_hopeless = mirror.has_failed && self.now > due + 3 * SECOND;
        let all = Vec::new();
        Some(operation(match state {
            MirrorState::FailingOver => return None,
            _ if self.now >= due && (is_failover || is_hopeless) => MirrorOperation::Failover(all),
            _ if is_faulty && mirror.random.chance(3) => MirrorOperation::Pause,
            _ if is_paused => MirrorOperation::Resume,
            _ if self.now < due => return None,
            MirrorState::Mirroring => MirrorOperation::Promote(all),
            _ => {
                return Some(MirrorRequest::Complete(
                    id,
                    vec![(topic.id, self.read_source_ends(topic)?)],
                ));
            }
        }))
    }

    /// What a supervisor does when it sees that all partitions are sealed.
    fn read_source_ends(&mut self, topic: &TopicImage) -> Option<Vec<SourceEnd>> {
        let sealed =
            topic.partitions.iter().map(|it| it.mirror.as_ref().filter(|it| it.seal.is_some()));
        let sealed: Vec<_> = sealed.collect::<Option<_>>().filter(|_| !self.mirror.is_replaced)?;
        self.mirror.write_late();
        let ends = sealed.iter().zip(&self.mirror.logs).zip(&mut self.invariants.mirrors);
        let ends = ends.map(|((known, log), copy)| {
            copy.source_ends.push((known.version, log.end(), log.last()));
            SourceEnd {
                version: known.version,
                leader_epoch: log.epoch(),
                high_watermark: log.end(),
            }
        });
        let ends = ends.collect();
        self.mirror.write_late();
        Some(ends)
    }

    pub(crate) fn check_mirror_is_promoted(&self) -> Checked {
        let Some(topic) = self.controller.image().topic(MIRROR_TOPIC) else { return Ok(()) };
        let is_done = topic.mirror_state().is_none() && self.mirror.clients.have_written();
        demand("liveness: a writable mirror", is_done, || {
            let known: Vec<_> = topic.partitions.iter().map(|it| &it.mirror).collect();
            format!("{:?}, {known:?}, {:?}", topic.mirror_state(), self.mirror.clients)
        })
    }

    pub(crate) fn check_mirror(&self) -> Checked {
        let Some(topic) = self.controller.image().topic(MIRROR_TOPIC) else { return Ok(()) };
        for (index, partition) in topic.partitions.iter().enumerate() {
            let views = (0..self.machines.len()).filter_map(|it| self.view(it, key_of(index)));
            let open_count = views.map(|it| it.log().open_transaction_count()).sum();
            let known = partition.mirror.clone().unwrap_or_default();
            self.invariants.mirrors[index].check_end(
                &known,
                &self.mirror.logs[index],
                open_count,
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
