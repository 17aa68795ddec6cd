//! Appends a job only if no job with its deduplication id was appended in the last five minutes.
//!
//! The ids are record headers, so a new leader reads them from the end of its log. One append is in
//! flight at a time. If it fails, the log is read again, because it may have the batch anyway.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Request, Unserved};
use synod_log::LogView;
use synod_log::key::PartitionKey;
use synod_replica::attached::{Attached, AttachedKind, Context, Next};
use synod_replica::calls::{Call, Caller, Calls};
use synod_replica::memory::{Budget, Charge};
use synod_wire::ErrorCode;
use synod_wire::batch::{BatchBuilder, Batches, Compression, ProducerStamp};
use synod_wire::jobs::DEDUPLICATION_ID;

const WINDOW_MS: u64 = 300_000;

/// Memory of one id.
const ID_SIZE: u64 = 96;

/// Bytes of the log that are read at a time.
const READ_SIZE: usize = 1 << 20;

/// Requests that may wait. Each broker has one in flight, but repeats it after a timeout.
const MAX_WAITING: usize = 64;

/// An uncompressed batch. The call can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppendOnce(pub Bytes);

/// For each record its offset, or that of the first record with its id; or Kafka's error code.
pub type Offsets = Result<Vec<u64>, i16>;

impl Call for AppendOnce {
    const KIND: i16 = -36;
    type Response = Offsets;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Offsets>) {
        calls.serve(key, AppendRequest(self.0, reply));
    }
}

#[derive(Debug)]
pub struct AppendRequest(pub Bytes, pub Reply<Offsets>);

impl Request for AppendRequest {
    fn refuse(self: Box<Self>, _: Unserved) {
        self.1.send(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.code()));
    }
}

/// The service, for a shard's list of attached services.
pub fn kind(budget: Arc<Budget>) -> AttachedKind {
    AttachedKind::on_request(move |port, context| Deduplicator {
        caller: Caller::new(port),
        charge: Charge::new(&budget),
        window: Window::default(),
        phase: Phase::Deciding(context.view.log().end()),
        waiting: VecDeque::new(),
    })
}

/// The hash of an id.
type Id = [u64; 2];

fn hash(id: &[u8]) -> Id {
    let mut hasher = DefaultHasher::new();
    hasher.write(id);
    let first = hasher.finish();
    hasher.write_u8(0);
    [first, hasher.finish()]
}

#[derive(Debug, Default)]
struct Window {
    /// Never iterated.
    offsets: HashMap<Id, u64>,
    /// With the monotonic time at which each expires, in the order of the log.
    order: VecDeque<(u64, Id)>,
}

impl Window {
    fn insert(&mut self, id: Id, offset: u64, expiry_ms: u64) {
        self.offsets.entry(id).or_insert_with(|| {
            self.order.push_back((expiry_ms, id));
            offset
        });
    }

    fn expire(&mut self, now_ms: u64) {
        while let Some((_, id)) = self.order.front().filter(|it| it.0 < now_ms) {
            self.offsets.remove(id);
            self.order.pop_front();
        }
    }

    /// Reads the ids of the window before `now`, up to a number. It blocks.
    ///
    /// It trusts the clock even after a startup: a longer window would drop new jobs.
    fn read(log: &LogView, end: u64, now: Now, max_count: usize) -> Option<Window> {
        let (mut window, start_ms) =
            (Window::default(), now.wall_ms.saturating_sub_unsigned(WINDOW_MS));
        let first = log.batch_for_timestamp(start_ms.max(0), end).ok()?;
        let Some(first) = first.filter(|_| !is_planted(PlantedBug::DeduplicationIdsForgotten))
        else {
            return Some(window);
        };
        let mut from = Batches::new(first).next()?.ok()?.header().base_offset.cast_unsigned();
        while from < end && window.order.len() < max_count {
            let slice = log.read(from.max(log.start()), READ_SIZE, true, end).ok()?;
            from = slice.next_offset;
            for batch in slice.batches.into_iter().flat_map(Batches::new) {
                let records = batch.ok()?.records(DECOMPRESSED_SIZE).into_iter().flatten();
                for record in records.map_while(Result::ok) {
                    let header = record.headers.iter().rfind(|it| &*it.0 == DEDUPLICATION_ID);
                    let left_ms = u64::try_from(record.timestamp.saturating_sub(start_ms));
                    if let (Some((_, Some(id))), Ok(left_ms)) = (header, left_ms) {
                        let expiry_ms = now.mono_ms + left_ms.min(WINDOW_MS);
                        window.insert(hash(id), record.offset.cast_unsigned(), expiry_ms);
                    }
                }
            }
        }
        Some(window)
    }

    /// Copies the records with new ids. `None` if the batch is malformed or a record has no id.
    fn filter(&self, batch: Bytes, now_ms: i64) -> Option<(BatchBuilder, Plan)> {
        let mut records = Batches::new(batch).next()?.ok()?.records(DECOMPRESSED_SIZE).ok()?;
        let (mut builder, mut plan) = (BatchBuilder::new(), Plan::default());
        while records.remaining() > 0 {
            let mut id = None;
            let note = |name: &str, value: Option<&[u8]>| {
                id = value.filter(|_| name == DEDUPLICATION_ID).map(hash).or(id);
            };
            let (_, content) = records.next_encoded(note)?.ok()?;
            let id = id?;
            if !self.offsets.contains_key(&id) && !plan.new.contains(&id) {
                builder.append_encoded(now_ms, content).ok()?;
                plan.new.push(id);
            }
            plan.all.push(id);
        }
        Some((builder, plan))
    }
}

/// The ids of a request, and those of them that are appended.
#[derive(Debug, Default)]
struct Plan {
    all: Vec<Id>,
    new: Vec<Id>,
}

#[derive(Debug)]
enum Phase {
    /// The log is read when it is decided up to this offset.
    Deciding(u64),
    /// Waits for an event.
    Busy,
    Ready,
}

#[derive(Debug)]
enum Event {
    Read(Option<Window>),
    Appended(Plan, Reply<Offsets>, Result<u64, i16>),
}

#[derive(Debug)]
struct Deduplicator {
    caller: Caller<Event>,
    charge: Charge,
    window: Window,
    phase: Phase,
    waiting: VecDeque<AppendRequest>,
}

impl Attached for Deduplicator {
    type Request = AppendRequest;

    fn handle(&mut self, request: AppendRequest, _: &Context<'_>) {
        match self.waiting.len() < MAX_WAITING {
            true => self.waiting.push_back(request),
            false => request.1.send(Err(ErrorCode::REQUEST_TIMED_OUT.code())),
        }
    }

    fn step(&mut self, context: &Context<'_>) -> Next {
        let (log, now) = (context.view.log(), context.now);
        match self.caller.poll() {
            Some(Event::Read(Some(window))) => (self.window, self.phase) = (window, Phase::Ready),
            Some(Event::Appended(plan, reply, Ok(base))) => {
                for (id, offset) in plan.new.iter().zip(base..) {
                    self.window.insert(*id, offset, now.mono_ms + WINDOW_MS);
                }
                self.respond(&plan, reply);
                self.phase = Phase::Ready;
            }
            Some(Event::Appended(_, reply, Err(code))) => {
                reply.send(Err(code));
                return Next::Stop;
            }
            Some(Event::Read(None)) => return Next::Stop,
            None => {}
        }
        let end = context.view.high_watermark();
        if matches!(self.phase, Phase::Deciding(offset) if offset <= end) {
            let (log, max_count) = (log.clone(), (self.charge.budget().limit / ID_SIZE) as usize);
            self.caller.spawn(move || Event::Read(Window::read(&log, end, now, max_count)));
            self.phase = Phase::Busy;
        }
        while matches!(self.phase, Phase::Ready) {
            self.window.expire(now.mono_ms);
            self.charge.set(self.window.order.len() as u64 * ID_SIZE);
            match self.waiting.pop_front() {
                Some(request) => self.append(request, context),
                None if self.window.order.is_empty() => return Next::Stop,
                None => return Next::At(now.mono_ms + 10_000),
            }
        }
        Next::Idle
    }

    fn stop(self, reason: Unserved) {
        self.waiting.into_iter().for_each(|request| Box::new(request).refuse(reason));
    }
}

impl Deduplicator {
    fn append(&mut self, AppendRequest(batch, reply): AppendRequest, context: &Context<'_>) {
        let Some((builder, plan)) = self.window.filter(batch, context.now.wall_ms) else {
            return reply.send(Err(ErrorCode::INVALID_RECORD.code()));
        };
        let (key, growth) = (context.view.key(), plan.new.len() as u64 * ID_SIZE);
        match builder.build(Compression::None, ProducerStamp::NONE) {
            // The batch is empty.
            Err(_) => self.respond(&plan, reply),
            Ok(_) if !self.charge.budget().admits(key, self.charge.size(), growth) => {
                reply.send(Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED.code()));
            }
            Ok(batch) => {
                let done = self.caller.reply(|result| Event::Appended(plan, reply, result));
                let done = done.or_if_dropped(Err(ErrorCode::REQUEST_TIMED_OUT.code()));
                // The service of a later round may already have read the log without this batch.
                let round = context.round.unwrap_or_default();
                self.caller.calls().append_in_round(key, round, batch, done);
                self.phase = Phase::Busy;
            }
        }
    }

    fn respond(&self, plan: &Plan, reply: Reply<Offsets>) {
        reply.send(Ok(plan.all.iter().map(|id| self.window.offsets[id]).collect()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_keeps_its_first_offset_for_five_minutes() {
        let mut window = Window::default();
        window.insert(hash(b"a"), 7, 1000 + WINDOW_MS);
        window.insert(hash(b"a"), 8, 2000 + WINDOW_MS);
        window.expire(301_000);
        assert_eq!(window.offsets.get(&hash(b"a")), Some(&7));
        window.expire(301_001);
        assert_eq!((window.offsets.len(), window.order.len()), (0, 0));
    }
}
