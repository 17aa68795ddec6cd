//! `synod queue dead`

use std::cmp::Reverse;

use clap::Args;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{ConsumerRecord, Start};
use synod_wire::security::Escaped;

use super::decode::DecodeOption;
use super::filter::LetterFilter;
use super::letter::{header, origin, reason};
use super::pending::PendingLetters;
use super::topics;
use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::inspection::reading::{POLL_TIMEOUT, consumer};
use crate::reports::{DeadLetter, DeadLetters, JobPosition, QueueJob};
use crate::terminal::cells::{excerpt, summary, time_text};
use crate::terminal::output::{Failure, print, print_table, shown};
use crate::terminal::progress::Progress;

/// Arguments of `queue dead`.
#[derive(Debug, Args)]
#[command(after_help = "\
It lists the dead letters that are neither retried nor discarded, the newest
first. `queue retry` and `queue discard` take their positions, and `queue
redrive` and `queue discard` the same filters. --json prints whole records.

Example:
  synod queue dead mail --reason timeout --since -1h")]
pub struct DeadArgs {
    /// Id of the share group
    #[arg(add = complete::groups())]
    group: String,
    #[command(flatten)]
    filter: LetterFilter,
    /// Show at most this many dead letters; all are counted
    #[arg(short, long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u16).range(0..=1000))]
    count: u16,
    /// Read only this dead-letter topic [default: the queue's current and former ones]
    #[arg(long, value_name = "TOPIC", add = complete::topics())]
    from: Option<String>,
    #[command(flatten)]
    decode: DecodeOption,
    #[command(flatten)]
    admin: AdminArgs,
}

struct Search<'a> {
    args: &'a DeadArgs,
    count: u64,
    newest: Vec<ConsumerRecord>,
    progress: Progress,
}

pub(super) async fn run(args: DeadArgs) -> Result<(), Failure> {
    let (admin, group) = (args.admin.admin().await?, &args.group);
    let topics = match &args.from {
        Some(topic) => vec![topic.clone()],
        None => PendingLetters::topics(&admin, group).await?,
    };
    if topics.is_empty() {
        topics::of(&admin, group).await?;
    }
    let progress = Progress::new_if(true, "dead letters", None);
    let mut search = Search { args: &args, count: 0, newest: Vec::new(), progress };
    for topic in &topics {
        for (index, pending) in PendingLetters::load(&admin, group, topic).await? {
            search.read(&admin, &TopicPartition::new(&**topic, index), &pending).await?;
        }
    }
    let Search { count, mut newest, progress, .. } = search;
    drop(progress);
    args.decode.apply(&admin, newest.iter_mut()).await?;
    let letters = newest.into_iter().map(|record| describe(record, group)).collect();
    args.admin.report(DeadLetters { topics, count, letters }, print_letters)
}

impl Search<'_> {
    async fn read(
        &mut self,
        admin: &Admin,
        at: &TopicPartition,
        pending: &PendingLetters,
    ) -> Result<(), Failure> {
        let DeadArgs { group, filter, count, .. } = self.args;
        let start = Start::Offset(pending.first().unsigned_abs());
        let mut consumer = consumer(admin, at, start, Isolation::ReadCommitted).await?;
        while consumer.position(at)? < pending.end {
            let mut letters = consumer.poll(POLL_TIMEOUT).await?;
            letters.retain(|letter| {
                letter.offset < pending.end
                    && origin(letter, group).is_some()
                    && pending.contains(letter)
                    && filter.matches(letter)
            });
            self.count += letters.len() as u64;
            self.newest.append(&mut letters);
            self.newest.sort_by_key(|letter| Reverse((letter.timestamp, letter.offset)));
            self.newest.truncate(usize::from(*count));
            self.progress.show(self.count);
        }
        Ok(())
    }
}

fn describe(record: ConsumerRecord, group: &str) -> DeadLetter {
    DeadLetter {
        reason: reason(&record).map(Into::into),
        delivery_count: header(&record, "delivery.count").and_then(|count| count.parse().ok()),
        origin: origin(&record, group).map(|(at, offset)| JobPosition {
            topic: at.topic.to_string(),
            partition: at.partition,
            offset,
        }),
        record: QueueJob(record),
    }
}

fn print_letters(DeadLetters { topics, count, letters }: &DeadLetters) -> Result<(), Failure> {
    if topics.is_empty() {
        return print("the queue has no dead-letter topic, so it keeps no dead letters\n");
    }
    let row = |letter @ DeadLetter { record: QueueJob(record), .. }: &DeadLetter| {
        [
            record.topic.to_string(),
            format!("{}:{}", record.partition, record.offset),
            shown(time_text(record.timestamp)),
            shown(letter.delivery_count),
            shown(record.key.as_deref().map(excerpt)),
            shown(record.value.as_deref().map(excerpt)),
            shown(letter.reason.as_deref().and_then(summary)),
        ]
    };
    let rows = Vec::from_iter(letters.iter().map(row));
    if !rows.is_empty() {
        print_table(["TOPIC", "POSITION", "DIED", "DELIVERIES", "KEY", "VALUE", "REASON"], &rows)?;
    }
    print(&format!("{} of {count} dead letters in {}\n", rows.len(), Escaped(&topics.join(", "))))
}
