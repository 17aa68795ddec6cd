//! Consumer group administration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::{join, join_all};
use synod_wire::assignor::{by_topic, partitions};
use synod_wire::consumer_protocol::Assignment;
use synod_wire::messages::consumer_group_describe::{self, ConsumerGroupDescribeRequest};
use synod_wire::messages::delete_groups::DeleteGroupsRequest;
use synod_wire::messages::describe_groups::{DescribeGroupsRequest, DescribedGroup};
use synod_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use synod_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use synod_wire::{ErrorCode, Str};

use super::{Admin, only};
use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};
use crate::consumer::CommittedOffset;
use crate::consumer::group::member;
use crate::consumer::group::offsets;
use crate::coordinator::Coordinator;

/// The leader of each partition of this topic coordinates the groups that hash to the partition.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// A group as listed by [`Admin::groups`].
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// let groups = admin.groups().await?;
/// let idle = groups.iter().filter(|group| group.state == "Empty");
/// println!("{} of {} groups have no members", idle.count(), groups.len());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its id.
    pub id: String,
    /// `Stable`, `Empty` and so on; empty if the broker does not report it.
    pub state: String,
    /// The group's protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// The result of [`Admin::reachable_groups`].
///
/// ```
/// let nothing = synod_client::admin::ReachableGroups::default();
/// assert!(nothing.groups.is_empty() && nothing.silent.is_empty());
/// ```
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ReachableGroups {
    /// Groups in order of their ids.
    pub groups: Vec<ListedGroup>,
    /// Brokers whose groups could not be listed, each with its error.
    pub silent: BTreeMap<i32, Error>,
    /// Partitions of the offsets topic without a leader. Their groups have no coordinator.
    pub leaderless: Vec<i32>,
}

impl ReachableGroups {
    fn first_error(&self) -> Option<Error> {
        let silent = self.silent.values().next().cloned();
        silent.or_else(|| {
            let partition = TopicPartition::new(OFFSETS_TOPIC, *self.leaderless.first()?);
            Some(Error::broker(ErrorCode::LEADER_NOT_AVAILABLE, partition.to_string(), None))
        })
    }
}

/// A group and its members.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// let group = admin.group("billing").await?;
/// println!("{}, spread by {}, {} members", group.state, group.protocol, group.members.len());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: String,
    /// `Stable`, `Empty` and so on; `Dead` for a group that does not exist.
    pub state: String,
    /// The kind of group: `consumer` for consumers.
    pub protocol_type: String,
    /// The partition assignor, such as `range`; empty without members.
    pub protocol: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its members in order of their ids.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for member in admin.group("billing").await?.members {
///     println!("{} at {} reads {:?}", member.client_id, member.host, member.assignment);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// Its id, given by the coordinator.
    pub id: String,
    /// Its static id, if it has one.
    pub instance_id: Option<String>,
    /// Its client id.
    pub client_id: String,
    /// The host that it connects from.
    pub host: String,
    /// The partitions it reads.
    pub assignment: BTreeSet<TopicPartition>,
}

impl Admin {
    /// All groups of all brokers, in order of their ids.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// for group in admin.groups().await? {
    ///     println!("{}: {}", group.id, group.state);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A coordinator is unavailable or rejected the request, so the list would be incomplete.
    pub async fn groups(&self) -> Result<Vec<ListedGroup>, Error> {
        let found = self.reachable_groups().await;
        found.first_error().map_or(Ok(found.groups), Err)
    }

    /// Lists the groups of the coordinators that respond within the operation timeout, and reports
    /// which coordinators are unavailable.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) {
    /// let found = admin.reachable_groups().await;
    /// println!("{} groups", found.groups.len());
    /// for (broker, error) in &found.silent {
    ///     println!("without those of broker {broker}: {error}");
    /// }
    /// # }
    /// ```
    pub async fn reachable_groups(&self) -> ReachableGroups {
        let last = Mutex::new(ReachableGroups::default());
        let attempt = || async {
            let found = self.ask_for_groups().await;
            let error = found.first_error();
            *last.lock().unwrap_or_else(PoisonError::into_inner) = found;
            error.map_or(Ok(()), Err)
        };
        // The last attempt's error is already recorded in `last`.
        let _ = self.cluster.retry(attempt).await;
        last.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    async fn ask_for_groups(&self) -> ReachableGroups {
        let request = ListGroupsRequest::default();
        let metadata = self.cluster.metadata();
        let asked = metadata.brokers().map(|broker| async {
            let answer = async {
                let response = self.cluster.broker(broker.id).await?.send(&request).await?;
                Error::check(response.error_code, || format!("broker {}", broker.id), None)?;
                Ok(response)
            };
            (broker.id, answer.await)
        });
        // A cluster without this topic has no groups yet.
        let offsets = self.cluster.refresh_topic(OFFSETS_TOPIC);
        let (answers, offsets) = join(join_all(asked), offsets).await;
        let mut found = ReachableGroups::default();
        for (coordinator, answer) in answers {
            match answer {
                Ok(response) => found.groups.extend(listed(response, coordinator)),
                Err(error) => drop(found.silent.insert(coordinator, error)),
            }
        }
        found.groups.sort_by(|a, b| a.id.cmp(&b.id));
        // During a coordinator change, two brokers may list the same group.
        found.groups.dedup_by(|a, b| a.id == b.id);
        if let Ok(topic) = offsets {
            let leaderless = topic.partitions.iter().filter(|p| p.leader.is_none());
            found.leaderless.extend(leaderless.map(|partition| partition.index));
        }
        found
    }

    /// A group and its members.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// println!("{} members", admin.group("billing").await?.members.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], with `GROUP_ID_NOT_FOUND` from newer brokers for a group that does not
    /// exist; older ones describe it as `Dead`.
    pub async fn group(&self, id: &str) -> Result<GroupDescription, Error> {
        let coordinator = self.coordinator(id);
        if let Some(group) = consumer_group(&coordinator).await? {
            return Ok(group);
        }
        let request =
            DescribeGroupsRequest { groups: vec![id.into()], ..DescribeGroupsRequest::default() };
        let context = || format!("group {id}");
        let response = coordinator
            .ask(&request, |response| {
                match response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code) {
                    // Newer brokers send this code with the state `Dead`, which means the same.
                    ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
                    code => Error::check(code, context, None),
                }
            })
            .await?;
        let broker = coordinator.connect().await?.0;
        described(only(response.groups, &context())?, broker)
    }

    /// Deletes a group without members, with its committed offsets.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// admin.delete_group("billing").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `NON_EMPTY_GROUP` or `GROUP_ID_NOT_FOUND`.
    pub async fn delete_group(&self, id: &str) -> Result<(), Error> {
        let request =
            DeleteGroupsRequest { groups_names: vec![id.into()], ..DeleteGroupsRequest::default() };
        let check = |code| Error::check(code, || format!("group {id}"), None);
        let coordinator = self.coordinator(id);
        let answer = coordinator.ask(&request, |response| {
            check(response.results.first().map_or(ErrorCode::NONE, |result| result.error_code))
        });
        answer.await.map(drop)
    }

    /// Returns a group's committed offsets.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// for (partition, committed) in admin.group_offsets("billing").await? {
    ///     println!("{partition}: {}", committed.offset);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The coordinator did not respond, or rejected the request.
    pub async fn group_offsets(
        &self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        offsets::fetch(&self.coordinator(id), None).await
    }

    /// As [`Self::group_offsets`], without waiting for transactions: one may hang.
    pub async fn group_offsets_now(
        &self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        offsets::fetch_with(&self.coordinator(id), None, false).await
    }

    /// Commits offsets for a group that has no members.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// use synod_client::consumer::CommittedOffset;
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// let place = (TopicPartition::new("orders", 0), CommittedOffset::new(0));
    /// admin.alter_group_offsets("billing", &[place].into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The coordinator did not respond. If the group has members, each partition's result is
    /// `UNKNOWN_MEMBER_ID`.
    pub async fn alter_group_offsets(
        &self,
        id: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<PerPartition<()>, Error> {
        let nobody = member::Shared::new().identity();
        offsets::commit(&self.coordinator(id), &nobody, None, offsets).await
    }

    /// Deletes committed offsets of topics that the group is not subscribed to.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// let partitions = [TopicPartition::new("orders", 0)];
    /// admin.delete_group_offsets("billing", &partitions).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `GROUP_ID_NOT_FOUND`.
    pub async fn delete_group_offsets(
        &self,
        id: &str,
        which: &[TopicPartition],
    ) -> Result<PerPartition<()>, Error> {
        let topic = |listed: synod_wire::consumer_protocol::TopicPartitions| {
            let partition = |partition_index| OffsetDeleteRequestPartition {
                partition_index,
                ..OffsetDeleteRequestPartition::default()
            };
            OffsetDeleteRequestTopic {
                name: listed.topic,
                partitions: listed.partitions.into_iter().map(partition).collect(),
                ..OffsetDeleteRequestTopic::default()
            }
        };
        let request = OffsetDeleteRequest {
            group_id: id.into(),
            topics: by_topic(which.iter()).into_iter().map(topic).collect(),
            ..OffsetDeleteRequest::default()
        };
        let context = || format!("group {id}");
        let response = self
            .coordinator(id)
            .ask(&request, |response| Error::check(response.error_code, context, None))
            .await?;
        let mut results = PerPartition::new();
        for topic in response.topics {
            let name: Arc<str> = Arc::from(&*topic.name);
            for answer in topic.partitions {
                let partition = TopicPartition::new(name.clone(), answer.partition_index);
                let context = || format!("group {id}, {partition}");
                let result = Error::check(answer.error_code, context, None);
                results.insert(partition, result);
            }
        }
        Ok(results)
    }

    pub(super) fn coordinator(&self, group: &str) -> Coordinator {
        Coordinator::new(self.cluster.clone(), group.into())
    }
}

fn listed(response: ListGroupsResponse, coordinator: i32) -> impl Iterator<Item = ListedGroup> {
    response.groups.into_iter().map(move |group| ListedGroup {
        id: group.group_id.into(),
        state: group.group_state.into(),
        protocol_type: group.protocol_type.into(),
        coordinator,
    })
}

/// Describes a group of the consumer protocol (KIP-848); `None` for any other group.
async fn consumer_group(coordinator: &Coordinator) -> Result<Option<GroupDescription>, Error> {
    let id = coordinator.group();
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![Str::from(&**id)],
        ..ConsumerGroupDescribeRequest::default()
    };
    let context = || format!("group {id}");
    let asked = coordinator.ask(&request, |response| {
        let Some(group) = response.groups.first() else { return Ok(()) };
        Error::check(group.error_code, context, group.error_message.as_deref())
    });
    let group = match asked.await {
        Ok(response) => only(response.groups, &context())?,
        Err(
            Error::Unsupported { .. }
            | Error::Broker {
                code: ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION,
                ..
            },
        ) => return Ok(None),
        Err(error) => return Err(error),
    };
    let member = |member: consumer_group_describe::Member| {
        let topics = member.assignment.topic_partitions.iter();
        let assignment = topics.flat_map(|topic| {
            topic.partitions.iter().map(|&index| TopicPartition::new(&*topic.topic_name, index))
        });
        GroupMember {
            assignment: assignment.collect(),
            id: member.member_id.into(),
            instance_id: member.instance_id.map(Str::into),
            client_id: member.client_id.into(),
            host: member.client_host.into(),
        }
    };
    let mut members: Vec<_> = group.members.into_iter().map(member).collect();
    members.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(Some(GroupDescription {
        id: group.group_id.into(),
        state: group.group_state.into(),
        protocol_type: "consumer".into(),
        protocol: group.assignor_name.into(),
        coordinator: coordinator.connect().await?.0,
        members,
    }))
}

fn described(group: DescribedGroup, coordinator: i32) -> Result<GroupDescription, Error> {
    let mut members = Vec::new();
    for found in group.members {
        // Assignments of other protocol types are opaque.
        let is_readable =
            &*group.protocol_type == "consumer" && !found.member_assignment.is_empty();
        let assignment = is_readable.then(|| Assignment::decode(found.member_assignment));
        let assignment = assignment.and_then(Result::ok).unwrap_or_default();
        members.push(GroupMember {
            id: found.member_id.into(),
            instance_id: found.group_instance_id.map(Str::into),
            client_id: found.client_id.into(),
            host: found.client_host.into(),
            assignment: partitions(&assignment.assigned_partitions),
        });
    }
    members.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(GroupDescription {
        id: group.group_id.into(),
        state: group.group_state.into(),
        protocol_type: group.protocol_type.into(),
        protocol: group.protocol_data.into(),
        coordinator,
        members,
    })
}
