//! `synod kv locks`.

use std::collections::BTreeMap;

use clap::Args;
use synod_etcd::messages::{KeyValue, RangeRequest, RangeResponse};
use synod_etcd::{KeyRange, Rpc};

use super::lease::shown_id;
use super::store::StoreArgs;
use crate::reports::{Contender, Lock};
use crate::terminal::output::{Failure, print_table};

/// Keys that are read with one request.
const PAGE_KEYS: i64 = 1000;

#[derive(Debug, Args)]
pub struct LocksArgs {
    /// List only the locks whose name starts with this prefix
    prefix: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) async fn run(args: LocksArgs) -> Result<(), Failure> {
    let range = KeyRange::prefixed(args.prefix.unwrap_or_default().as_bytes());
    // Values may be large, so only those of the locks are read.
    let mut request = RangeRequest { limit: PAGE_KEYS, keys_only: true, ..range.into() };
    let mut store = args.store.store().await?;
    let mut contenders = BTreeMap::<String, Vec<Contender>>::new();
    loop {
        let page: RangeResponse = store.read(Rpc::Range, &request).await?;
        if request.revision == 0 {
            request.revision = page.header.revision;
        }
        for KeyValue { key, lease, create_revision, .. } in
            page.kvs.iter().filter(|it| it.lease != 0)
        {
            // The holder and each waiter have a key NAME/LEASE on that lease.
            let Some(name) = key.strip_suffix(format!("/{lease:x}").as_bytes()) else { continue };
            let read =
                RangeRequest { key: key.clone(), revision: request.revision, ..Default::default() };
            let found: RangeResponse = store.read(Rpc::Range, &read).await?;
            let value = found.kvs.first().map(|it| text(&it.value)).unwrap_or_default();
            let contender = Contender { lease: shown_id(*lease), token: *create_revision, value };
            contenders.entry(text(name)).or_default().push(contender);
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
        request.key = [&last.key[..], &[0]].concat().into();
    }
    let locks = contenders.into_iter().map(|(name, mut waiters)| {
        waiters.sort_by_key(|it| it.token);
        Lock { name, holder: waiters.remove(0), waiters }
    });
    let row = |Lock { name, holder, waiters }: &Lock| {
        let Contender { lease, token, value } = holder;
        [name.clone(), lease.clone(), token.to_string(), waiters.len().to_string(), value.clone()]
    };
    args.store.admin.report(Vec::from_iter(locks), |locks| {
        let heading = ["LOCK", "LEASE", "TOKEN", "WAITERS", "VALUE"];
        print_table(heading, &Vec::from_iter(locks.iter().map(row)))
    })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
