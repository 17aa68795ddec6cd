//! Copy progress of reassigned replicas.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use synod_client::admin::{Admin, ClusterOperation, Outlook, PlannedMove};
use tokio::time::Instant;

use super::stuck::explain;
use crate::inspection::deadline::Deadline;
use crate::inspection::sizes::Sizes;
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, complain};
use crate::terminal::progress::Progress;

/// Looks over which the rate is taken.
const LOOKS: usize = 20;

/// Bytes that adding replicas hold.
#[derive(Debug, Default)]
pub(crate) struct Copied(Sizes);

impl Copied {
    pub(crate) async fn ask(admin: &Admin, outlook: &Outlook) -> Copied {
        let running = outlook.moves.iter().filter(|it| it.running && it.stuck.is_none());
        let brokers: BTreeSet<i32> = running.flat_map(|it| &it.adding).copied().collect();
        Copied(Sizes::request(admin, brokers).await)
    }

    pub(crate) fn of(&self, it: &PlannedMove) -> u64 {
        let held = |id: &i32| self.0.of_replica(&it.topic, it.partition, *id);
        it.adding.iter().filter_map(held).sum::<u64>().min(it.bytes)
    }
}

/// Shows the progress of reassignments, and reports once each reason why one is stuck.
pub(crate) struct Meter {
    progress: Progress,
    /// Recent times, the latest first, with the bytes that were left.
    looks: VecDeque<(Instant, u64)>,
    most_work: u64,
    reasons: BTreeSet<String>,
}

impl Meter {
    pub(crate) fn new(is_shown: bool) -> Self {
        let progress = Progress::new_if(is_shown, "", None);
        Self { progress, looks: VecDeque::new(), most_work: 0, reasons: BTreeSet::new() }
    }

    /// Updates the progress line, and returns its text.
    pub(crate) async fn show(&mut self, admin: &Admin, outlook: &mut Outlook) -> String {
        let copied = Copied::ask(admin, outlook).await;
        explain(admin, outlook).await;
        let left = outlook.bytes.saturating_sub(outlook.moves.iter().map(|it| copied.of(it)).sum());
        self.looks.push_front((Instant::now(), left));
        self.looks.truncate(LOOKS);
        let rate =
            self.looks.back().map_or(0.0, |(at, then)| {
                then.saturating_sub(left) as f64 / at.elapsed().as_secs_f64()
            }) as u64;
        for it in &outlook.moves {
            if let Some(reason) =
                it.stuck.as_ref().filter(|reason| self.reasons.insert(reason.to_string()))
            {
                self.progress.clear();
                complain(&format!("{}-{} is blocked: {reason}", it.topic, it.partition));
            }
        }
        let (text, work) = (summary(outlook, left, rate), left + outlook.move_count as u64);
        self.most_work = work.max(self.most_work);
        self.progress.show_part(self.most_work - work, self.most_work, &text);
        text
    }
}

/// Looks on until the cluster `is_done`.
pub(crate) async fn follow(
    admin: &Admin,
    mut outlook: Outlook,
    limit: Duration,
    is_shown: bool,
    is_done: impl Fn(&Outlook) -> bool,
) -> Result<Outlook, Failure> {
    let (deadline, mut meter) = (Deadline::new(limit), Meter::new(is_shown));
    while !is_done(&outlook) {
        let text = meter.show(admin, &mut outlook).await;
        if deadline.is_over() {
            return Err(Failure::failed(format!(
                "not finished yet: {text}; see synod cluster reassignments"
            )));
        }
        deadline.pause().await;
        outlook = admin.operate(&ClusterOperation::Look, true).await?;
    }
    Ok(outlook)
}

fn summary(outlook: &Outlook, left: u64, rate: u64) -> String {
    let mut text = format!("{} reassignments, {} left", outlook.move_count, bytes(Some(left)));
    if let Some(seconds) = left.checked_div(rate) {
        text += &format!(", {}/s, {}:{:02} min", bytes(Some(rate)), seconds / 60, seconds % 60);
    }
    if outlook.stuck_count > 0 {
        text += &format!(", {} stuck", outlook.stuck_count);
    }
    text
}

/// Brokers in a table.
pub(crate) fn ids(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    if ids.is_empty() { "-".into() } else { ids.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_is_shown_once_the_rate_is_known() {
        let outlook = Outlook { move_count: 7, stuck_count: 2, ..Outlook::default() };
        assert_eq!(summary(&outlook, 130 << 20, 0), "7 reassignments, 130.0 MiB left, 2 stuck");
        assert_eq!(
            summary(&outlook, 130 << 20, 2 << 20),
            "7 reassignments, 130.0 MiB left, 2.0 MiB/s, 1:05 min, 2 stuck"
        );
    }
}
