//! Transaction state transitions, as pure functions of the current state.

use std::collections::BTreeSet;

use synod_cluster::planted::{PlantedBug, is_planted};

use super::error::TransactionError;
use super::request::{End, Init, Next};
use super::state::{Outcome, Phase, Producer, Transaction};
use crate::groups::TopicPartition;

/// The last epoch that a producer gets. The next one is left for fencing it.
pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;

/// What is to be decided, if anything, and the answer that waits for that.
pub(super) type Step<T> = (Option<Transaction>, Result<T, TransactionError>);

fn refuse<T>(error: TransactionError) -> Step<T> {
    (None, Err(error))
}

/// A producer begins: the one before it is fenced, and what that one left open is aborted first.
pub(super) fn init(known: Option<&Transaction>, init: &Init, now_ms: i64) -> Step<Producer> {
    let begun = |producer, previous_id| Transaction {
        producer,
        previous_id,
        next_id: None,
        is_renewed: init.was.is_some(),
        client_version: 0,
        timeout_ms: init.timeout_ms,
        phase: Phase::Empty,
        partitions: BTreeSet::new(),
        changed_ms: now_ms,
        started_ms: None,
    };
    let fresh = Producer { id: init.fresh_id, epoch: 0 };
    let Some(known) = known else { return (Some(begun(fresh, None)), Ok(fresh)) };
    if matches!(known.phase, Phase::Prepared(_)) {
        return refuse(TransactionError::Concurrent);
    }
    if let Some(was) = init.was
        && was != known.producer
    {
        if !known.is_renewed || !follows(known, was) {
            return refuse(TransactionError::Fenced);
        }
        // It may not have heard the answer.
        if known.producer.epoch <= LAST_EPOCH {
            return (None, Ok(known.producer));
        }
    }
    if known.phase == Phase::Ongoing {
        // Whoever asks comes again when the markers are written.
        return (
            Some(fenced(known, init.was.is_some(), now_ms)),
            Err(TransactionError::Concurrent),
        );
    }
    let Producer { id, epoch } = known.producer;
    let (producer, previous_id) = match epoch < LAST_EPOCH {
        true if is_planted(PlantedBug::EpochReused) => (known.producer, None),
        true => (Producer { id, epoch: epoch + 1 }, None),
        false => (fresh, Some(id)),
    };
    (Some(begun(producer, previous_id)), Ok(producer))
}

/// Whether the producer's present id and epoch are the ones after those that it had.
fn follows(known: &Transaction, was: Producer) -> bool {
    let Producer { id, epoch } = known.producer;
    match known.previous_id {
        None => was.id == id && was.epoch.checked_add(1) == Some(epoch),
        Some(previous_id) => was.id == previous_id && was.epoch >= LAST_EPOCH,
    }
}

/// The open transaction is aborted, and whoever wrote it can do nothing more, unless it is to be
/// renewed when it asks for that.
fn fenced(known: &Transaction, is_renewed: bool, now_ms: i64) -> Transaction {
    let Producer { id, epoch } = known.producer;
    let producer = Producer { id, epoch: epoch.saturating_add(1) };
    let phase = Phase::Prepared(Outcome::Abort);
    Transaction { producer, phase, changed_ms: now_ms, is_renewed, ..known.clone() }
}

/// The transaction of this producer, unless another one took over.
fn of(known: Option<&Transaction>, who: Producer) -> Result<&Transaction, TransactionError> {
    match known {
        Some(known) if known.producer == who => Ok(known),
        Some(known) if is_planted(PlantedBug::FencedGoesOn) => Ok(known),
        Some(known) if known.producer.id == who.id => Err(TransactionError::Fenced),
        _ => Err(TransactionError::UnknownProducer),
    }
}

/// The transaction is about to write to more partitions; the first ones open it.
pub(super) fn add(
    known: Option<&Transaction>,
    who: Producer,
    partitions: &BTreeSet<TopicPartition>,
    now_ms: i64,
) -> Step<()> {
    let known = match of(known, who) {
        Ok(known) => known,
        Err(error) => return refuse(error),
    };
    let is_open = match known.phase {
        Phase::Prepared(_) if !is_planted(PlantedBug::NextBeforeMarkers) => {
            return refuse(TransactionError::Concurrent);
        }
        Phase::Prepared(_) => false,
        Phase::Ongoing => true,
        Phase::Empty | Phase::Complete(_) => false,
    };
    if partitions.is_empty() || is_open && known.partitions.is_superset(partitions) {
        return (None, Ok(()));
    }
    let mut all = if is_open { known.partitions.clone() } else { BTreeSet::new() };
    all.extend(partitions.iter().cloned());
    let next = Transaction {
        phase: Phase::Ongoing,
        partitions: all,
        changed_ms: now_ms,
        started_ms: if is_open { known.started_ms } else { Some(now_ms) },
        is_renewed: false,
        previous_id: None,
        ..known.clone()
    };
    (Some(next), Ok(()))
}

/// Whether the transaction is open and may write to these partitions.
pub(super) fn verify(
    known: Option<&Transaction>,
    who: Producer,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(), TransactionError> {
    let known = of(known, who)?;
    match known.phase {
        Phase::Prepared(_) => Err(TransactionError::Concurrent),
        Phase::Ongoing if known.partitions.is_superset(partitions) => Ok(()),
        _ => Err(TransactionError::InvalidState),
    }
}

/// The producer ends its transaction. That the outcome is decided is the answer; a repeat is
/// answered when the partitions know, too.
pub(super) fn end(known: Option<&Transaction>, end: &End, now_ms: i64) -> Step<Producer> {
    let End { who, outcome, .. } = *end;
    if let Some(known) = known
        && end.next != Next::SameEpoch
        && known.producer != who
        && follows(known, who)
    {
        return (None, repeated(known, outcome));
    }
    let known = match of(known, who) {
        Ok(known) => known,
        Err(error) => return refuse(error),
    };
    let prepared = || {
        let phase = Phase::Prepared(outcome);
        let client_version = if end.next == Next::SameEpoch { 0 } else { 2 };
        Transaction {
            phase,
            changed_ms: now_ms,
            is_renewed: false,
            client_version,
            ..known.clone()
        }
    };
    match (known.phase, end.next) {
        (Phase::Prepared(_), _) if is_planted(PlantedBug::OutcomeChanged) => {
            (Some(prepared()), Ok(who))
        }
        (Phase::Ongoing, Next::SameEpoch) => (Some(prepared()), Ok(who)),
        (Phase::Prepared(decided), Next::SameEpoch) if decided != outcome => {
            refuse(TransactionError::InvalidState)
        }
        (Phase::Prepared(_), _) => refuse(TransactionError::Concurrent),
        (Phase::Complete(decided), Next::SameEpoch) if decided == outcome => (None, Ok(who)),
        (Phase::Empty | Phase::Complete(_), Next::NewEpoch | Next::NewId(_))
            if outcome == Outcome::Commit =>
        {
            refuse(TransactionError::InvalidState)
        }
        (_, Next::SameEpoch) => refuse(TransactionError::InvalidState),
        (Phase::Empty | Phase::Complete(_), _) if is_planted(PlantedBug::EpochKept) => {
            (None, Ok(who))
        }
        // Where nothing is open, what the producer has sent may still be on its way: the newer
        // epoch keeps that out.
        (_, next) => {
            let Some(epoch) = who.epoch.checked_add(1) else {
                return refuse(TransactionError::Fenced);
            };
            let (next_id, goes_on) = match next {
                Next::NewId(id) => (Some(id), Producer { id, epoch: 0 }),
                _ => (None, Producer { epoch, ..who }),
            };
            let producer = Producer { epoch, ..who };
            let is_renewed = true;
            let next =
                Transaction { producer, previous_id: None, next_id, is_renewed, ..prepared() };
            (Some(next), Ok(goes_on))
        }
    }
}

/// The answer to a producer that ends its transaction once more, since it did not hear the last
/// one.
fn repeated(known: &Transaction, outcome: Outcome) -> Result<Producer, TransactionError> {
    match known.phase {
        Phase::Prepared(_) => Err(TransactionError::Concurrent),
        Phase::Complete(decided) if decided == outcome && known.producer.epoch <= LAST_EPOCH => {
            Ok(known.producer)
        }
        Phase::Complete(Outcome::Commit) => Err(TransactionError::InvalidState),
        // The coordinator aborted what was open for too long, or another producer took over.
        _ => Err(TransactionError::Fenced),
    }
}

/// All partitions have their marker.
pub(super) fn complete(known: Option<&Transaction>, who: Producer, now_ms: i64) -> Step<()> {
    match known {
        Some(known) if known.producer == who => match known.phase {
            Phase::Prepared(outcome) => {
                let phase = Phase::Complete(outcome);
                let (producer, previous_id) = match known.next_id {
                    Some(id) => (Producer { id, epoch: 0 }, Some(known.producer.id)),
                    None => (known.producer, known.previous_id),
                };
                let next = Transaction {
                    producer,
                    previous_id,
                    next_id: None,
                    phase,
                    partitions: BTreeSet::new(),
                    changed_ms: now_ms,
                    started_ms: None,
                    ..known.clone()
                };
                (Some(next), Ok(()))
            }
            _ => (None, Ok(())),
        },
        _ => (None, Ok(())),
    }
}

/// The transaction was open for too long.
pub(super) fn expire(known: Option<&Transaction>, who: Producer, now_ms: i64) -> Step<()> {
    match known {
        Some(known) if known.producer == who && known.phase == Phase::Ongoing => {
            (Some(fenced(known, true, now_ms)), Ok(()))
        }
        _ => (None, Ok(())),
    }
}

/// An operator aborts the transaction that began at `started_ms`, and no later one.
pub(super) fn abort(known: Option<&Transaction>, started_ms: i64, now_ms: i64) -> Step<()> {
    match known.filter(|known| known.started_ms == Some(started_ms)) {
        Some(known) if known.phase == Phase::Ongoing => {
            (Some(fenced(known, false, now_ms)), Ok(()))
        }
        // The request may be a repeat.
        Some(known) if known.phase == Phase::Prepared(Outcome::Abort) => (None, Ok(())),
        _ => refuse(TransactionError::InvalidState),
    }
}

/// Whether the id was not used for so long that it can be forgotten.
pub(super) fn is_idle(known: &Transaction, now_ms: i64, expiration_ms: i64) -> bool {
    let rests = matches!(known.phase, Phase::Empty | Phase::Complete(_));
    rests && now_ms.saturating_sub(known.changed_ms) >= expiration_ms
}

impl Transaction {
    /// The state that aborts an open transaction and fences its producer, as its timeout would.
    #[must_use]
    pub fn expired(&self, now_ms: i64) -> Option<Transaction> {
        expire(Some(self), self.producer, now_ms).0
    }
}
