//! Tests of the connectivity derived from received and missed heartbeats.

use std::sync::Arc;

use super::*;

const INCARNATION: IncarnationId = IncarnationId([1; 16]);
const NEXT_INCARNATION: IncarnationId = IncarnationId([2; 16]);

fn id(broker: u32) -> BrokerId {
    BrokerId(broker)
}

fn image(broker: u32, incarnation: IncarnationId) -> BrokerImage {
    let endpoints = Arc::new([]);
    let (id, rack, start, lost) = (id(broker), None, 1, false);
    BrokerImage {
        id,
        incarnation,
        endpoints,
        rack,
        start,
        lost,
        is_stopping: false,
        since: 0,
        level: 0,
    }
}

fn report(start: u64, incarnation: IncarnationId, hears: &[u32]) -> Report {
    let hears = hears.iter().map(|it| id(*it)).collect();
    Report { start, incarnation, metadata_end: 0, hears, linked: BTreeMap::new() }
}

fn beat(connectivity: &mut Connectivity, from: u32, hears: &[u32]) {
    connectivity.handle_heartbeat(id(from), report(1, INCARNATION, hears));
}

/// A heartbeat of a broker that hears broker 1 and is linked to `other`.
fn beat_linked(connectivity: &mut Connectivity, from: u32, other: u32, incarnation: IncarnationId) {
    let sighting = Sighting { incarnation, metadata_end: 7 };
    let linked = BTreeMap::from([(id(other), sighting)]);
    connectivity
        .handle_heartbeat(id(from), Report { linked, ..report(1, INCARNATION, &[1, other]) });
}

fn pass(connectivity: &mut Connectivity, ticks: u64) {
    (0..ticks).for_each(|_| connectivity.handle_tick());
}

#[test]
fn a_link_needs_both_directions() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1, 3]);
    beat(&mut connectivity, 3, &[1, 2, 4]);
    beat(&mut connectivity, 4, &[3]);
    let linked = |a, b| connectivity.is_linked(id(a), id(b));
    assert!(linked(1, 1) && linked(1, 2) && linked(2, 1) && linked(2, 3));
    assert!(!linked(1, 4), "4 does not hear this broker");
    assert!(!linked(2, 4), "neither hears the other");
    assert!(!linked(3, 4), "what 4 says counts for nothing");
    assert_eq!(connectivity.heard().count(), 3, "it is heard all the same");
    assert!(!linked(1, 5) && !linked(2, 5), "5 is not heard");
    assert!(connectivity.reaches_majority(id(1), &[id(1), id(2), id(3)]));
    assert!(!connectivity.reaches_majority(id(1), &[id(1), id(4), id(5)]));
    assert!(!connectivity.reaches_majority(id(1), &[id(1), id(2), id(4), id(5)]), "2 of 4");
}

#[test]
fn incarnation_is_gone_after_a_full_timeout_without_heartbeats() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1]);
    pass(&mut connectivity, 9);
    assert!(
        connectivity.is_up(&image(2, INCARNATION)) && !connectivity.is_gone(&image(2, INCARNATION))
    );
    assert_eq!(connectivity.heard().collect::<Vec<_>>(), [id(2)]);
    pass(&mut connectivity, 1);
    assert!(
        !connectivity.is_up(&image(2, INCARNATION)) && connectivity.is_gone(&image(2, INCARNATION))
    );
    assert!(!connectivity.is_linked(id(1), id(2)));
    assert_eq!(connectivity.heard().count(), 0);
    assert!(connectivity.is_up(&image(1, INCARNATION)), "this broker hears itself");
}

#[test]
fn departed_broker_is_gone_immediately_but_a_heartbeat_revives_it() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1]);
    assert!(
        !connectivity.handle_departed(id(2), NEXT_INCARNATION)
            && !connectivity.is_gone(&image(2, INCARNATION))
    );
    assert!(connectivity.handle_departed(id(2), INCARNATION));
    assert!(!connectivity.handle_departed(id(2), INCARNATION), "no news");
    assert!(connectivity.is_gone(&image(2, INCARNATION)) && !connectivity.is_linked(id(1), id(2)));
    assert_eq!((connectivity.heard().count(), connectivity.linked().count()), (0, 0));
    beat_linked(&mut connectivity, 3, 2, INCARNATION);
    assert!(!connectivity.is_gone(&image(2, INCARNATION)), "another broker is linked to it");
    beat(&mut connectivity, 3, &[1]);
    assert!(connectivity.is_gone(&image(2, INCARNATION)));
    beat(&mut connectivity, 2, &[1]);
    assert!(connectivity.is_up(&image(2, INCARNATION)));
    assert_eq!(connectivity.steady_ticks(id(2)), 0);
}

#[test]
fn broker_that_does_not_receive_our_heartbeats_counts_as_silent() {
    let mut connectivity = Connectivity::new(id(1), 10);
    for tick in 0..20 {
        beat(&mut connectivity, 2, &[]);
        assert_eq!(connectivity.is_gone(&image(2, INCARNATION)), tick >= 10, "{tick}");
        assert!(!connectivity.is_up(&image(2, INCARNATION)));
        pass(&mut connectivity, 1);
    }
    beat(&mut connectivity, 2, &[1]);
    assert!(connectivity.is_up(&image(2, INCARNATION)));
    for tick in 0..20 {
        assert_eq!(connectivity.is_gone(&image(2, INCARNATION)), tick >= 10, "{tick}");
        pass(&mut connectivity, 1);
        beat(&mut connectivity, 2, &[]);
    }
}

#[test]
fn silent_broker_is_not_gone_while_others_are_linked_to_it() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 3, &[1, 2]);
    beat_linked(&mut connectivity, 2, 3, INCARNATION);
    assert_eq!(connectivity.detached_end(&image(3, INCARNATION)), None, "it is heard");
    for tick in 0..30 {
        pass(&mut connectivity, 1);
        beat_linked(&mut connectivity, 2, 3, INCARNATION);
        assert!(!connectivity.is_gone(&image(3, INCARNATION)), "{tick}");
        assert_eq!(connectivity.is_up(&image(3, INCARNATION)), tick < 9, "{tick}");
    }
    assert_eq!(connectivity.detached_end(&image(3, INCARNATION)), Some(7));
    assert!(connectivity.is_gone(&image(3, NEXT_INCARNATION)), "another incarnation was seen");
    assert!(connectivity.is_linked(id(2), id(3)) && connectivity.is_linked(id(3), id(2)));
    assert!(!connectivity.is_linked(id(1), id(3)), "nobody can tell of that");
    assert!(connectivity.reaches_majority(id(3), &[id(3), id(1), id(2)]));
    beat(&mut connectivity, 2, &[1, 3]);
    assert!(connectivity.is_gone(&image(3, INCARNATION)), "to hear it is not enough");
}

#[test]
fn silent_link_stops_being_reported_before_it_times_out() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1]);
    beat(&mut connectivity, 3, &[2]);
    let linked = |it: &Connectivity| it.linked().map(|(other, _)| other).collect::<Vec<_>>();
    pass(&mut connectivity, 5);
    assert_eq!(linked(&connectivity), [id(2)]);
    pass(&mut connectivity, 1);
    assert_eq!(linked(&connectivity), []);
    assert!(connectivity.is_up(&image(2, INCARNATION)));
}

#[test]
fn broker_without_any_heartbeat_yet_gets_time_to_start() {
    let mut connectivity = Connectivity::new(id(1), 10);
    pass(&mut connectivity, 59);
    assert!(
        !connectivity.is_gone(&image(2, INCARNATION))
            && !connectivity.is_up(&image(2, INCARNATION))
    );
    pass(&mut connectivity, 1);
    assert!(connectivity.is_gone(&image(2, INCARNATION)));
}

#[test]
fn the_next_incarnation_gets_time_to_register() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1]);
    connectivity.handle_heartbeat(id(2), report(2, NEXT_INCARNATION, &[1]));
    assert!(
        !connectivity.is_up(&image(2, INCARNATION))
            && !connectivity.is_gone(&image(2, INCARNATION))
    );
    assert!(connectivity.is_up(&image(2, NEXT_INCARNATION)));
    for _ in 0..10 {
        pass(&mut connectivity, 1);
        connectivity.handle_heartbeat(id(2), report(2, NEXT_INCARNATION, &[1]));
    }
    assert!(connectivity.is_gone(&image(2, INCARNATION)));
    beat(&mut connectivity, 2, &[]);
    assert!(connectivity.is_linked(id(1), id(2)), "the earlier incarnation's heartbeat came late");
}

#[test]
fn heartbeat_gap_or_new_incarnation_resets_the_steady_ticks() {
    let mut connectivity = Connectivity::new(id(1), 10);
    beat(&mut connectivity, 2, &[1]);
    pass(&mut connectivity, 9);
    beat(&mut connectivity, 2, &[1]);
    pass(&mut connectivity, 9);
    assert_eq!(connectivity.steady_ticks(id(2)), 18);
    assert!(!connectivity.is_reliable(id(2)));
    pass(&mut connectivity, 1);
    assert_eq!(connectivity.steady_ticks(id(2)), 0, "silent");
    beat(&mut connectivity, 2, &[1]);
    assert_eq!(connectivity.steady_ticks(id(2)), 0, "heard again");
    pass(&mut connectivity, 3);
    connectivity.handle_heartbeat(id(2), report(2, NEXT_INCARNATION, &[1]));
    assert_eq!(connectivity.steady_ticks(id(2)), 0, "another incarnation");
    assert_eq!(connectivity.steady_ticks(id(1)), connectivity.tick());
}

#[test]
fn link_history_determines_whether_a_broker_is_steady_and_calm() {
    let mut connectivity = Connectivity::new(id(1), 10);
    let replicas = [id(1), id(2), id(3)];
    let all = |it: &mut Connectivity, ticks, cut: bool| {
        for _ in 0..ticks {
            let (of_2, of_3): (&[u32], &[u32]) =
                if cut { (&[1], &[1]) } else { (&[1, 3], &[1, 2]) };
            beat(it, 2, of_2);
            beat(it, 3, of_3);
            pass(it, 1);
        }
    };
    all(&mut connectivity, CALM_TICKS, false);
    assert!(connectivity.is_steady(id(2), &replicas) && !connectivity.is_calm(id(2), &replicas));
    all(&mut connectivity, 10, false);
    assert!(connectivity.is_calm(id(2), &replicas), "heard without a gap for long enough");
    // The link between the two others: one of two is left to each.
    all(&mut connectivity, 5, true);
    assert_eq!(connectivity.alone_ticks(id(2), &replicas), 0);
    assert_eq!(connectivity.alone_ticks(id(2), &[id(2), id(3)]), 4);
    assert!(connectivity.is_steady(id(2), &replicas));
    assert!(!connectivity.is_steady(id(2), &[id(2), id(3)]));
    all(&mut connectivity, 1, false);
    assert!(!connectivity.is_steady(id(2), &[id(2), id(3)]), "it is there again, and was lost");
    // Of those out of sight nothing is said.
    pass(&mut connectivity, 200);
    assert_eq!(connectivity.alone_ticks(id(2), &[id(2), id(3)]), 0);
    assert!(!connectivity.is_steady(id(2), &[id(2), id(3)]), "the link to this one is lost");
}
