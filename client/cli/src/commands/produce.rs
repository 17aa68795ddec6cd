//! `synod produce`

use std::collections::VecDeque;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use futures_util::FutureExt;
use futures_util::stream::{BoxStream, StreamExt};
use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::producer::{Acks, Delivery, Producer, ProducerConfig, Receipt};
use synod_wire::schedule::SCHEDULE_ID;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::access::Access;
use crate::access::connect::Connect;
use crate::arguments::complete;
use crate::arguments::schedule::ScheduleArgs;
use crate::arguments::topic_names::{suggestion, warn_if_mistyped};
use crate::records::ImportCheck;
use crate::records::format::unescape;
use crate::records::input::{Cut, Input, MAX_RECORD_SIZE};
use crate::records::json::{self, Given};
use crate::records::shape::{Form, Shape, Shaped, parse_header};
use crate::registry::{EncodeOptions, Encoding};
use crate::terminal::output::Failure;
use crate::terminal::progress::Progress;
use crate::terminal::stop;

/// Deliveries waited for at most; beyond it reading pauses.
const MAX_UNSETTLED: usize = 100_000;

/// Arguments of `produce`.
#[derive(Debug, Args)]
pub struct ProduceArgs {
    /// Topic to produce to
    #[arg(required_unless_present = "topic_option", add = complete::topics())]
    pub topic: Option<String>,
    /// Topic to produce to, in kcat's syntax
    #[arg(
        short = 't',
        long = "topic",
        value_name = "TOPIC",
        hide = true,
        conflicts_with = "topic"
    )]
    pub topic_option: Option<String>,
    /// Read this file instead of standard input. Text may be UTF-8, or UTF-16 with a byte order
    /// mark
    #[arg(short = 'l', long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Key for every record
    #[arg(short, long, value_name = "KEY", conflicts_with = "key_delimiter")]
    pub key: Option<String>,
    /// Split each line into key and value at this delimiter; \t and \xNN are supported
    #[arg(short = 'K', long, value_name = "DELIMITER")]
    pub key_delimiter: Option<String>,
    /// Split records at this delimiter and keep all other bytes unchanged [default: one record per
    /// line, ending in LF or CRLF]
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = LINE_END, hide_default_value = true)]
    pub delimiter: String,
    /// Add this header to every record; may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    pub header: Vec<String>,
    /// Partition to produce to [default: chosen by key]
    #[arg(
        short,
        long,
        value_name = "N",
        allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(-1..)
    )]
    pub partition: Option<i32>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    pub compression: String,
    /// Acknowledgements required for each write: all, 1 or 0
    #[arg(long, value_name = "ACKS", default_value = "all", allow_negative_numbers = true,
        value_parser = ["all", "-1", "1", "0"])]
    pub acks: String,
    /// Send an empty value as null, and with -K an empty key too
    #[arg(short = 'Z', long)]
    pub null: bool,
    /// Stop after this many records
    #[arg(short = 'c', long, value_name = "N")]
    pub count: Option<u64>,
    /// Print each record's partition and offset as one JSON object per line. Input in the format of
    /// consume --json is read as records, with keys, headers, timestamps and (without -p)
    /// partitions
    #[arg(short = 'J', long)]
    pub json: bool,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub schedule: ScheduleArgs,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub schemas: EncodeOptions,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub access: Access,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub connect: Connect,
}

pub(crate) async fn run(args: ProduceArgs) -> Result<(), Failure> {
    let mut shape = shape(&args)?;
    let cut = cut(&args)?;
    let config = producer_config(&args)?;
    let input = Input::open(args.file.as_deref())?;
    let cluster = args.access.cluster(&args.connect).await?;
    let topic = args.topic.as_deref().or(args.topic_option.as_deref()).unwrap_or_default();
    warn_if_mistyped(&cluster, topic).await;
    shape.topic = args.schedule.topic(&cluster, topic).await?.into();
    shape.encoding = Encoding::new(Admin::new(cluster.clone()), topic, &args.schemas)
        .await
        .map_err(Failure::Failed)?;
    let (producer, _running) = start_producer(cluster.clone(), config).await?;
    if args.schedule.cancel {
        let (receipt, matched) = producer
            .write_scheduled(shape.build(shape.encoded(Given::default()).map_err(Failure::Failed)?))
            .await?;
        args.schedule.report(matched);
        return Ok(Sent { matched, ..Sent::new(args.json) }.tell(&receipt)?);
    }
    let in_bytes = input.size.filter(|_| args.count.is_none());
    let progress = progress(&args, in_bytes);
    let pieces = input
        .read(cut)
        .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
    let mut sent = Sent::new(args.json);
    let check = ImportCheck::new(cluster.clone(), shape.topic.clone());
    let has_schedule_id = shape.headers.iter().any(|(name, _)| name == SCHEDULE_ID);
    let groups = shape.convert(pieces).boxed();
    let mut source = Source { groups, progress, in_bytes: in_bytes.is_some() };
    let limit = args.count.unwrap_or(u64::MAX);
    let is_interrupted = tokio::select! {
        biased;
        () = stop::asked() => true,
        ended = send(&producer, &check, &mut source, limit, has_schedule_id, &mut sent) => {
            ended.map(|()| false)?
        }
    };
    let interrupted =
        |count, more| Failure::failed(format!("interrupted: {count} records were written{more}"));
    tokio::select! {
        settled = sent.settle_all() => settled?,
        () = stop::asked() => return Err(interrupted(sent.written, ", possibly more")),
    }
    producer.close().await;
    drop(source);
    if args.schedule.schedule_id.is_some() && sent.written > 0 {
        args.schedule.report(sent.matched);
    }
    match sent.failure(&place(&args)) {
        Some(mut reason) => {
            reason.extend(suggestion(&cluster, topic).await.map(|it| format!("; {it}")));
            Err(Failure::Failed(reason))
        }
        // Who types ends the input like that.
        None if is_interrupted && !is_typed(&args) => Err(interrupted(sent.written, "")),
        None => Ok(()),
    }
}

/// The producer compresses and sends on a thread of its own, which ends with the guard.
async fn start_producer(
    cluster: Cluster,
    config: ProducerConfig,
) -> Result<(Producer, DropGuard), Failure> {
    let (sender, started) = oneshot::channel();
    let stop = CancellationToken::new();
    let guard = stop.clone().drop_guard();
    let run = move || -> io::Result<()> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            if sender.send(Producer::new(cluster, config)).is_ok() {
                stop.cancelled().await;
            }
        });
        Ok(())
    };
    let failed = |reason| Failure::failed(format!("cannot start a thread: {reason}"));
    let thread = std::thread::Builder::new().name("producer".into()).spawn(run).map_err(failed)?;
    match started.await {
        Ok(producer) => Ok((producer?, guard)),
        Err(_) => Err(failed(
            thread.join().ok().and_then(Result::err).unwrap_or(io::ErrorKind::Other.into()),
        )),
    }
}

/// What is read, and how far it has come.
struct Source {
    groups: BoxStream<'static, Vec<Shaped>>,
    progress: Progress,
    /// Whether progress is counted in bytes and not in records.
    in_bytes: bool,
}

/// Sends one record after the other until the input ends or something fails. If it is cancelled,
/// the records that it has sent are still delivered.
async fn send(
    producer: &Producer,
    check: &ImportCheck,
    source: &mut Source,
    limit: u64,
    has_schedule_id: bool,
    sent: &mut Sent,
) -> Result<(), Failure> {
    let (mut number, mut size) = (0, 0);
    let mut group = Vec::new().into_iter();
    while number < limit && sent.failed.is_none() {
        let Some((record, piece_size)) = group.next() else {
            source.progress.show(if source.in_bytes { size } else { number });
            // Lets a signal be noticed while the input is always ready.
            tokio::task::yield_now().await;
            tokio::select! {
                biased;
                settled = sent.settle_some() => settled?,
                next = source.groups.next(), if sent.deliveries.len() < MAX_UNSETTLED => {
                    let Some(next) = next else { break };
                    group = next.into_iter();
                }
            }
            continue;
        };
        number += 1;
        size += piece_size;
        let taken = match record {
            Ok(Some(mut record)) => {
                let rejection = check.rejection(&record).await;
                if let Some(reason) = rejection.unwrap_or_else(|error| Some(error.to_string())) {
                    sent.fail(number, reason);
                    break;
                }
                if has_schedule_id {
                    sent.settle_all().await?;
                    sent.matched = producer.route_scheduled(&mut record).await?;
                }
                producer.send(record).await.map_err(|error| error.to_string())
            }
            Ok(None) => continue,
            Err(reason) => Err(reason),
        };
        match taken {
            Ok(delivery) => sent.deliveries.push_back((number, delivery)),
            Err(reason) => sent.fail(number, reason),
        }
    }
    Ok(())
}

/// Counts records, or bytes where it is known how many there are.
fn progress(args: &ProduceArgs, size: Option<u64>) -> Progress {
    let (what, total) = match size {
        Some(size) => ("bytes", Some(size)),
        None => ("records", args.count),
    };
    // Nothing may stand between the lines of a person who types, or of the output.
    let is_apart = !(args.json && io::stdout().is_terminal());
    Progress::new_if(is_apart && !is_typed(args), what, total)
}

fn is_typed(args: &ProduceArgs) -> bool {
    args.file.is_none() && io::stdin().is_terminal()
}

/// The delimiter of lines of text: the character itself, not the escape that people type.
const LINE_END: &str = "\n";

/// How a message names a record of the input, before its number.
fn place(args: &ProduceArgs) -> String {
    let unit = if args.delimiter != LINE_END { "record" } else { "line" };
    match &args.file {
        Some(path) => format!("{}, {unit}", path.display()),
        None => unit.into(),
    }
}

/// Records on their way, in order, and what became of those before.
struct Sent {
    /// Each with its number in the input, from 1.
    deliveries: VecDeque<(u64, Delivery)>,
    written: u64,
    /// Whether the schedule id of the latest record was pending.
    matched: Option<bool>,
    /// The first record that is not written, and why.
    failed: Option<(u64, String)>,
    /// Where it is told what became of them, if it is.
    told: Option<BufWriter<Stdout>>,
}

impl Sent {
    fn new(is_told: bool) -> Self {
        let told = is_told.then(|| BufWriter::new(io::stdout()));
        Self { deliveries: VecDeque::new(), written: 0, matched: None, failed: None, told }
    }

    async fn settle_all(&mut self) -> Result<(), Failure> {
        while !self.deliveries.is_empty() {
            self.settle_one().await?;
        }
        Ok(())
    }

    /// Waits for the oldest one, and also settles the following ones that are done.
    async fn settle_some(&mut self) -> Result<(), Failure> {
        self.settle_one().await?;
        while let Some(settled) = self.settle_one().now_or_never() {
            settled?;
        }
        Ok(())
    }

    /// Waits for the oldest one; for ever if there is none.
    async fn settle_one(&mut self) -> Result<(), Failure> {
        let Some((number, oldest)) = self.deliveries.front_mut() else {
            return std::future::pending().await;
        };
        let (number, result) = (*number, oldest.await);
        self.deliveries.pop_front();
        match result {
            Ok(receipt) => {
                self.written += 1;
                self.tell(&receipt)?;
            }
            Err(error) => self.fail(number, error.to_string()),
        }
        Ok(())
    }

    fn tell(&mut self, receipt: &Receipt) -> io::Result<()> {
        let Some(out) = &mut self.told else { return Ok(()) };
        let mut told = json::write_receipt(out, receipt, self.matched);
        // Whoever reads along is not kept waiting.
        if told.is_ok() && self.deliveries.is_empty() {
            told = out.flush();
        }
        match told {
            // Nobody wants to know any more; the records are still to be written.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.told = None;
                Ok(())
            }
            told => told,
        }
    }

    fn fail(&mut self, number: u64, reason: String) {
        if self.failed.as_ref().is_none_or(|(first, _)| number < *first) {
            self.failed = Some((number, reason));
        }
    }

    /// Why not all is written, and from where to go on.
    fn failure(&self, place: &str) -> Option<String> {
        let (number, reason) = self.failed.as_ref()?;
        let before = number - 1;
        let behind = match self.written.saturating_sub(before) {
            0 => String::new(),
            count => format!(", as were {count} after it"),
        };
        Some(format!("{place} {number}: {reason}; the {before} before it were written{behind}"))
    }
}

/// How the input is cut into records.
fn cut(args: &ProduceArgs) -> Result<Cut, Failure> {
    if args.delimiter == LINE_END {
        return Ok(Cut::Line);
    }
    match unescape(&args.delimiter).map_err(Failure::usage)? {
        delimiter if delimiter.is_empty() => Err(Failure::usage("the delimiter must not be empty")),
        delimiter => Ok(Cut::At(delimiter)),
    }
}

fn producer_config(args: &ProduceArgs) -> Result<ProducerConfig, Failure> {
    let acks = match args.acks.as_str() {
        "1" => Acks::Leader,
        "0" => Acks::None,
        _ => Acks::All,
    };
    Ok(ProducerConfig::default()
        .acks(acks)
        .compression(args.compression.parse().map_err(Failure::usage)?)
        .max_request_size(MAX_RECORD_SIZE + 1024)
        .wait_for_quota(true)
        .delivery_timeout(args.connect.timeout))
}

fn shape(args: &ProduceArgs) -> Result<Shape, Failure> {
    let topic = args.topic.as_deref().or(args.topic_option.as_deref());
    let key_delimiter = args.key_delimiter.as_deref().map(unescape).transpose();
    let key_delimiter = key_delimiter.map_err(Failure::usage)?;
    if key_delimiter.as_ref().is_some_and(Vec::is_empty) {
        return Err(Failure::usage("the key delimiter must not be empty"));
    }
    let may_be_json = args.json && args.delimiter == LINE_END && key_delimiter.is_none();
    Ok(Shape {
        form: (!may_be_json).then_some(Form::Plain),
        topic: topic.unwrap_or_default().into(),
        partition: args.partition,
        key: args.key.clone().map(Bytes::from),
        key_delimiter,
        headers: args
            .header
            .iter()
            .map(|it| parse_header(it))
            .chain(args.schedule.headers())
            .collect(),
        empty_is_null: args.null,
        encoding: Encoding::default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_reports_the_line_to_resume_from() {
        let mut sent = Sent::new(false);
        assert_eq!(sent.failure("line"), None);
        sent.fail(9, "later".into());
        sent.fail(8, "first".into());
        sent.fail(10, "last".into());
        sent.written = 7;
        let expected = "f.txt, line 8: first; the 7 before it were written";
        assert_eq!(sent.failure("f.txt, line").unwrap(), expected);
        sent.written = 9;
        assert_eq!(sent.failure("f.txt, line").unwrap(), format!("{expected}, as were 2 after it"));
    }
}
