//! What is known of all values that fit some nodes of a schema.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use super::{
    ALL_TYPES, BOOLEAN, Check, Keyword, NULL, NodeId, Number, Pattern, Schema, Types, type_of,
};
use crate::limits::CHAIN_LENGTH;

/// The values that fit all of `nodes` and none of `excluded`, and have one of the `types`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Values {
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) excluded: BTreeSet<NodeId>,
    pub(super) types: Types,
}

impl Values {
    pub(super) fn of(nodes: impl IntoIterator<Item = NodeId>) -> Values {
        Values { nodes: nodes.into_iter().collect(), excluded: BTreeSet::new(), types: ALL_TYPES }
    }
}

/// The keywords that hold for such values, through `allOf` and `$ref`.
pub(super) struct Facts<'a> {
    schema: &'a Schema,
    pub(super) values: Values,
    pub(super) keywords: Vec<&'a Keyword>,
}

impl<'a> Facts<'a> {
    pub(super) fn new(schema: &'a Schema, mut values: Values) -> Facts<'a> {
        let mut pending = Vec::from_iter(values.nodes.clone());
        let mut keywords = Vec::new();
        while let Some(id) = pending.pop() {
            for keyword in &schema.nodes[id].keywords {
                match &keyword.check {
                    Check::AllOf => {
                        pending.extend(
                            keyword.children.iter().filter(|child| values.nodes.insert(**child)),
                        );
                    }
                    Check::Type(types) => values.types &= types,
                    Check::Not
                        if let [Keyword { check: Check::Type(types), .. }] =
                            schema.nodes[keyword.children[0]].keywords[..] =>
                    {
                        values.types &= !types;
                        keywords.push(keyword);
                    }
                    Check::Enum(allowed) => {
                        values.types &=
                            allowed.values().fold(0, |types, value| types | type_of(value));
                        keywords.push(keyword);
                    }
                    _ => keywords.push(keyword),
                }
            }
        }
        Facts { schema, values, keywords }
    }

    /// The work of finding them, and of one look at all.
    pub(super) fn size(&self) -> usize {
        self.values.nodes.len()
            + self.keywords.len()
            + self.keywords.iter().map(|keyword| keyword.size()).sum::<usize>() / 8
    }

    /// The cases of an `anyOf` or `oneOf` whose branch is not known yet.
    pub(super) fn cases(&self) -> Option<impl Iterator<Item = Values>> {
        let is_open = |keyword: &&&Keyword| {
            matches!(keyword.check, Check::AnyOf | Check::OneOf)
                && !keyword.children.iter().any(|child| self.values.nodes.contains(child))
        };
        let Keyword { check, children, .. } = self.keywords.iter().find(is_open)?;
        Some(children.iter().map(move |child| {
            let mut case = self.values.clone();
            case.nodes.insert(*child);
            if *check == Check::OneOf {
                case.excluded.extend(children.iter().filter(|other| *other != child));
            }
            case
        }))
    }

    /// A list that has all the values, if they are few.
    pub(super) fn list(&self) -> Option<Vec<Value>> {
        let listed = self.keywords.iter().find_map(|keyword| match &keyword.check {
            Check::Enum(values) => Some(values.values().cloned().collect()),
            _ => None,
        });
        let is_small = self.values.types & !(NULL | BOOLEAN) == 0;
        listed.or_else(|| is_small.then(|| vec![Value::Null, false.into(), true.into()]))
    }

    /// Whether a value is one of them. `None`: unknown.
    pub(super) fn admits(&self, value: &Value, steps_left: &mut usize) -> Option<bool> {
        if self.values.types & type_of(value) == 0 {
            return Some(false);
        }
        let mut probe = Probe { schema: self.schema, value, text: value.to_string(), steps_left };
        all(self.values.nodes.iter().map(|id| probe.node(*id, 0)))
    }

    pub(super) fn required(&self) -> BTreeSet<&'a str> {
        let lists = self.keywords.iter().filter_map(|keyword| match &keyword.check {
            Check::Required(names) => Some(names),
            _ => None,
        });
        lists.flatten().map(String::as_str).collect()
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = Object<'a>> {
        self.keywords.iter().copied().filter_map(Object::of)
    }

    /// The values that a property may have.
    pub(super) fn property(&self, name: &str) -> Values {
        Values::of(self.objects().flat_map(|object| object.nodes_of(name, false)))
    }

    /// The values that an item may have.
    pub(super) fn item(&self, index: usize) -> Values {
        let lists = self.keywords.iter().filter(|keyword| keyword.check == Check::Items);
        Values::of(lists.map(|keyword| keyword.children[index.min(keyword.children.len() - 1)]))
    }
}

/// Decides whether a value that a schema lists fits a node. It looks into no array or object.
struct Probe<'a> {
    schema: &'a Schema,
    value: &'a Value,
    text: String,
    steps_left: &'a mut usize,
}

impl Probe<'_> {
    fn node(&mut self, id: NodeId, depth: usize) -> Option<bool> {
        let keywords = &self.schema.nodes[id].keywords;
        *self.steps_left = self.steps_left.saturating_sub(keywords.len().max(1));
        if *self.steps_left == 0 || depth > CHAIN_LENGTH {
            return None;
        }
        let applying = keywords.iter().filter(|it| it.applies_to & type_of(self.value) != 0);
        all(applying.map(|keyword| self.keyword(keyword, depth + 1)))
    }

    fn keyword(&mut self, Keyword { check, children, .. }: &Keyword, depth: usize) -> Option<bool> {
        let value = self.value;
        match check {
            Check::Type(types) => Some(types & type_of(value) != 0),
            Check::Enum(values) => Some(values.contains_key(&self.text)),
            Check::Bound(bound) => Some(bound.admits(measure(value)?)),
            Check::MultipleOf(factor) => measure(value)?.is_multiple_of(*factor),
            Check::Pattern(pattern) => {
                *self.steps_left = self.steps_left.saturating_sub(pattern.cost(self.text.len()));
                pattern.matches(value.as_str()?)
            }
            Check::Required(names) => Some(names.iter().all(|name| value.get(name).is_some())),
            Check::AllOf => all(children.iter().map(|child| self.node(*child, depth))),
            Check::Not => self.node(children[0], depth).map(|fits| !fits),
            Check::AnyOf | Check::OneOf => {
                let fitting =
                    children.iter().map(|child| self.node(*child, depth).map(usize::from));
                let count = fitting.sum::<Option<usize>>()?;
                Some(count == 1 || (count > 1 && *check == Check::AnyOf))
            }
            Check::If => {
                let holds = self.node(children[0], depth)?;
                self.node(children[if holds { 1 } else { 2 }], depth)
            }
            _ => None,
        }
    }
}

/// One that is false decides, even if others are unknown.
fn all(verdicts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut combined = Some(true);
    for verdict in verdicts {
        match verdict {
            Some(true) => {}
            Some(false) => return verdict,
            None => combined = None,
        }
    }
    combined
}

/// What a bound applies to.
fn measure(value: &Value) -> Option<Number> {
    match value {
        Value::String(text) => Some(Number::of_count(text.chars().count())),
        Value::Array(items) => Some(Number::of_count(items.len())),
        Value::Object(members) => Some(Number::of_count(members.len())),
        _ => Number::of(value),
    }
}

/// The parts of a [`Check::Properties`].
#[derive(Clone, Copy)]
pub(super) struct Object<'a> {
    pub(super) names: &'a [String],
    patterns: &'a [Arc<Pattern>],
    children: &'a [NodeId],
}

impl<'a> Object<'a> {
    pub(super) fn of(keyword: &'a Keyword) -> Option<Object<'a>> {
        let Check::Properties { names, patterns } = &keyword.check else { return None };
        Some(Object { names, patterns, children: &keyword.children })
    }

    pub(super) fn named(self, name: &str) -> Option<NodeId> {
        self.names
            .binary_search_by(|known| (**known).cmp(name))
            .ok()
            .map(|place| self.children[place])
    }

    pub(super) fn patterns(self) -> impl Iterator<Item = (&'a Pattern, NodeId)> {
        self.patterns
            .iter()
            .map(|pattern| &**pattern)
            .zip(self.children[self.names.len()..].iter().copied())
    }

    pub(super) fn others(self) -> NodeId {
        self.children[self.children.len() - 1]
    }

    /// The nodes that apply to a property. Those that a pattern without a verdict leaves in doubt
    /// are included only with `includes_doubtful`.
    pub(super) fn nodes_of(self, name: &str, includes_doubtful: bool) -> Vec<NodeId> {
        let mut nodes = Vec::from_iter(self.named(name));
        let mut is_other = nodes.is_empty();
        for (pattern, node) in self.patterns() {
            let matches = pattern.matches(name);
            nodes.extend(matches.unwrap_or(includes_doubtful).then_some(node));
            is_other &= !matches.unwrap_or(!includes_doubtful);
        }
        nodes.extend(is_other.then(|| self.others()));
        nodes
    }
}
