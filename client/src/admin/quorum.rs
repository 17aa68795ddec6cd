//! Synod-specific status: registered brokers and the state of each replica.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use synod_wire::health::MetadataFault;
use synod_wire::messages::describe_cluster::DescribeClusterRequest;
use synod_wire::messages::describe_log_dirs::DescribeLogDirsRequest;
use synod_wire::{ErrorCode, Str};

use super::Admin;
use crate::Error;
use crate::cluster::TopicPartition;

/// A broker that the cluster knows, alive or not.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for broker in admin.registered_brokers().await? {
///     println!("{} at {}, lost: {}", broker.id, broker.kafka, broker.lost);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisteredBroker {
    /// Its broker id.
    pub id: i32,
    /// Its address for clients, as `host:port`.
    pub kafka: String,
    /// Its address for other brokers.
    pub peer: Option<String>,
    /// The address of its metrics endpoint.
    pub http: Option<String>,
    /// Its failure domain.
    pub rack: Option<String>,
    /// The number of startups with its data directory.
    pub start: u64,
    /// Id of its present incarnation.
    pub incarnation: String,
    /// Whether the controller has lost contact with it.
    pub lost: bool,
    /// Whether it is lost because its data directory is an older copy, which other brokers reject.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub older_copy: bool,
    /// Its replicas are reassigned to other brokers, and it gets no new ones.
    #[serde(default)]
    pub drained: bool,
    /// It leads nothing, and keeps its replicas however long it is down.
    #[serde(default)]
    pub maintenance: bool,
}

impl RegisteredBroker {
    /// Whether it stands in for a dedicated controller: drained, and without a listener for
    /// clients.
    pub fn serves_no_clients(&self) -> bool {
        self.drained && self.kafka.is_empty()
    }
}

/// One attempt to lead a partition.
///
/// ```
/// use synod_client::admin::Ballot;
/// let (older, newer) = (Ballot { round: 4, node: 3 }, Ballot { round: 5, node: 1 });
/// assert!(older < newer);
/// assert_eq!(newer.to_string(), "5@1");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// Its number; Kafka's leader epoch.
    pub round: u32,
    /// The broker that is the leader or candidate of this ballot.
    pub node: u32,
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.round, self.node)
    }
}

/// A replica's current role.
///
/// ```
/// use synod_client::admin::ReplicaRole;
/// assert_eq!(ReplicaRole::Leader.to_string(), "leader");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaRole {
    /// A follower, or a replica that knows no leader yet.
    Follower,
    /// A candidate that is collecting promises from the other replicas.
    Candidate,
    /// A leader that cannot serve requests yet, or has lost contact with the majority.
    Unready,
    /// A leader that serves requests.
    Leader,
    /// Stopped after a disk failure.
    Stopped,
    /// A role that this client does not recognize.
    #[serde(other)]
    Other,
}

impl fmt::Display for ReplicaRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Unready => "unready",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
            Self::Other => "other",
        })
    }
}

/// A fault that impairs a replica.
///
/// ```no_run
/// use synod_client::admin::ReplicaFault;
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, replica) in admin.replicas(1).await? {
///     if replica.trouble == Some(ReplicaFault::Shortage) {
///         println!("{partition} needs space or files");
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaFault {
    /// It rejects records because the broker is out of disk space or file descriptors.
    Shortage,
    /// Some of its records are corrupt or unreadable.
    Damaged,
    /// It is stopped, because the other replicas lack acknowledged records that it holds.
    Diverged,
    /// A fault that this client does not recognize.
    #[serde(other)]
    Other,
}

/// The state of one replica. End offsets are exclusive.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, replica) in admin.replicas(1).await? {
///     println!("{partition}: {}, decided up to {}", replica.role, replica.decided_end);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Its current role.
    pub role: ReplicaRole,
    /// The ballot that it has promised.
    pub promised: Ballot,
    /// The ballot under which it accepted its log.
    pub accepted: Ballot,
    /// First offset that it holds.
    pub log_start: u64,
    /// First offset that it does not know to be decided.
    pub decided_end: u64,
    /// First offset that it does not know to be synced.
    pub durable_end: u64,
    /// First offset that it does not hold.
    pub log_end: u64,
    /// End of the offsets that it may have accepted but can no longer read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faulty_end: Option<u64>,
    /// Ranges of acknowledged offsets that are known to be unreadable; not always contiguous.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<Range<u64>>,
    /// Its current fault, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<ReplicaFault>,
}

impl Admin {
    /// All brokers that the cluster knows, the lost ones included, in order of their ids.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let brokers = admin.registered_brokers().await?;
    /// let lost = brokers.iter().filter(|broker| broker.lost).count();
    /// println!("{} brokers, {lost} of them lost", brokers.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed, or this is not a Synod cluster.
    pub async fn registered_brokers(&self) -> Result<Vec<RegisteredBroker>, Error> {
        let response = self
            .ask(&statuses_request(), |response| {
                let message = response.error_message.as_deref();
                Error::check(response.error_code, || "cluster".into(), message)
            })
            .await?;
        read(&String::from_utf8_lossy(&response.synod))
    }

    /// The brokers that `broker` has rejected because their data directory is an older copy. Only
    /// a broker that was connected to them knows that.
    pub async fn older_copies_rejected_by(&self, broker: i32) -> Result<Vec<i32>, Error> {
        let response = self.cluster.broker(broker).await?.send(&statuses_request()).await?;
        Error::check(response.error_code, || "cluster".into(), response.error_message.as_deref())?;
        let brokers: Vec<RegisteredBroker> = read(&String::from_utf8_lossy(&response.synod))?;
        Ok(brokers.into_iter().filter(|it| it.older_copy).map(|it| it.id).collect())
    }

    /// The brokers that vote on the cluster's metadata, and the members that only follow it. The
    /// latter are not listed while the voters have no majority.
    ///
    /// # Errors
    /// No broker responded.
    pub async fn metadata_voters(&self) -> Result<(Vec<i32>, Vec<i32>), Error> {
        use synod_wire::messages::describe_quorum::{
            DescribeQuorumRequest, PartitionRequest, TopicRequest,
        };
        let partitions = vec![PartitionRequest::default()];
        let topic = TopicRequest { topic_name: "__cluster_metadata".into(), partitions };
        let response = self.cluster.ask_any(&DescribeQuorumRequest { topics: vec![topic] }).await?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let observers = partitions.clone().flat_map(|partition| &partition.observers);
        let voters = partitions.flat_map(|partition| &partition.current_voters);
        // Without a leader, the response lists only the voters' addresses.
        let nodes = response.nodes.iter().map(|node| node.node_id);
        let mut ids: Vec<i32> = voters.map(|voter| voter.replica_id).chain(nodes).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok((ids, observers.map(|it| it.replica_id).collect()))
    }

    /// Returns the status of one broker's replicas, including that of the metadata group.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let replicas = admin.replicas(2).await?;
    /// println!("broker 2 has {} replicas", replicas.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The broker did not respond, rejected the request, or is not a Synod broker.
    pub async fn replicas(
        &self,
        broker: i32,
    ) -> Result<Vec<(TopicPartition, ReplicaStatus)>, Error> {
        Ok(self.replicas_and_fault(broker).await?.0)
    }

    /// As [`Admin::replicas`], with the fault that comes with the replica of the metadata log.
    pub async fn replicas_and_fault(
        &self,
        broker: i32,
    ) -> Result<(Vec<(TopicPartition, ReplicaStatus)>, Option<MetadataFault>), Error> {
        #[derive(Deserialize)]
        struct Reported {
            #[serde(flatten)]
            status: ReplicaStatus,
            metadata_fault: Option<MetadataFault>,
        }
        let (mut replicas, mut fault) = (Vec::new(), None);
        for (partition, text) in self.replica_reports(broker).await? {
            let Reported { status, metadata_fault } = read(&text)?;
            replicas.push((partition, status));
            fault = fault.or(metadata_fault);
        }
        Ok((replicas, fault))
    }

    /// Returns a broker's JSON report for each of its replicas.
    pub(super) async fn replica_reports(
        &self,
        broker: i32,
    ) -> Result<Vec<(TopicPartition, Str)>, Error> {
        let request = DescribeLogDirsRequest { topics: None, synod: true };
        let response = self.cluster.broker(broker).await?.send(&request).await?;
        Error::check(response.error_code, || format!("broker {broker}"), None)?;
        let topics = response.results.into_iter().flat_map(|dir| dir.topics);
        let told = topics.flat_map(|topic| {
            let place = move |index| TopicPartition::new(&*topic.name, index);
            topic.partitions.into_iter().map(move |it| (place(it.partition_index), it.synod))
        });
        Ok(told.collect())
    }
}

fn statuses_request() -> DescribeClusterRequest {
    DescribeClusterRequest { endpoint_type: 1, synod: true, ..DescribeClusterRequest::default() }
}

pub(super) fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|_| {
        let message = "this is not a Synod broker, or it runs an incompatible version";
        Error::broker(ErrorCode::UNSUPPORTED_VERSION, "broker", Some(message))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_and_roles_are_tolerated() {
        let text = r#"{"role":"dancer","promised":{"round":7,"node":2},"new":[1],
            "accepted":{"round":6,"node":1},"log_start":1,"decided_end":2,"durable_end":3,
            "log_end":4}"#;
        let status: ReplicaStatus = read(text).expect("read");
        assert_eq!(status.role, ReplicaRole::Other);
        assert_eq!(status.promised.to_string(), "7@2");
        assert_eq!(status.faulty_end, None);
        assert!(read::<ReplicaStatus>("").is_err());
    }
}
