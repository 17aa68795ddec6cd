//! The broker's stdout, stderr and audit log. A pipe without a reader, or a file on a busy disk,
//! blocks its writer. So each has its own thread, and other threads only add to a bounded queue.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{mem, panic, thread};

use synod_cluster::security::AUDIT;

/// Bytes of lines that may wait for one stream. Beyond that, the oldest ones are dropped.
const QUEUE_SIZE: usize = 4 << 20;

/// How long an exiting process waits for its last lines.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a panicking thread waits for them. It may abort the process, or go on to serve clients.
const PANIC_TIMEOUT: Duration = Duration::from_millis(100);

/// Time between two reports of dropped lines while the reader stays too slow.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Time between two writes to a full pipe that the parent process has made non-blocking.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

static QUEUES: [OnceLock<Arc<LineQueue>>; 3] = [const { OnceLock::new() }; 3];

/// A destination for lines. Each call of `write` takes whole lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// The ready line.
    Stdout,
    /// The log.
    Stderr,
    /// The audit log, if it has its own file.
    Audit,
}

impl Stream {
    fn name(self) -> &'static str {
        match self {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
            Stream::Audit => "audit",
        }
    }

    /// Starts the thread that writes this stream to `sink`. Only the first call counts.
    ///
    /// # Errors
    /// The system cannot create a thread.
    pub fn start(self, mut sink: impl Write + Send + 'static) -> io::Result<()> {
        if self.queue().is_some() {
            return Ok(());
        }
        let queue = Arc::new(LineQueue::default());
        let shared = queue.clone();
        thread::Builder::new().name(format!("log-{}", self.name())).spawn(move || {
            loop {
                shared.write_next(&mut sink, |count| self.report_dropped(count));
            }
        })?;
        let _ = QUEUES[self as usize].set(queue);
        Ok(())
    }

    /// Queues whole lines. If the stream is not started, writes them directly and ignores errors.
    pub fn print(self, lines: impl AsRef<[u8]>) {
        match self.queue() {
            Some(queue) => queue.push(lines.as_ref()),
            None if self == Stream::Stdout => drop(io::stdout().write_all(lines.as_ref())),
            None => drop(io::stderr().write_all(lines.as_ref())),
        }
    }

    /// The lines that did not fit into the queue, or whose write failed.
    pub(crate) fn dropped_count(self) -> u64 {
        self.queue().map_or(0, |queue| queue.state().dropped_count)
    }

    fn queue(self) -> Option<&'static Arc<LineQueue>> {
        QUEUES[self as usize].get()
    }

    fn report_dropped(self, lines: u64) {
        tracing::error!(
            stream = self.name(),
            lines,
            "dropped log lines because their destination was blocked or failing; check the program \
             that reads the log, or the disk that stores it"
        );
        if self == Stream::Audit {
            tracing::error!(target: AUDIT, lines, "dropped lines of this audit log");
        }
    }
}

impl Write for Stream {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.print(lines);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Waits for at most two seconds until all streams are written. Call it before the process ends.
pub fn flush() {
    flush_within(EXIT_TIMEOUT);
}

fn flush_within(timeout: Duration) {
    let deadline = Instant::now() + timeout;
    for queue in QUEUES.iter().rev().filter_map(OnceLock::get) {
        queue.wait_until_written(deadline.saturating_duration_since(Instant::now()));
    }
}

/// Sends the messages of panics through the queue of stderr, behind the lines that led to them.
pub fn capture_panics() {
    panic::set_hook(Box::new(|panic| {
        let thread = thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        Stream::Stderr.print(format!("thread '{name}' {panic}\n"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            Stream::Stderr.print(format!("stack backtrace:\n{backtrace}"));
        }
        flush_within(if name == "main" { EXIT_TIMEOUT } else { PANIC_TIMEOUT });
    }));
}

/// The lock is never held during a write.
#[derive(Debug, Default)]
struct LineQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Box<[u8]>>,
    /// Bytes in `lines`.
    size: usize,
    is_writing: bool,
    dropped_count: u64,
    unreported_count: u64,
    reported_at: Option<Instant>,
}

impl State {
    fn pop(&mut self) -> Box<[u8]> {
        let line = self.lines.pop_front().unwrap_or_default();
        self.size -= line.len();
        line
    }

    fn note_dropped(&mut self) {
        self.dropped_count += 1;
        self.unreported_count += 1;
    }

    /// The number of dropped lines, if it is time to report them.
    fn take_report(&mut self, now: Instant) -> Option<u64> {
        let is_recent = self.reported_at.is_some_and(|at| now < at + REPORT_INTERVAL);
        if self.unreported_count == 0 || (is_recent && !self.lines.is_empty()) {
            return None;
        }
        self.reported_at = Some(now);
        Some(mem::take(&mut self.unreported_count))
    }
}

impl LineQueue {
    fn push(&self, line: &[u8]) {
        let line = Box::<[u8]>::from(line);
        let mut state = self.state();
        state.size += line.len();
        state.lines.push_back(line);
        while state.size > QUEUE_SIZE {
            state.pop();
            state.note_dropped();
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Waits for a line and writes it. One write for each line keeps it whole in a shared pipe.
    fn write_next(&self, sink: &mut impl Write, report_dropped: impl FnOnce(u64)) {
        let state = self.changed.wait_while(self.state(), |state| state.lines.is_empty());
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        let line = state.pop();
        state.is_writing = true;
        drop(state);
        if write_line(sink, &line).is_ok() {
            let count = self.state().take_report(Instant::now());
            if let Some(count) = count {
                report_dropped(count);
            }
        } else {
            self.state().note_dropped();
        }
        self.state().is_writing = false;
        self.changed.notify_all();
    }

    fn wait_until_written(&self, timeout: Duration) {
        let is_busy = |state: &mut State| state.is_writing || !state.lines.is_empty();
        drop(self.changed.wait_timeout_while(self.state(), timeout, is_busy));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write_line(sink: &mut impl Write, mut rest: &[u8]) -> io::Result<()> {
    while !rest.is_empty() {
        match sink.write(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(size) => rest = &rest[size..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(RETRY_INTERVAL),
            Err(error) => return Err(error),
        }
    }
    sink.flush()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    #[test]
    fn full_queue_drops_the_oldest_lines_and_reports_them_once() {
        let queue = LineQueue::default();
        for number in 0..7 {
            queue.push(&vec![number; QUEUE_SIZE / 4]);
        }
        let mut reports = Vec::new();
        for number in 3..7 {
            let mut written = Vec::new();
            queue.write_next(&mut written, |count| reports.push(count));
            assert_eq!(written[0], number);
        }
        assert_eq!(reports, [3]);
        assert_eq!(queue.state().size, 0);
    }

    #[test]
    fn failed_write_is_reported_after_the_next_successful_one() {
        let queue = LineQueue::default();
        queue.push(b"lost\n");
        queue.push(b"written\n");
        let mut full: &mut [u8] = &mut [];
        queue.write_next(&mut full, |_| panic!("the report would fail too"));
        let mut reported = 0;
        queue.write_next(&mut io::sink(), |count| reported = count);
        assert_eq!(reported, 1);
    }

    /// Runs itself in a child process, which panics and dies.
    #[test]
    fn panic_is_written_after_the_queued_lines() {
        const NAME: &str = "output::tests::panic_is_written_after_the_queued_lines";
        if std::env::var_os("PANICKING_CHILD").is_some() {
            Stream::Stderr.start(io::stderr()).unwrap();
            capture_panics();
            Stream::Stderr.print("line\n".repeat(2000));
            let main = thread::Builder::new().name("main".into());
            main.spawn(|| panic!("the reason")).unwrap().join().unwrap_err();
            kill_process(getpid(), Signal::KILL).unwrap();
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.args(["--exact", NAME]).env("PANICKING_CHILD", "1").output().unwrap();
        assert_eq!(output.status.signal(), Some(Signal::KILL.as_raw()));
        let stderr = String::from_utf8_lossy(&output.stderr);
        let rest = stderr.strip_prefix(&"line\n".repeat(2000)).unwrap();
        assert!(rest.starts_with("thread 'main' panicked at") && rest.contains("the reason"));
    }
}
