//! Evens out the replicas of one topic, by giving followers of its new partitions to other brokers.
//!
//! A direct transfer may be impossible, because the emptiest broker already has a replica of each
//! partition that the fullest one follows. So a breadth-first search looks for a chain of transfers
//! that changes only the counts at its two ends.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{BrokerId, Placement};

/// One broker's part of the topic.
#[derive(Debug, Default)]
struct Share {
    replica_count: usize,
    /// The indexes of the new replica sets in which it is a follower.
    followed: BTreeSet<usize>,
}

type Shares = BTreeMap<BrokerId, Share>;

/// A follower in the replica set at `index` goes to another broker.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    index: usize,
    from: BrokerId,
    to: BrokerId,
}

impl Placement {
    /// Changes the followers in `sets` until the replica counts of `brokers` differ by at most one,
    /// as far as the racks and the `existing` replica sets allow.
    pub(super) fn even_out(
        &mut self,
        brokers: &BTreeSet<BrokerId>,
        existing: &[&[BrokerId]],
        sets: &mut [Vec<BrokerId>],
    ) {
        let mut shares: Shares = brokers.iter().map(|id| (*id, Share::default())).collect();
        for id in existing.iter().copied().flatten().chain(sets.iter().flatten()) {
            shares.entry(*id).and_modify(|share| share.replica_count += 1);
        }
        for (index, set) in sets.iter().enumerate() {
            for id in &set[1..] {
                if let Some(share) = shares.get_mut(id) {
                    share.followed.insert(index);
                }
            }
        }
        loop {
            let mut takers: Vec<BrokerId> = shares.keys().copied().collect();
            takers.sort_by_cached_key(|id| {
                (shares[id].replica_count, self.candidates[id].replica_count)
            });
            let Some(giver) = takers.pop() else { return };
            if !takers.first().is_some_and(|emptiest| is_uneven(&shares, giver, *emptiest)) {
                return;
            }
            match self.find_chain(&shares, sets, giver, &mut takers) {
                Some(chain) => {
                    for transfer in chain {
                        self.transfer(transfer, &mut shares, sets);
                    }
                }
                // The brokers that the search has reached are as even as they can be.
                None => shares.retain(|id, _| takers.contains(id)),
            }
        }
    }

    /// The transfers that take one replica from `giver` to a broker with at least two fewer.
    /// Removes the brokers that it reaches from `takers`.
    fn find_chain(
        &self,
        shares: &Shares,
        sets: &[Vec<BrokerId>],
        giver: BrokerId,
        takers: &mut Vec<BrokerId>,
    ) -> Option<Vec<Transfer>> {
        let mut queue = VecDeque::from([(giver, Vec::<Transfer>::new())]);
        while let Some((from, chain)) = queue.pop_front() {
            for &index in &shares[&from].followed {
                // Two transfers in one replica set could go to the same rack.
                if chain.iter().any(|earlier| earlier.index == index) {
                    continue;
                }
                for to in takers.extract_if(.., |to| self.may_replace(&sets[index], from, *to)) {
                    let mut longer = chain.clone();
                    longer.push(Transfer { index, from, to });
                    if is_uneven(shares, giver, to) {
                        return Some(longer);
                    }
                    queue.push_back((to, longer));
                }
            }
        }
        None
    }

    /// Whether `to` can take the place of `from` without a worse spread over the racks.
    fn may_replace(&self, set: &[BrokerId], from: BrokerId, to: BrokerId) -> bool {
        let neighbour_count = |broker| {
            set.iter().filter(|id| **id != from && self.shares_rack(broker, &[**id])).count()
        };
        !set.contains(&to) && neighbour_count(to) <= neighbour_count(from)
    }

    fn transfer(&mut self, transfer: Transfer, shares: &mut Shares, sets: &mut [Vec<BrokerId>]) {
        let Transfer { index, from, to } = transfer;
        for replica in sets[index].iter_mut().filter(|replica| **replica == from) {
            *replica = to;
        }
        shares.entry(from).and_modify(|share| {
            share.replica_count -= 1;
            share.followed.remove(&index);
        });
        shares.entry(to).and_modify(|share| {
            share.replica_count += 1;
            share.followed.insert(index);
        });
        self.candidates.entry(from).and_modify(|candidate| candidate.replica_count -= 1);
        self.candidates.entry(to).and_modify(|candidate| candidate.replica_count += 1);
    }
}

fn is_uneven(shares: &Shares, giver: BrokerId, taker: BrokerId) -> bool {
    shares[&giver].replica_count > shares[&taker].replica_count + 1
}
