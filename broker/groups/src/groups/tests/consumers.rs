//! Consumer groups (KIP-848).

use std::collections::BTreeSet;

use proptest::prelude::*;
use synod_cluster::metadata::{MetadataRecord, TopicId};

use super::modern::{Client, topic_id};
use super::*;
use crate::groups::GroupType;
use crate::groups::request::{Forget, Resolution};

/// `a` has both partitions, `b` has joined, and `a` is yet to hear of it.
fn rebalancing() -> (Lab, Client, Client) {
    let mut lab = Lab::with_topic(2);
    let [mut a, mut b] = ["a", "b"].map(Client::consumer);
    assert_eq!(a.beat(&mut lab), [0, 1]);
    lab.pass(1000);
    assert!(b.beat(&mut lab).is_empty());
    (lab, a, b)
}

fn commit(lab: &mut Lab, member: &str, epoch: i32, index: i32) -> Result<(), GroupError> {
    let offset = CommittedOffset { topic_id: topic_id("t"), ..CommittedOffset::default() };
    let (claim, offsets) = (claim(&member.into(), epoch), vec![(partition("t", index), offset)]);
    let commit = Commit { claim, offsets, has_member_epoch: true, ..Commit::default() };
    lab.ask(|reply| GroupRequest::Commit(commit, reply)).now()?[0]
}

#[test]
fn partition_moves_only_after_its_owner_reports_it_revoked() {
    let (mut lab, mut a, mut b) = rebalancing();
    let epoch = a.beat.epoch;
    assert_eq!((a.beat(&mut lab), a.beat.epoch), (vec![0], epoch));
    let waiting = b.try_beat(&mut lab).unwrap();
    assert_eq!((waiting.interval_ms, b.owned()), (500, vec![]));
    assert_eq!(lab.listed(), Some((GroupType::Consumer, "Reconciling")));
    assert_eq!((a.beat(&mut lab), a.beat.epoch), (vec![0], b.beat.epoch));
    assert_eq!(b.beat(&mut lab), [1]);
    assert_eq!(lab.listed(), Some((GroupType::Consumer, "Stable")));
    let end = lab.log.len();
    assert_eq!(b.try_beat(&mut lab).unwrap().interval_ms, 5000);
    assert_eq!(lab.log.len(), end, "a heartbeat of a stable member writes nothing");
}

#[test]
fn member_that_does_not_revoke_in_time_is_removed() {
    let (mut lab, mut a, mut b) = rebalancing();
    for _ in 0..3 {
        assert!(a.send(&mut lab).now().is_ok());
        assert!(b.beat(&mut lab).is_empty());
        lab.pass(10_000);
    }
    assert_eq!(a.try_beat(&mut lab), Err(GroupError::UnknownMember));
    assert_eq!(b.beat(&mut lab), [0, 1]);
}

#[test]
fn previous_epoch_is_accepted_only_without_revoked_partitions() {
    let (mut lab, mut a, _) = rebalancing();
    let mut zombie = a.clone();
    a.beat(&mut lab);
    let mut unaware = a.clone();
    a.beat(&mut lab);
    assert_eq!(zombie.try_beat(&mut lab), Err(GroupError::FencedEpoch));
    assert_eq!(unaware.try_beat(&mut lab).map(|it| it.epoch), Ok(a.beat.epoch));
    a.beat.epoch += 1;
    assert_eq!(a.try_beat(&mut lab), Err(GroupError::FencedEpoch));
}

#[test]
fn new_coordinator_continues_a_rebalance_and_restarts_sessions() {
    let (mut lab, mut a, mut b) = rebalancing();
    a.beat(&mut lab);
    lab.pass(25_000);
    lab.take_over();
    lab.pass(25_000);
    assert!(b.beat(&mut lab).is_empty());
    assert_eq!((a.beat(&mut lab), b.beat(&mut lab)), (vec![0], vec![1]));
    lab.take_over();
    lab.pass(46_000);
    assert_eq!(lab.listed(), Some((GroupType::Consumer, "Empty")));
}

#[test]
fn older_epoch_commits_only_partitions_that_the_member_has_had_since() {
    let (mut lab, mut a, mut b) = rebalancing();
    let old = a.beat.epoch;
    lab.settle(&mut [&mut a, &mut b]);
    assert_eq!(commit(&mut lab, "a", old, 0), Ok(()));
    assert_eq!(commit(&mut lab, "a", old, 1), Err(GroupError::StaleEpoch));
    assert_eq!(commit(&mut lab, "b", old, 1), Err(GroupError::StaleEpoch));
    assert_eq!(commit(&mut lab, "a", a.beat.epoch + 1, 0), Err(GroupError::StaleEpoch));
    assert_eq!(commit(&mut lab, "", -1, 0), Err(GroupError::UnknownMember));
    let forget =
        Forget { group: "g".into(), partitions: vec![partition("t", 0), partition("u", 0)] };
    let forgotten = lab.ask(|reply| GroupRequest::Forget(forget, reply)).now();
    assert_eq!(forgotten, Ok(vec![Err(GroupError::Subscribed), Ok(())]));
    let fetch = Fetch { group: "g".into(), partitions: None, member: Some(("a".into(), old)) };
    assert_eq!(
        lab.ask(|reply| GroupRequest::Fetch(fetch, reply)).now(),
        Err(GroupError::StaleEpoch)
    );
    a.leave(&mut lab, -1);
    b.leave(&mut lab, -1);
    assert_eq!(commit(&mut lab, "", -1, 0), Ok(()));
}

#[test]
fn static_member_restarts_without_a_rebalance() {
    let mut lab = Lab::with_topic(2);
    let [mut a, mut b, mut next] = ["a", "b", "next"].map(Client::consumer);
    (a.beat.instance, next.beat.instance) = (Some("i".into()), Some("i".into()));
    lab.settle(&mut [&mut a, &mut b]);
    lab.settle(&mut [&mut a, &mut b]);
    let (mut before, epoch) = (a.clone(), lab.modern().epoch());
    assert_eq!(next.try_beat(&mut lab), Err(GroupError::UnreleasedInstance));
    a.leave(&mut lab, -2);
    lab.settle(&mut [&mut b]);
    assert_eq!((b.owned(), next.beat(&mut lab)), (vec![1], vec![0]));
    assert_eq!((lab.modern().epoch(), next.beat.epoch), (epoch, epoch));
    assert_eq!(before.try_beat(&mut lab), Err(GroupError::FencedInstance));
}

#[test]
fn assignment_follows_new_partitions_and_deleted_topics() {
    let mut lab = Lab::with_topic(1);
    let mut a = Client::consumer("a");
    a.beat(&mut lab);
    lab.grow("u", 1);
    let epoch = a.beat.epoch;
    lab.settle(&mut [&mut a]);
    assert_eq!(a.beat.epoch, epoch, "another topic changes nothing");
    lab.grow("t", 3);
    assert_eq!(a.beat(&mut lab), [0, 1, 2]);
    let topic = TopicId::from_bytes(topic_id("t").0);
    lab.change_metadata(&MetadataRecord::TopicDeleted { topic });
    lab.settle(&mut [&mut a]);
    assert!(a.owned().is_empty());
}

#[test]
fn regex_is_reported_stale_until_resolved_and_after_metadata_changes() {
    let mut lab = Lab::with_topic(2);
    let mut a = Client::consumer("a");
    (a.beat.topics, a.beat.regex) = (None, Some("t.*".into()));
    let regex = a.try_beat(&mut lab).unwrap().stale_regex.unwrap();
    let (topics, image_end) = (vec!["t".into()], lab.image.end());
    let resolution = Resolution { group: "g".into(), regex, topics, image_end };
    assert_eq!(lab.ask(|reply| GroupRequest::Resolve(resolution, reply)).now(), Ok(()));
    lab.pass(10_000);
    assert_eq!((a.try_beat(&mut lab).unwrap().stale_regex, a.owned()), (None, vec![0, 1]));
    lab.grow("u", 1);
    assert!(a.try_beat(&mut lab).unwrap().stale_regex.is_some());
    a.beat.regex = Some(Str::EMPTY);
    assert!(a.beat(&mut lab).is_empty());
    assert!(lab.modern().subscribed_topics().is_empty());
}

#[test]
fn member_joins_a_group_of_1000_and_only_its_partitions_pause() {
    let mut lab = Lab::with_topic(3003);
    lab.replaying = false;
    let mut clients: Vec<Client> = (0..1000).map(|it| Client::consumer(&it.to_string())).collect();
    lab.settle(&mut Vec::from_iter(&mut clients));
    lab.settle(&mut Vec::from_iter(&mut clients));
    assert_eq!(lab.modern().state_name(), "Stable");
    let before: Vec<Vec<i32>> = clients.iter().map(Client::owned).collect();

    lab.pass(1000);
    let (mut new, end) = (Client::consumer("new"), lab.log.len());
    new.beat(&mut lab);
    // Its metadata, target and current assignment, two epochs, and the targets of three members.
    assert_eq!(lab.log.len() - end, 8);
    let mut paused = BTreeSet::new();
    for _ in 0..2 {
        for (client, before) in clients.iter_mut().zip(&before) {
            let owned = client.beat(&mut lab);
            paused.extend(before.iter().copied().filter(|it| !owned.contains(it)));
        }
    }
    assert_eq!(new.beat(&mut lab), Vec::from_iter(paused));
    assert_eq!((new.owned().len(), lab.modern().state_name()), (3, "Stable"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn partitions_never_have_two_owners_and_all_end_up_with_one(
        steps in prop::collection::vec((0usize..4, 0u8..12), 1..80),
    ) {
        let mut lab = Lab::with_topic(3);
        lab.replaying = false;
        let mut clients = ["a", "b", "c", "d"].map(Client::consumer);
        let mut partition_count = 3;
        let beat = |client: &mut Client, lab: &mut Lab| {
            if client.try_beat(lab).is_err() {
                (client.beat.epoch, client.beat.owned) = (0, Some(BTreeSet::new()));
            }
        };
        for (index, action) in steps {
            let client = &mut clients[index];
            match action {
                0 if client.beat.epoch > 0 => client.leave(&mut lab, -1),
                1 => drop(client.send(&mut lab)),
                2 => lab.take_over(),
                3 => {
                    partition_count += 1;
                    lab.grow("t", partition_count);
                }
                4 => client.beat.assignor = Some(["range", "uniform"][index % 2].into()),
                5 | 6 => lab.pass(1000),
                _ => beat(client, &mut lab),
            }
            let owned: Vec<i32> = clients.iter().flat_map(Client::owned).collect();
            prop_assert_eq!(owned.len(), BTreeSet::from_iter(&owned).len(), "{:?}", owned);
        }
        for _ in 0..6 {
            lab.pass(1000);
            clients.iter_mut().for_each(|client| beat(client, &mut lab));
        }
        let mut owned: Vec<i32> = clients.iter().flat_map(Client::owned).collect();
        owned.sort_unstable();
        prop_assert_eq!(owned, Vec::from_iter(0..partition_count as i32));
        prop_assert!(*lab.coordinator.state() == lab.replay());
    }
}
