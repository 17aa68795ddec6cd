//! `synod consume`

mod printer;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use printer::Printer;
use synod_client::cluster::{self, TopicPartition};
use synod_client::consumer::{
    self, Consumer, ConsumerConfig, ConsumerRecord, GroupConfig, OffsetReset, Start,
};
use synod_client::{Cluster, Error};
use synod_wire::ErrorCode;

use crate::access::Access;
use crate::access::connect::Connect;
use crate::arguments::topic_names::{Patterns, suggesting};
use crate::arguments::{complete, offset_argument};
use crate::records::Decoder;
use crate::terminal::output::Failure;
use crate::terminal::progress::Progress;
use crate::terminal::stop;

/// How long one poll waits; only a bound on how late an end is noticed.
const POLL_WAIT: Duration = Duration::from_millis(500);

/// Arguments of `consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// Topic to consume
    #[arg(required_unless_present = "topic_option", add = complete::topics())]
    pub topic: Option<String>,
    /// Additional topics
    #[arg(value_name = "TOPIC", add = complete::topics())]
    pub more_topics: Vec<String>,
    /// Topic to consume, in kcat's syntax
    #[arg(
        short = 't',
        long = "topic",
        value_name = "TOPIC",
        hide = true,
        conflicts_with = "topic"
    )]
    pub topic_option: Option<String>,
    /// Treat the names as regular expressions that must match a whole topic name. With --group,
    /// topics that are created later are read too
    #[arg(short, long)]
    pub regex: bool,
    /// Join this consumer group and resume from its committed offsets; -o sets where a new group
    /// starts
    #[arg(
        short = 'g',
        long,
        value_name = "GROUP",
        conflicts_with = "partition",
        add = complete::groups()
    )]
    pub group: Option<String>,
    /// Group protocol to use with --group
    #[arg(
        long,
        value_name = "PROTOCOL",
        value_enum,
        default_value = "classic",
        requires = "group"
    )]
    pub group_protocol: GroupProtocol,
    /// Read only this partition; may be repeated
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Vec<i32>,
    /// Start position: beginning, end, an offset, -N for the last N records of each partition, or a
    /// time: @SECONDS or @MILLISECONDS since 1970, -1h for an hour ago, 2026-01-31,
    /// 2026-01-31T12:00:00 (UTC unless Z or +01:00 follows)
    #[arg(
        short,
        long,
        value_name = "OFFSET",
        default_value = "beginning",
        allow_hyphen_values = true
    )]
    pub offset: String,
    /// Start at the beginning, which is the default
    #[arg(long, conflicts_with = "offset")]
    pub from_beginning: bool,
    /// Exit at the end of all partitions instead of waiting for more records
    #[arg(short = 'e', long)]
    pub exit: bool,
    /// Stop before this offset or time (same syntax as -o), or at the end if that comes first
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, conflicts_with = "group")]
    pub until: Option<String>,
    /// Stop after this many records
    #[arg(short = 'c', long, short_alias = 'n', aliases = ["num", "max-messages"], value_name = "N")]
    pub count: Option<u64>,
    /// Print only records with exactly this key. All filters apply to the decoded record
    #[arg(long, value_name = "KEY", help_heading = "Filters")]
    pub key: Vec<String>,
    /// Print only records with this header; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", help_heading = "Filters")]
    pub header: Vec<String>,
    /// Print only records with this text in their key, value or headers; may be repeated
    #[arg(long, value_name = "TEXT", help_heading = "Filters")]
    pub contains: Vec<String>,
    /// Print only records whose value meets this JSON path, such as '$.total > 10'
    #[arg(long, value_name = "PATH", help_heading = "Filters")]
    pub path: Vec<String>,
    /// Print only records whose key or value matches this regular expression
    #[arg(long, value_name = "REGEX", help_heading = "Filters")]
    pub matches: Vec<String>,
    /// Output format: %t topic, %p partition, %o offset, %T timestamp, %k key, %K key size, %s
    /// value, %S value size, %h headers, %% percent sign, \n \r \t \xNN
    #[arg(short, long, value_name = "FORMAT", conflicts_with_all = ["json", "key_delimiter", "delimiter"])]
    pub format: Option<String>,
    /// Print one JSON object per record
    #[arg(short = 'J', long)]
    pub json: bool,
    /// Print the key and this delimiter before the value
    #[arg(short = 'K', long, value_name = "DELIMITER")]
    pub key_delimiter: Option<String>,
    /// Print this delimiter after each record [default: \n]
    #[arg(short = 'D', long, value_name = "DELIMITER")]
    pub delimiter: Option<String>,
    /// Print null keys and values as NULL
    #[arg(short = 'Z', long)]
    pub null: bool,
    /// Decode Avro, Protobuf and JSON Schema records to JSON with the cluster's schema registry
    #[arg(long)]
    pub decode: bool,
    /// Decode them through this other, Confluent-compatible schema registry:
    /// http://HOST:PORT, or https://USER:PASSWORD@HOST
    #[arg(long, value_name = "URL")]
    pub schema_registry: Option<String>,
    /// Read the schema registry's password from this file; its URL is then https://USER@HOST
    #[arg(long, value_name = "FILE", requires = "schema_registry")]
    pub schema_registry_password_file: Option<PathBuf>,
    /// Decode keys in this way; auto uses the schema registry with --decode or --schema-registry
    #[arg(long, value_enum, value_name = "DECODER", default_value = "auto")]
    pub key_decoder: Decoder,
    /// Decode values in this way
    #[arg(long, value_enum, value_name = "DECODER", default_value = "auto")]
    pub value_decoder: Decoder,
    /// Isolation level: whether to read records of open and aborted transactions
    #[arg(long, alias = "isolation-level", value_enum, default_value = "read-committed")]
    pub isolation: Isolation,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub access: Access,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub connect: Connect,
}

/// Which transactional records to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Isolation {
    /// Skip records of open and aborted transactions
    #[value(alias = "read_committed")]
    ReadCommitted,
    /// Read all records
    #[value(alias = "read_uncommitted")]
    ReadUncommitted,
}

/// How the members of a consumer group get their partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum GroupProtocol {
    /// Let a member assign the partitions
    Classic,
    /// Let the broker assign the partitions (KIP-848)
    Consumer,
}

impl From<Isolation> for cluster::Isolation {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadCommitted => Self::ReadCommitted,
            Isolation::ReadUncommitted => Self::ReadUncommitted,
        }
    }
}

pub(crate) async fn run(args: ConsumeArgs) -> Result<(), Failure> {
    let mut printer = Printer::new(&args)?;
    let start = offset_argument::parse(&args.offset).map_err(Failure::Usage)?;
    let stop =
        args.until.as_deref().map(offset_argument::parse).transpose().map_err(Failure::Usage)?;
    let isolation = cluster::Isolation::from(args.isolation);
    let first = args.topic.iter().chain(&args.topic_option);
    let mut names: Vec<String> = first.chain(&args.more_topics).cloned().collect();
    let patterns = args.regex.then(|| Patterns::new(&names)).transpose()?;
    let cluster = args.access.cluster(&args.connect).await?;
    printer.connect(&args, &cluster)?;
    if let Some(patterns) = &patterns {
        names = patterns.some_matches(&cluster).await?;
    }
    let topics: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let mut partitions = Vec::new();
    for topic in &topics {
        partitions.extend(partitions_of(&cluster, topic, &args.partition).await?);
    }
    let until = Until {
        ends: match args.exit || stop.is_some() {
            true => Some(ends(&cluster, &partitions, stop, isolation).await?),
            false => None,
        },
        count: args.count.unwrap_or(u64::MAX),
    };
    // An offset that was asked for and does not exist is an error, not something to skip over.
    let config = ConsumerConfig::default()
        .isolation(isolation)
        .offset_reset(OffsetReset::Fail)
        .retry_timeout(Some(args.connect.timeout));
    let is_from_beginning = start == Start::Beginning && args.group.is_none();
    let unread = partitions.iter().filter(|_| is_from_beginning).cloned().collect();
    let mut consumer = match &args.group {
        None => {
            let mut consumer = Consumer::new(cluster, config)?;
            consumer.assign(partitions.into_iter().map(|partition| (partition, start))).await?;
            consumer
        }
        Some(group) => {
            let group = GroupConfig::new(group.as_str()).protocol(match args.group_protocol {
                GroupProtocol::Classic => consumer::GroupProtocol::Classic,
                GroupProtocol::Consumer => consumer::GroupProtocol::Consumer,
            });
            let config = as_member(config, group, start, args.count)?;
            let mut consumer = Consumer::new(cluster, config)?;
            match &patterns {
                Some(patterns) => consumer.subscribe_pattern(patterns.as_str()).await?,
                None => consumer.subscribe(topics)?,
            }
            consumer
        }
    };
    let mut unprinted = Vec::new();
    let result = tokio::select! {
        result = consume(&mut consumer, &mut unprinted, &mut printer, &until, unread) => result,
        () = stop::asked() => Ok(()),
    };
    step_back(&mut consumer, &unprinted).await?;
    tokio::select! {
        left = leave(consumer) => result.and(left),
        () = stop::asked() => Err(Failure::failed("interrupted before the consumer shut down cleanly")),
    }
}

/// A member commits what was printed and goes, so that others take over there and at once.
async fn leave(mut consumer: Consumer) -> Result<(), Failure> {
    let committed = if consumer.is_member() { consumer.commit().await } else { Ok(()) };
    consumer.close().await;
    committed.map_err(|error| {
        Failure::failed(format!(
            "cannot commit offsets, so the last records will be read again: {error}"
        ))
    })
}

/// Settings of a reader that shares the topic with the other members of a group.
fn as_member(
    config: ConsumerConfig,
    group: GroupConfig,
    start: Start,
    count: Option<u64>,
) -> Result<ConsumerConfig, Failure> {
    let reset = match start {
        Start::Beginning => OffsetReset::Beginning,
        Start::End => OffsetReset::End,
        _ => {
            return Err(Failure::usage(
                "with --group, the start position must be beginning or end",
            ));
        }
    };
    let config = config.offset_reset(reset).group(group);
    // What is not printed must not be committed.
    Ok(if count.is_some() { config.max_poll_records(1) } else { config })
}

/// When to stop.
struct Until {
    /// At the end of every partition as it was when the command began.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// After so many records.
    count: u64,
}

impl Until {
    /// How many records will come at most, if that is known.
    fn total(&self, consumer: &Consumer) -> Option<u64> {
        let left = |(partition, end): (&TopicPartition, &i64)| {
            let position = consumer.position(partition).unwrap_or(*end);
            u64::try_from(end.saturating_sub(position)).unwrap_or(0)
        };
        match &self.ends {
            Some(ends) if !consumer.is_member() => {
                let all = ends.iter().map(left).fold(0, u64::saturating_add);
                Some(all.min(self.count))
            }
            _ => Some(self.count).filter(|&count| count < u64::MAX),
        }
    }

    fn is_reached(&self, consumer: &Consumer, count: u64) -> bool {
        count >= self.count || self.ends.as_ref().is_some_and(|ends| is_at_end(consumer, ends))
    }

    /// Whether a record came after the end.
    fn is_past(&self, record: &ConsumerRecord) -> bool {
        let partition = TopicPartition::new(record.topic.clone(), record.partition);
        let end = self.ends.as_ref().and_then(|ends| ends.get(&partition));
        end.is_some_and(|&end| record.offset >= end)
    }
}

/// After an error or an interruption, `unprinted` has the records that were polled but not printed.
/// The `unread` partitions start at their beginning, wherever that is by their first fetch.
async fn consume(
    consumer: &mut Consumer,
    unprinted: &mut Vec<ConsumerRecord>,
    printer: &mut Printer,
    until: &Until,
    mut unread: BTreeSet<TopicPartition>,
) -> Result<(), Failure> {
    let mut out = BufWriter::with_capacity(256 << 10, io::stdout().lock());
    let mut progress = Progress::new("records", until.total(consumer));
    let mut count = 0;
    while !until.is_reached(consumer, count) {
        let mut records = match consumer.poll(POLL_WAIT).await {
            Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                if !follow_beginnings(consumer, &unread).await? {
                    return Err(error.into());
                }
                continue;
            }
            polled => polled?,
        };
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            unread.remove(&TopicPartition::new(run[0].topic.clone(), run[0].partition));
        }
        // A member prints what came after the end too: it is about to be committed.
        records.retain(|record| consumer.is_member() || !until.is_past(record));
        *unprinted = records;
        count += printer.write_all(&mut out, unprinted, until.count - count).await?;
        unprinted.clear();
        progress.show(count);
    }
    Ok(())
}

/// Returns whether retention has moved the beginning of any of these partitions.
async fn follow_beginnings(
    consumer: &mut Consumer,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<bool, Error> {
    let mut has_moved = false;
    for partition in partitions {
        let before = consumer.position(partition)?;
        consumer.seek(partition, Start::Beginning).await?;
        has_moved |= consumer.position(partition)? > before;
    }
    Ok(has_moved)
}

/// What could not be printed is not committed.
async fn step_back(consumer: &mut Consumer, records: &[ConsumerRecord]) -> Result<(), Error> {
    let mut firsts = BTreeMap::new();
    for record in records.iter().filter(|_| consumer.is_member()) {
        let partition = TopicPartition::new(record.topic.clone(), record.partition);
        firsts.entry(partition).or_insert(record.offset);
    }
    for (partition, offset) in firsts {
        consumer.seek(&partition, Start::Offset(offset.unsigned_abs())).await?;
    }
    Ok(())
}

fn is_at_end(consumer: &Consumer, ends: &BTreeMap<TopicPartition, i64>) -> bool {
    let is_read = |(partition, &end): (&TopicPartition, &i64)| {
        consumer.position(partition).is_ok_and(|position| position >= end)
    };
    if consumer.is_member() {
        // Other members have the rest, or all.
        let mut mine = ends.iter().filter(|(partition, _)| consumer.is_assigned(partition));
        return consumer.has_joined() && mine.all(is_read);
    }
    ends.iter().all(is_read)
}

/// The partitions to read: all, or those that were named and exist.
async fn partitions_of(
    cluster: &Cluster,
    topic: &str,
    named: &[i32],
) -> Result<Vec<TopicPartition>, Failure> {
    let topic = suggesting(cluster, topic, cluster.topic(topic, false).await).await?;
    for &partition in named {
        if topic.partition(partition).is_none() {
            let count = topic.partitions.len();
            let reason = format!(
                "topic {} has no partition {partition}, only 0 to {}",
                topic.name,
                count.saturating_sub(1)
            );
            return Err(Failure::failed(reason));
        }
    }
    let all = topic.partitions.iter().map(|partition| partition.index);
    let wanted = all.filter(|index| named.is_empty() || named.contains(index));
    Ok(wanted.map(|index| TopicPartition::new(topic.name.clone(), index)).collect())
}

/// Where to stop in each partition: at its end as it is now, or at a place before that.
async fn ends(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    until: Option<Start>,
    isolation: cluster::Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let find = async |place| {
        let all = partitions.iter().map(|partition| (partition.clone(), place));
        consumer::resolve(cluster, &all.collect(), isolation).await
    };
    let mut ends = find(Start::End).await?;
    if let Some(place) = until {
        for (partition, offset) in find(place).await? {
            ends.entry(partition).and_modify(|end| *end = offset.min(*end));
        }
    }
    Ok(ends)
}
