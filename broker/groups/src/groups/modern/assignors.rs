//! The server-side assignors. Each starts from the previous target, so that few partitions move,
//! and takes time roughly proportional to the number of members and partitions.

use std::collections::{BTreeMap, BTreeSet};

/// The assignors of consumer groups; the first is the default.
pub const ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// The assignor of share groups.
pub(super) const SHARE_ASSIGNOR: &str = "simple";

/// Most pairs of a member and a partition in a share group whose members get all partitions.
const MAX_SHARED_SLOTS: usize = 100_000;

/// Passes over all partitions after which `uniform` accepts what imbalance is left. If all members
/// have the same subscription, one is enough.
const BALANCING_PASSES: usize = 16;

/// An index into [`Input::partition_counts`], and a partition of that topic.
pub(super) type Slot = (usize, i32);

#[derive(Debug)]
pub(super) struct Input {
    pub(super) partition_counts: Vec<i32>,
    /// The distinct sets of topics that members subscribe to.
    pub(super) subscriptions: Vec<BTreeSet<usize>>,
    pub(super) members: Vec<Subscriber>,
}

#[derive(Debug)]
pub(super) struct Subscriber {
    /// An index into [`Input::subscriptions`].
    pub(super) subscription: usize,
    /// The partitions of its previous target that still exist and that it still subscribes to.
    pub(super) previous: Vec<Slot>,
}

/// The partitions of each member.
pub(super) fn assign(assignor: &str, input: &Input) -> Vec<Vec<Slot>> {
    match assignor {
        SHARE_ASSIGNOR => all_to_all(input).unwrap_or_else(|| simple(input)),
        "range" => range(input),
        _ => uniform(input),
    }
}

/// The members of each topic, in the given order.
fn subscribers(input: &Input, order: impl Iterator<Item = usize>) -> Vec<Vec<usize>> {
    let mut subscribers = vec![Vec::new(); input.partition_counts.len()];
    for member in order {
        for topic in &input.subscriptions[input.members[member].subscription] {
            subscribers[*topic].push(member);
        }
    }
    subscribers
}

/// Gives each member a contiguous range of each topic, so that topics with equal partition counts
/// are co-partitioned. Members keep their order, and new ones come last.
fn range(input: &Input) -> Vec<Vec<Slot>> {
    let mut order: Vec<usize> = (0..input.members.len()).collect();
    order.sort_by_cached_key(|member| {
        input.members[*member].previous.iter().map(|slot| slot.1).max().unwrap_or(i32::MAX)
    });
    let mut targets = vec![Vec::new(); order.len()];
    for (topic, members) in subscribers(input, order.into_iter()).into_iter().enumerate() {
        let mut left = 0..input.partition_counts[topic];
        for (place, member) in members.iter().enumerate() {
            let count = left.len().div_ceil(members.len() - place);
            targets[*member].extend(left.by_ref().take(count).map(|index| (topic, index)));
        }
    }
    targets
}

/// The number of partitions of each member, indexed to find the least loaded subscriber of a topic.
struct Loads<'a> {
    input: &'a Input,
    counts: Vec<usize>,
    /// For each subscription, its members as (count, member).
    ranked: Vec<BTreeSet<(usize, usize)>>,
    /// For each topic, the subscriptions that have it.
    subscriptions: Vec<Vec<usize>>,
}

impl Loads<'_> {
    fn new<'a>(input: &'a Input, targets: &[Vec<Slot>]) -> Loads<'a> {
        let counts: Vec<usize> = targets.iter().map(Vec::len).collect();
        let mut ranked = vec![BTreeSet::new(); input.subscriptions.len()];
        for (member, subscriber) in input.members.iter().enumerate() {
            ranked[subscriber.subscription].insert((counts[member], member));
        }
        let mut subscriptions = vec![Vec::new(); input.partition_counts.len()];
        for (subscription, topics) in input.subscriptions.iter().enumerate() {
            topics.iter().for_each(|topic| subscriptions[*topic].push(subscription));
        }
        Loads { input, counts, ranked, subscriptions }
    }

    fn least_loaded(&self, topic: usize) -> Option<(usize, usize)> {
        self.subscriptions[topic].iter().filter_map(|it| self.ranked[*it].first()).min().copied()
    }

    fn add(&mut self, member: usize, change: isize) {
        let ranked = &mut self.ranked[self.input.members[member].subscription];
        ranked.remove(&(self.counts[member], member));
        self.counts[member] = self.counts[member].saturating_add_signed(change);
        ranked.insert((self.counts[member], member));
    }
}

/// Balances the number of partitions per member. A partition moves only from a member that has at
/// least two more than the one that gets it.
fn uniform(input: &Input) -> Vec<Vec<Slot>> {
    let counts = input.partition_counts.iter();
    let mut is_taken: Vec<Vec<bool>> = counts.map(|count| vec![false; *count as usize]).collect();
    let mut take =
        |(topic, index): Slot| !std::mem::replace(&mut is_taken[topic][index as usize], true);
    let kept =
        |member: &Subscriber| member.previous.iter().copied().filter(|it| take(*it)).collect();
    let mut targets: Vec<Vec<Slot>> = input.members.iter().map(kept).collect();
    let mut loads = Loads::new(input, &targets);
    // Topics with the least choice of members come first.
    let mut topics: Vec<usize> = (0..input.partition_counts.len()).collect();
    topics.sort_by_cached_key(|topic| {
        loads.subscriptions[*topic].iter().map(|it| loads.ranked[*it].len()).sum::<usize>()
    });
    for topic in topics {
        for index in (0..input.partition_counts[topic]).filter(|index| take((topic, *index))) {
            if let Some((_, member)) = loads.least_loaded(topic) {
                targets[member].push((topic, index));
                loads.add(member, 1);
            }
        }
    }
    for _ in 0..BALANCING_PASSES {
        if !balance(&mut targets, &mut loads) {
            break;
        }
    }
    targets
}

/// Offers partitions of the most loaded members to the least loaded, each at most once. Returns
/// whether any moved.
fn balance(targets: &mut [Vec<Slot>], loads: &mut Loads<'_>) -> bool {
    let mut offered = targets.iter_mut().map(std::mem::take).collect::<Vec<_>>();
    // A member gives up partitions of all its topics in turn.
    offered.iter_mut().for_each(|slots| slots.sort_unstable_by_key(|slot| (slot.1, slot.0)));
    let lowest = loads.counts.iter().min().copied().unwrap_or_default();
    let mut donors: BTreeSet<(usize, usize)> = loads.counts.iter().copied().zip(0..).collect();
    let mut has_moved = false;
    while let Some((_, donor)) = donors.pop_last().filter(|(count, _)| *count > lowest + 1) {
        let Some(slot) = offered[donor].pop() else { continue };
        match loads.least_loaded(slot.0).filter(|(count, _)| count + 1 < loads.counts[donor]) {
            Some((count, receiver)) => {
                donors.remove(&(count, receiver));
                targets[receiver].push(slot);
                loads.add(receiver, 1);
                loads.add(donor, -1);
                has_moved = true;
            }
            None => targets[donor].push(slot),
        }
        donors.insert((loads.counts[donor], donor));
    }
    targets.iter_mut().zip(offered).for_each(|(target, rest)| target.extend(rest));
    has_moved
}

/// For share groups: each member gets all partitions of its topics, so that any free worker can
/// take any record. `None` if the group is too large for that.
fn all_to_all(input: &Input) -> Option<Vec<Vec<Slot>>> {
    let slots = |member: &Subscriber| {
        let topics = input.subscriptions[member.subscription].iter();
        topics.flat_map(|topic| (0..input.partition_counts[*topic]).map(|index| (*topic, index)))
    };
    let fits = input.members.iter().flat_map(slots).nth(MAX_SHARED_SLOTS).is_none();
    fits.then(|| input.members.iter().map(|member| slots(member).collect()).collect())
}

/// For large share groups: every partition gets a member, and every member a partition of each of
/// its topics. If members outnumber partitions, the partitions get equally many members.
fn simple(input: &Input) -> Vec<Vec<Slot>> {
    let mut previous: BTreeMap<(usize, usize), Vec<i32>> = BTreeMap::new();
    for (member, subscriber) in input.members.iter().enumerate() {
        for (topic, index) in &subscriber.previous {
            previous.entry((*topic, member)).or_default().push(*index);
        }
    }
    let mut targets = vec![Vec::new(); input.members.len()];
    for (topic, mut members) in subscribers(input, 0..targets.len()).into_iter().enumerate() {
        members.sort_by_key(|member| targets[*member].len());
        let shares = members.iter().map(|it| previous.remove(&(topic, *it)).unwrap_or_default());
        let shares = share_topic(input.partition_counts[topic], shares.collect());
        for (member, share) in members.into_iter().zip(shares) {
            targets[member].extend(share.into_iter().map(|index| (topic, index)));
        }
    }
    targets
}

/// Turns the previous partitions of one topic's members into the next. If some members must have
/// one more than others, the first are preferred.
fn share_topic(partition_count: i32, mut shares: Vec<Vec<i32>>) -> Vec<Vec<i32>> {
    let count = partition_count as usize;
    if count == 0 || shares.is_empty() {
        return shares;
    }
    let copies = shares.len().div_ceil(count);
    let (quota, mut extras) = (count * copies / shares.len(), count * copies % shares.len());
    let mut open = vec![copies; count];
    for share in &mut shares {
        let (limit, mut kept) = (quota + usize::from(extras > 0), 0);
        share.retain(|index| {
            let keeps = kept < limit && open[*index as usize] > 0;
            kept += usize::from(keeps);
            open[*index as usize] -= usize::from(keeps);
            keeps
        });
        extras -= usize::from(kept > quota);
    }
    // Partitions with the fewest members are at the end, and are handed out first.
    let mut open: Vec<i32> = (0..copies)
        .flat_map(|copy| {
            (0..partition_count).rev().zip(open.iter().rev()).filter(move |it| *it.1 > copy)
        })
        .map(|(index, _)| index)
        .collect();
    for limit in [quota, quota + 1] {
        for share in &mut shares {
            while share.len() < limit
                && let Some(place) = open.iter().rposition(|it| copies == 1 || !share.contains(it))
            {
                share.push(open.remove(place));
            }
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Members that subscribe to the topics whose bits are set, and their previous targets.
    fn input(counts: &[i32], masks: &[u8], previous: &[Vec<Slot>]) -> Input {
        let distinct = Vec::from_iter(masks.iter().copied().collect::<BTreeSet<u8>>());
        let topics = |mask: &u8| (0..counts.len()).filter(|it| mask >> it & 1 == 1).collect();
        let members = masks.iter().enumerate().map(|(member, mask)| Subscriber {
            subscription: distinct.binary_search(mask).unwrap(),
            previous: previous.get(member).cloned().unwrap_or_default(),
        });
        let subscriptions = distinct.iter().map(topics).collect();
        Input { partition_counts: counts.to_vec(), subscriptions, members: members.collect() }
    }

    /// The members of each subscribed partition.
    fn holders(input: &Input, targets: &[Vec<Slot>]) -> BTreeMap<Slot, Vec<usize>> {
        let topics = input.subscriptions.iter().flatten();
        let slots =
            topics.flat_map(|it| (0..input.partition_counts[*it]).map(|index| (*it, index)));
        let mut holders: BTreeMap<Slot, Vec<usize>> = slots.map(|it| (it, Vec::new())).collect();
        for (member, target) in targets.iter().enumerate() {
            for slot in target {
                assert!(input.subscriptions[input.members[member].subscription].contains(&slot.0));
                let holders = holders.get_mut(slot).unwrap();
                assert!(!holders.contains(&member), "{slot:?} twice for one member");
                holders.push(member);
            }
        }
        holders
    }

    fn sorted(mut targets: Vec<Vec<Slot>>) -> Vec<Vec<Slot>> {
        targets.iter_mut().for_each(|target| target.sort_unstable());
        targets
    }

    proptest! {
        #[test]
        fn members_joining_one_by_one_get_complete_and_balanced_targets(
            counts in prop::collection::vec(1..20, 3),
            masks in prop::collection::vec(0u8..8, 1..16),
        ) {
            for assignor in ["uniform", "range", "simple"] {
                let mut targets = Vec::new();
                for joined in 1..=masks.len() {
                    let input = input(&counts, &masks[..joined], &targets);
                    targets = sorted(match assignor {
                        "simple" => simple(&input),
                        _ => assign(assignor, &input),
                    });
                    let subscribers = subscribers(&input, 0..joined);
                    let of_topic = |member: usize, topic| {
                        targets[member].iter().filter(|slot| slot.0 == topic).count()
                    };
                    for ((topic, _), holders) in holders(&input, &targets) {
                        prop_assert!(holders.len() == 1 || assignor == "simple" && holders.len() > 1);
                        for other in subscribers[topic].iter().copied() {
                            match assignor {
                                "uniform" => prop_assert!(
                                    targets[holders[0]].len() <= targets[other].len() + 1
                                ),
                                _ => prop_assert!(
                                    of_topic(holders[0], topic) <= of_topic(other, topic) + 1
                                ),
                            }
                            prop_assert!(assignor != "simple" || of_topic(other, topic) > 0);
                        }
                    }
                }
            }
        }

        #[test]
        fn uniform_moves_partitions_only_to_a_new_member_or_from_one_that_left(
            counts in prop::collection::vec(1..40, 3),
            members in 2usize..20,
        ) {
            let all = vec![7; members + 1];
            let before = sorted(uniform(&input(&counts, &all[1..], &[])));
            let joined = sorted(uniform(&input(&counts, &all, &before)));
            let left = sorted(uniform(&input(&counts, &all[1..], &joined[1..])));
            for member in 0..members {
                prop_assert!(joined[member].iter().all(|slot| before[member].contains(slot)));
                prop_assert!(joined[member + 1].iter().all(|slot| left[member].contains(slot)));
            }
            let total = counts.iter().sum::<i32>() as usize;
            prop_assert_eq!(joined[members].len(), total / (members + 1));
        }

        /// Old members learn their new targets one by one, and the new member learns its at once.
        #[test]
        fn simple_leaves_no_partition_without_a_worker_while_one_joins(
            count in 1..12,
            members in 1usize..30,
        ) {
            let mut before = Vec::new();
            for joined in 1..=members {
                let after = simple(&input(&[count], &vec![1; joined], &before));
                for slot in (0..count).map(|index| (0, index)) {
                    let keeps = |member: usize| {
                        after[member].contains(&slot)
                            && before.get(member).is_none_or(|it| it.contains(&slot))
                    };
                    prop_assert!((0..joined).any(keeps), "{slot:?}: {before:?} to {after:?}");
                }
                before = after;
            }
        }
    }

    #[test]
    fn share_group_members_get_all_partitions_unless_the_group_is_huge() {
        let sizes = |count| {
            let targets = assign(SHARE_ASSIGNOR, &input(&[count, 1], &[1, 3], &[]));
            Vec::from_iter(targets.iter().map(Vec::len))
        };
        assert_eq!((sizes(3), sizes(60_000)), (vec![3, 4], vec![30_000, 30_001]));
    }

    #[test]
    fn range_co_partitions_topics_and_puts_new_members_last() {
        let previous = [vec![], vec![(0, 2), (0, 3), (1, 2), (1, 3)], vec![(0, 0), (0, 1)]];
        let targets = range(&input(&[4, 4], &[3, 3, 3], &previous));
        let expected =
            [vec![(0, 3), (1, 3)], vec![(0, 2), (1, 2)], vec![(0, 0), (0, 1), (1, 0), (1, 1)]];
        assert_eq!(targets, expected);
    }
}
