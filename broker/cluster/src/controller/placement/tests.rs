//! Balance, spread and stability of placement.

use proptest::prelude::*;

use super::*;

fn candidate(broker: u32, rack: Option<String>) -> Candidate {
    Candidate { broker: BrokerId(broker), rack, replica_count: 0, leader_count: 0, lost: false }
}

fn brokers(count: u32) -> Placement {
    Placement::new((1..=count).map(|broker| candidate(broker, None)))
}

fn topic(number: u64) -> TopicId {
    let mut bytes = [9; 16];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    TopicId::from_bytes(bytes)
}

fn place_all(placement: &mut Placement, partitions: usize, replicas: usize) -> Vec<Vec<BrokerId>> {
    placement.place(topic(1), &[], partitions, replicas).unwrap()
}

/// One partition of a topic of its own.
fn place_one(placement: &mut Placement, number: u64, replicas: usize) -> Option<Vec<BrokerId>> {
    Some(placement.place(topic(number), &[], 1, replicas)?.remove(0))
}

/// How many of these sets each broker leads, those that lead none included.
fn leaders(brokers: u32, sets: &[Vec<BrokerId>]) -> Vec<usize> {
    let led = |broker| sets.iter().filter(|set| set[0] == BrokerId(broker)).count();
    (1..=brokers).map(led).collect()
}

#[test]
fn placement_fails_with_too_few_brokers_or_zero_replicas() {
    assert_eq!(place_one(&mut brokers(0), 1, 1), None);
    assert_eq!(place_one(&mut brokers(2), 1, 3), None);
    assert_eq!(place_one(&mut brokers(2), 1, 0), None);
    assert_eq!(place_one(&mut brokers(1), 1, 1), Some(vec![BrokerId(1)]));
}

#[test]
fn placement_accounts_for_existing_load() {
    let mut busy = candidate(1, None);
    (busy.replica_count, busy.leader_count) = (100, 100);
    let mut placement = Placement::new([busy, candidate(2, None)]);
    for number in 0..20 {
        assert_eq!(place_one(&mut placement, number, 1), Some(vec![BrokerId(2)]));
    }
}

/// Who has one busy topic gets all brokers, also if it grew, and whatever else there is.
#[test]
fn leaders_of_one_topic_are_spread_evenly() {
    for count in 1..7 {
        let mut placement = brokers(count);
        for number in 0..60 {
            let (first, more) = (number as usize % 5, 1 + number as usize % 9);
            let replicas = 1 + number as usize % count.min(3) as usize;
            let mut place = |existing: &[&[BrokerId]], added| {
                placement.place(topic(number), existing, added, replicas).unwrap()
            };
            let mut sets = place(&[], first);
            let present: Vec<&[BrokerId]> = sets.iter().map(Vec::as_slice).collect();
            let added = place(&present, more);
            sets.extend(added);
            let led = leaders(count, &sets);
            let (most, least) = (led.iter().max().unwrap(), led.iter().min().unwrap());
            assert!(most - least <= 1, "{} partitions: {led:?}", first + more);
        }
        let led = placement.candidates.values().map(|it| it.leader_count);
        let (most, mean) = (led.clone().max().unwrap(), led.sum::<u64>() / u64::from(count));
        assert!(most <= mean * LOAD_BOUND / 100 + 1, "{count} brokers: {most}, {mean} on average");
    }
}

/// A broker that joins takes its share and little else moves.
#[test]
fn adding_a_broker_moves_its_share_and_little_more() {
    let partitions = 3000;
    for count in [3, 5, 9] {
        for replicas in [1, 3] {
            let before = place_all(&mut brokers(count), partitions, replicas);
            let after = place_all(&mut brokers(count + 1), partitions, replicas);
            let moved: usize = before
                .iter()
                .zip(&after)
                .map(|(old, new)| new.iter().filter(|broker| !old.contains(broker)).count())
                .sum();
            let share = moved as f64 / (partitions * replicas) as f64;
            let fair = 1.0 / f64::from(count + 1);
            assert!(share <= fair + 0.10, "{count} brokers, {replicas} replicas: {share:.3}");
            let to_new: usize =
                after.iter().filter(|set| set.contains(&BrokerId(count + 1))).count();
            assert!(to_new as f64 >= 0.6 * fair * (partitions * replicas) as f64);
        }
    }
}

proptest! {
    #[test]
    fn replicas_are_distinct_and_no_broker_is_overloaded(
        count in 1..12u32, replicas in 1..5usize, partitions in 1..400usize,
    ) {
        let replicas = replicas.min(count as usize);
        let mut placement = brokers(count);
        let sets = place_all(&mut placement, partitions, replicas);
        let mut load = BTreeMap::<BrokerId, (u64, u64)>::new();
        for set in &sets {
            prop_assert_eq!(set.iter().collect::<BTreeSet<_>>().len(), replicas);
            for (index, broker) in set.iter().enumerate() {
                let load = load.entry(*broker).or_default();
                load.0 += 1;
                load.1 += u64::from(index == 0);
            }
        }
        let bound = |total: u64| (total * LOAD_BOUND).div_ceil(100 * u64::from(count));
        let total = partitions as u64;
        for (broker, (all, leading)) in load {
            // One more where a leader had to be taken from among full brokers.
            let most = bound(total * replicas as u64) + 1;
            prop_assert!(all <= most, "broker {} has {} replicas of at most {}", broker, all, most);
            prop_assert!(leading <= bound(total), "broker {} leads {}", broker, leading);
        }
    }

    #[test]
    fn replicas_span_as_many_racks_as_possible(
        racks in 1..5u32, per_rack in 1..4u32, replicas in 1..5usize, partitions in 1..100usize,
    ) {
        let count = racks * per_rack;
        let replicas = replicas.min(count as usize);
        let rack = |broker: u32| format!("rack{}", broker % racks);
        let mut placement =
            Placement::new((0..count).map(|broker| candidate(broker, Some(rack(broker)))));
        for set in place_all(&mut placement, partitions, replicas) {
            let used: BTreeSet<_> = set.iter().map(|broker| rack(broker.0)).collect();
            prop_assert_eq!(used.len(), replicas.min(racks as usize), "{:?}", set);
        }
    }

    #[test]
    fn placement_is_deterministic(count in 1..9u32, seed: u64) {
        let place = || {
            let mut placement = brokers(count);
            placement.place(topic(seed), &[], 50, 1)
        };
        prop_assert_eq!(place(), place());
    }
}

#[test]
fn lost_brokers_get_replicas_only_as_a_last_resort_and_never_lead() {
    let lost = |id: u32| Candidate { lost: id > 3, ..candidate(id, None) };
    let mut placement = Placement::new((1..=5).map(lost));
    for replicas in place_all(&mut placement, 50, 3) {
        assert!(replicas.iter().all(|broker| broker.0 <= 3), "{replicas:?}");
    }
    for replicas in place_all(&mut placement, 50, 5) {
        assert!(replicas[..3].iter().all(|broker| broker.0 <= 3), "{replicas:?}");
    }
    let mut placement = Placement::new((1..=5).map(|id| Candidate { lost: id > 2, ..lost(id) }));
    assert_eq!(place_one(&mut placement, 1, 5), None, "two of five lead nothing");
    assert_eq!(place_one(&mut placement, 1, 4), None);
    assert_eq!(place_one(&mut placement, 1, 3).map(|it| it.len()), Some(3));
    let mut placement = Placement::new((1..=3).map(|id| Candidate { lost: true, ..lost(id) }));
    assert_eq!(place_one(&mut placement, 1, 1), None);
}

/// How many of 60 new partitions broker 1 leads, and how many it has.
fn first_broker_gets(free_percents: &[u64], racks: &str) -> (usize, usize) {
    let rack = |id: u32| racks.chars().nth(id as usize - 1).map(String::from);
    let brokers = (1..).take(free_percents.len()).map(|id| candidate(id, rack(id)));
    let mut placement = Placement::new(brokers).with_disks(&Disks::of(1 << 40, free_percents));
    let sets = placement.place(TopicId::from_bytes([7; 16]), &[], 60, 3).unwrap();
    assert!(sets.iter().all(|it| it.len() == 3));
    let held = || sets.iter().filter(|it| it.contains(&BrokerId(1)));
    (held().filter(|it| it[0] == BrokerId(1)).count(), held().count())
}

#[test]
fn low_disk_gets_only_the_replicas_that_no_other_broker_can_take() {
    assert_eq!(first_broker_gets(&[10, 50, 50, 50], ""), (0, 0));
    assert_eq!(first_broker_gets(&[5, 10, 10, 50], ""), (0, 0));
    assert_eq!(first_broker_gets(&[10, 50, 50, 50], "abcc"), (0, 60));
    assert_eq!(first_broker_gets(&[10, 50, 50], ""), (20, 60));
    assert_eq!(first_broker_gets(&[0, 50, 50], ""), (0, 60));
}

#[test]
fn disks_that_are_about_equally_full_do_not_change_placement() {
    for percents in [[0; 4], [3; 4], [14, 16, 16, 16]] {
        assert_eq!(first_broker_gets(&percents, ""), first_broker_gets(&[90; 4], ""));
    }
}

/// The difference between the most and the fewest replicas that a broker has in these sets.
fn replica_gap(brokers: u32, sets: &[Vec<BrokerId>]) -> usize {
    let held = |broker| sets.iter().filter(|set| set.contains(&BrokerId(broker))).count();
    let counts = (1..=brokers).map(held);
    counts.clone().max().unwrap() - counts.min().unwrap()
}

#[test]
fn replicas_of_each_topic_are_spread_evenly_also_after_it_has_grown() {
    for (count, racks) in [(3, 0), (4, 0), (5, 0), (6, 0), (11, 0), (6, 3), (9, 3)] {
        let rack = |id: u32| id.checked_rem(racks).map(|rack| rack.to_string());
        let mut placement = Placement::new((1..=count).map(|id| candidate(id, rack(id))));
        for number in 0..150 {
            let partitions = 1 + number as usize % 25;
            let replicas = 1 + number as usize % 3;
            let mut sets = placement.place(topic(number), &[], partitions, replicas).unwrap();
            assert!(replica_gap(count, &sets) <= 1, "{count} brokers: {sets:?}");
            let existing: Vec<_> = sets.iter().map(Vec::as_slice).collect();
            let added = placement.place(topic(number), &existing, 13, replicas).unwrap();
            sets.extend(added);
            assert!(replica_gap(count, &sets) <= 1, "{count} brokers, grown: {sets:?}");
        }
    }
}
