//! Keeps the cluster's fencing token ahead of any copy of its disks, on the controller's broker.

use synod_cluster::metadata::archive::Conflict;

use crate::context::Archive;
use crate::fault::Result;
use crate::fence::describe;

/// A token is renewed after this many periods, if the metadata has changed.
const RENEWAL_PERIODS: u64 = 10;

/// Otherwise the store is checked for other copies after this many.
const CHECK_PERIODS: u64 = 60;

#[derive(Default)]
struct Schedule {
    /// The controller's round and the end of the metadata log after the last renewal.
    renewed_at: (Option<u32>, u64),
    renewal_due_ms: u64,
    check_due_ms: u64,
}

pub(crate) async fn run(archive: &Archive) {
    let mut schedule = Schedule::default();
    let mut logged = None;
    loop {
        archive.sleep(archive.limits.period_ms).await;
        // A cluster that has never written to the store leaves no trace in it.
        let uses_store = archive.image().catalog().state.marker.is_some();
        if archive.controller_round().is_none() || !uses_store || !archive.has_fence() {
            continue;
        }
        let result = Box::pin(schedule.check(archive)).await;
        let conflict = archive.fence().conflict;
        if let Some(conflict) = conflict.filter(|_| conflict != logged) {
            tracing::error!("{}", describe(conflict));
        }
        logged = conflict;
        if let Err(reason) = result
            && conflict != Some(Conflict::Fenced)
        {
            tracing::warn!(%reason, "cannot check the store's fencing token; retrying later");
            archive.sleep(CHECK_PERIODS * archive.limits.period_ms).await;
        }
    }
}

impl Schedule {
    async fn check(&mut self, archive: &Archive) -> Result {
        let period_ms = archive.limits.period_ms;
        let now_ms = archive.now().mono_ms;
        let position = || (archive.controller_round(), archive.image().end());
        let is_new_round = position().0 != self.renewed_at.0;
        let is_renewal_due = position() != self.renewed_at && now_ms >= self.renewal_due_ms;
        if !is_new_round && !is_renewal_due && now_ms < self.check_due_ms {
            return Ok(());
        }
        self.check_due_ms = now_ms + CHECK_PERIODS * period_ms;
        self.renewal_due_ms = now_ms + RENEWAL_PERIODS * period_ms;
        // In a new round, this check is a renewal.
        let mut result = archive.check_store().await;
        if result.is_ok() && is_renewal_due && !is_new_round {
            result = archive.renew_fence().await;
        }
        if is_new_round || is_renewal_due {
            self.renewed_at = position();
        }
        if archive.fence().conflict == Some(Conflict::Fenced) {
            return archive.report_fenced().await;
        }
        result?;
        // Tokens that cannot be deleted slow the renewals down, so that their listing stays short.
        let count = archive.list_fence().await?.len().max(1) as u64;
        self.renewal_due_ms = now_ms + count * RENEWAL_PERIODS * period_ms;
        Ok(())
    }
}
