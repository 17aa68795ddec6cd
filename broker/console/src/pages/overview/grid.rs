//! A grid of partitions and brokers, with the role, ballot and lag of each replica.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use maud::{Html, html};
use synod_client::Cluster;
use synod_client::admin::{RegisteredBroker, ReplicaRole, ReplicaStatus};
use synod_client::cluster::{Metadata, Partition, Topic};
use synod_client::wire::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use tokio::time::timeout;

use super::BROKER_TIMEOUT;
use crate::request::{Request, link};
use crate::ui::{self, Table, Tone, format};

/// Partitions of one page.
const PAGE_SIZE: usize = 10;

/// The replicas' states by topic, partition and broker.
type Statuses = BTreeMap<(String, i32, i32), ReplicaStatus>;

pub(super) struct Grid<'a> {
    table: Table<'a>,
    metadata: &'a Metadata,
    /// The partitions of the current page, and the number of all that pass the filter.
    rows: Vec<(&'a Topic, &'a Partition)>,
    total: usize,
}

impl<'a> Grid<'a> {
    /// The users' topics come before internal ones, and in each part the impaired partitions first.
    pub(super) fn new(request: &'a Request, metadata: &'a Metadata) -> Self {
        let table = Table::new(request, &[]).page_size(PAGE_SIZE);
        let mut ranks: [Vec<_>; 6] = Default::default();
        for topic in metadata.topics().filter(|topic| table.matches(&topic.name)) {
            for partition in &topic.partitions {
                let is_in_sync = partition.in_sync.len() >= partition.replicas.len();
                let rank = if partition.leader.is_none() { 0 } else { 1 + usize::from(is_in_sync) };
                ranks[3 * usize::from(topic.is_internal) + rank].push((&**topic, partition));
            }
        }
        let all = ranks.concat();
        let mut rows = all[table.range(all.len())].to_vec();
        // Rows that kept jumping during a failover could not be followed.
        rows.sort_by_key(|(topic, partition)| (topic.is_internal, &topic.name, partition.index));
        Self { table, metadata, rows, total: all.len() }
    }

    pub(super) fn filter(&self) -> Html {
        self.table.filter("Filter by topic")
    }

    pub(super) async fn render(&self, cluster: &Cluster, brokers: &[RegisteredBroker]) -> Html {
        if self.rows.is_empty() {
            return match self.metadata.topics().len() {
                0 => ui::empty("No topics yet", html! { a href="topics" { "Create a topic" } }),
                _ => self.table.page(Vec::new(), 0),
            };
        }
        let columns: BTreeSet<i32> =
            self.rows.iter().flat_map(|row| row.1.replicas.clone()).collect();
        let is_down = |id| {
            self.metadata.broker(id).is_none() || brokers.iter().any(|it| it.id == id && it.lost)
        };
        let asked =
            brokers.iter().map(|it| it.id).filter(|id| columns.contains(id) && !is_down(*id));
        let statuses = join_all(asked.map(|id| self.statuses(cluster, id))).await;
        let statuses: Statuses = statuses.into_iter().flatten().flatten().collect();
        html! {
            .table { table .grid {
                thead { tr {
                    th scope="col" { "Partition" }
                    @for id in &columns {
                        th scope="col" {
                            "Broker " (id) @if is_down(*id) { " " (ui::badge(Tone::Bad, "down")) }
                        }
                    }
                } }
                tbody { @for (topic, partition) in &self.rows {
                    @let status = |id: i32| statuses.get(&(topic.name.to_string(), partition.index, id));
                    @let end = partition.replicas.iter().filter_map(|id| Some(status(*id)?.log_end)).max();
                    tr data-partition={ (topic.name) "-" (partition.index) } {
                        td {
                            a href=(link("topic", &[("name", &topic.name)])) { (ui::text(&topic.name)) }
                            span .muted { "-" (partition.index) }
                        }
                        @for id in columns.iter().copied() {
                            td data-broker=(id) {
                                @if partition.replicas.contains(&id) {
                                    (replica(partition, id, is_down(id), status(id).zip(end)))
                                }
                            }
                        }
                    }
                } }
            } }
            .heading {
                span .muted { "A ballot is round@leader. Lag is in records." }
                (self.table.pager(self.total))
            }
        }
    }

    /// Requests only the page's partitions, where `synod cluster paxos` requests all.
    async fn statuses(&self, cluster: &Cluster, broker: i32) -> Option<Statuses> {
        let topics = self.rows.iter().map(|(topic, partition)| DescribableLogDirTopic {
            topic: (&*topic.name).into(),
            partitions: vec![partition.index],
        });
        let request = DescribeLogDirsRequest { topics: Some(topics.collect()), synod: true };
        let response = async { cluster.broker(broker).await?.send(&request).await };
        let response = timeout(BROKER_TIMEOUT, response).await.ok()?.ok()?;
        let mut statuses = Statuses::new();
        for topic in response.results.iter().flat_map(|directory| &directory.topics) {
            for partition in &topic.partitions {
                let key = (topic.name.to_string(), partition.partition_index, broker);
                statuses.extend(serde_json::from_str(&partition.synod).ok().map(|it| (key, it)));
            }
        }
        Some(statuses)
    }
}

/// One replica: as its broker reports it, with the highest log end of all, or else by the metadata.
fn replica(
    partition: &Partition,
    broker: i32,
    is_down: bool,
    reported: Option<(&ReplicaStatus, u64)>,
) -> Html {
    let role = match reported {
        Some((status, _)) => status.role,
        None if partition.leader == Some(broker) => ReplicaRole::Leader,
        None => ReplicaRole::Follower,
    };
    let has_fault = reported.is_some_and(|(it, _)| it.trouble.is_some() || it.faulty_end.is_some());
    let (class, label) = match role {
        _ if is_down => ("bad", "down".into()),
        _ if has_fault => ("bad", "faulty".into()),
        ReplicaRole::Leader => ("leader", role.to_string()),
        ReplicaRole::Follower if partition.in_sync.contains(&broker) => {
            ("neutral", role.to_string())
        }
        ReplicaRole::Follower => ("warning", "out of sync".into()),
        ReplicaRole::Stopped => ("bad", role.to_string()),
        _ => ("warning", role.to_string()),
    };
    html! {
        .replica.(class) {
            strong { (label) }
            @if let Some((status, end)) = reported {
                span title="Promised ballot" { (status.promised) }
                span title="Records that this replica has not synced" {
                    "lag " (format::count(end.saturating_sub(status.durable_end) as i64))
                }
            }
        }
    }
}
