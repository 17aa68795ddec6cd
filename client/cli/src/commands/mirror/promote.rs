//! `synod mirror promote` and `synod mirror failover`.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use synod_client::admin::Admin;
use synod_wire::mirror::{MirrorOperation, MirrorState, MirrorStatus};

use super::status::{find, is_scanned, print_notes, problems, wait};
use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, complain, print, print_table, shown};
use crate::terminal::prompt::confirm;

/// The options of `synod mirror promote` and `synod mirror failover`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Name of the mirror
    name: String,
    /// Topics that share transactions or applications [default: all]
    topics: Vec<String>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(short, long)]
    yes: bool,
    /// Show progress until the topics are writable, for at most SECONDS (one day if omitted). The
    /// operation continues if the command is interrupted
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "86400", value_parser = parse_timeout)]
    wait: Option<Duration>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl PromoteArgs {
    /// Connects, and asks for the confirmation of a text about the topics that are not promoted.
    async fn start(
        &mut self,
        operation: fn(Vec<String>) -> MirrorOperation,
        consequence: impl FnOnce(String, &MirrorStatus) -> String,
    ) -> Result<Admin, Failure> {
        let admin = self.admin.admin().await?;
        // In `--wait 60`, the parser takes the time for a topic.
        if self.wait == Some(Duration::from_secs(86_400)) {
            let known = find(&admin, &self.name, &[]).await?.topics;
            let time = |it: &String| {
                parse_timeout(it).ok().filter(|_| known.iter().all(|topic| topic.name != *it))
            };
            if let Some(at) = self.topics.iter().position(|it| time(it).is_some()) {
                self.wait = time(&self.topics.remove(at));
            }
        }
        let mirror = find(&admin, &self.name, &self.topics).await?;
        let count = mirror.topics.iter().filter(|it| it.state != MirrorState::Promoted).count();
        confirm(self.yes, &consequence(counted(count, "topic"), &mirror))?;
        admin.change_mirror(&self.name, operation(self.topics.clone())).await?;
        Ok(admin)
    }

    fn is_done(&self, mirror: &MirrorStatus) -> bool {
        mirror.topics.iter().all(|it| it.state == MirrorState::Promoted)
            && (mirror.state == MirrorState::Promoted || !self.topics.is_empty())
    }

    async fn finish(
        &self,
        admin: &Admin,
        limit: Option<Duration>,
        can_report: fn(&MirrorStatus) -> bool,
        report: fn(&MirrorStatus) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (name, topics) = (self.name.as_str(), self.topics.as_slice());
        let (mirror, outcome) = match limit {
            Some(limit) => {
                wait(admin, (name, topics), limit, |it, _| self.is_done(it) && can_report(it))
                    .await?
            }
            None => (find(admin, name, topics).await?, Ok(())),
        };
        self.admin.show(&mirror, |mirror| match self.is_done(mirror) {
            true => report(mirror),
            false if outcome.is_err() => print_notes(mirror),
            false => print(&format!("the promotion has begun; see synod mirror status {name}\n")),
        })?;
        outcome
    }
}

pub(super) async fn promote(mut args: PromoteArgs) -> Result<(), Failure> {
    let consequence = |topics, _: &MirrorStatus| {
        format!(
            "This ends the copying of {topics} once the source's producers, queue workers and \
             schedules have stopped."
        )
    };
    let admin = args.start(MirrorOperation::Promote, consequence).await?;
    let report = |mirror: &MirrorStatus| {
        let topics = counted(mirror.topics.len(), "topic");
        print(&format!("promoted {topics}; restart their clients on this cluster\n"))?;
        print_notes(mirror)
    };
    args.finish(&admin, args.wait, is_scanned, report).await
}

/// It always waits, because what was lost is known only at the end.
pub(super) async fn fail_over(mut args: PromoteArgs) -> Result<(), Failure> {
    let consequence = |topics, mirror: &MirrorStatus| {
        // The counts do not cover a topic that was never copied, or a source that has diverged.
        problems(mirror).take(100).for_each(|it| complain(&format!("warning: {it}")));
        if mirror.paused {
            complain("warning: the mirror is paused; resume it first if its source still responds");
        }
        format!(
            "This ends the copying of {topics} now, and aborts their open transactions. They will \
             lack {} that the source is known to have, and all that it has got since its last \
             response.",
            counted(mirror.lag.records, "offset")
        )
    };
    let admin = args.start(MirrorOperation::Failover, consequence).await?;
    args.finish(&admin, args.wait.or(Some(Duration::from_secs(50))), |_| true, print_losses).await
}

fn print_losses(mirror: &MirrorStatus) -> Result<(), Failure> {
    let (mut rows, mut aborted) = (Vec::new(), String::new());
    for topic in &mirror.topics {
        let all = topic.partitions.iter();
        let missing = all.clone().map(|it| Some(it.source_end?.saturating_sub(it.end?)));
        let synced = all.clone().map(|it| it.synced_ms).min().flatten();
        let synced = synced.and_then(|ms| Timestamp::from_millisecond(ms).ok());
        rows.push([
            topic.name.clone(),
            shown(missing.sum::<Option<u64>>()),
            shown(synced.map(|it| format!("{it:.3}"))),
            all.clone().map(|it| it.aborted_count).sum::<u64>().to_string(),
        ]);
        for (index, partition) in all.enumerate() {
            aborted.extend(partition.aborted.iter().map(|(producer, offset)| {
                let name = &topic.name;
                format!("{name}-{index}: aborted producer {producer}'s transaction from offset {offset}\n")
            }));
        }
    }
    print(&format!("failed over {}\n", counted(mirror.topics.len(), "topic")))?;
    print_table(["TOPIC", "KNOWN-MISSING", "COMPLETE-UNTIL", "ABORTED"], &rows)?;
    print(&aborted)?;
    print("Records that the source got after COMPLETE-UNTIL may be missing too.\n")?;
    if !aborted.is_empty() {
        print("An aborted transaction may have been committed in other partitions.\n")?;
    }
    Ok(())
}
