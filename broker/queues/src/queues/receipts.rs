//! Receipts: the proof of a delivery to a worker that has no session.

use std::hash::Hasher;

use serde::{Deserialize, Serialize};
use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::jobs::{Outcome, ReceiptError};

use super::Receiver;
use super::records::{Holder, Lock, Records};

/// The secret of one share partition. A reset replaces it, and so invalidates all receipts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptKey(pub [u64; 2]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub offset: u64,
    pub delivery_count: u16,
    pub signature: u64,
}

impl ReceiptKey {
    pub fn sign(self, offset: u64, delivery_count: u16) -> Receipt {
        #[expect(deprecated, reason = "its successor takes no key, and may change its algorithm")]
        let mut hasher = std::hash::SipHasher::new_with_keys(self.0[0], self.0[1]);
        hasher.write(&offset.to_be_bytes());
        hasher.write(&delivery_count.to_be_bytes());
        Receipt { offset, delivery_count, signature: hasher.finish() }
    }
}

impl Records {
    /// Applies an outcome to the record of a receipt. A receipt is valid until the next delivery,
    /// or in an ordered queue until its lock expires. Repeating an outcome is not an error.
    pub(super) fn settle(
        &mut self,
        receipt @ Receipt { offset, delivery_count, .. }: Receipt,
        outcome: &Outcome,
        settings: &ShareSettings,
        now_ms: u64,
    ) -> Result<(), ReceiptError> {
        if self.receipt_key.is_none_or(|key| key.sign(offset, delivery_count) != receipt) {
            return Err(ReceiptError::Invalid);
        }
        let locked = self.acquired.get(offset).map(|it| it.attempts);
        let waiting =
            self.available.get(offset).or(self.retrying.get(offset).map(|it| &it.attempts));
        let Some(attempts) = locked.or(waiting.copied()) else {
            return match outcome {
                Outcome::Extend { .. } => Err(ReceiptError::Finished),
                Outcome::Delete if self.archiving.get(offset).is_some() => {
                    Err(ReceiptError::Finished)
                }
                _ => Ok(()),
            };
        };
        let takes_any_receipt = *outcome == Outcome::Delete && !settings.ordered_by_key;
        let is_current = attempts.count == delivery_count || takes_any_receipt;
        if !is_current && !is_planted(PlantedBug::StaleReceiptAccepted) {
            return Err(ReceiptError::Superseded);
        }
        let is_release = matches!(outcome, Outcome::Release { .. } | Outcome::Unused);
        if locked.is_none() && settings.ordered_by_key && !is_release {
            return Err(ReceiptError::Expired);
        }
        let no_backoff = match self.acquired.get(offset).map(|lock| &lock.holder) {
            Some(Holder::Receive { id, .. }) => id & Receiver::NO_BACKOFF,
            _ => 0,
        };
        let offsets = offset..offset + 1;
        self.acquired.remove(&offsets);
        self.available.remove(&offsets);
        self.retrying.remove(&offsets);
        if let Outcome::Release { error: Some(error), .. }
        | Outcome::Reject { error: Some(error) } = outcome
        {
            self.note_error(offset, error);
        }
        match *outcome {
            Outcome::Accept | Outcome::Delete => self.finish(offsets),
            Outcome::Unused => self.undo_delivery(offsets, attempts),
            Outcome::Release { delay_ms, .. } => {
                self.release(offsets, attempts, delay_ms, settings, now_ms);
            }
            Outcome::Reject { .. } => self.archive(offsets, attempts, true, settings),
            Outcome::Extend { lock_ms } => {
                let expiry_ms = now_ms + lock_ms.unwrap_or(settings.lock_duration_ms);
                let holder = Holder::Receive { id: no_backoff, number: 0 };
                self.lock(
                    offsets,
                    Lock { holder, delivery: (0, 0), expiry_ms, attempts, is_inherited: false },
                );
            }
        }
        Ok(())
    }
}
