//! Clients that write registers, add to a set, append to lists, read all that, and compact.

use bytes::Bytes;
use synod_etcd::messages::{
    CompactionRequest, Compare, CompareTarget, DeleteRangeRequest, Done, KeyValue, PutRequest,
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use synod_etcd::{Error, KeyRange};

use super::client::Client;
use crate::checks::violation::Checked;
use crate::invariants::s24_keys::{Fact, LISTS};
use synod_kv::Ask;

pub(super) async fn write(client: Client) -> Checked {
    while client.rest(80).await {
        let (number, mut request) = (client.unique(), TxnRequest::default());
        let register = Bytes::from(format!("register/{}", client.below(2)));
        match client.below(5) {
            0 => request.success.push(put(format!("set/{number}").into(), &[], number)),
            1 => request.success.push(put(register, &[], number)),
            2 => {
                request
                    .success
                    .push(DeleteRangeRequest { key: register, ..Default::default() }.into());
            }
            3 => replace(&client, register, number, &mut request).await,
            _ => {
                for list in 0..=client.below(2) {
                    replace(&client, format!("{LISTS}{list}").into(), number, &mut request).await;
                }
            }
        }
        let floor = client.stage().told.revision();
        let result = client.ask::<TxnResponse>(request.clone()).await;
        let told = &mut client.stage().told;
        match result {
            Ok(it) => told.note(floor, it.header.revision, Fact::Txn(request, it)),
            Err(it) if Ask::from(request.clone()).may_repeat(&it) => {
                told.note(0, 0, Fact::Refused(request))
            }
            Err(_) => {}
        }
    }
    Ok(())
}

/// Reads a key, and has the transaction replace it if it is unchanged. A list gets longer.
async fn replace(client: &Client, key: Bytes, number: i64, request: &mut TxnRequest) {
    let Ok(mut read) = range(client, KeyRange::new(&key, &Bytes::new()).into()).await else {
        return;
    };
    let KeyValue { mod_revision, value, .. } = read.kvs.pop().unwrap_or_default();
    let kept = if key.starts_with(LISTS.as_bytes()) { value } else { Bytes::new() };
    request.success.push(put(key.clone(), &kept, number));
    request.compare.push(Compare {
        key,
        target: CompareTarget::Mod,
        mod_revision,
        ..Default::default()
    });
}

/// Reads everything, as it is or was. If it `insists`, it has to succeed once more in the end.
pub(super) async fn read(client: Client, insists: bool) -> Checked {
    while client.rest(100).await {
        let known = client.stage().told.revision().unsigned_abs();
        let revision = if client.chance(20) { client.below(known + 1).cast_signed() } else { 0 };
        let _ = range(&client, RangeRequest { revision, ..KeyRange::ALL.into() }).await;
    }
    while range(&client, KeyRange::ALL.into()).await.is_err() && insists {
        client.rest(100).await;
    }
    Ok(())
}

pub(super) async fn compact(client: Client) -> Checked {
    while client.rest(3_000).await {
        let revision = client.stage().told.revision();
        let _ = client.ask::<Done>(CompactionRequest { revision }).await;
    }
    Ok(())
}

async fn range(client: &Client, request: RangeRequest) -> Result<RangeResponse, Error> {
    let floor = client.stage().told.revision();
    let response: RangeResponse = client.ask(request.clone()).await?;
    let read = Fact::Range(request, response.kvs.clone());
    client.stage().told.note(floor, response.header.revision, read);
    Ok(response)
}

fn put(key: Bytes, kept: &[u8], number: i64) -> RequestOp {
    let value = [kept, format!("{number},").as_bytes()].concat().into();
    PutRequest { key, value, ..PutRequest::default() }.into()
}
