//! The terminal progress display of long-running commands.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// How often the line changes.
const INTERVAL: Duration = Duration::from_millis(200);

const TEXT: &str = "{wide_msg}";
const LONG_BAR: &str = "[{bar:30}] {percent:>3} %  {wide_msg}";
const SHORT_BAR: &str = "[{bar:10}] {percent:>3} %  {wide_msg}";

/// A line on standard error: a bar where the end is known, else a count.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    total: Option<u64>,
    /// The line, and when it last changed.
    shown: Option<(ProgressBar, Instant)>,
    is_on: bool,
}

impl Progress {
    /// Shows nothing unless standard error is a terminal, and standard output is not: else the two
    /// would mix.
    pub(crate) fn new(what: &'static str, total: Option<u64>) -> Self {
        Self::new_if(!io::stdout().is_terminal(), what, total)
    }

    /// Shows nothing unless standard error is a terminal, and it is wanted.
    pub fn new_if(is_wanted: bool, what: &'static str, total: Option<u64>) -> Self {
        let is_on = is_wanted && !super::embedded::is_active() && io::stderr().is_terminal();
        Self { what, total, shown: None, is_on }
    }

    /// So many are done.
    pub(crate) fn show(&mut self, count: u64) {
        let what = self.what;
        match self.total.filter(|total| *total > 0) {
            Some(total) => {
                self.update(LONG_BAR, count, total, || format!("{count}/{total} {what}"))
            }
            None => self.draw(|| format!("{count} {what}")),
        }
    }

    /// Such a part is done, and there is more to say than a count.
    pub(crate) fn show_part(&mut self, done: u64, total: u64, text: &str) {
        self.update(SHORT_BAR, done, total, || text.into());
    }

    /// Shows a text, after a bar if the total is known. `text` is called only when it is shown.
    pub fn show_with(&mut self, done: u64, text: impl FnOnce() -> String) {
        match self.total {
            Some(total) => self.update(SHORT_BAR, done, total, text),
            None => self.draw(text),
        }
    }

    /// Whether the line is shown.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Shows a text alone.
    pub(crate) fn draw(&mut self, text: impl FnOnce() -> String) {
        self.update(TEXT, 0, 0, text);
    }

    /// Clears the line for other text.
    pub(crate) fn clear(&mut self) {
        if let Some((bar, _)) = self.shown.take() {
            bar.finish_and_clear();
        }
    }

    /// Replaces the line, unless it has changed recently.
    fn update(&mut self, template: &str, done: u64, total: u64, text: impl FnOnce() -> String) {
        if !self.is_on || self.shown.as_ref().is_some_and(|(_, at)| at.elapsed() < INTERVAL) {
            return;
        }
        let bar = self.shown.take().map_or_else(ProgressBar::no_length, |(bar, _)| bar);
        let style = ProgressStyle::with_template(template).expect("the templates are constants");
        bar.set_style(style.progress_chars("#."));
        bar.update(|state| {
            state.set_len(total.max(1));
            state.set_pos(done);
        });
        bar.set_message(text());
        self.shown = Some((bar, Instant::now()));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_shows_its_total_if_there_is_one() {
        for (total, expected) in [
            (None, "7 topics"),
            (Some(0), "7 topics"),
            (Some(u64::MAX), "7/18446744073709551615 topics"),
        ] {
            let mut progress = Progress { what: "topics", total, shown: None, is_on: true };
            progress.show(7);
            assert_eq!(progress.shown.as_ref().unwrap().0.message(), expected);
            progress.clear();
            progress.show_part(1, 2, "half");
            assert_eq!(progress.shown.as_ref().unwrap().0.position(), 1);
        }
    }
}
