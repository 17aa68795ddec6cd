//! How far the copies of moving replicas have come.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::cluster::bytes;
use super::deadline::Deadline;
use super::output::{Failure, complain};
use super::progress::Progress;
use super::stuck::explain;
use crate::admin::{Admin, ClusterOperation, Outlook, PlannedMove};
use crate::cluster::TopicPartition;

/// A broker that takes longer to tell its sizes counts as having nothing yet.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// Looks over which the rate is taken.
const LOOKS: usize = 20;

/// Bytes that adding replicas hold.
#[derive(Debug, Default)]
pub(super) struct Copied(BTreeMap<(TopicPartition, i32), u64>);

impl Copied {
    pub(super) async fn ask(admin: &Admin, outlook: &Outlook) -> Copied {
        let running = outlook.moves.iter().filter(|it| it.running && it.stuck.is_none());
        let brokers: BTreeSet<i32> = running.flat_map(|it| &it.adding).copied().collect();
        let asked = brokers.into_iter().map(async |id| {
            let dirs =
                timeout(ANSWER_TIME, admin.log_dirs(id)).await.into_iter().flatten().flatten();
            dirs.flat_map(|dir| dir.replicas).map(move |it| ((it.partition, id), it.size))
        });
        Copied(join_all(asked).await.into_iter().flatten().collect())
    }

    pub(super) fn of(&self, it: &PlannedMove) -> u64 {
        let held = |id: &i32| self.0.get(&(TopicPartition::new(&*it.topic, it.partition), *id));
        it.adding.iter().filter_map(held).sum::<u64>().min(it.bytes)
    }
}

/// Looks on until the cluster `is_done`.
pub(super) async fn follow(
    admin: &Admin,
    mut outlook: Outlook,
    limit: Duration,
    is_shown: bool,
    is_done: impl Fn(&Outlook) -> bool,
) -> Result<Outlook, Failure> {
    let (deadline, mut progress) = (Deadline::new(limit), Progress::new_if(is_shown, "", None));
    let (mut looks, mut all, mut reasons) = (VecDeque::new(), 0, BTreeSet::new());
    while !is_done(&outlook) {
        let copied = Copied::ask(admin, &outlook).await;
        explain(admin, &mut outlook).await;
        let left = outlook.bytes.saturating_sub(outlook.moves.iter().map(|it| copied.of(it)).sum());
        looks.push_front((Instant::now(), left));
        looks.truncate(LOOKS);
        let rate = looks
            .back()
            .map_or(0.0, |(at, then)| then.saturating_sub(left) as f64 / at.elapsed().as_secs_f64())
            as u64;
        let text = summary(&outlook, left, rate);
        if deadline.is_over() {
            return Err(Failure::failed(format!(
                "not finished yet: {text}; see synod cluster reassignments"
            )));
        }
        for it in &outlook.moves {
            if let Some(reason) =
                it.stuck.as_ref().filter(|reason| reasons.insert(reason.to_string()))
            {
                progress.clear();
                complain(&format!("{}-{} is blocked: {reason}", it.topic, it.partition));
            }
        }
        let work = left + outlook.move_count as u64;
        all = work.max(all);
        progress.show_part(all - work, all, &text);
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
pub(super) fn ids(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    if ids.is_empty() { "-".into() } else { ids.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_told_once_there_is_a_rate() {
        let outlook = Outlook { move_count: 7, stuck_count: 2, ..Outlook::default() };
        assert_eq!(summary(&outlook, 130 << 20, 0), "7 reassignments, 130.0 MiB left, 2 stuck");
        assert_eq!(
            summary(&outlook, 130 << 20, 2 << 20),
            "7 reassignments, 130.0 MiB left, 2.0 MiB/s, 1:05 min, 2 stuck"
        );
    }
}
