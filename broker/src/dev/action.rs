//! What can be requested of a running cluster. Each action is a subcommand of `synod dev`, and a
//! path of its HTTP API.

use std::fmt;
use std::time::Duration;

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_wire::duration::{parse_duration, require_unit};

use super::request_faults::{Failure, RequestKind};

/// The most latency that can be added.
pub(super) const MAX_LATENCY_MS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq, Subcommand, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Action {
    /// Show the brokers and their faults
    Status {},
    /// Print the id of the broker that leads a partition
    Leader {
        /// Topic of the partition
        topic: String,
        /// Number of the partition
        #[arg(short, long, value_name = "N", default_value = "0")]
        #[serde(default)]
        partition: u16,
    },
    /// Kill a broker with SIGKILL
    Kill {
        /// Broker id, from 1
        broker: u32,
    },
    /// Start a broker again with its data, after killing it if it runs
    Restart {
        /// Broker id, from 1
        broker: u32,
    },
    /// Stop a broker with SIGSTOP; its connections stay open
    Pause {
        /// Broker id, from 1
        broker: u32,
    },
    /// Continue a paused broker
    Resume {
        /// Broker id, from 1
        broker: u32,
    },
    /// Cut a broker's connections to the other brokers and to clients
    Isolate {
        /// Broker id, from 1
        broker: u32,
        /// Cut only the connections to the other brokers
        #[arg(long)]
        #[serde(default)]
        keep_clients: bool,
    },
    /// Make another broker the leader of a partition, and print its id
    MoveLeader {
        /// Topic of the partition
        topic: String,
        /// Number of the partition
        #[arg(short, long, value_name = "N", default_value = "0")]
        #[serde(default)]
        partition: u16,
        /// Choose this broker [default: another replica that has no fault]
        #[arg(long, value_name = "BROKER")]
        to: Option<u32>,
    },
    /// Add latency to every round trip of clients
    Latency {
        /// Time to add, such as 200ms or 2s; 0 removes it
        #[arg(value_name = "DURATION", value_parser = parse_milliseconds)]
        ms: u64,
        /// Slow down only this broker
        #[arg(long, value_name = "BROKER")]
        broker: Option<u32>,
    },
    /// Carry out the next request of a kind, but reset its connection instead of responding
    DropResponse {
        /// Kind of the request
        #[arg(value_enum)]
        request: RequestKind,
        /// Drop only the response to this operation of SQS, such as SendMessage
        #[arg(long)]
        operation: Option<String>,
    },
    /// Respond to the next requests of a kind with an error, without carrying them out
    Fail(Failure),
    /// Take a consumer's partitions away at its next offset commit, which then fails
    RejectCommit {
        /// Reject only a commit of this group
        #[arg(long)]
        group: Option<String>,
    },
    /// Deliver all delayed jobs and scheduled records, and end all backoffs and locks of jobs
    MakeDue {},
    /// Wait until a topic has a number of committed records
    WaitForRecords {
        /// Topic whose records are counted, in all its partitions
        topic: String,
        /// Least number of records
        count: std::num::NonZeroU64,
        /// Fail after this time, up to 4m [default: 30s]
        #[arg(long = "timeout", value_name = "DURATION", value_parser = parse_milliseconds)]
        timeout_ms: Option<u64>,
    },
    /// Wait until a consumer group or a queue has no lag
    WaitForGroup {
        /// Id of the group, or name of the queue
        group: String,
        /// Fail after this time, up to 4m [default: 30s]
        #[arg(long = "timeout", value_name = "DURATION", value_parser = parse_milliseconds)]
        timeout_ms: Option<u64>,
    },
    /// End all faults, and start the brokers that were killed
    Heal {},
    /// End all faults, delete all data, and apply the file of --apply again
    Reset {},
}

/// The response to every action.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Only for the actions on a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<u32>,
    pub(crate) brokers: Vec<BrokerStatus>,
    /// The faults that wait for their request.
    pub(crate) pending: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BrokerStatus {
    pub(crate) id: u32,
    pub(crate) address: String,
    /// `running`, `paused`, `isolated` or `killed`.
    pub(crate) state: String,
    pub(crate) latency_ms: u64,
}

impl Action {
    /// Reads a request of the API. An empty body has no arguments.
    pub(super) fn parse(name: &str, body: &[u8]) -> Result<Action, serde_json::Error> {
        let arguments: Value = match body.trim_ascii() {
            [] => json!({}),
            text => serde_json::from_slice(text)?,
        };
        serde_json::from_value(json!({ name: arguments }))
    }

    /// Its name and its arguments in the API.
    pub(super) fn parts(&self) -> (String, Value) {
        let Ok(Value::Object(tagged)) = serde_json::to_value(self) else {
            unreachable!("every action has named fields")
        };
        tagged.into_iter().next().unwrap_or_default()
    }

    pub(super) fn only_reads(&self) -> bool {
        self.waits() || matches!(self, Action::Status {} | Action::Leader { .. })
    }

    /// Whether it waits for the application, which may need other actions meanwhile.
    pub(super) fn waits(&self) -> bool {
        matches!(self, Action::WaitForRecords { .. } | Action::WaitForGroup { .. })
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, arguments) = self.parts();
        let arguments = arguments.as_object().into_iter().flatten();
        let mut given = arguments.filter(|(_, value)| !value.is_null() && **value != false);
        f.write_str(&name)?;
        given.try_for_each(|(key, value)| write!(f, " {key}={value}"))
    }
}

fn parse_milliseconds(text: &str) -> Result<u64, String> {
    let duration = parse_duration(require_unit(text)?, Duration::from_millis(1));
    let milliseconds = duration.and_then(|duration| u64::try_from(duration.as_millis()).ok());
    milliseconds.ok_or_else(|| "expected a duration such as 200ms or 2s".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_is_read_back_from_its_name_and_arguments() {
        for action in [
            Action::Heal {},
            Action::MoveLeader { topic: "t".into(), partition: 2, to: None },
            Action::DropResponse { request: RequestKind::Commit, operation: None },
        ] {
            let (name, arguments) = action.parts();
            assert_eq!(Action::parse(&name, arguments.to_string().as_bytes()).unwrap(), action);
        }
        assert_eq!(Action::parse("make-due", b" \n").unwrap(), Action::MakeDue {});
    }

    #[test]
    fn error_names_what_is_wrong_with_a_request() {
        for (name, body, reason) in [
            ("kill", "", "missing field `broker`"),
            ("kill", r#"{"broker": -1}"#, "invalid value"),
            ("latency", r#"{"ms": 5, "brokers": 1}"#, "unknown field `brokers`"),
            ("reset", "{", "EOF"),
            ("stop", "", "unknown variant `stop`, expected one of `status`"),
        ] {
            let error = Action::parse(name, body.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{name} {body}: {error}");
        }
    }

    #[test]
    fn log_line_keeps_a_topic_name_on_one_line() {
        let action = Action::MoveLeader { topic: "a\nb".into(), partition: 0, to: None };
        assert!(action.to_string().contains(r#"topic="a\nb""#), "{action}");
    }
}
