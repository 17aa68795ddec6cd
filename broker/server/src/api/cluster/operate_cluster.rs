//! Requests that change the cluster itself: Synod's own, and Kafka's UpdateFeatures (57),
//! UnregisterBroker (64), AddRaftVoter (80) and RemoveRaftVoter (81).

use synod_cluster::controller::request::Operate;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_wire::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use synod_wire::messages::operate_cluster::{ClusterOperation, Outlook, VERSION_FEATURE};
use synod_wire::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use synod_wire::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use synod_wire::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};
use tokio::time::{Instant, sleep};

use crate::api::api_versions::finalized;
use crate::api::error_codes::of_admin_error;
use crate::api::operations::{Request, Response};
use crate::api::security::alter_security::{Refusal, check_cluster};
use crate::context::Context;
use crate::limits::{CARRY_OUT_TIMEOUT, ISR_REPORT_INTERVAL, ISR_REPORT_MAX_AGE};
use crate::security::audit::{AUDIT, field};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let outlook = submit(request.context, request.parse()?, request.is_dry_run).await?;
    Ok(serde_json::to_vec(&outlook).unwrap_or_default().into())
}

pub(crate) fn audit(request: Request<'_>) -> Result<(), Refusal> {
    write_audit_line(request.context, &request.parse()?);
    Ok(())
}

fn write_audit_line(context: &Context, operation: &ClusterOperation) {
    let principal = field(context.principal());
    let host = context.peer().ip();
    tracing::info!(target: AUDIT, principal, %host, ?operation, "cluster operation requested");
}

/// Carries out an operation that one of Kafka's APIs stands for.
async fn operate(
    context: &Context,
    operation: ClusterOperation,
    dry_run: bool,
) -> Result<Outlook, Refusal> {
    if !dry_run {
        write_audit_line(context, &operation);
    }
    submit(context, operation, dry_run).await
}

async fn submit(
    context: &Context,
    operation: ClusterOperation,
    dry_run: bool,
) -> Result<Outlook, Refusal> {
    let unverified = match operation {
        ClusterOperation::Replace(number) => unverified_beside(context, number).await,
        _ => Vec::new(),
    };
    let request = Operate { unverified, ..Operate::new(operation, dry_run) };
    let outcome = context.controller().operate(request).await;
    outcome.map_err(|error| (of_admin_error(&error), Some(error.message.into())))
}

/// The replicas that cannot stand in for those of a lost broker. Brokers that have just started or
/// opened a replica get a moment to report it.
async fn unverified_beside(context: &Context, number: i32) -> Vec<(TopicId, u32, BrokerId)> {
    let deadline = Instant::now() + ISR_REPORT_MAX_AGE;
    loop {
        let image = context.image();
        let Some(member) = context.broker().membership().numbered(number).cloned() else {
            return Vec::new();
        };
        let unverified = context.broker().isr_reports().unverified_beside(&image, member.id);
        if unverified.is_empty() || Instant::now() >= deadline {
            return unverified;
        }
        sleep(ISR_REPORT_INTERVAL).await;
    }
}

pub(crate) async fn unregister(
    context: &Context,
    _: &RequestHeader,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let outcome = async {
        check_cluster(context)?;
        operate(context, ClusterOperation::Remove(request.broker_id), false).await
    };
    let (error_code, error_message) = outcome.await.err().unwrap_or_default();
    UnregisterBrokerResponse { error_code, error_message, ..Default::default() }
}

pub(crate) async fn update_features(
    context: &Context,
    _: &RequestHeader,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let outcome = async {
        check_cluster(context)?;
        let (known, mut version) = (finalized(&context.image()), None);
        for update in &request.feature_updates {
            let level = known
                .iter()
                .find(|it| it.name == update.feature)
                .map_or(0, |it| it.max_version_level);
            if &*update.feature == VERSION_FEATURE {
                version = Some(u16::try_from(update.max_version_level).unwrap_or(0));
            } else if update.max_version_level != level {
                let message =
                    format!("Only {VERSION_FEATURE} can be changed; all other features follow it.");
                return Err((ErrorCode::INVALID_UPDATE_VERSION, Some(message.into())));
            }
        }
        if version.is_some() {
            operate(context, ClusterOperation::Upgrade(version), request.validate_only).await?;
        }
        Ok(())
    };
    let (error_code, error_message) = outcome.await.err().unwrap_or_default();
    let done = request.feature_updates.into_iter().filter(|_| !error_code.is_error());
    let results = done
        .map(|it| UpdatableFeatureResult { feature: it.feature, ..Default::default() })
        .collect();
    UpdateFeaturesResponse { error_code, error_message, results, ..Default::default() }
}

pub(crate) async fn add_voter(
    context: &Context,
    _: &RequestHeader,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    let voter = (request.cluster_id, request.voter_id, request.voter_directory_id);
    let outcome = vote(context, voter, true, request.ack_when_committed).await;
    let (error_code, error_message) = outcome.err().unwrap_or_default();
    AddRaftVoterResponse { error_code, error_message, ..Default::default() }
}

pub(crate) async fn remove_voter(
    context: &Context,
    _: &RequestHeader,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let voter = (request.cluster_id, request.voter_id, request.voter_directory_id);
    let (error_code, error_message) =
        vote(context, voter, false, true).await.err().unwrap_or_default();
    RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }
}

async fn vote(
    context: &Context,
    (cluster, number, directory): (Option<Str>, i32, Uuid),
    votes: bool,
    waits: bool,
) -> Result<(), Refusal> {
    check_cluster(context)?;
    if cluster.is_some_and(|it| context.image().cluster_id().is_none_or(|own| **own != *it)) {
        return Err((ErrorCode::INCONSISTENT_CLUSTER_ID, None));
    }
    let membership = context.broker().membership();
    let Some(member) =
        membership.numbered(number).filter(|it| it.directory == Some(directory.to_string()))
    else {
        let code = if votes { ErrorCode::INVALID_REQUEST } else { ErrorCode::VOTER_NOT_FOUND };
        return Err((
            code,
            Some(format!("The cluster has no broker {number} with directory {directory}.").into()),
        ));
    };
    // Kafka's request is about the present, while the controller would record a desired state.
    if !votes && !membership.is_voter(member.id) {
        let message = format!("Broker {number} is not a voter.");
        return Err((ErrorCode::VOTER_NOT_FOUND, Some(message.into())));
    }
    operate(context, ClusterOperation::Vote(number, votes), false).await?;
    let is_done = |image: &MetadataImage| {
        image
            .membership()
            .is_some_and(|it| it.old_voters.is_empty() && it.is_voter(member.id) == votes)
    };
    let mut images = context.broker().image_reader().clone();
    let done =
        async { while waits && !is_done(&images.image()) && images.changed().await.is_some() {} };
    tokio::time::timeout(2 * CARRY_OUT_TIMEOUT, done)
        .await
        .map_err(|_| (ErrorCode::REQUEST_TIMED_OUT, None))
}
