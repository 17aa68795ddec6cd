//! Finds one page of the newest or the oldest matching records of all partitions.
//!
//! Kafka only reads forwards, so each partition is read in windows of growing size. The matches are
//! merged by timestamp. A partition is read no further once its records cannot make the page.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use synod_client::consumer::ConsumerRecord;

use super::{Cursor, Limits, Query, Ranges, Row, Scan, uncommitted};
use crate::response::Problem;

/// Records of one page.
pub(crate) const PAGE_SIZE: usize = 50;

/// Most partitions that are read at once.
const ROUND_PARTITIONS: usize = 256;

struct Partition {
    /// The offsets that have not been read.
    unread: Range<i64>,
    /// The offsets that are left for later pages: the unread ones, and matches that did not fit.
    later: Range<i64>,
    /// No unread record ranks before this. A rank is a timestamp that is made monotonic within its
    /// partition, and inverted when the newest records come first.
    rank: i64,
    window_size: i64,
}

pub(crate) struct Browse {
    pub(crate) scan: Scan,
    pub(crate) is_newest_first: bool,
    /// The number of offsets that were selected.
    pub(crate) total: i64,
    /// Whether a match did not fit on the page.
    pub(crate) has_overflowed: bool,
    partitions: BTreeMap<i32, Partition>,
    /// The page so far, by rank, partition and place in the partition.
    rows: BTreeMap<(i64, i32, i64), Row>,
}

impl Browse {
    /// Lists the oldest records first if the query has a start, and otherwise the newest.
    pub(crate) async fn open(query: Query) -> Result<Self, Problem> {
        let is_newest_first = query.offset.is_none();
        let mut partitions = BTreeMap::new();
        let ranges = query.ranges().await?;
        let active_count = ranges.values().filter(|range| !range.is_empty()).count().max(1);
        let window_size = (3 * PAGE_SIZE / active_count).clamp(2, PAGE_SIZE) as i64;
        for (index, mut unread) in ranges {
            match query.cursor.as_ref().and_then(|cursor| cursor.0.get(&index)) {
                Some(offset) if is_newest_first => unread.end = unread.end.min(*offset),
                Some(offset) => unread.start = unread.start.max(*offset),
                None => {}
            }
            let later = unread.clone();
            partitions.insert(index, Partition { unread, later, rank: i64::MIN, window_size });
        }
        let sizes = partitions.values().map(|it| (it.unread.end - it.unread.start).max(0));
        Ok(Self {
            scan: Scan::new(query, Limits::SEARCH)?,
            is_newest_first,
            total: sizes.fold(0, i64::saturating_add),
            has_overflowed: false,
            partitions,
            rows: BTreeMap::new(),
        })
    }

    pub(crate) fn rows(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.rows.values()
    }

    /// Whether reading on could not change the page.
    pub(crate) fn is_complete(&self) -> bool {
        self.needed().next().is_none()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.scan.is_at_limit() || self.is_complete()
    }

    /// Where the next page starts, if there may be one.
    pub(crate) fn cursor(&self) -> Option<Cursor> {
        let edge =
            |it: &Partition| if self.is_newest_first { it.later.end } else { it.later.start };
        let edges = self.partitions.iter().map(|(index, partition)| (*index, edge(partition)));
        self.partitions.values().any(|it| !it.later.is_empty()).then(|| Cursor(edges.collect()))
    }

    /// Reads the next window of the partitions that can still change the page.
    pub(crate) async fn read_round(&mut self) -> Result<(), Problem> {
        let began = Instant::now();
        let windows = self.windows();
        self.scan.assign(windows.clone()).await?;
        let mut found = BTreeMap::new();
        while !self.scan.is_at_end() && !self.scan.is_at_limit() {
            let matches = self.scan.next(Duration::from_millis(20)).await?;
            for run in matches.chunk_by(|a, b| a.partition == b.partition) {
                self.collect(run, found.entry(run[0].partition).or_default()).await;
            }
        }
        // Long rounds waste less prefetched data, and short ones report their progress sooner.
        let growth = match began.elapsed().as_millis() {
            ..100 => 8,
            100..500 => 2,
            _ => 1,
        };
        for (index, window) in windows {
            // A window that the limit interrupted is read again when the search is continued.
            if self.scan.unread.get(&index).is_some_and(Range::is_empty) {
                self.merge(index, window, growth, found.remove(&index).unwrap_or_default());
            }
        }
        if self.has_ended() {
            let places = self.rows().map(|it| (it.partition, it.offset)).collect();
            let states = uncommitted(&self.scan.query, places).await?;
            for row in self.rows.values_mut() {
                row.state = states.get(&(row.partition, row.offset)).copied();
            }
        }
        Ok(())
    }

    fn needed(&self) -> impl Iterator<Item = (&i32, &Partition)> {
        let last = self.rows.keys().next_back().filter(|_| self.rows.len() == PAGE_SIZE);
        let is_needed = move |it: &Partition| last.is_none_or(|(rank, ..)| it.rank < *rank);
        self.partitions.iter().filter(move |(_, it)| !it.unread.is_empty() && is_needed(it))
    }

    fn windows(&self) -> Ranges {
        let mut needed: Vec<_> = self.needed().collect();
        needed.sort_by_key(|(_, partition)| (partition.window_size, partition.rank));
        let window = |partition: &Partition| {
            let Range { start, end } = partition.unread;
            match self.is_newest_first {
                true => start.max(end.saturating_sub(partition.window_size))..end,
                false => start..end.min(start.saturating_add(partition.window_size)),
            }
        };
        let chosen = needed.into_iter().take(ROUND_PARTITIONS);
        chosen.map(|(index, partition)| (*index, window(partition))).collect()
    }

    /// Keeps the matches of a window that are nearest to the start of the page, in offset order.
    /// One more than a page is kept, so that the first match that does not fit is known.
    async fn collect(&self, matches: &[ConsumerRecord], rows: &mut VecDeque<Row>) {
        const KEPT: usize = PAGE_SIZE + 1;
        let kept = match self.is_newest_first {
            true => &matches[matches.len().saturating_sub(KEPT)..],
            false => &matches[..matches.len().min(KEPT - rows.len())],
        };
        for record in kept {
            tokio::task::coop::consume_budget().await;
            rows.push_back(Row::new(record, &self.scan.query).await);
        }
        rows.drain(..rows.len().saturating_sub(KEPT));
    }

    fn merge(&mut self, index: i32, window: Range<i64>, growth: i64, mut rows: VecDeque<Row>) {
        let is_newest_first = self.is_newest_first;
        let directed = |number: i64| if is_newest_first { !number } else { number };
        let Some(partition) = self.partitions.get_mut(&index) else { return };
        let has_lost_rows = partition.later != partition.unread;
        match is_newest_first {
            true => partition.unread.end = window.start,
            false => partition.unread.start = window.end,
        }
        if !has_lost_rows {
            partition.later = partition.unread.clone();
        }
        partition.window_size = partition.window_size.saturating_mul(growth);
        while let Some(row) = if is_newest_first { rows.pop_back() } else { rows.pop_front() } {
            partition.rank = partition.rank.max(directed(row.timestamp));
            self.rows.insert((partition.rank, index, directed(row.offset)), row);
        }
        if let Some(timestamp) = self.scan.timestamps.get(&index) {
            partition.rank = partition.rank.max(directed(*timestamp));
        }
        self.has_overflowed |= self.rows.len() > PAGE_SIZE;
        while self.rows.len() > PAGE_SIZE
            && let Some((_, row)) = self.rows.pop_last()
            && let Some(Partition { later, .. }) = self.partitions.get_mut(&row.partition)
        {
            match is_newest_first {
                true => later.end = later.end.max(row.offset + 1),
                false => later.start = later.start.min(row.offset),
            }
        }
    }
}
