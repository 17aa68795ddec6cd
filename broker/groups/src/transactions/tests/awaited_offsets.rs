//! Producers that add a group to their transaction, and then send no offsets.

use super::*;
use crate::groups::OFFSETS_TOPIC;

#[test]
fn offsets_are_awaited_from_the_add_of_a_group_until_its_verification_or_the_end() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let offsets = TopicPartition { topic: OFFSETS_TOPIC.into(), partition: 0 };
    let awaits = |lab: &mut Lab| {
        let answer = lab.ask(|reply| TransactionRequest::AwaitsOffsets("a".into(), reply));
        lab.now(answer).expect("a coordinator")
    };
    let add = |lab: &mut Lab, partition: &TopicPartition| {
        let partitions = [partition.clone()].into();
        let answer =
            lab.ask(|reply| TransactionRequest::Add("a".into(), who, partitions, 0, reply));
        lab.now(answer).expect("added");
        awaits(lab)
    };
    let verify = |lab: &mut Lab, partition: &TopicPartition| {
        let partitions = [partition.clone()].into();
        let answer =
            lab.ask(|reply| TransactionRequest::Verify("a".into(), who, partitions, reply));
        lab.now(answer).expect("verified");
        awaits(lab)
    };
    assert!(!add(&mut lab, &on(1)));
    assert!(add(&mut lab, &offsets));
    assert!(verify(&mut lab, &on(1)), "records are no offsets");
    assert!(!verify(&mut lab, &offsets));
    assert!(add(&mut lab, &offsets), "a transaction may send offsets again");
    let answer = lab.end("a", who, Outcome::Abort);
    lab.now(answer).expect("aborted");
    assert!(!awaits(&mut lab));
}
