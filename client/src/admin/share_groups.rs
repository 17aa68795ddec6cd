//! Share group administration: members and start offsets.

use std::collections::{BTreeMap, BTreeSet};

use synod_wire::ErrorCode;
use synod_wire::assignor::by_topic;
use synod_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use synod_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use synod_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponsePartition,
};
use synod_wire::messages::share_group_describe::{Member, ShareGroupDescribeRequest};

use super::{Admin, GroupDescription, GroupMember, answered, only};
use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};

/// A share group's progress in one partition.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, progress) in admin.share_group_offsets("workers").await? {
///     println!("{partition}: {:?} records are unfinished", progress?.lag);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The first offset that is not finished; `None` before the group's first fetch.
    pub start_offset: Option<i64>,
    /// The number of unfinished records, if the broker knows it.
    pub lag: Option<i64>,
    /// Record counts by state, which only Synod brokers report.
    pub counts: Option<ShareCounts>,
}

/// The records of a share partition by state, as of about a second ago.
///
/// ```
/// assert_eq!(synod_client::admin::ShareCounts::default().in_flight, 0);
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareCounts {
    /// Records that a member holds.
    pub in_flight: i64,
    /// Records that were delivered and wait for another delivery.
    pub retrying: i64,
    /// Dead letters that are not in the dead-letter topic yet.
    pub archiving: i64,
    /// All records that were ever rejected or reached the delivery limit.
    pub dead: i64,
    /// Why dead letters cannot be written, if they cannot.
    pub dead_letter_error: Option<ErrorCode>,
}

impl Admin {
    /// A share group and its members.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// println!("{} workers", admin.share_group("workers").await?.members.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], with `GROUP_ID_NOT_FOUND` if no share group has this id.
    pub async fn share_group(&self, id: &str) -> Result<GroupDescription, Error> {
        let (coordinator, what) = (self.coordinator(id), format!("share group {id}"));
        let request = ShareGroupDescribeRequest {
            group_ids: vec![id.into()],
            include_authorized_operations: false,
        };
        let asked = coordinator.ask(&request, |response| {
            response
                .groups
                .iter()
                .try_for_each(|it| answered(&what, it.error_code, &it.error_message))
        });
        let group = only(asked.await?.groups, &what)?;
        let mut members: Vec<_> = group.members.into_iter().map(member).collect();
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(GroupDescription {
            id: id.into(),
            state: group.group_state.into(),
            protocol_type: "share".into(),
            protocol: group.assignor_name.into(),
            coordinator: coordinator.connect().await?.0,
            members,
        })
    }

    /// The start offset and lag of each partition of a share group; none if there is no such group.
    /// See [`ShareOffset`] for an example.
    ///
    /// # Errors
    /// The coordinator did not respond, or rejected the request.
    pub async fn share_group_offsets(&self, id: &str) -> Result<PerPartition<ShareOffset>, Error> {
        let (coordinator, what) = (self.coordinator(id), format!("share group {id}"));
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: id.into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let asked = coordinator.ask(&request, |response| {
            response
                .groups
                .iter()
                .try_for_each(|it| answered(&what, it.error_code, &it.error_message))
        });
        let mut results = PerPartition::new();
        for topic in only(asked.await?.groups, &what)?.topics {
            for found in topic.partitions {
                let partition = TopicPartition::new(&*topic.topic_name, found.partition_index);
                let what = format!("{what}, {partition}");
                let checked = answered(&what, found.error_code, &found.error_message);
                results.insert(partition, checked.map(|()| share_offset(&found)));
            }
        }
        Ok(results)
    }

    /// Sets start offsets of a share group without members, and creates the group if there is none.
    /// All records from these offsets on are delivered again.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let offsets = [(TopicPartition::new("jobs", 0), 0)].into();
    /// admin.alter_share_group_offsets("workers", &offsets).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `NON_EMPTY_GROUP`.
    pub async fn alter_share_group_offsets(
        &self,
        id: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<PerPartition<()>, Error> {
        let (coordinator, what) = (self.coordinator(id), format!("share group {id}"));
        let topics = by_topic(offsets.keys()).into_iter().map(|listed| {
            let partition = |partition_index| AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset: offsets[&TopicPartition::new(&*listed.topic, partition_index)],
            };
            let partitions = listed.partitions.iter().copied().map(partition).collect();
            AlterShareGroupOffsetsRequestTopic { topic_name: listed.topic, partitions }
        });
        let request =
            AlterShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
        let asked =
            coordinator.ask(&request, |it| answered(&what, it.error_code, &it.error_message));
        let mut results = PerPartition::new();
        for topic in asked.await?.responses {
            for done in topic.partitions {
                let partition = TopicPartition::new(&*topic.topic_name, done.partition_index);
                let what = format!("{what}, {partition}");
                results.insert(partition, answered(&what, done.error_code, &done.error_message));
            }
        }
        Ok(results)
    }

    /// Deletes a share group's state for these topics. The group must have no members. Returns a
    /// result for each topic.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// admin.delete_share_group_offsets("workers", &["jobs"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `NON_EMPTY_GROUP` or `GROUP_ID_NOT_FOUND`.
    pub async fn delete_share_group_offsets(
        &self,
        id: &str,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Result<(), Error>>, Error> {
        let (coordinator, what) = (self.coordinator(id), format!("share group {id}"));
        let topic =
            |name: &&str| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).into() };
        let topics = topics.iter().map(topic).collect();
        let request = DeleteShareGroupOffsetsRequest { group_id: id.into(), topics };
        let asked =
            coordinator.ask(&request, |it| answered(&what, it.error_code, &it.error_message));
        let results = asked.await?.responses.into_iter().map(|done| {
            let what = format!("{what}, topic {}", done.topic_name);
            (done.topic_name.into(), answered(&what, done.error_code, &done.error_message))
        });
        Ok(results.collect())
    }
}

fn member(found: Member) -> GroupMember {
    let mut assignment = BTreeSet::new();
    for topic in found.assignment.topic_partitions {
        let partitions = topic.partitions.iter();
        assignment.extend(partitions.map(|index| TopicPartition::new(&*topic.topic_name, *index)));
    }
    GroupMember {
        id: found.member_id.into(),
        instance_id: None,
        client_id: found.client_id.into(),
        host: found.client_host.into(),
        assignment,
    }
}

fn share_offset(found: &DescribeShareGroupOffsetsResponsePartition) -> ShareOffset {
    let known = |number: i64| (number >= 0).then_some(number);
    let counts = found.synod.first_chunk().map(|&[in_flight, retrying, archiving, dead, code]| {
        let code =
            i16::try_from(code).map_or(ErrorCode::UNKNOWN_SERVER_ERROR, ErrorCode::from_code);
        let dead_letter_error = code.is_error().then_some(code);
        ShareCounts { in_flight, retrying, archiving, dead, dead_letter_error }
    });
    ShareOffset { start_offset: known(found.start_offset), lag: known(found.lag), counts }
}
