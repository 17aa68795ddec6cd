//! Runs the handlers of waiting requests, and gathers their records into one proposal.

use std::collections::VecDeque;

use super::reads::{Reply, Responses};
use super::{EncodedRecord, NotDone, StateError, StateMachine};

/// The default of [`StateMachine::PROPOSAL_RECORDS`].
pub const PROPOSAL_RECORDS: usize = 4096;

/// The default of [`StateMachine::PROPOSAL_SIZE`].
pub const PROPOSAL_SIZE: usize = 512 << 10;

/// A request whose handler has not run.
pub(super) trait Waiting<S: StateMachine>: Send {
    fn handle(self: Box<Self>, state: &S) -> (Vec<S::Record>, Reply);
    fn fail(self: Box<Self>, reason: NotDone);
}

pub(super) struct Request<H, F> {
    pub(super) handler: H,
    pub(super) reply: F,
}

impl<S, H, F, R> Waiting<S> for Request<H, F>
where
    S: StateMachine,
    H: FnOnce(&S) -> (Vec<S::Record>, R) + Send,
    F: FnOnce(Result<R, NotDone>) + Send + 'static,
    R: Send + 'static,
{
    fn handle(self: Box<Self>, state: &S) -> (Vec<S::Record>, Reply) {
        let Self { handler, reply } = *self;
        let (records, response) = handler(state);
        (records, Box::new(move |outcome| reply(outcome.map(|()| response))))
    }

    fn fail(self: Box<Self>, reason: NotDone) {
        (self.reply)(Err(reason));
    }
}

/// The result of handling requests. Dropping it fails them: the leadership has ended meanwhile.
pub(super) struct Handled<S: StateMachine> {
    pub(super) records: Vec<EncodedRecord>,
    pub(super) parked: Responses,
    pub(super) reads: Vec<Reply>,
    /// The state with `records` applied.
    pub(super) ahead: Option<S>,
    /// It has reached a size limit below the default.
    pub(super) is_split: bool,
    /// The requests that did not fit into the proposal.
    pub(super) rest: VecDeque<Box<dyn Waiting<S>>>,
}

impl<S: StateMachine> Handled<S> {
    /// `base` is the state that the records at `base_offset` will follow.
    pub(super) fn new(
        base: &S,
        base_offset: u64,
        max_size: usize,
        mut rest: VecDeque<Box<dyn Waiting<S>>>,
    ) -> Self {
        let mut gathered = Gathered::new(base, base_offset);
        while gathered.records.len() < S::PROPOSAL_RECORDS
            && gathered.size < max_size
            && let Some(request) = rest.pop_front()
        {
            gathered.add(request);
        }
        let Gathered { encoded: records, parked, reads, ahead, size, .. } = gathered;
        let is_split = (max_size..PROPOSAL_SIZE).contains(&size) && !rest.is_empty();
        Handled { records, parked, reads, ahead: Some(ahead), is_split, rest }
    }
}

impl<S: StateMachine> Drop for Handled<S> {
    fn drop(&mut self) {
        let replies = self.reads.drain(..).chain(self.parked.0.drain(..));
        replies.for_each(|reply| reply(Err(NotDone::NotLeading)));
        self.rest.drain(..).for_each(|request| request.fail(NotDone::NotLeading));
    }
}

/// A proposal in the making.
struct Gathered<'a, S: StateMachine> {
    base: &'a S,
    base_offset: u64,
    /// The base with `records` applied.
    ahead: S,
    records: Vec<S::Record>,
    encoded: Vec<EncodedRecord>,
    size: usize,
    parked: Responses,
    /// Replies that rest on the base alone.
    reads: Vec<Reply>,
}

impl<'a, S: StateMachine> Gathered<'a, S> {
    fn new(base: &'a S, base_offset: u64) -> Self {
        Self {
            base,
            base_offset,
            ahead: base.clone(),
            records: Vec::new(),
            encoded: Vec::new(),
            size: 0,
            parked: Responses::default(),
            reads: Vec::new(),
        }
    }

    fn add(&mut self, request: Box<dyn Waiting<S>>) {
        let (records, reply) = request.handle(&self.ahead);
        if records.is_empty() && self.records.is_empty() {
            return self.reads.push(reply);
        }
        let kept = self.records.len();
        self.records.extend(records);
        if let Err(error) = self.apply(kept) {
            tracing::error!(
                %error,
                "internal error: a request produced a record that cannot be applied; rejecting the \
                 request"
            );
            self.records.truncate(kept);
            self.ahead = self.base.clone();
            let again = self.apply(0);
            assert!(again.is_ok(), "records that were applied once cannot be applied again");
            return reply(Err(NotDone::Refused));
        }
        let encoded = self.records[kept..].iter().map(S::encode);
        self.encoded.extend(encoded.inspect(|record| self.size += record.size()));
        self.parked.0.push(reply);
    }

    /// Applies the gathered records from index `from` on.
    fn apply(&mut self, from: usize) -> Result<(), StateError> {
        let offsets = self.base_offset + from as u64..;
        let mut records = offsets.zip(&self.records[from..]);
        records.try_for_each(|(offset, record)| self.ahead.apply(offset, record))
    }
}
