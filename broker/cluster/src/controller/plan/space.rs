//! Moving replicas off disks that are short of space.

use super::layout::Layout;
use super::{Move, Survey};
use crate::controller::disks::Disk;
use crate::metadata::{BrokerId, MetadataImage, TopicId};

/// The moves that free space on these disks, as far as other brokers have plenty of it.
pub fn free_space(image: &MetadataImage, survey: &Survey, short: &[(BrokerId, Disk)]) -> Vec<Move> {
    let mut layout = Layout::of(image, survey);
    let mean = layout.mean();
    for &(from, disk) in short {
        let mut excess = disk.excess_size();
        let movable = layout.slots.iter().enumerate().filter(|(_, it)| {
            it.stored_size() > 0
                && it.replicas.contains(&from)
                && layout.is_at_rest(it)
                && image.topic_by_id(TopicId::of(it.key)).is_some()
        });
        let mut offers: Vec<_> = movable.map(|(index, it)| (it.stored_size(), index)).collect();
        // The largest that are not too large come first, so that few moves copy few bytes.
        offers
            .sort_unstable_by_key(|(size, index)| (*size > excess, size.abs_diff(excess), *index));
        // A pinned partition moves only if the others do not free enough.
        offers.sort_by_key(|(_, index)| layout.slots[*index].known.is_pinned);
        for (size, index) in offers {
            let slot = &layout.slots[index];
            if excess > 0
                && let Some(to) = layout.substitute(slot, Some(from), mean)
                && layout.is_ample(slot, to)
                && layout.neighbours(slot, from, to) <= layout.neighbours(slot, from, from)
            {
                layout.shift(index, from, to);
                excess = excess.saturating_sub(size);
            }
        }
    }
    layout.into_moves()
}
