//! S12: only a commit of the current generation changes a committed offset. Together with S9, the
//! offset never decreases if the group's members commit increasing offsets.

use std::collections::BTreeMap;

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S12 committed offsets";

/// What the members of a group know, all together.
#[derive(Clone, Copy, Debug)]
struct Known {
    /// The newest generation that any member was told of.
    generation: i32,
    /// How often the group has begun again.
    beginnings: u32,
    /// The greatest offset that is committed for sure.
    floor: i64,
    /// The greatest that anybody asked to commit.
    sent: i64,
}

/// The committed offset of each group.
#[derive(Debug, Default)]
pub(crate) struct Offsets(BTreeMap<usize, Known>);

impl Offsets {
    fn known(&mut self, group: usize) -> &mut Known {
        self.0.entry(group).or_insert(Known { generation: -1, beginnings: 0, floor: -1, sent: -1 })
    }

    /// A member hears that it is part of a generation. A group that is left and has committed
    /// nothing is forgotten, and begins with the first generation again: what a member asked for
    /// before that, after so many `beginnings`, may be about the group before.
    pub(crate) fn generation_told(&mut self, group: usize, generation: i32, beginnings: u32) {
        let known = self.known(group);
        if beginnings != known.beginnings {
            return;
        }
        let has_restarted = known.floor < 0 && generation < known.generation;
        known.beginnings += u32::from(has_restarted);
        known.generation =
            if has_restarted { generation } else { known.generation.max(generation) };
    }

    pub(crate) fn beginnings(&mut self, group: usize) -> u32 {
        self.known(group).beginnings
    }

    /// The next offset to commit, and the newest generation there is.
    pub(crate) fn next(&mut self, group: usize) -> (i64, i32) {
        let known = self.known(group);
        known.sent += 1;
        (known.sent, known.generation)
    }

    /// What is committed at least by now.
    pub(crate) fn floor(&mut self, group: usize) -> i64 {
        self.known(group).floor
    }

    /// A commit is answered as done that a member of `generation` asked for, when `newest` was the
    /// newest one that any member knew.
    pub(crate) fn committed(
        &mut self,
        group: usize,
        offset: i64,
        generation: i32,
        newest: i32,
    ) -> Checked {
        demand(NAME, generation >= newest, || {
            format!("group {group}: {offset} of generation {generation} is taken in {newest}")
        })?;
        let known = self.known(group);
        known.floor = known.floor.max(offset);
        Ok(())
    }

    /// A member is told what is committed, which was at least `floor` when it asked.
    pub(crate) fn fetched(&mut self, group: usize, offset: Option<i64>, floor: i64) -> Checked {
        let offset = offset.unwrap_or(-1);
        let known = self.known(group);
        demand(NAME, (floor..=known.sent).contains(&offset), || {
            format!("group {group}: {offset} is committed, after {floor} was; {known:?}")
        })?;
        known.floor = known.floor.max(offset);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_restart_only_in_a_group_without_commits() {
        let mut offsets = Offsets::default();
        offsets.generation_told(0, 5, 0);
        offsets.generation_told(0, 2, 0);
        assert_eq!(offsets.next(0), (0, 2));
        assert_eq!(offsets.committed(0, 0, 2, 2), Ok(()));
        offsets.generation_told(0, 1, 1);
        assert_eq!(offsets.next(0), (1, 2));
    }

    #[test]
    fn late_response_from_before_a_restart_of_the_generations_is_ignored() {
        let mut offsets = Offsets::default();
        for generation in [5, 1, 5] {
            offsets.generation_told(0, generation, 0);
        }
        assert_eq!(offsets.next(0), (0, 1));
    }
}
