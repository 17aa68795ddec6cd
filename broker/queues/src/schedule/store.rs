//! A leader's calls to the group coordinator that stores its progress.

use synod_cluster::metadata::TopicId;
use synod_groups::groups::partition_state::{
    PartitionState, ReadState, SCHEDULE_GROUP, StateCounts, StateError, StateKey, StateRead,
    WriteState,
};
use synod_log::key::PartitionKey;
use synod_replica::attached::Context;
use synod_replica::calls::{CallError, Caller, Port};

use super::outbox::RETRY_MS;
use super::progress::Progress;

pub(super) fn state_key(key: PartitionKey) -> StateKey {
    StateKey { group: SCHEDULE_GROUP.into(), topic: TopicId::of(key), partition: key.partition }
}

/// The progress for a copy of the log in another cluster, which has other rounds. That cluster does
/// not know the target's id, so it repeats the deliveries in the outbox. They are counted as
/// retrying. `None` if the state is malformed.
pub fn exported(state: &PartitionState) -> Option<PartitionState> {
    let progress = Progress { rounds: Default::default(), ..Progress::decode(&state.data)? };
    let retrying = progress.outbox.iter().map(|it| it.records.len() as u64).sum();
    let counts = StateCounts { retrying, ..StateCounts::default() };
    Some(PartitionState { start_offset: state.start_offset, data: progress.encode(), counts })
}

/// What a call has achieved.
#[derive(Debug)]
pub(super) enum Stored {
    /// `None` if the partition has never stored any progress.
    Loaded(Option<Progress>),
    Written,
}

#[derive(Debug)]
enum Request {
    Read,
    Write(PartitionState),
}

/// Reads the progress once, then writes it. Each request is repeated until it succeeds.
#[derive(Debug)]
pub(super) struct Store {
    caller: Caller<Result<Result<Option<StateRead>, StateError>, CallError>>,
    pub(super) round: u32,
    epoch: u64,
    sequence: u64,
    request: Option<Request>,
    /// When to send the request; `None` while it is in flight.
    send_ms: Option<u64>,
    pub(super) is_fenced: bool,
    pub(super) fault: Option<String>,
}

impl Store {
    pub(super) fn new(port: Port, round: u32) -> Store {
        Store {
            caller: Caller::new(port),
            round,
            epoch: 0,
            sequence: 0,
            request: Some(Request::Read),
            send_ms: Some(0),
            is_fenced: false,
            fault: None,
        }
    }

    pub(super) fn write(&mut self, progress: &Progress) {
        debug_assert!(self.request.is_none(), "one request at a time");
        let (start_offset, data) = (progress.cursor.start, progress.encode());
        let state = PartitionState { start_offset, data, ..PartitionState::default() };
        (self.request, self.send_ms) = (Some(Request::Write(state)), Some(0));
    }

    pub(super) fn poll(&mut self, context: &Context<'_>) -> Option<Stored> {
        let now_ms = context.now.mono_ms;
        let outcome = match self.caller.poll()? {
            Ok(Ok(None)) => Ok(Stored::Written),
            Ok(Ok(Some(StateRead { epoch, sequence, state }))) => {
                // Above all writes of an earlier scheduler in this round, which may yet arrive.
                (self.epoch, self.sequence) = (epoch, sequence.max(now_ms << 16));
                let progress = state.map(|state| Progress::decode(&state.data).ok_or(()));
                let progress = progress.transpose();
                progress.map(Stored::Loaded).map_err(|()| "unknown format".to_owned())
            }
            Ok(Err(error)) => {
                let is_write = matches!(self.request, Some(Request::Write(_)));
                self.is_fenced =
                    is_write && matches!(error, StateError::Fenced | StateError::StaleEpoch);
                Err(error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        match &outcome {
            Ok(_) => (self.request, self.fault) = (None, None),
            Err(error) => self.fail(error, now_ms),
        }
        outcome.ok()
    }

    fn fail(&mut self, error: &str, now_ms: u64) {
        self.fault = Some(format!("cannot store the progress in __consumer_offsets: {error}"));
        self.send_ms = Some(now_ms + RETRY_MS);
    }

    /// Sends the request if it is time. Returns when it will be.
    pub(super) fn step(&mut self, context: &Context<'_>) -> Option<u64> {
        let now_ms = context.now.mono_ms;
        let request = self.request.as_ref()?;
        if now_ms < self.send_ms? {
            return self.send_ms;
        }
        let Some(coordinator) = self.caller.calls().group_coordinator(SCHEDULE_GROUP) else {
            self.fail("the topic does not exist yet", now_ms);
            return self.send_ms;
        };
        let (key, round, epoch) = (state_key(context.view.key()), self.round, self.epoch);
        match request {
            Request::Read => {
                let read = ReadState { key, round };
                self.caller.call(coordinator, read, |it| it.map(|it| it.map(Some)));
            }
            Request::Write(state) => {
                self.sequence += 1;
                let (sequence, state) = (self.sequence, state.clone());
                let write = WriteState { key, round, epoch, sequence, state };
                self.caller.call(coordinator, write, |it| it.map(|it| it.map(|()| None)));
            }
        }
        self.send_ms = None;
        None
    }
}
