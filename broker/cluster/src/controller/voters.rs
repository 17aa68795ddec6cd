//! Selects the metadata voters: three or five brokers, spread over as many racks as possible.

use std::cmp::Reverse;

use crate::controller::plan::Survey;
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::membership::{MOST_VOTERS, Member};
use crate::metadata::{BrokerId, Membership, MetadataImage};

/// Fewer voters survive no loss: the cluster then stays with those that it has.
pub(super) const LEAST_VOTERS: usize = 3;

/// The next step towards the voters that the cluster should have. For a controller that serves in a
/// ballot of this very membership: only then the voters before it can decide nothing any more.
pub fn choose_voters(
    image: &MetadataImage,
    membership: &Membership,
    connectivity: &Connectivity,
    survey: &Survey,
) -> Option<Membership> {
    if !membership.old_voters.is_empty() {
        return Some(Membership { old_voters: Vec::new(), ..membership.next() });
    }
    let is_ready = |id| image.broker(id).is_some_and(|it| !it.lost && connectivity.follows(it));
    let is_fit = |it: &&Member| {
        let stays = may_vote(image, it) && !survey.abandoned.contains(&it.id);
        stays && (membership.is_voter(it.id) || is_ready(it.id))
    };
    let fit: Vec<&Member> = membership.members.iter().filter(is_fit).collect();
    let count = seats(fit.len())?;
    let rack = |id| image.broker(id).and_then(|it| it.rack.as_deref());
    let mut voters: Vec<BrokerId> = Vec::new();
    for _ in 0..count {
        let rank = |it: &&&Member| {
            let neighbours = voters
                .iter()
                .filter(|voter| rack(**voter).is_some() && rack(**voter) == rack(it.id));
            let standing =
                (membership.is_voter(it.id), image.controller_id() == Some(it.id), is_ready(it.id));
            (Reverse(it.votes), neighbours.count(), Reverse(standing))
        };
        voters.push(fit.iter().filter(|it| !voters.contains(&it.id)).min_by_key(rank)?.id);
    }
    voters.sort_unstable();
    let can_decide = 2 * voters.iter().filter(|it| is_ready(**it)).count() > count;
    (voters != membership.voters && can_decide).then(|| Membership {
        voters,
        old_voters: membership.voters.clone(),
        ..membership.next()
    })
}

/// Whether a broker does not vote yet although the cluster needs its vote: until it does, the
/// cluster survives fewer losses than its size suggests.
pub fn awaits_vote(image: &MetadataImage, membership: &Membership, id: BrokerId) -> bool {
    if membership.voters.contains(&id) {
        return !membership.old_voters.is_empty() && !membership.old_voters.contains(&id);
    }
    let is_fit =
        |it: &Member| may_vote(image, it) && (membership.is_voter(it.id) || image.is_live(it.id));
    let seats = seats(membership.members.iter().filter(|it| is_fit(it)).count());
    let taken = membership.voters.iter().filter(|it| membership.member(**it).is_some()).count();
    let replaces_voter = membership.voters.iter().any(|it| it.number() == id.number());
    replaces_voter
        || membership.member(id).is_some_and(is_fit) && seats.is_some_and(|it| taken < it)
}

fn may_vote(image: &MetadataImage, member: &Member) -> bool {
    member.votes != Some(false) && !image.is_drained(member.id)
}

/// How many voters a cluster chooses from so many candidates, if it chooses any.
fn seats(candidates: usize) -> Option<usize> {
    [MOST_VOTERS, LEAST_VOTERS].into_iter().find(|count| candidates >= *count)
}
