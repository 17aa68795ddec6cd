//! A command's own connection to a mirror's source, and the logs on both sides.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, Start};
use synod_client::{ClientConfig, Cluster, Error};
use synod_wire::mirror::MirrorStatus;

use super::status::find;
use crate::access::admin_args::AdminArgs;
use crate::access::config_from_file;
use crate::access::connect::with_port;
use crate::terminal::output::Failure;

/// The options of a command that connects to both clusters.
#[derive(Debug, Args)]
pub(super) struct BothArgs {
    /// Name of the mirror
    name: String,
    /// Topics of the mirror [default: all]
    pub(super) topics: Vec<String>,
    /// Bootstrap brokers of the source, if this machine needs other addresses than the mirror's
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    source: Vec<String>,
    /// Kafka properties file with the TLS and SASL settings for the source
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// A mirror and its two clusters.
pub(super) struct Both {
    pub(super) mirror: MirrorStatus,
    pub(super) local: Admin,
    pub(super) source: Admin,
}

impl BothArgs {
    /// With only these topics of the mirror, or all if there are none.
    pub(super) async fn connect(&self, topics: &[String]) -> Result<Both, Failure> {
        let local = self.admin.admin().await?;
        let mirror = find(&local, &self.name, topics).await?;
        let brokers = if self.source.is_empty() { &mirror.settings.source } else { &self.source };
        let brokers: Vec<_> = brokers.iter().map(|it| with_port(it.trim())).collect();
        let config = match (&self.source_config, &mirror.settings.credentials) {
            (Some(path), _) => config_from_file(path, &brokers).map_err(Failure::usage)?,
            (None, Some(_)) if self.source.is_empty() => {
                return Err(Failure::usage(
                    "the source needs credentials; pass --source-config FILE",
                ));
            }
            (None, _) => ClientConfig::new(brokers),
        };
        let timeout = self.admin.connect.timeout;
        let config =
            config.connect_timeout(timeout).request_timeout(timeout).operation_timeout(timeout);
        let source = Cluster::connect(config.client_id("synod-cli")).await;
        let source = source.map_err(|error| Failure::failed(format!("source: {error}")))?;
        if source.all_topics().await?.cluster_id() != Some(&mirror.source_cluster_id) {
            let id = &mirror.source_cluster_id;
            return Err(Failure::failed(format!("that address does not lead to cluster {id}")));
        }
        Ok(Both { mirror, local, source: Admin::new(source) })
    }
}

/// The offsets from the log start to the last stable offset, or with `ReadUncommitted` to the end.
pub(super) async fn bounds(
    admin: &Admin,
    partitions: &[TopicPartition],
    isolation: Isolation,
) -> BTreeMap<TopicPartition, Result<Range<i64>, Error>> {
    let list = |spec| admin.cluster().list_offsets(partitions.to_vec(), spec, isolation);
    let (starts, ends) = (list(OffsetSpec::Beginning).await, list(OffsetSpec::End).await);
    let ranges = starts.into_iter().zip(ends.into_values()).map(|((partition, start), end)| {
        let offset = |it: Option<synod_client::cluster::FoundOffset>| it.map_or(0, |it| it.offset);
        (partition, start.and_then(|start| Ok(offset(start)..offset(end?))))
    });
    ranges.collect()
}

/// A fetch at the end of one range must not hold up the next range.
const SHORT_WAIT: Duration = Duration::from_millis(10);

/// The wait after a second without records. Kafka up to 3.7 cancels a read from tiered storage when
/// the fetch's wait ends.
const LONG_WAIT: Duration = Duration::from_secs(5);

fn consumer(cluster: &Cluster, isolation: Isolation, wait: Duration) -> Result<Consumer, Error> {
    let config = ConsumerConfig::default()
        .isolation(isolation)
        .offset_reset(OffsetReset::Fail)
        .max_fetch_wait(wait)
        .retry_timeout(Some(cluster.config().operation_timeout));
    Consumer::new(cluster.clone(), config)
}

/// Reads the committed records of one range after another.
pub(super) struct Reader {
    cluster: Cluster,
    consumer: Consumer,
    waits_long: bool,
    isolation: Isolation,
    /// `None` when the range has been fetched.
    range: Option<(TopicPartition, i64)>,
    records: VecDeque<ConsumerRecord>,
}

impl Reader {
    pub(super) fn new(admin: &Admin) -> Result<Reader, Error> {
        Reader::with_isolation(admin, Isolation::ReadCommitted)
    }

    pub(super) fn with_isolation(admin: &Admin, isolation: Isolation) -> Result<Reader, Error> {
        let (cluster, consumer) =
            (admin.cluster().clone(), consumer(admin.cluster(), isolation, SHORT_WAIT)?);
        Ok(Reader {
            cluster,
            consumer,
            isolation,
            waits_long: false,
            range: None,
            records: VecDeque::new(),
        })
    }

    pub(super) async fn open(
        &mut self,
        partition: &TopicPartition,
        range: Range<i64>,
    ) -> Result<(), Error> {
        self.records.clear();
        if std::mem::take(&mut self.waits_long) {
            self.consumer = consumer(&self.cluster, self.isolation, SHORT_WAIT)?;
        }
        self.range = (!range.is_empty()).then(|| (partition.clone(), range.end));
        let start = Start::Offset(range.start.cast_unsigned());
        self.consumer.assign(self.range.iter().map(|(it, _)| (it.clone(), start))).await
    }

    pub(super) async fn next(&mut self) -> Result<Option<ConsumerRecord>, Error> {
        let mut empty_polls = 0;
        while let Some((partition, end)) = self.range.as_ref().filter(|_| self.records.is_empty()) {
            let records = self.consumer.poll(Duration::from_millis(20)).await?;
            self.records.extend(records.into_iter().filter(|it| it.offset < *end));
            let position = self.consumer.position(partition)?;
            empty_polls += 1;
            if position >= *end {
                self.range = None;
            } else if empty_polls == 50 && !std::mem::replace(&mut self.waits_long, true) {
                self.consumer = consumer(&self.cluster, self.isolation, LONG_WAIT)?;
                self.consumer
                    .assign([(partition.clone(), Start::Offset(position.cast_unsigned()))])
                    .await?;
            }
        }
        Ok(self.records.pop_front())
    }
}
