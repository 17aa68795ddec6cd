//! The client's consumer groups with the consumer protocol (KIP-848), against a live broker.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::admin::{Admin, NewTopic};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerEvent, GroupConfig, GroupProtocol};
use synod_client::wire::ErrorCode;
use tokio::time::timeout;

use super::groups::{filled, member, number, until_shares};
use super::transactions::producer;
use super::{WAIT_TIMEOUT, cluster};
use crate::support::broker::Broker;
use crate::support::cli::{json, printed, refused, unique};

fn broker() -> Broker {
    Broker::external_or_start_with(&[
        "--set",
        "group_defaults.group.consumer.heartbeat.interval.ms=200",
        "--set",
        "group_defaults.group.consumer.assignment.interval.ms=0",
        "--set",
        "groups.initial_rebalance_delay=0s",
    ])
}

fn group(name: &str) -> GroupConfig {
    GroupConfig::new(name).protocol(GroupProtocol::Consumer)
}

async fn event(consumer: &mut Consumer) -> ConsumerEvent {
    timeout(WAIT_TIMEOUT, consumer.next_event()).await.expect("in time").expect("an event")
}

async fn read(consumer: &mut Consumer, count: usize) {
    for _ in 0..count {
        timeout(WAIT_TIMEOUT, consumer.next()).await.expect("in time").expect("a record");
    }
}

#[tokio::test]
async fn members_share_partitions_and_read_every_record_once() {
    let broker = broker();
    let (topic, name) = (filled(&broker, 4, 400).await, unique("shared"));
    let settings = group(&name).server_assignor("range");
    let mut first = member(&broker, settings.clone(), &topic).await;
    let mut numbers = until_shares(&mut [&mut first], &[4]).await;
    let mut second = member(&broker, settings, &topic).await;
    numbers.extend(until_shares(&mut [&mut first, &mut second], &[2, 2]).await);

    let described = Admin::new(cluster(&broker).await).group(&name).await.expect("described");
    assert_eq!((&*described.protocol_type, &*described.protocol), ("consumer", "range"));
    let owned = |consumer: &Consumer| consumer.assignment().cloned().collect::<BTreeSet<_>>();
    let assignments: BTreeSet<_> = described.members.into_iter().map(|it| it.assignment).collect();
    assert_eq!(assignments, [owned(&first), owned(&second)].into());

    first.close().await;
    numbers.extend(until_shares(&mut [&mut second], &[4]).await);
    while numbers.len() < 400 {
        let record = timeout(WAIT_TIMEOUT, second.next()).await.expect("in time");
        numbers.push(number(record.expect("a record").value));
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..400));
    second.close().await;
}

#[tokio::test]
async fn only_partitions_that_move_are_revoked_and_they_can_still_be_committed() {
    let broker = broker();
    let (topic, name) = (filled(&broker, 2, 20).await, unique("revoked"));
    let mut first = member(&broker, group(&name).auto_commit(None), &topic).await;
    read(&mut first, 20).await;
    let mut second = member(&broker, group(&name), &topic).await;
    let other = tokio::spawn(async move {
        let event = event(&mut second).await;
        (second, event)
    });
    let ConsumerEvent::Revoking(revoked) = event(&mut first).await else { panic!("not revoking") };
    assert_eq!(revoked.len(), 1);
    first.commit().await.expect("still the owner");
    until_shares(&mut [&mut first], &[1]).await;
    let (second, assigned) = other.await.expect("no panic");
    assert_eq!(assigned, ConsumerEvent::Assigned(revoked.clone()));
    assert_eq!(second.committed(&revoked).await.expect("fetched")[&revoked[0]].offset, 10);
}

#[tokio::test]
async fn a_static_member_gets_its_partitions_back_and_a_duplicate_is_rejected() {
    let broker = broker();
    let (topic, name) = (filled(&broker, 4, 0).await, unique("static"));
    let mut stays = member(&broker, group(&name).instance_id("a"), &topic).await;
    let mut goes = member(&broker, group(&name).instance_id("b"), &topic).await;
    until_shares(&mut [&mut stays, &mut goes], &[2, 2]).await;
    let before: Vec<_> = goes.assignment().cloned().collect();
    let mut duplicate = member(&broker, group(&name).instance_id("b"), &topic).await;
    let error = duplicate.poll(WAIT_TIMEOUT).await.expect_err("the id is taken");
    assert_eq!(error.code(), Some(ErrorCode::UNRELEASED_INSTANCE_ID));

    goes.close().await;
    let described = Admin::new(cluster(&broker).await).group(&name).await.expect("described");
    assert_eq!(described.members.len(), 2, "a static member stays in the group");
    let mut back = member(&broker, group(&name).instance_id("b"), &topic).await;
    assert_eq!(event(&mut back).await, ConsumerEvent::Assigned(before));
}

#[tokio::test]
async fn the_coordinator_matches_a_pattern_until_names_replace_it() {
    let broker = broker();
    let (prefix, cluster) = (unique("pattern"), cluster(&broker).await);
    let name = |suffix| format!("{prefix}-{suffix}");
    for suffix in ["a", "ab"] {
        let new = NewTopic::new(name(suffix)).partitions(1);
        Admin::new(cluster.clone()).create_topic(new).await.expect("a topic");
    }
    let config = ConsumerConfig::default().group(group(&prefix));
    let mut consumer = Consumer::new(super::cluster(&broker).await, config).expect("a consumer");
    consumer.subscribe_pattern(&name("[a-z]")).await.expect("subscribed");
    let partitions = |suffix| vec![TopicPartition::new(name(suffix), 0)];
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Assigned(partitions("a")));
    consumer.subscribe([name("ab")]).expect("subscribed");
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Revoking(partitions("a")));
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Assigned(partitions("ab")));
    consumer.close().await;
}

#[tokio::test]
async fn an_unknown_assignor_fails_the_poll() {
    let broker = broker();
    let topic = filled(&broker, 1, 0).await;
    let mut consumer = member(&broker, group(&topic).server_assignor("best"), &topic).await;
    let error = consumer.poll(WAIT_TIMEOUT).await.expect_err("no such assignor");
    assert_eq!(error.code(), Some(ErrorCode::UNSUPPORTED_ASSIGNOR));
}

#[tokio::test]
async fn a_transaction_commits_the_offsets_of_a_member() {
    let broker = broker();
    let (topic, name) = (filled(&broker, 1, 5).await, unique("transactional"));
    let mut consumer = member(&broker, group(&name).auto_commit(None), &topic).await;
    read(&mut consumer, 5).await;
    let mut producer = producer(&broker, &name).await;
    let transaction = producer.begin().await.expect("begun");
    transaction.send_offsets(&consumer).await.expect("added");
    transaction.commit().await.expect("committed");
    let partitions = [TopicPartition::new(&*topic, 0)];
    assert_eq!(consumer.committed(&partitions).await.expect("fetched")[&partitions[0]].offset, 5);
    consumer.close().await;
}

#[tokio::test]
async fn the_commands_consume_list_and_describe_a_group() {
    let broker = broker();
    let (topic, name) = (filled(&broker, 2, 20).await, unique("command"));
    let consume = ["consume", &topic, "--group-protocol", "consumer", "-g", &name];
    assert_eq!(printed(&broker, &[&consume[..], &["-c", "15"]].concat()).lines().count(), 15);
    let mut consumer = member(&broker, group(&name).auto_commit(None), &topic).await;
    while !consumer.has_joined() {
        consumer.poll(Duration::from_millis(50)).await.expect("polled");
    }

    let described = json(&printed(&broker, &["group", "describe", &name, "-J"]));
    assert_eq!(described[0]["protocol"], "uniform");
    assert_eq!(described[0]["members"][0]["partitions"], 2);
    let listed = json(&printed(&broker, &["group", "list", "-J"]));
    let listed = listed.as_array().expect("a list").iter().find(|group| group["group"] == *name);
    assert_eq!(listed.expect("it is listed")["protocol_type"], "consumer");
    refused(&broker, &["group", "reset", &name, "--to-earliest"]);

    consumer.close().await;
    assert_eq!(printed(&broker, &[&consume[..], &["-e"]].concat()).lines().count(), 5);
    let described = json(&printed(&broker, &["group", "describe", &name, "-J"]));
    assert_eq!(described[0]["state"], "Empty");
    let partitions = described[0]["partitions"].as_array().expect("a list");
    assert_eq!(partitions.iter().map(|it| it["lag"].as_i64()).collect::<Vec<_>>(), [Some(0); 2]);
}
