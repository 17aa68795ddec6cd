//! Commands that query every broker, and go on without those that do not respond.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::ErrorCode;

use crate::reports::Skipped;
use crate::terminal::output::{Failure, complain};

/// Runs `query` on all brokers at once, or on `only` one. Brokers that are down are tried too.
///
/// # Errors
/// The brokers cannot be listed, `only` is not among them, or the client is not authorized.
pub(crate) async fn query<T>(
    admin: &Admin,
    only: Option<i32>,
    query: impl AsyncFn(i32) -> Result<T, Error>,
) -> Result<(Vec<(i32, T)>, Vec<Skipped>), Failure> {
    let live = admin.describe_cluster().await?.brokers.into_iter().map(|it| it.id);
    // Only Synod lists offline brokers, and only with Describe on the cluster.
    let registered = admin.registered_brokers().await.unwrap_or_default();
    let mut ids: BTreeSet<i32> = live.chain(registered.iter().map(|it| it.id)).collect();
    if let Some(id) = only {
        if !ids.contains(&id) {
            let known = ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
            return Err(Failure::failed(format!("there is no broker {id}; the ids are {known}")));
        }
        ids = [id].into();
    }
    let results = join_all(ids.iter().map(|id| query(*id))).await;
    let (mut responses, mut skipped) = (Vec::new(), Vec::new());
    for (broker, result) in ids.into_iter().zip(results) {
        match result {
            Ok(response) => responses.push((broker, response)),
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                return Err(error.into());
            }
            Err(error) => skipped.push(Skipped { broker, reason: reason(&error) }),
        }
    }
    Ok((responses, skipped))
}

fn reason(error: &Error) -> String {
    match error {
        Error::Unsupported { .. } => {
            "it does not support this command; it needs a newer Synod".into()
        }
        _ if error.code() == Some(ErrorCode::BROKER_NOT_AVAILABLE) => "it is offline".into(),
        _ => error.to_string(),
    }
}

/// Writes one line on standard error for each broker.
pub(crate) fn report(skipped: &[Skipped]) {
    for Skipped { broker, reason } in skipped {
        complain(&format!("skipped broker {broker}: {reason}"));
    }
}
