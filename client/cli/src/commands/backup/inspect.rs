//! Lists and verifies backups, through a cluster or directly in the store.

use futures_util::future::LocalBoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use synod_client::admin::Admin;
use synod_wire::backup::{BackupCommand as Command, BackupInfo, SavedTopicInfo, Verified};

use super::args::{ListArgs, StoreArgs, VerifyArgs};
use super::send_again;
use super::show::{amount, print_list};
use crate::access::admin_args::AdminArgs;
use crate::terminal::amounts::{bytes, counted};
use crate::terminal::output::{Failure, all_well, print, print_table};
use crate::terminal::progress::Progress;

/// Serves a command from a store. Only the `synod` binary has the clients for that.
pub(super) type ReadStore =
    fn(StoreArgs, Command) -> LocalBoxFuture<'static, Result<Value, String>>;

enum Source {
    Cluster(Admin),
    Store(ReadStore, StoreArgs),
}

impl Source {
    async fn new(
        store: StoreArgs,
        args: &AdminArgs,
        read: Option<ReadStore>,
    ) -> Result<Source, Failure> {
        if store.store.is_none() && store.store_config.is_none() {
            return Ok(Source::Cluster(args.admin().await?));
        }
        let read =
            read.ok_or_else(|| Failure::usage("only the synod command reads a store directly"))?;
        Ok(Source::Store(read, store))
    }

    async fn send<T: DeserializeOwned>(&self, command: Command) -> Result<T, Failure> {
        match self {
            Source::Cluster(admin) if command == Command::ListBackups => {
                super::send(admin, command).await
            }
            Source::Cluster(admin) => send_again(admin, command).await,
            Source::Store(read, store) => {
                let response = read(store.clone(), command).await.map_err(Failure::failed)?;
                serde_json::from_value(response).map_err(Failure::failed)
            }
        }
    }
}

pub(super) async fn list(
    ListArgs { store, admin }: ListArgs,
    read: Option<ReadStore>,
) -> Result<(), Failure> {
    let source = Source::new(store, &admin, read).await?;
    let backups: Vec<BackupInfo> = source.send(Command::ListBackups).await?;
    admin.report(backups, |it| print_list(it))
}

pub(super) async fn topics(
    VerifyArgs { name, store, admin }: VerifyArgs,
    read: Option<ReadStore>,
) -> Result<(), Failure> {
    let source = Source::new(store, &admin, read).await?;
    let topics: Vec<SavedTopicInfo> =
        source.send(Command::ListBackupTopics { backup: name }).await?;
    admin.report(topics, |topics| {
        let row = |it: &SavedTopicInfo| {
            [
                it.name.clone(),
                it.partitions.to_string(),
                it.records.to_string(),
                bytes(Some(it.bytes)),
            ]
        };
        print_table(
            ["TOPIC", "PARTITIONS", "RECORDS", "SIZE"],
            &Vec::from_iter(topics.iter().map(row)),
        )
    })
}

#[derive(Default, Serialize)]
struct Verification {
    objects: u64,
    bytes: u64,
    problems: Vec<String>,
    lacks: Vec<String>,
}

pub(super) async fn verify(args: VerifyArgs, read: Option<ReadStore>) -> Result<(), Failure> {
    let VerifyArgs { name, store, admin } = args;
    let source = Source::new(store, &admin, read).await?;
    let mut progress = Progress::new("bytes", None);
    let mut all = Verification::default();
    let mut next = Some((0, 0));
    while let Some(from) = next {
        let intact_so_far = all.problems.is_empty();
        let part: Verified = source
            .send(Command::VerifyBackup { backup: name.clone(), from, intact_so_far })
            .await?;
        all.objects += part.objects;
        all.bytes += part.bytes;
        all.problems.extend(part.problems);
        all.lacks.extend(part.lacks);
        next = part.next;
        progress.show_part(all.bytes, part.total_bytes, &amount(all.bytes, part.total_bytes));
    }
    progress.clear();
    admin.show(&all, |it| it.print(&name))?;
    let corrupt = (!all.problems.is_empty()).then(|| {
        format!(
            "backup {name} has {}; later backups may share these objects, so make one with --full. \
             A restore with --skip-corrupt gives all other records",
            counted(all.problems.len(), "problem")
        )
    });
    let partial = (!all.lacks.is_empty()).then(|| format!("backup {name} is partial"));
    all_well(corrupt.into_iter().chain(partial))
}

impl Verification {
    fn print(&self, name: &str) -> Result<(), Failure> {
        if self.problems.is_empty() {
            let objects = counted(self.objects, "object");
            print(&format!("backup {name} is intact: {objects}, {}\n", bytes(Some(self.bytes))))?;
        }
        for (heading, lines) in [("PROBLEM", &self.problems), ("RECORDS NOT SAVED", &self.lacks)] {
            if !lines.is_empty() {
                print_table([heading], &Vec::from_iter(lines.iter().map(|it| [it.clone()])))?;
            }
        }
        Ok(())
    }
}
