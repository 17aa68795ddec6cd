//! `synod kv`.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use synod_etcd::messages::{
    CompactionRequest, Compare, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, Done,
    Empty, Event, KeyValue, PutRequest, Quota, QuotaRequest, QuotaResponse, RangeRequest,
    RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use synod_etcd::{Error, KeyRange, Rpc};
use synod_wire::security::Escaped;
use synod_wire::size::parse_size;

use super::connection::Responses;
use super::lease::{parse_id, shown_id};
use super::locks::{self, LocksArgs};
use super::snapshot::{self, SnapshotCommand};
use super::store::{Store, StoreArgs};
use crate::reports::{KeyEntry, KeyListing};
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, escaped_json, print, print_table};
use crate::terminal::prompt::{self, Confirmable};
use crate::terminal::{embedded, stop};

/// Bytes of standard input that are read for a value: more than any broker takes.
const VALUE_SIZE: u64 = 2 << 20;

/// What `synod kv` does.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum KvCommand {
    /// Print the value of a key, or all keys and values with a prefix
    Get(GetArgs),
    /// Set the value of a key
    Put(PutArgs),
    /// Delete a key, or all keys with a prefix
    Delete(Confirmable<Keys>),
    /// Print each change to a key, or to the keys with a prefix
    Watch(WatchArgs),
    /// List locks and elections with their holders and waiters
    Locks(LocksArgs),
    /// Discard the history before a revision
    Compact(CompactArgs),
    /// List the storage quotas of key prefixes, or set one
    Quota(QuotaArgs),
    /// Save the store to a file, or restore it from one
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
}

#[derive(Debug, Args)]
pub struct Keys {
    /// Key, or key prefix with --prefix
    key: OsString,
    /// Select all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, Args)]
pub struct GetArgs {
    /// Read at this revision
    #[arg(long, value_name = "N", value_parser = 1..)]
    revision: Option<i64>,
    /// Return at most this many keys
    #[arg(long, value_name = "N", value_parser = 1..)]
    limit: Option<i64>,
    /// Print only the keys
    #[arg(long, requires = "prefix")]
    keys_only: bool,
    #[command(flatten)]
    keys: Keys,
}

#[derive(Debug, Args)]
pub struct PutArgs {
    /// Key to set
    key: OsString,
    /// Value [default: standard input]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Attach the key to this lease, so that it is deleted when the lease ends
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    lease: Option<i64>,
    /// Write only if the key was last modified at this revision; 0: only if it does not exist
    #[arg(long, value_name = "N", value_parser = 0..)]
    if_revision: Option<i64>,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, Args)]
pub struct WatchArgs {
    /// Start at this revision [default: the next revision]
    #[arg(long, value_name = "N", value_parser = 1..)]
    revision: Option<i64>,
    /// Exit after this many changes
    #[arg(short, long, value_name = "N", value_parser = 1..)]
    count: Option<i64>,
    #[command(flatten)]
    keys: Keys,
}

#[derive(Debug, Args)]
pub struct CompactArgs {
    /// Oldest revision to keep
    #[arg(value_parser = 1..)]
    revision: i64,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, Args)]
pub struct QuotaArgs {
    /// Key prefix to set the quota for
    #[arg(requires = "size")]
    prefix: Option<OsString>,
    /// Maximum size of the keys with the prefix, such as 64MiB; 0 removes the quota
    #[arg(value_parser = parse_size)]
    size: Option<u64>,
    #[command(flatten)]
    store: StoreArgs,
}

impl Keys {
    fn range(&self) -> KeyRange {
        let key = raw(&self.key);
        if self.prefix { KeyRange::prefixed(&key) } else { KeyRange { key, end: Bytes::new() } }
    }
}

pub(crate) async fn run(command: KvCommand) -> Result<(), Failure> {
    match command {
        KvCommand::Get(args) => get(args).await,
        KvCommand::Put(args) => put(args).await,
        KvCommand::Delete(keys) => delete(keys).await,
        KvCommand::Watch(args) => tokio::select! {
            watched = watch(args) => watched,
            () = stop::asked() => Ok(()),
        },
        KvCommand::Compact(CompactArgs { revision, yes, store }) => {
            let consequence = format!("This discards the history before revision {revision}.");
            prompt::confirm_on_terminal(yes, &consequence)?;
            let request = CompactionRequest { revision };
            store.store().await?.write::<Done>(Rpc::Compact, &request).await?;
            store.admin.show(&json!({"compacted": revision}), |_| {
                print(&format!("compacted {revision}\n"))
            })
        }
        KvCommand::Locks(args) => locks::run(args).await,
        KvCommand::Quota(args) => quota(args).await,
        KvCommand::Snapshot(command) => snapshot::run(command).await,
    }
}

async fn get(GetArgs { revision, limit, keys_only, keys }: GetArgs) -> Result<(), Failure> {
    let (revision, limit) = (revision.unwrap_or(0), limit.unwrap_or(0));
    let request = RangeRequest { revision, limit, keys_only, ..keys.range().into() };
    let RangeResponse { header, kvs, count, .. } =
        keys.store.store().await?.read(Rpc::Range, &request).await?;
    if kvs.is_empty() && !keys.prefix {
        return Err(Failure::failed(format!("there is no key {}", keys.key.display())));
    }
    let entries = kvs.iter().map(entry).collect();
    let listing = KeyListing { count, keys: entries, revision: header.revision };
    keys.store.admin.report(listing, |_| {
        kvs.iter().try_for_each(|KeyValue { key, value, .. }| match (keys.prefix, keys_only) {
            (false, _) => print_value(value),
            (true, true) => print(&format!("{}\n", text(key))),
            (true, false) => print(&format!("{}\t{}\n", text(key), text(value))),
        })
    })
}

async fn put(args: PutArgs) -> Result<(), Failure> {
    let (key, value) = (raw(&args.key), args.value.as_ref().map_or_else(input, |it| Ok(raw(it)))?);
    let compare = Vec::from_iter(args.if_revision.map(|mod_revision| Compare {
        key: key.clone(),
        target: CompareTarget::Mod,
        mod_revision,
        ..Compare::default()
    }));
    let put = PutRequest { key, value, lease: args.lease.unwrap_or(0), ..PutRequest::default() };
    let request = TxnRequest { compare, success: vec![put.into()], failure: Vec::new() };
    let response: TxnResponse = args.store.store().await?.write(Rpc::Txn, &request).await?;
    if !response.succeeded {
        return Err(Failure::failed(format!(
            "{} is at a different revision; the value was not written",
            args.key.display()
        )));
    }
    let revision = response.header.revision;
    args.store
        .admin
        .show(&json!({"revision": revision}), |_| print(&format!("revision {revision}\n")))
}

async fn delete(Confirmable { yes, args: keys }: Confirmable<Keys>) -> Result<(), Failure> {
    let selection = if keys.prefix { "all keys that start with" } else { "the key" };
    let consequence = format!("This deletes {selection} '{}'.", keys.key.display());
    prompt::confirm_on_terminal(yes, &consequence)?;
    let KeyRange { key, end: range_end } = keys.range();
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    let DeleteRangeResponse { header, deleted, .. } =
        keys.store.store().await?.write(Rpc::DeleteRange, &request).await?;
    let result = json!({"revision": header.revision, "deleted": deleted});
    keys.store.admin.show(&result, |_| print(&format!("deleted {deleted}\n")))
}

/// Goes on with another broker where it was, for as long as it takes.
async fn watch(WatchArgs { revision, count, keys }: WatchArgs) -> Result<(), Failure> {
    let mut store = keys.store.store().await?;
    let now = store.read::<Done>(Rpc::Status, &Empty {}).await?.header.revision;
    let (KeyRange { key, end: range_end }, start_revision) =
        (keys.range(), revision.unwrap_or(now + 1));
    let mut request = WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify: true,
        ..Default::default()
    };
    let (mut stream, mut left) = (None, count.unwrap_or(i64::MAX));
    loop {
        let response = next_of_watch(&mut store, &mut stream, &request).await?;
        if response.canceled {
            return Err(Failure::failed(match response.compact_revision {
                0 => response.cancel_reason.into_owned(),
                revision => format!("the history before revision {revision} is compacted"),
            }));
        }
        for Event { kv, .. } in &response.events {
            print_change(kv, keys.store.admin.json)?;
            left -= 1;
            if left == 0 {
                return Ok(());
            }
        }
        if !response.created {
            let last = response.events.last().map(|event| event.kv.mod_revision);
            request.start_revision = last.unwrap_or(response.header.revision) + 1;
        }
    }
}

async fn next_of_watch(
    store: &mut Store,
    stream: &mut Option<Responses>,
    request: &WatchCreateRequest,
) -> Result<WatchResponse, Error> {
    loop {
        let open = match stream.take() {
            Some(open) => Ok(open),
            None => store.call(Rpc::Watch, &WatchRequest::Create(request.clone())).await,
        };
        match async { stream.insert(open?).next().await }.await {
            Ok(response) => return Ok(response),
            Err(error) => store.fail_over(error).await?,
        }
        *stream = None;
    }
}

async fn quota(args: QuotaArgs) -> Result<(), Failure> {
    let mut store = args.store.store().await?;
    if let Some((prefix, limit)) = args.prefix.zip(args.size) {
        let set = Some(Quota { prefix: raw(&prefix), limit, used: 0 });
        store.write::<Done>(Rpc::Quota, &QuotaRequest { set }).await?;
    }
    let QuotaResponse { quotas, .. } = store.read(Rpc::Quota, &QuotaRequest::default()).await?;
    let prefix = |it: &Quota| String::from_utf8_lossy(&it.prefix).into_owned();
    let all =
        quotas.iter().map(|it| json!({"prefix": prefix(it), "used": it.used, "limit": it.limit}));
    let rows = quotas.iter().map(|it| [prefix(it), bytes(Some(it.used)), bytes(Some(it.limit))]);
    args.store.admin.show(&Value::from_iter(all), |_| {
        print_table(["PREFIX", "USED", "LIMIT"], &Vec::from_iter(rows))
    })
}

/// A program gets the bytes as they are, and a terminal nothing that steers it.
fn print_value(value: &[u8]) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return value.split(|it| *it == b'\n').try_for_each(|line| print(&(text(line) + "\n")));
    }
    io::stdout().write_all(value)?;
    print("\n")
}

fn print_change(version: &KeyValue, is_json: bool) -> Result<(), Failure> {
    let kind = if version.is_deletion() { "delete" } else { "put" };
    if is_json {
        let mut change = json!(entry(version));
        change["type"] = kind.into();
        return print(&escaped_json(&format!("{change}\n")));
    }
    let KeyValue { mod_revision, key, value, .. } = version;
    print(&format!("{mod_revision}\t{kind}\t{}\t{}\n", text(key), text(value)))
}

fn entry(version: &KeyValue) -> KeyEntry {
    let text_or_base64 = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64_STANDARD.encode(bytes))),
    };
    let (key, key_base64) = text_or_base64(&version.key);
    let (value, value_base64) = text_or_base64(&version.value);
    KeyEntry {
        create_revision: version.create_revision,
        key,
        key_base64,
        lease: (version.lease != 0).then(|| shown_id(version.lease)),
        mod_revision: version.mod_revision,
        value,
        value_base64,
        version: version.version,
    }
}

fn input() -> Result<Bytes, Failure> {
    let read = embedded::read_input(VALUE_SIZE);
    match read.map_err(|error| Failure::failed(format!("cannot read the value: {error}")))? {
        value if value.len() as u64 == VALUE_SIZE => Err(Error::REQUEST_TOO_LARGE.into()),
        value => Ok(value.into()),
    }
}

fn raw(argument: &OsString) -> Bytes {
    Bytes::copy_from_slice(argument.as_encoded_bytes())
}

fn text(bytes: &[u8]) -> String {
    Escaped(&String::from_utf8_lossy(bytes)).to_string()
}
