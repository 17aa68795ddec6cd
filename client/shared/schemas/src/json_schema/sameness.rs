//! Finds the nodes of two schemas that have the same keywords, as have all their children.

use std::collections::BTreeMap;

use super::{Keyword, NodeId, Schema};

/// A node of the reader, and one of the writer.
type Pair = (NodeId, NodeId);

/// Each pair is looked at once, however often it is asked for.
#[derive(Default)]
pub(super) struct Sameness(BTreeMap<Pair, bool>);

impl Sameness {
    /// The verdict, and the steps that it took.
    pub(super) fn of(
        &mut self,
        [reader, writer]: [&Schema; 2],
        first: Pair,
        max_steps: usize,
    ) -> (bool, usize) {
        let mut pending = vec![first];
        let mut parents = BTreeMap::<Pair, Vec<Pair>>::new();
        let mut differing = Vec::new();
        let mut step_count = 0;
        while let Some(pair) = pending.pop() {
            step_count += 1;
            if let Some(is_same) = self.0.get(&pair) {
                differing.extend((!is_same).then_some(pair));
                continue;
            }
            self.0.insert(pair, true);
            let own = &reader.nodes[pair.0].keywords;
            let written = &writer.nodes[pair.1].keywords;
            step_count += own.iter().map(|keyword| keyword.size() / 8).sum::<usize>();
            let is_alike = own.len() == written.len() && step_count < max_steps;
            if !is_alike || !own.iter().zip(written).all(|(own, written)| own.is_like(written)) {
                differing.push(pair);
                continue;
            }
            for child in own.iter().zip(written).flat_map(|(own, written)| own.pairs(written)) {
                parents.entry(child).or_default().push(pair);
                pending.push(child);
            }
        }
        while let Some(pair) = differing.pop() {
            self.0.insert(pair, false);
            differing.extend(parents.remove(&pair).into_iter().flatten());
        }
        (self.0[&first], step_count)
    }
}

impl Keyword {
    /// Whether they are the same apart from what their children are.
    pub(super) fn is_like(&self, other: &Keyword) -> bool {
        (self.name, &self.check, self.children.len())
            == (other.name, &other.check, other.children.len())
    }

    pub(super) fn pairs(&self, written: &Keyword) -> impl Iterator<Item = Pair> {
        self.children.iter().copied().zip(written.children.iter().copied())
    }
}
