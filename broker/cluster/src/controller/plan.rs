//! Reassignment planning: moves replicas off leaving brokers and onto underloaded ones. Topics
//! also gain the replicas for which the cluster had too few brokers.
//!
//! A plan is a pure function of the metadata, the partitions' sizes and the free disk space. It is
//! not stored: a new controller recomputes the remaining reassignments.

mod balance;
mod layout;
mod space;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;
use synod_wire::messages::operate_cluster::{Outlook, PlannedMove};

use self::layout::Layout;
pub use self::space::free_space;
pub use self::traffic::Traffic;
use super::disks::Disks;
use crate::metadata::cordon::REBALANCING;
use crate::metadata::record::ConfigScope;
use crate::metadata::replica_change::without;
use crate::metadata::{BrokerId, MetadataImage, PartitionImage, TopicId};

/// By what part of the mean a broker may be short once it has taken its share.
const EVEN: f64 = 0.02;

/// From what part on the cluster evens out by itself.
const SKEWED: f64 = 0.25;

/// Moves that an outlook lists.
const LISTED_MOVES: usize = 10_000;

/// What the controller knows besides the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// About how many bytes partitions hold, as their leaders told.
    pub sizes: BTreeMap<PartitionKey, u64>,
    /// The lasting traffic of busy partitions, in bytes per second.
    pub rates: BTreeMap<PartitionKey, u64>,
    /// Brokers that have been silent for so long that others are to take their place.
    pub abandoned: BTreeSet<BrokerId>,
    /// The internal topics, which gain replicas up to this number as brokers join.
    pub replication_factors: BTreeMap<&'static str, u16>,
    pub disks: Disks,
}

/// A partition that is to have other replicas than it has, or is on the way to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub key: PartitionKey,
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    /// Why it cannot begin.
    pub stuck: Option<String>,
}

impl Move {
    /// Whether it is stuck because the copy would not fit on any disk.
    pub fn lacks_space(&self) -> bool {
        self.stuck.as_deref() == Some(layout::NO_SPACE)
    }
}

/// All moves that are wanted, those of the brokers' own state first.
pub fn plan(image: &MetadataImage, survey: &Survey) -> Vec<Move> {
    let is_general = image.has_flag(ConfigScope::AllBrokers, REBALANCING);
    let takes = |id: &BrokerId| is_general || image.has_flag(ConfigScope::Broker(*id), REBALANCING);
    let ids = || image.brokers().map(|it| it.id);
    let takers: BTreeSet<BrokerId> = ids().filter(takes).collect();
    let released = image.membership().into_iter().flat_map(|it| &it.released);
    let mut leavers: BTreeSet<BrokerId> = released.chain(&survey.abandoned).copied().collect();
    // One whose new disk is awaited is not registered.
    let members = image.membership().into_iter().flat_map(|it| it.ids());
    leavers.extend(ids().chain(members).filter(|id| image.is_drained(*id)));
    let hosts_any =
        || image.partitions().any(|(_, it)| it.target().iter().any(|id| leavers.contains(id)));
    let growing = growing(image, survey);
    if takers.is_empty() && growing.is_empty() && (leavers.is_empty() || !hosts_any()) {
        return Vec::new();
    }
    let mut layout = Layout::of(image, survey);
    layout.drop_drained(&growing);
    layout.evacuate(&leavers);
    layout.add_replicas(&growing);
    if is_general {
        layout.spread_over_racks();
    }
    layout.balance(&takers, EVEN);
    layout.into_moves()
}

/// The partitions that have fewer replicas than they should, with the number that the cluster has
/// brokers for.
fn growing(image: &MetadataImage, survey: &Survey) -> BTreeMap<PartitionKey, usize> {
    let most = image.hosting_broker_count();
    let factors = survey.replication_factors.iter();
    let internal = factors.filter_map(|(name, it)| Some((image.topic(name)?, usize::from(*it))));
    let visible = image.topics_by_id().filter(|topic| !topic.is_deleted());
    let others = visible.filter_map(|topic| Some((topic, topic.wanted_replicas()?)));
    let partitions = internal.chain(others).flat_map(|(topic, wanted)| {
        let counts = (0..).zip(topic.partitions.iter().map(|it| it.target().len()));
        let changing = counts.filter(move |(_, count)| *count < wanted && *count != most);
        changing.map(move |(index, _)| (topic.id.partition(index), wanted.min(most)))
    });
    partitions.collect()
}

/// Whether moves would even out far more than chance explains.
pub fn is_skewed(image: &MetadataImage, survey: &Survey) -> bool {
    let mut layout = Layout::of(image, survey);
    layout.spread_over_racks();
    layout.balance(&image.brokers().map(|it| it.id).collect(), SKEWED);
    !layout.into_moves().is_empty()
}

/// What keeps a partition from getting these replicas.
pub fn hindrance(
    image: &MetadataImage,
    known: &PartitionImage,
    target: &[BrokerId],
) -> Option<String> {
    if !image.has_live_majority(known.established()) {
        return Some("too many of its replicas are down".into());
    }
    let is_needed =
        |it: &BrokerId| !known.established().contains(it) || !image.has_live_majority(target);
    let missing = target.iter().find(|it| !image.is_live(**it) && is_needed(it))?;
    Some(match image.broker(*missing) {
        Some(_) => format!("broker {missing} is down"),
        None => format!("broker {missing} has not yet been started with an empty data directory"),
    })
}

/// What is in progress and what is planned.
pub fn outlook(image: &MetadataImage, survey: &Survey) -> Outlook {
    let mut planned: BTreeMap<_, _> =
        plan(image, survey).into_iter().map(|it| (it.key, it)).collect();
    let wire = |ids: &[BrokerId]| ids.iter().map(|id| id.as_wire()).collect::<Vec<_>>();
    let moves = image.partitions().filter_map(|(key, known)| {
        let running =
            known.reassignment().is_some() || known.change.is_some() && known.absent.is_none();
        let (to, stuck) = match planned.remove(&key) {
            Some(it) => (it.to, it.stuck),
            None if running => (known.target().to_vec(), hindrance(image, known, known.target())),
            None => return None,
        };
        let adding = wire(&without(&to, &known.origin()));
        Some(PlannedMove {
            topic: image.stored_topic(TopicId::of(key))?.label().to_string(),
            partition: key.partition.cast_signed(),
            from: wire(&known.origin()),
            to: wire(&to),
            bytes: survey.sizes.get(&key).map_or(0, |size| size * adding.len() as u64),
            adding,
            running,
            stuck,
        })
    });
    let mut moves: Vec<PlannedMove> = moves.collect();
    moves.sort_by_key(|it| (!it.running, it.stuck.is_none()));
    let is_owed = |it: &PartitionImage| image.is_in_maintenance(it.leader) && it.replicas.len() > 1;
    let is_stranded =
        |it: &&PlannedMove| it.from == it.to && it.adding.is_empty() && it.stuck.is_some();
    let mut voters = image.voters();
    voters.extend(
        image.membership().map(|it| without(&it.old_voters, &it.voters)).unwrap_or_default(),
    );
    Outlook {
        version: image.version(),
        voters: wire(&voters),
        leaderships: image.partitions().filter(|(_, it)| is_owed(it)).count(),
        move_count: moves.len(),
        stuck_count: moves.iter().filter(|it| it.stuck.is_some()).count(),
        stranded_count: moves.iter().filter(is_stranded).count(),
        bytes: moves.iter().map(|it| it.bytes).sum(),
        moves: moves.into_iter().take(LISTED_MOVES).collect(),
        losses: Vec::new(),
    }
}
