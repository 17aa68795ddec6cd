//! The latest changes of the store, which all watches of a broker share.

use std::collections::VecDeque;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::step_size;
use synod_etcd::messages::Event;

use crate::changes::{Changes, ChangesRequest, event_size};
use crate::limits::{PAGE_SIZE, RECENT_SIZE};

/// All events of the revisions `from..end`, and perhaps some of the one before.
#[derive(Debug, Default)]
pub(super) struct Recent {
    from: i64,
    end: i64,
    events: VecDeque<Event>,
    size: usize,
}

impl Recent {
    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// Forgets everything, and goes on with this revision.
    pub(super) fn restart(&mut self, from: i64) {
        *self = Recent { from, end: from, ..Recent::default() };
    }

    /// Takes the page that begins at the end.
    pub(super) fn add(&mut self, page: Changes) {
        if page.is_compacted {
            return self.restart(page.revision + 1);
        }
        if page.is_bare {
            return self.restart(page.end);
        }
        self.end = page.end;
        self.size += page.events.iter().map(event_size).sum::<usize>();
        self.events.extend(page.events);
        // Where tests have small logs, watches fall behind sooner, too.
        while self.size > 16 * step_size(RECENT_SIZE / 16)
            && let Some(oldest) = self.events.pop_front()
        {
            self.size -= event_size(&oldest);
            self.from = oldest.kv.mod_revision + 1;
        }
    }

    /// `None`: that was too long ago.
    pub(super) fn changes(
        &self,
        ChangesRequest { from, range }: &ChangesRequest,
    ) -> Option<Changes> {
        let from = Some(*from).filter(|from| *from >= self.from)?;
        let end = if is_planted(PlantedBug::WatchGoesBack) { self.end } else { self.end.max(from) };
        let mut page = Changes { from, end, ..Changes::default() };
        let first = self.events.partition_point(|event| event.kv.mod_revision < from);
        let (mut size, mut last) = (0, from);
        for event in self.events.range(first..).filter(|event| range.contains(&event.kv.key)) {
            if event.kv.mod_revision > last && size >= PAGE_SIZE {
                page.end = event.kv.mod_revision;
                break;
            }
            last = event.kv.mod_revision;
            size += event_size(event);
            page.events.push(event.clone());
        }
        Some(page)
    }
}
