//! Uploads a partition up to its position in a backup's cut.

use synod_node::partition::Position;

use super::Leader;
use crate::fault::{Fault, Result};
use crate::format::SavedPartition;
use crate::peers::Progress;

/// Which records of the cut must be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Those that deletions and compaction have left.
    Remaining,
}

impl Leader {
    pub(crate) async fn save(&self, cut: Position, scope: Scope) -> Result<Progress> {
        let progress = || {
            let progress = self.saved(&cut, scope)?;
            self.view.set_unsaved(self.reconciled(&self.archived()).end()..cut.end);
            Ok(progress)
        };
        self.drive(progress, |leader| leader.upload(cut.start, cut.end)).await
    }

    fn saved(&self, cut: &Position, scope: Scope) -> Result<Progress> {
        let known = self.reconciled(&self.archived());
        let first = known.root.as_ref().map_or(known.start, |root| root.start);
        let start = first.max(cut.start).min(cut.end);
        let outdated =
            |cause| Err(Fault::Outdated(format!("records were {cause} before their upload")));
        if scope == Scope::All && start > cut.start {
            return outdated("deleted");
        }
        if scope == Scope::All && self.compacted().end > cut.end {
            return outdated("compacted");
        }
        if self.view.reader().end_as_of(cut.round) < cut.end {
            return outdated("lost");
        }
        if known.end() < cut.end {
            return Ok(Progress::At(known.end()));
        }
        if !known.repair.unchecked.is_empty() {
            return Ok(Progress::At(known.repair.unchecked.start));
        }
        Ok(Progress::Done(SavedPartition {
            position: Position { start, stable_end: cut.stable_end.max(start), ..cut.clone() },
            tiered_end: if known.is_tiered { known.stable_end.min(cut.stable_end) } else { 0 },
            origin: known.origin.unwrap_or(self.topic()),
            root: known.root.and_then(|root| root.within(&(start..cut.end))),
        }))
    }
}
