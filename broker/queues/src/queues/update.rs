//! Applies the changes that workers and operators request.

use std::ops::Range;
use std::sync::Arc;

use synod_cluster::kafka_config::ShareSettings;

use super::context::Step;
use super::queue::Queue;
use super::{Ack, AckKind, Change, QueueError, Updated};

/// No single record is finished by its offset while this many ranges are available. It bounds the
/// size of the stored state.
const MAX_AVAILABLE_RANGES: usize = 1 << 16;

impl Queue {
    /// A result other than an error may be sent only when the state is durable.
    pub(super) fn apply(
        &mut self,
        change: Change,
        settings: &ShareSettings,
        step: &Step<'_>,
    ) -> Result<Updated, QueueError> {
        let (mut updated, records) = (Updated::default(), &mut self.records);
        let now_ms = step.now.mono_ms;
        match change {
            Change::Acknowledge { member, acks, is_in_session } => {
                let is_strict = is_in_session && !settings.has_record_limit;
                self.acknowledge(&member, &acks, is_strict, settings, now_ms)?;
            }
            Change::Settle(outcomes) => {
                let settle =
                    |(receipt, outcome)| records.settle(receipt, &outcome, settings, now_ms);
                updated.results = outcomes.into_iter().map(settle).collect();
            }
            Change::Finish(Range { start: 1.., .. }) | Change::Cancel(_)
                if records.available.range_count() >= MAX_AVAILABLE_RANGES =>
            {
                return Err(QueueError::InvalidRequest);
            }
            Change::Cancel(offset) | Change::MakeDue(offset) if offset >= step.high_watermark => {}
            Change::Cancel(offset) => updated.finished_count = records.skip(&(offset..offset + 1)),
            Change::MakeDue(offset) => records.make_due(offset),
            Change::EndTimers => records.end_timers(settings, now_ms),
            Change::Finish(offsets) => {
                let end = offsets.end.min(step.high_watermark);
                updated.finished_count = records.discard(&(offsets.start.min(end)..end));
            }
            Change::Expire(end) => {
                records.expired_count += records.skip(&(0..end.min(step.high_watermark)));
            }
            Change::NoteError { offset, error } => {
                records.acquired.get(offset).ok_or(QueueError::InvalidRecordState)?;
                records.note_error(offset, &error);
            }
        }
        // Even without a change, only a write proves that this broker still leads.
        self.records.is_dirty = true;
        Ok(updated)
    }

    fn acknowledge(
        &mut self,
        member: &Arc<str>,
        acks: &[Ack],
        is_strict: bool,
        settings: &ShareSettings,
        now_ms: u64,
    ) -> Result<(), QueueError> {
        let records = &mut self.records;
        let delivered_end = records.end.max(self.inherited_end);
        if acks.last().is_some_and(|it| it.offsets.end > delivered_end)
            && records.unfinished_count() > 0
        {
            return Err(QueueError::InvalidRequest);
        }
        let is_forbidden =
            !settings.renew_enabled && acks.iter().any(|it| it.kind == AckKind::Renew);
        if is_forbidden || (is_strict && !records.are_held(member, acks)) {
            return Err(QueueError::InvalidRecordState);
        }
        let accepted = acks.iter().find(|it| it.kind == AckKind::Accept);
        if let Some(lock) = accepted.and_then(|it| records.acquired.get(it.offsets.start)) {
            let (since_ms, size) = lock.delivery;
            self.pace.note(size.into(), now_ms.saturating_sub(since_ms), settings);
        }
        records.acknowledge(member, acks, settings, now_ms)
    }
}
