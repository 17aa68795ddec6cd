//! The terminal progress display of long-running commands.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// How often the line changes.
const INTERVAL: Duration = Duration::from_millis(200);

/// Cells of the bar.
const WIDTH: u64 = 30;

/// A line on standard error: a bar where the end is known, else a count.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    total: Option<u64>,
    shown: Option<Instant>,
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
        let (total, what) = (self.total, self.what);
        self.draw(|| line(count, total, what));
    }

    /// Such a part is done, and there is more to say than a count.
    pub(crate) fn show_part(&mut self, done: u64, total: u64, text: &str) {
        self.draw(|| format!("{}  {text}", bar(done, total.max(1), WIDTH / 3)));
    }

    /// Whether the line is shown.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Replaces the line, unless it has changed recently.
    pub fn draw(&mut self, line: impl FnOnce() -> String) {
        if self.is_on && self.shown.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.shown = Some(Instant::now());
            let _ = write!(io::stderr(), "\r{}\x1b[K", line());
        }
    }

    /// Clears the line for other text.
    pub(crate) fn clear(&mut self) {
        if self.shown.take().is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

fn line(count: u64, total: Option<u64>, what: &str) -> String {
    let Some(total) = total.filter(|&total| total > 0) else { return format!("{count} {what}") };
    format!("{}  {count}/{total} {what}", bar(count.min(total), total, WIDTH))
}

/// A bar of `width` cells and a percentage. `done` is at most `total`, which is not 0.
pub fn bar(done: u64, total: u64, width: u64) -> String {
    // In 128 bits: a total may be any offset.
    let part = |of: u64| (u128::from(done) * u128::from(of) / u128::from(total)) as usize;
    format!(
        "[{}{}] {:3} %",
        "#".repeat(part(width)),
        ".".repeat(width as usize - part(width)),
        part(100)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills_up_and_never_overflows() {
        assert_eq!(line(7, None, "records"), "7 records");
        assert_eq!(line(7, Some(0), "records"), "7 records");
        let half = format!("[{}{}]  50 %  5/10 topics", "#".repeat(15), ".".repeat(15));
        assert_eq!(line(5, Some(10), "topics"), half);
        assert!(line(11, Some(10), "topics").contains("100 %"));
        assert!(line(u64::MAX, Some(u64::MAX), "records").contains("100 %"));
    }
}
