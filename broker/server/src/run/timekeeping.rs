//! Saves the time for the next startup, and logs a wrong system clock.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_cluster::clock::{DOWNTIME_MS, SKEW_MS};
use synod_log::data_dir::CLOCK;
use tokio::spawn;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::limits::REPLICA_TICK;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The file has the Unix milliseconds twice, so that corruption is detected.
const FILE_SIZE: usize = 42;

/// Gives the saved time to the clock. A missing or corrupt file is ignored.
pub(super) fn resume(data_dir: &Path) {
    if let Some(saved_ms) = load(&data_dir.join(CLOCK)) {
        let downtime_ms = clock::unix_time_ms().saturating_sub(saved_ms);
        if downtime_ms > DOWNTIME_MS {
            tracing::info!(
                minutes = downtime_ms / 60_000,
                "this broker was down for a long time, or its clock has jumped ahead; data that \
                 has expired meanwhile is kept for five more minutes"
            );
        }
        clock::resume(saved_ms);
    }
}

/// Waits briefly for the peers' clocks, so that the first clients get checked timestamps. Then
/// starts the background tasks.
pub(super) async fn start(data_dir: &Path) {
    let agreed = async {
        while let now = clock::now()
            && now.earliest_ms() < now.wall_ms
        {
            sleep(REPLICA_TICK / 10).await;
        }
    };
    // Clocks that disagree do not keep a broker from serving.
    let _ = timeout(CHECK_INTERVAL, agreed).await;
    spawn(keep_saving(data_dir.join(CLOCK)));
    spawn(log_errors());
}

async fn keep_saving(path: PathBuf) {
    loop {
        let (now, path) = (clock::now(), path.clone());
        if now.expiry_ms() < now.wall_ms {
            sleep(CHECK_INTERVAL).await;
            continue;
        }
        if let Ok(Err(error)) = spawn_blocking(move || save(&path, now.wall_ms)).await {
            tracing::debug!(%error, "cannot save the time; retrying in a minute");
        }
        sleep(SAVE_INTERVAL).await;
    }
}

/// Overwrites the file, which needs no free space. It is not synced: an older time is safe.
fn save(path: &Path, time_ms: i64) -> io::Result<()> {
    let mut file =
        File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.write_all(format!("{time_ms:020} {time_ms:020}\n").as_bytes())
}

fn load(path: &Path) -> Option<i64> {
    let mut bytes = [0; FILE_SIZE];
    File::open(path).ok()?.read_exact(&mut bytes).ok()?;
    let (time, copy) = str::from_utf8(&bytes).ok()?.trim_end().split_once(' ')?;
    time.parse().ok().filter(|_| time == copy)
}

async fn log_errors() {
    let mut was_wrong = false;
    loop {
        let error_ms = clock::error_ms();
        let is_wrong = error_ms.unsigned_abs() > SKEW_MS;
        match (was_wrong, is_wrong) {
            (false, true) => tracing::warn!(
                offset_seconds = error_ms / 1000,
                "the system clock has jumped or differs from the other brokers' clocks; not \
                 trusting it for retention and schedules; check this machine's time \
                 synchronization"
            ),
            (true, false) => tracing::info!("the system clock is trusted again"),
            _ => {}
        }
        was_wrong = is_wrong;
        sleep(CHECK_INTERVAL).await;
    }
}
