//! Waits for what an application under test does: records in a topic, and a group without lag.

use std::future::Future;
use std::time::Duration;

use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use tokio::time::{sleep, timeout};

use super::DevError;
use super::observer::Observer;

const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// It is shorter than the time for which the API's client waits.
const MAX_TIMEOUT_MS: u64 = 240_000;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Observer {
    /// Counts what a consumer of committed records reads.
    pub(super) async fn wait_for_records(
        &self,
        topic: &str,
        count: u64,
        timeout_ms: Option<u64>,
    ) -> Result<(), DevError> {
        let count_flag = format!("--count={count}");
        let lack = format!("topic {topic} has fewer than {count} records");
        let attempt = async || self.run(&["consume", &count_flag, "--", topic], "").await.map(drop);
        repeat(timeout_ms, lack, attempt).await
    }

    pub(super) async fn wait_for_group(
        &self,
        id: &str,
        timeout_ms: Option<u64>,
    ) -> Result<(), DevError> {
        let admin = self.admin().await?;
        let attempt = async || {
            let group = admin.groups().await?.into_iter().find(|group| group.id == id);
            let lags = match group {
                Some(group) if group.protocol_type == "share" => {
                    let offsets = admin.share_group_offsets(id).await?.into_iter();
                    offsets
                        .map(|(at, offset)| Ok((at, offset?.lag)))
                        .collect::<Result<_, DevError>>()?
                }
                Some(_) => self.lags(&admin, id).await?,
                None => Vec::new(),
            };
            Err(DevError::Failed(match lags.iter().find(|(_, lag)| *lag != Some(0)) {
                Some((at, Some(lag))) => format!("{at} has a lag of {lag}"),
                Some((at, None)) => format!("it has no offset for {at}"),
                None if lags.is_empty() => "it has not consumed any topic".into(),
                None => return Ok(()),
            }))
        };
        repeat(timeout_ms, format!("group {id} has not caught up"), attempt).await
    }

    /// Up to the first partition that lags. A consumer need not commit past the last markers and
    /// aborted records, so they are no lag.
    async fn lags(
        &self,
        admin: &Admin,
        id: &str,
    ) -> Result<Vec<(TopicPartition, Option<i64>)>, DevError> {
        let mut lags = Vec::new();
        for (at, lag) in admin.group_lag(id, [].into(), 0).await? {
            let mut count = lag.records;
            if let (Some(1..), Some(offset)) = (count, lag.committed) {
                let place = [format!("--partition={}", at.partition), format!("--offset={offset}")];
                let words = [
                    "consume",
                    &place[0],
                    &place[1],
                    "--count=1",
                    "--exit",
                    "--json",
                    "--",
                    &at.topic,
                ];
                count = if self.run(&words, "").await? { count } else { Some(0) };
            }
            lags.push((at, count));
            if count != Some(0) {
                break;
            }
        }
        Ok(lags)
    }
}

/// The error of a timeout has `lack`, and the reason of the last attempt.
async fn repeat<F: Future<Output = Result<(), DevError>>>(
    timeout_ms: Option<u64>,
    lack: String,
    attempt: impl Fn() -> F,
) -> Result<(), DevError> {
    let limit = match timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS) {
        ms @ ..=MAX_TIMEOUT_MS => Duration::from_millis(ms),
        _ => {
            return Err(DevError::Rejected(format!(
                "the timeout may be at most {MAX_TIMEOUT_MS} ms"
            )));
        }
    };
    let mut reason = String::new();
    let attempts = async {
        while let Err(error) = attempt().await {
            reason = format!(": {error}");
            sleep(POLL_INTERVAL).await;
        }
    };
    let outcome = timeout(limit, attempts).await;
    outcome.map_err(|_| DevError::Failed(format!("{lack} after {limit:?}{reason}")))
}
