//! Deletes the objects that no cluster and no backup needs, on the controller's broker.
//!
//! A pass works from one image without a running job. Whatever this cluster decides later consists
//! of objects that this image needs, and of uploads for later versions. What other clusters need is
//! known only from the store, so a pass deletes only what earlier ones have found unused too.

mod ledger;
mod needs;
mod pass;
mod reach;
mod sweep;
mod uploads;

use std::collections::BTreeSet;

use pass::Cleaner;
use synod_cluster::config::StoreAccess;
use synod_wire::backup::{CleanupReport, CleanupRequest};

use crate::context::{Archive, RequestedCleanup, millis, unless};
use crate::fault::{Fault, Result};
use crate::sharing::Seen;

/// The delay before the first pass, and before a failed one is repeated, in periods.
const RETRY_PERIODS: u64 = 60;

/// A pass can fail only because another cluster has just replaced an object. So its problem is
/// reported after this many have failed in a row.
const REPORTED_FAILURE_COUNT: u32 = 3;

/// Scheduled backups leave time for a pass, but those that an operator starts do not.
const REPORTED_JOB_COUNT: usize = 10;
const NO_TIME: &str = "unused objects are not deleted, because backups or restores follow each \
                       other without a pause; leave a minute between two of them";

/// Requests whose clients may have gone are dropped beyond this number.
const MAX_REQUEST_COUNT: usize = 16;

pub(crate) async fn run(archive: &Archive) {
    loop {
        archive.sleep(archive.limits.period_ms).await;
        if let Some(round) = archive.controller_round() {
            let has_ended = archive.until(|| archive.controller_round() != Some(round));
            unless(has_ended, Box::pin(run_as_controller(archive, round))).await;
        }
    }
}

async fn run_as_controller(archive: &Archive, round: u32) {
    let interval_ms = millis(archive.config.object_store.cleanup_interval);
    let retry_ms = interval_ms.min(RETRY_PERIODS * archive.limits.period_ms);
    let mut cleaner = Cleaner::new(archive, round);
    let mut due_ms = archive.now().mono_ms + retry_ms;
    let mut failure_count = 0;
    // The jobs that have prevented the pass that is due.
    let mut preventing = BTreeSet::new();
    loop {
        archive.sleep(archive.limits.period_ms).await;
        serve_requests(archive, &mut cleaner).await;
        let job = archive.image().catalog().state.job.as_ref().map(|job| job.status.id);
        if !is_enabled(archive) {
            archive.is_cleanup_waiting.set(false);
            continue;
        }
        if archive.now().mono_ms < due_ms && !archive.is_cleanup_due.get() {
            continue;
        }
        if let Some(job) = job {
            archive.is_cleanup_waiting.set(true);
            if preventing.insert(job) && preventing.len() == REPORTED_JOB_COUNT {
                tracing::warn!("{NO_TIME}");
                drop(cleaner.record(|state| state.problem = Some(NO_TIME.into())).await);
            }
            continue;
        }
        archive.is_cleanup_due.set(false);
        let result = cleaner.pass(CleanupRequest::default()).await;
        let is_prevented = matches!(result, Err(Fault::Rejected(_)));
        archive.is_cleanup_waiting.set(is_prevented);
        let mut delay_ms = interval_ms;
        if is_prevented {
            archive.is_cleanup_due.set(true);
            continue;
        }
        if let Some(reason) = problem(&result) {
            tracing::warn!(reason, "cannot delete all unused objects; retrying later");
            failure_count += 1;
            let is_reported = failure_count >= REPORTED_FAILURE_COUNT;
            if is_reported {
                drop(cleaner.record(|state| state.problem = Some(reason)).await);
            }
            if !is_reported || matches!(result, Err(Fault::Unavailable(_))) {
                delay_ms = retry_ms;
            }
        } else {
            failure_count = 0;
            drop(cleaner.record(|state| state.problem = None).await);
        }
        preventing.clear();
        due_ms = archive.now().mono_ms.saturating_add(delay_ms);
    }
}

/// A cluster that has never written to the store leaves no trace in it.
fn is_enabled(archive: &Archive) -> bool {
    let image = archive.image();
    let state = &image.catalog().state;
    let uses_store = state.marker.is_some() || state.claims_number > 0 || !state.adopted.is_empty();
    let may_write = archive.access != StoreAccess::ReadOnly && archive.require_unfenced().is_ok();
    uses_store && may_write
}

fn problem(result: &Result<CleanupReport>) -> Option<String> {
    match result {
        Ok(report) => report.problems.first().cloned(),
        Err(fault) => Some(fault.to_string()),
    }
}

async fn serve_requests(archive: &Archive, cleaner: &mut Cleaner<'_>) {
    let all = &archive.requested_cleanups;
    let next = || {
        all.borrow()
            .iter()
            .find(|requested| requested.result.is_none())
            .map(|requested| requested.request)
    };
    while let Some(request) = next() {
        let result = cleaner.pass(request).await;
        if !request.dry_run && problem(&result).is_none() {
            drop(cleaner.record(|state| state.problem = None).await);
        }
        if let Some(requested) = all.borrow_mut().iter_mut().find(|known| known.request == request)
        {
            requested.result = Some(result);
        }
    }
}

/// Serves an operator's request. Returns `None` after a period if its pass has not ended.
pub(crate) async fn request(
    archive: &Archive,
    request: CleanupRequest,
) -> Result<Option<CleanupReport>> {
    archive.require(if request.dry_run { StoreAccess::NoDelete } else { StoreAccess::Full })?;
    let result = || {
        let mut all = archive.requested_cleanups.borrow_mut();
        if let Some(known) = all.iter().find(|known| known.request == request) {
            return known.result.clone();
        }
        all.insert(0, RequestedCleanup { request, result: None });
        all.truncate(MAX_REQUEST_COUNT);
        None
    };
    unless(archive.sleep(archive.limits.period_ms), archive.until(|| result().is_some())).await;
    result().transpose()
}

/// The clusters and backups that earlier passes have found.
pub(crate) async fn seen(archive: &Archive) -> Result<Seen> {
    Ok(pass::read_ledger(archive).await?.seen)
}
