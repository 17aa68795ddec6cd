//! Tests of cluster formation, controller takeover, broker registration and producer ids.

use synod_log::identity::{IncarnationHistory, Start};

use super::*;
use crate::controller::request::{BeginControl, ProducerIdBlock};
use crate::metadata::AdminErrorKind as Kind;

fn begin(round: u32) -> BeginControl {
    BeginControl { broker: BrokerId(1), round, new_cluster_id: "fresh".into() }
}

#[test]
fn the_first_controller_forms_the_cluster_and_later_ones_keep_it() {
    let mut image = MetadataImage::default();
    for (round, record_count) in [(1, 2), (2, 1), (7, 1)] {
        let (records, outcome) = begin_control(&image, &begin(round), &Cluster::of(0).context);
        outcome.unwrap();
        assert_eq!(records.len(), record_count);
        for record in records {
            image.apply(image.end(), &record).unwrap();
        }
        assert_eq!(image.cluster_id().unwrap().as_ref(), "fresh");
        assert_eq!(
            (image.controller_id(), image.controller_round()),
            (Some(BrokerId(1)), Some(round))
        );
    }
    for stale in [7, 6] {
        let (records, outcome) = begin_control(&image, &begin(stale), &Cluster::of(0).context);
        assert_eq!((records, outcome.unwrap_err().kind), (vec![], Kind::NotController));
    }
}

#[test]
fn registration_is_rejected_before_the_cluster_is_formed() {
    let (records, outcome) = register_broker(&MetadataImage::default(), &registration(1, 1));
    assert_eq!((records, outcome.unwrap_err().kind), (vec![], Kind::InvalidRequest));
}

#[test]
fn a_new_incarnation_leads_in_new_rounds() {
    let mut cluster = Cluster::of(2).with_topic("t", 6);
    let rounds = |cluster: &Cluster, broker: u32| -> Vec<u32> {
        let partitions = cluster.image.topic("t").unwrap().partitions.iter();
        partitions.filter(|p| p.leader == BrokerId(broker)).map(|p| p.round).collect()
    };
    assert!(!rounds(&cluster, 1).is_empty() && !rounds(&cluster, 2).is_empty());
    // The same incarnation again: only its addresses may have changed.
    let (records, outcome) = register_broker(&cluster.image, &registration(1, 1));
    outcome.unwrap();
    assert_eq!(records.len(), 1);
    cluster.take(records);
    assert!(rounds(&cluster, 1).iter().all(|round| *round == FIRST_ROUND));

    let (records, outcome) = register_broker(&cluster.image, &registration(1, 2));
    outcome.unwrap();
    assert_eq!(records.len(), 2);
    cluster.take(records);
    assert!(rounds(&cluster, 1).iter().all(|round| *round == FIRST_ROUND + 1));
    assert!(rounds(&cluster, 2).iter().all(|round| *round == FIRST_ROUND));
    assert_eq!(cluster.image.broker(BrokerId(1)).unwrap().incarnation.0, [2; 16]);
}

/// However often an older copy is started: its number passes that of the newest start, and the
/// newest start is still not one of its own.
#[test]
fn outdated_data_directory_is_rejected_at_every_startup() {
    let mut cluster = Cluster::of(1);
    let drawn = |number, random| Start { number, random: [random; 16] };
    // A directory from before incarnation histories, started for the fifth time; then its next
    // start; its third one, after a start that asked and was not answered.
    let (fifth, sixth, lost) = (drawn(5, 1), drawn(6, 2), drawn(7, 3));
    // (start, since, earlier starts that asked, whether it is taken); the cluster's broker told no
    // start.
    let steps = [
        (fifth, 5, vec![], true),
        (fifth, 5, vec![], true),
        (sixth, 5, vec![fifth], true),
        // A copy of the time between the two, over and over.
        (drawn(6, 4), 5, vec![fifth], false),
        (drawn(7, 5), 5, vec![fifth, drawn(6, 4)], false),
        (drawn(8, 6), 5, vec![fifth, drawn(6, 4), drawn(7, 5)], false),
        // One of the time before the first.
        (drawn(5, 7), 5, vec![], false),
        (drawn(9, 8), 5, vec![], false),
        (drawn(8, 9), 6, vec![sixth, lost], true),
    ];
    for (start, since, starts, taken) in steps {
        let request = RegisterBroker {
            incarnation: IncarnationId(start.random),
            start: start.number,
            incarnation_history: IncarnationHistory { since, starts },
            ..registration(1, 0)
        };
        let (records, outcome) = register_broker(&cluster.image, &request);
        match outcome {
            Ok(()) => assert!(taken, "{request:?}"),
            Err(error) => {
                assert!(!taken, "{request:?}");
                assert_eq!((records.len(), error.kind), (0, Kind::StaleIncarnation));
            }
        }
        cluster.take(records);
    }
}

#[test]
fn restarted_broker_renews_only_the_partitions_that_it_still_leads() {
    let mut cluster = Cluster::of(2).with_topic("t", 1);
    let topic = cluster.image.topic("t").unwrap().id;
    let leader = cluster.image.partition(topic, 0).unwrap().leader;
    let other = BrokerId(3 - leader.0);
    let replicas = vec![leader, other];
    let moved =
        MetadataRecord::LeaderAssigned { topic, partition: 0, leader: other, round: 4, replicas };
    cluster.take(vec![moved]);
    let (records, _) = register_broker(&cluster.image, &registration(leader.0, 9));
    assert_eq!(records.len(), 1, "{records:?}");
    let (records, _) = register_broker(&cluster.image, &registration(other.0, 9));
    assert!(matches!(records[1], MetadataRecord::LeadershipRenewed { broker } if broker == other));
}

#[test]
fn producer_ids_are_never_handed_out_twice() {
    let mut cluster = Cluster::of(1);
    for (count, start) in [(1000, 0), (1, 1000), (5, 1001)] {
        let (records, block) = allocate_producer_ids(&cluster.image, BrokerId(1), count);
        assert_eq!(block.unwrap(), ProducerIdBlock { start, count });
        cluster.take(records);
    }
    assert_eq!(cluster.image.producer_id_end(), 1006);
    let (records, outcome) = allocate_producer_ids(&cluster.image, BrokerId(1), 0);
    assert_eq!((records, outcome.unwrap_err().kind), (vec![], Kind::LimitExceeded));
}
