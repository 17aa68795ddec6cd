//! How concurrent writes are gathered into batches.

use synod_cluster::limits::MAX_OVERLAP_COUNT;
use synod_cluster::state_log::Proposal;

use super::*;

#[test]
fn large_concurrent_writes_are_split_into_small_batches_that_do_not_wait() {
    let mut leader = Leader::new();
    let outcomes: Vec<_> =
        (0..100).map(|it| leader.send(put(&it.to_string(), 10_000, 0))).collect();
    let mut counts = Vec::new();
    loop {
        let proposals: Vec<Proposal> =
            std::iter::from_fn(|| leader.service.poll_proposal()).collect();
        if proposals.is_empty() {
            break;
        }
        counts.push(proposals.len());
        for proposal in proposals {
            assert_eq!(proposal.records.len(), 4);
            leader.service.handle_decided(proposal.base_offset, &proposal.records).unwrap();
        }
    }
    assert_eq!(counts, [MAX_OVERLAP_COUNT, 25 - MAX_OVERLAP_COUNT]);
    let revision = |it: &mpsc::Receiver<Outcome>| {
        let response: Result<PutResponse, Error> =
            it.try_recv().unwrap().into_answer().into_result();
        response.unwrap().header.revision
    };
    let last = leader.store().revision();
    assert!(outcomes.iter().map(revision).eq(last - 99..=last));
}

#[test]
fn small_write_waits_for_the_batch_in_flight() {
    let mut leader = Leader::new();
    let _first = leader.send(put("a", 10, 0));
    assert!(leader.service.poll_proposal().is_some());
    let _second = leader.send(put("b", 10, 0));
    assert_eq!(leader.service.poll_proposal(), None);
}
