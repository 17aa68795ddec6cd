//! Clients that compete for a lock and write to the topic that it fences. They stall at critical
//! moments, lose their leases, and keep writing.

use bytes::Bytes;
use synod_etcd::messages::{
    Done, LeaderKey, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseResponse, LeaseRevokeRequest,
    RangeResponse, TxnResponse,
};

use super::client::{Client, Sent};
use super::{FENCED_KEY, LOCK};
use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, Violation, demand};
use crate::invariants::s24_keys::{Fact, LEASES};
use synod_cluster::state_log::batches::encode;
use synod_cluster::state_log::{EncodedRecord, Proposal};
use synod_kv::limits::MIN_TTL;
use synod_kv::lock::{self, LockStatus};
use synod_replica::partition::AppendItem;
use synod_replica::partition::fence::{Claim, Fence};

/// How long a lease lasts at least. Brokers count whole milliseconds.
const TTL: Micros = MIN_TTL as Micros * SECOND - MS;

struct Lease<'a> {
    client: &'a Client,
    id: i64,
    /// It may not end before this.
    safe_until: Micros,
}

pub(super) async fn contend(client: Client) -> Checked {
    while client.rest(100).await {
        let mut lease =
            Lease { client: &client, id: client.unique(), safe_until: client.now() + TTL };
        if client
            .ask::<LeaseResponse>(LeaseGrantRequest { ttl: MIN_TTL, id: lease.id })
            .await
            .is_err()
        {
            continue;
        }
        if let Some(holder) = acquire(&mut lease).await? {
            for _ in 0..3 {
                produce(&mut lease, holder.rev).await;
            }
        }
        lease.revoke().await;
    }
    Ok(())
}

async fn acquire(lease: &mut Lease<'_>) -> Result<Option<LeaderKey>, Violation> {
    let client = lease.client;
    let enqueued = client.ask(lock::enqueue(LOCK.as_bytes(), lease.id, Bytes::new())).await;
    let Some(own) = enqueued.ok().and_then(|it| lock::contender(LOCK.into(), &it)) else {
        return Ok(None);
    };
    while client.rest(60).await {
        lease.renew().await?;
        lease.mishap(3).await;
        let floor = client.stage().told.revision();
        let Ok(seen) = client.ask::<TxnResponse>(lock::look(&own)).await else { continue };
        match lock::status(&seen) {
            LockStatus::Waits(_) => {}
            LockStatus::Lost => return lease.check_ended().map(|()| None),
            LockStatus::Holds => {
                client.stage().told.note(floor, seen.header.revision, Fact::Locked(own.clone()));
                return Ok(Some(own));
            }
        }
    }
    Ok(None)
}

/// Does what a broker does with a produce, and has a mishap before the append.
async fn produce(lease: &mut Lease<'_>, token: i64) -> Option<()> {
    let client = lease.client;
    let (broker, view) = client.stage().fenced.clone()?;
    let fence = Fence { lock: LOCK.into(), round: view.leading_round()?, token };
    let mut claim = Box::new(Claim { fence, holds: false });
    if claim.is_above(view.fence().as_deref()) {
        let holder: RangeResponse = client.ask(lock::holder(LOCK.as_bytes())).await.ok()?;
        claim.handle_holder(&holder);
    }
    lease.mishap(15).await;
    let record = EncodedRecord { key: Some(LOCK.into()), value: Some(token.to_string().into()) };
    let batch = encode(&Proposal { base_offset: 0, records: [record].into() }, 0).ok()?;
    let item = AppendItem { claim: Some(claim), ..AppendItem::new(FENCED_KEY, batch) };
    let appended = client.send(broker, |reply| Sent::Append(item, reply)).await?.pop()?.ok()?;
    client.stage().told.tokens.insert(appended.base_offset, token);
    Some(())
}

impl Lease<'_> {
    async fn renew(&mut self) -> Checked {
        let asked = self.client.now();
        match self.client.ask(LeaseKeepAliveRequest { id: self.id }).await {
            Ok(LeaseResponse { ttl: 0, .. }) => return self.check_ended(),
            Ok(_) if self.safe_until > 0 => self.safe_until = asked + TTL,
            _ => {}
        }
        Ok(())
    }

    async fn revoke(&mut self) {
        self.safe_until = 0;
        let _ = self.client.ask::<Done>(LeaseRevokeRequest { id: self.id }).await;
    }

    /// Now and then the lease is taken away, or its holder sleeps, perhaps beyond its end.
    async fn mishap(&mut self, percent: u64) {
        if self.client.chance(percent) {
            self.revoke().await;
            self.client.rest(300).await;
        } else if self.client.chance(2) {
            self.client.rest(3_500).await;
        }
    }

    fn check_ended(&self) -> Checked {
        demand(LEASES, self.client.now() >= self.safe_until, || {
            format!("lease {} has ended, and was to last until {} µs", self.id, self.safe_until)
        })
    }
}
