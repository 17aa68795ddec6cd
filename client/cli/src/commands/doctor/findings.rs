//! The list of findings that `synod doctor` prints and the console's overview shows.
//!
//! A new check belongs here, unless it changes something or depends on the machine that runs it.

use std::collections::BTreeSet;

use futures_util::future::{LocalBoxFuture, join_all};
use synod_client::Error;
use synod_client::admin::Admin;

pub use super::clients::client_findings;
pub use super::finding::{Finding, Status};
pub use super::regions::RoundTrips;
use super::{finding_of, object_store, pairs, regions, services, shared_addresses, singles};
use crate::inspection::survey::Survey;

/// The findings about brokers, partitions, disks, mirrors, schedules and backups.
#[derive(Debug)]
pub struct ClusterFindings {
    pub brokers: usize,
    pub partitions: usize,
    /// The problems of `cluster health`, which often cause the others. The gravest is first.
    pub causes: Vec<Finding>,
    pub others: Vec<Finding>,
    /// Work in progress, such as reassignments.
    pub note: Option<String>,
}

impl ClusterFindings {
    /// # Errors
    /// The cluster as a whole did not respond.
    pub fn collect(admin: &Admin) -> LocalBoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            admin.cluster().prefer_controller();
            Ok(Self::of(admin, &Survey::take_settled(admin).await?).await)
        })
    }

    pub(super) async fn of(admin: &Admin, survey: &Survey) -> Self {
        let causes =
            Vec::from_iter(survey.problems().iter().map(|it| finding_of(it, Status::Problem)));
        let has_services = survey.has_details() && causes.iter().all(|it| it.check != "majority");
        let mut checks: Vec<LocalBoxFuture<'_, Vec<Finding>>> = Vec::new();
        for broker in survey.responding() {
            checks.push(Box::pin(services::disks(admin, broker)));
        }
        if has_services {
            checks.push(Box::pin(regions::round_trips(admin, survey)));
            checks.push(Box::pin(regions::racks(admin, survey)));
            checks.push(Box::pin(services::mirrors(admin)));
            checks.push(Box::pin(object_store::backups(admin)));
            for broker in survey.responding() {
                checks.push(Box::pin(services::schedules(admin, broker)));
            }
        }
        let mut others = shared_addresses(&survey.cluster);
        others.extend(join_all(checks).await.into_iter().flatten());
        others.extend(singles(&survey.topics).filter(|_| survey.broker_count() > 1));
        others.extend(pairs(&survey.topics));
        others.extend(survey.warnings.iter().map(|it| finding_of(it, Status::Warning)));
        // Each leader of a topic reports the same cause.
        let mut seen = BTreeSet::new();
        others.retain(|it| seen.insert((it.subject.clone(), it.detail.clone())));
        let partitions = survey.topics.iter().map(|topic| topic.partitions.len()).sum();
        Self {
            brokers: survey.cluster.brokers.len(),
            partitions,
            causes,
            others,
            note: survey.note(),
        }
    }
}

/// Has every broker use the object store, so it should not be repeated within seconds.
pub fn object_store_problems(admin: &Admin) -> LocalBoxFuture<'_, Vec<Finding>> {
    Box::pin(async move {
        let all = object_store::examine(admin).await.into_iter();
        all.filter(|finding| finding.status != Status::Ok).collect()
    })
}
