//! The records that a restore goes without, and how it then ends the open transactions.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::StreamExt;
use synod_groups::transactions::{Outcome, Phase, TRANSACTIONS_TOPIC};

use super::Run;
use crate::fault::{Result, split_corrupt};
use crate::format::Contents;
use crate::leader::unfinished_transactions;
use crate::verify::place;

/// What one partition lacks.
#[derive(Clone, Debug, Default)]
pub(super) struct Missing {
    /// The offsets of corrupt objects, in order.
    pub(super) skipped: Vec<Range<u64>>,
    /// A partial backup has saved it only up to an offset before the cut.
    pub(super) ends_early: bool,
}

/// By the topic's name in the backup, and the partition.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeMap<(String, u32), Missing>);

impl Losses {
    pub(super) fn of(&self, topic: &str, index: u32) -> Missing {
        self.0.get(&(topic.into(), index)).cloned().unwrap_or_default()
    }

    pub(super) fn affects(&self, topic: &str) -> bool {
        self.0.keys().any(|(name, _)| name == topic)
    }
}

impl Run<'_> {
    /// Finds and reports what the selected topics lack. To skip corrupt objects it reads all before
    /// the leaders do, so the report is complete even if it is repeated after a failover.
    pub(super) async fn assess(
        &self,
        contents: &Contents,
        is_selected: impl Fn(&str) -> bool,
        skips_corrupt: bool,
    ) -> Result<Losses> {
        let mut all = BTreeMap::<_, Missing>::new();
        let mut lines = Vec::new();
        for lack in contents.lacks.iter().filter(|lack| is_selected(&lack.topic)) {
            all.entry((lack.topic.clone(), lack.partition)).or_default().ends_early =
                lack.ends_early;
            lines.push(lack.to_string());
        }
        let read = || {
            contents.partitions().filter(|(topic, ..)| skips_corrupt && is_selected(&topic.name))
        };
        self.expect_bytes(read().map(|(.., saved)| saved.size()).sum());
        for (topic, index, saved) in read() {
            let mut downloads = self.archive.download(saved.within(saved.local()));
            while let Some((extent, data)) = downloads.next().await {
                self.status.borrow_mut().done_bytes += extent.size;
                if let Err(problem) = split_corrupt(data)? {
                    let missing = all.entry((topic.name.clone(), index)).or_default();
                    missing.skipped.push(extent.start..extent.end);
                    lines.push(format!("{}: {problem}", place(&topic.name, index, &extent)));
                }
            }
        }
        self.note_missing(&lines);
        Ok(Losses(all))
    }

    /// The producers whose open transactions are known to have been committed at the cut.
    pub(super) async fn committed_producers(
        &self,
        contents: &Contents,
        losses: &Losses,
    ) -> Result<Vec<i64>> {
        let mut committed = Vec::new();
        for (_, index, log) in
            contents.partitions().filter(|(topic, ..)| topic.name == TRANSACTIONS_TOPIC)
        {
            let missing = losses.of(TRANSACTIONS_TOPIC, index);
            if !missing.ends_early {
                let all = unfinished_transactions(self.archive, log, &missing.skipped).await?;
                let prepared = all
                    .values()
                    .filter(|transaction| transaction.phase == Phase::Prepared(Outcome::Commit));
                committed.extend(prepared.map(|transaction| transaction.producer.id));
            }
        }
        Ok(committed)
    }
}
