//! Proves that a reader's schema accepts all values of a writer's. Without a proof it is rejected.
//!
//! There are two exceptions, as in Confluent's registry: a newly required property may have a
//! default, and the lenient policy lets optional properties come and go.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{Facts, Object, Values};
use super::sameness::Sameness;
use super::{
    ALL_TYPES, ANY, Check, FRACTION, Keyword, NOTHING, NodeId, Number, OBJECT, Schema, type_names,
};
use crate::api::Policy;
use crate::compatibility::{Incompatibility, Rule, add_within};
use crate::limits::{DEPTH, STEP_COUNT, quoted};
use crate::violation::field_step;

/// How many properties deep two objects are searched for one that tells them apart.
const DISJOINT_DEPTH: usize = 3;

type Found = Vec<Incompatibility>;

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    policy: Policy,
    /// A pair that is still being compared counts as compatible.
    known: BTreeMap<(NodeId, Values), Found>,
    /// The pairs that count as compatible, in order. Later ones may rest on earlier ones.
    assumed: Vec<(NodeId, Values)>,
    sameness: Sameness,
    depth: usize,
    steps_left: usize,
}

impl Schema {
    pub(crate) fn compare(&self, writer: &Schema, policy: Policy) -> Found {
        let mut comparison = Comparison {
            reader: self,
            writer,
            policy,
            known: BTreeMap::new(),
            assumed: Vec::new(),
            sameness: Sameness::default(),
            depth: 0,
            steps_left: STEP_COUNT,
        };
        let found = comparison.compare(self.root, Values::of([writer.root]));
        if comparison.steps_left == 0 {
            return vec![Incompatibility::too_complex()];
        }
        found.into_iter().map(|found| found.within("$")).collect()
    }
}

impl<'a> Comparison<'a> {
    /// Whether steps are left afterwards.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(steps);
        self.steps_left > 0
    }

    fn facts(&mut self, schema: &'a Schema, values: Values) -> Facts<'a> {
        let facts = Facts::new(schema, values);
        self.spend(facts.size());
        facts
    }

    fn compare(&mut self, id: NodeId, written: Values) -> Found {
        // Each level takes more stack than one of validation.
        let steps =
            if self.depth < DEPTH / 2 { 1 + written.excluded.len() / 8 } else { usize::MAX };
        if !self.spend(steps) || self.reader.nodes[id].keywords.is_empty() {
            return Vec::new();
        }
        if written.nodes.iter().any(|written| self.is_same(id, *written)) {
            return Vec::new();
        }
        let pair = (id, written);
        if let Some(found) = self.known.get(&pair) {
            return found.clone();
        }
        let assumed_count = self.assumed.len();
        self.known.insert(pair.clone(), Vec::new());
        self.assumed.push(pair.clone());
        let facts = self.facts(self.writer, pair.1.clone());
        self.depth += 1;
        let found = self.compare_facts(id, &facts);
        self.depth -= 1;
        if found.is_empty() || facts.values.nodes.iter().any(|written| self.is_same(id, *written)) {
            return Vec::new();
        }
        for refuted in self.assumed.split_off(assumed_count) {
            self.known.remove(&refuted);
        }
        self.known.insert(pair, found.clone());
        found
    }

    fn compare_facts(&mut self, id: NodeId, written: &Facts<'a>) -> Found {
        if written.values.types == 0 {
            return Vec::new();
        }
        if let Some(list) = written.list() {
            let own = self.facts(self.reader, Values::of([id]));
            let steps = &mut self.steps_left;
            let is_lost = |value: &&serde_json::Value| {
                written.admits(value, steps) != Some(false)
                    && own.admits(value, steps) != Some(true)
            };
            return Vec::from_iter(list.iter().find(is_lost).map(|value| {
                let value = value
                    .as_str()
                    .map_or_else(|| quoted(&value.to_string()).replace('"', ""), quoted);
                let detail =
                    format!("the writer allows the value {value}, but the reader does not");
                Incompatibility::new(Rule::ValuesNarrowed, detail)
            }));
        }
        if let Some(cases) = written.cases() {
            return self.compare_cases(id, cases);
        }
        let mut found = Vec::new();
        for keyword in &self.reader.nodes[id].keywords {
            if keyword.applies_to & written.values.types != 0 {
                add_within(&mut found, "", self.compare_keyword(id, keyword, written));
            }
            if matches!(keyword.check, Check::Type(_)) && !found.is_empty() {
                break;
            }
        }
        found
    }

    fn compare_cases(&mut self, id: NodeId, cases: impl Iterator<Item = Values>) -> Found {
        for case in cases {
            let found = self.compare(id, case);
            if !found.is_empty() || self.steps_left == 0 {
                return found;
            }
        }
        Vec::new()
    }

    fn compare_keyword(&mut self, id: NodeId, keyword: &'a Keyword, written: &Facts<'a>) -> Found {
        let mut found = Vec::new();
        match &keyword.check {
            Check::AllOf => {
                for child in &keyword.children {
                    add_within(&mut found, "", self.compare(*child, written.values.clone()));
                }
            }
            Check::AnyOf | Check::OneOf => found = self.compare_branches(id, keyword, written),
            Check::Items => found = self.compare_items(keyword, written),
            Check::Required(names) => found = self.compare_required(id, names, written),
            _ => match Object::of(keyword) {
                Some(object) => found = self.compare_properties(object, written),
                None => found.extend(self.compare_simple(keyword, written)),
            },
        }
        found
    }

    #[inline(never)]
    fn compare_simple(
        &mut self,
        keyword: &Keyword,
        written: &Facts<'a>,
    ) -> Option<Incompatibility> {
        let types = written.values.types;
        let name = keyword.name;
        self.spend(written.keywords.len());
        let mut alike =
            written.keywords.iter().filter(|other| other.applies_to == keyword.applies_to);
        let is_implied = match &keyword.check {
            Check::Type(allowed) => {
                let (theirs, own) = (type_names(types), type_names(*allowed));
                let detail = format!("the writer allows {theirs}, but the reader {own}");
                return (types & !allowed != 0)
                    .then(|| Incompatibility::new(Rule::TypeChanged, detail));
            }
            Check::Bound(own) => alike.any(|other| match other.check {
                Check::Bound(bound) => bound.is_within(*own),
                _ => false,
            }),
            Check::MultipleOf(own) => {
                (types & FRACTION == 0 && Number::of_count(1).is_multiple_of(*own) == Some(true))
                    || alike.any(|other| match other.check {
                        Check::MultipleOf(factor) => factor.is_multiple_of(*own) == Some(true),
                        _ => false,
                    })
            }
            Check::Not if self.is_disjoint(Values::of([keyword.children[0]]), written, 0) => true,
            // These depend on the keywords beside them, and on the path to them.
            Check::Unevaluated | Check::Dynamic => false,
            Check::Contains { least, most } => alike.any(|other| {
                matches!(other.check, Check::Contains { least: from, most: to }
                    if from >= *least && to <= *most)
                    && self.has_same_children(keyword, other)
            }),
            check => {
                alike.any(|other| other.check == *check && self.has_same_children(keyword, other))
            }
        };
        let (rule, detail) = match keyword.children.is_empty() {
            true => (
                Rule::ValuesNarrowed,
                format!("the writer allows values that \"{name}\" of the reader excludes"),
            ),
            false => (
                Rule::Undecidable,
                format!("\"{name}\" of the reader may exclude values of the writer"),
            ),
        };
        (!is_implied).then(|| Incompatibility::new(rule, detail))
    }

    /// One branch must accept all values of a type. In a `oneOf`, the others must accept none.
    fn compare_branches(&mut self, id: NodeId, keyword: &Keyword, written: &Facts<'a>) -> Found {
        let types = written.values.types;
        if types.count_ones() > 1 {
            let single = (0..ALL_TYPES.count_ones())
                .map(|shift| types & 1 << shift)
                .filter(|types| *types != 0);
            return self
                .compare_cases(id, single.map(|types| Values { types, ..written.values.clone() }));
        }
        let mut possible = keyword.children.clone();
        possible.retain(|child| !self.is_disjoint(Values::of([*child]), written, 0));
        let mut nearest = None;
        for (index, child) in possible.iter().enumerate() {
            let found = self.compare(*child, written.values.clone());
            if !found.is_empty() {
                nearest.get_or_insert(found);
                continue;
            }
            let mut others = possible[..index].iter().chain(&possible[index + 1..]);
            let is_exact = keyword.check == Check::OneOf && self.policy == Policy::Strict;
            if !is_exact
                || others.all(|other| {
                    let mut excluded = written.values.excluded.iter();
                    excluded.clone().any(|known| self.is_same(*other, *known))
                        || excluded.any(|known| self.is_same_within(*other, *known, written))
                })
            {
                return found;
            }
            let detail =
                "a value of the writer may fit several branches of \"oneOf\" of the reader";
            nearest = Some(vec![Incompatibility::new(Rule::Undecidable, detail)]);
        }
        nearest.unwrap_or_else(|| {
            let detail =
                format!("no branch of the reader accepts this {} of the writer", type_names(types));
            vec![Incompatibility::new(Rule::MissingBranch, detail)]
        })
    }

    fn compare_items(&mut self, keyword: &Keyword, written: &Facts<'a>) -> Found {
        let lists = written.keywords.iter().filter(|other| other.check == Check::Items);
        let count = lists.chain([&keyword]).map(|list| list.children.len()).max().unwrap_or(1);
        let is_possible = |index: &usize| {
            let limits = written.keywords.iter().filter(|other| other.name == "maxItems");
            limits.into_iter().all(|other| match other.check {
                Check::Bound(most) => most.admits(Number::of_count(index + 1)),
                _ => false,
            })
        };
        let mut found = Vec::new();
        for index in (0..count).take_while(is_possible) {
            let own = keyword.children[index.min(keyword.children.len() - 1)];
            let step = if index + 1 == count { "[*]".into() } else { format!("[{index}]") };
            add_within(&mut found, &step, self.compare(own, written.item(index)));
        }
        found
    }

    fn compare_required(&mut self, id: NodeId, names: &[String], written: &Facts<'a>) -> Found {
        let required = written.required();
        self.spend(names.len() + required.len());
        let nodes = &self.reader.nodes;
        let object = nodes[id].keywords.iter().find_map(Object::of);
        let has_default = |name| {
            object.and_then(|object| object.named(name)).is_some_and(|node| nodes[node].has_default)
        };
        let missing =
            names.iter().filter(|name| !required.contains(name.as_str()) && !has_default(name));
        let detail = "the reader requires this property, but the writer does not";
        missing
            .map(|name| {
                Incompatibility::new(Rule::PropertyRequired, detail).within(&field_step(name))
            })
            .collect()
    }

    fn compare_properties(&mut self, own: Object<'a>, written: &Facts<'a>) -> Found {
        let declared = BTreeSet::from_iter(written.objects().flat_map(|object| object.names));
        let objects = written.objects().chain([own]);
        let patterns = Vec::from_iter(objects.flat_map(Object::patterns).map(|it| it.0));
        let mut found = Vec::new();
        for name in BTreeSet::from_iter(own.names).union(&declared) {
            let is_affordable = patterns.iter().all(|it| self.spend(it.cost(name.len())));
            if !is_affordable || !self.spend(written.keywords.len()) {
                break;
            }
            let values = written.property(name);
            let is_added = !declared.contains(name)
                && values.nodes.iter().all(|node| self.writer.nodes[*node].keywords.is_empty());
            for node in own.nodes_of(name, true) {
                let inner = self.compare(node, values.clone());
                let rule = match own.named(name) {
                    _ if inner.is_empty() => continue,
                    Some(_) if is_added => Some(Rule::PropertyAddedToOpenObject),
                    None if node == NOTHING => Some(Rule::PropertyRemovedFromClosedObject),
                    _ => None,
                };
                match rule {
                    Some(_) if self.policy == Policy::Lenient => {}
                    Some(rule) => {
                        add_within(&mut found, &field_step(name), vec![property_fault(rule)])
                    }
                    None => add_within(&mut found, &field_step(name), inner),
                }
            }
        }
        add_within(&mut found, ".*", self.compare_unnamed(own, written));
        found
    }

    /// The properties that neither side names. Any of the writer's patterns may match them.
    fn compare_unnamed(&mut self, own: Object<'a>, written: &Facts<'a>) -> Found {
        let patterns = own.patterns().map(|(pattern, node)| (Some(pattern), node));
        for (pattern, node) in patterns.chain([(None, own.others())]) {
            let candidates = |object: Object<'a>| match object
                .patterns()
                .find(|(other, _)| Some(*other) == pattern)
            {
                Some((_, same)) => vec![same],
                None => {
                    let is_possible = |other| {
                        pattern.is_some() || own.patterns().all(|(known, _)| known != other)
                    };
                    let possible = object.patterns().filter(|(other, _)| is_possible(*other));
                    possible.map(|(_, node)| node).chain([object.others()]).collect()
                }
            };
            let mut found = self.compare(node, Values::of([ANY]));
            for object in written.objects() {
                if !found.is_empty()
                    && self.spend(object.patterns().count() * own.patterns().count())
                {
                    found = self.compare_cases(
                        node,
                        candidates(object).into_iter().map(|node| Values::of([node])),
                    );
                }
            }
            if !found.is_empty() && node == NOTHING {
                let detail = "the writer allows further properties, but the reader does not";
                return vec![Incompatibility::new(Rule::ValuesNarrowed, detail)];
            }
            if !found.is_empty() {
                return found;
            }
        }
        Vec::new()
    }

    /// Whether no value of the writer is one of the reader's `own`.
    fn is_disjoint(&mut self, own: Values, written: &Facts<'a>, depth: usize) -> bool {
        if self.steps_left == 0 {
            return false;
        }
        let own = self.facts(self.reader, own);
        let common = own.values.types & written.values.types;
        for (listed, other) in [(&own, written), (written, &own)] {
            if let Some(list) = listed.list() {
                return list
                    .iter()
                    .all(|value| other.admits(value, &mut self.steps_left) == Some(false));
            }
        }
        let is_apart = |name: &&str| {
            let written = self.facts(self.writer, written.property(name));
            self.is_disjoint(own.property(name), &written, depth + 1)
        };
        common == 0
            || (common == OBJECT
                && depth < DISJOINT_DEPTH
                && own.required().union(&written.required()).any(is_apart))
    }

    /// Whether two nodes differ only in properties that no value of the writer has.
    fn is_same_within(&mut self, own: NodeId, known: NodeId, written: &Facts<'a>) -> bool {
        let own = self.facts(self.reader, Values::of([own]));
        let known = self.facts(self.writer, Values::of([known]));
        if (own.values.types, own.keywords.len()) != (known.values.types, known.keywords.len()) {
            return false;
        }
        own.keywords.iter().zip(&known.keywords).all(|(own, known)| {
            let Some((own, known)) = Object::of(own).zip(Object::of(known)) else {
                return own.check != Check::Unevaluated
                    && own.is_like(known)
                    && self.has_same_children(own, known);
            };
            let node = |object: Object<'_>, name| object.named(name).unwrap_or(object.others());
            own.patterns().chain(known.patterns()).next().is_none()
                && self.is_same(own.others(), known.others())
                && own.names.iter().chain(known.names).all(|name| {
                    self.is_same(node(own, name), node(known, name))
                        || self.facts(self.writer, written.property(name)).values.types == 0
                })
        })
    }

    fn has_same_children(&mut self, own: &Keyword, written: &Keyword) -> bool {
        own.pairs(written).all(|(own, written)| self.is_same(own, written))
    }

    fn is_same(&mut self, own: NodeId, written: NodeId) -> bool {
        let schemas = [self.reader, self.writer];
        let (is_same, step_count) = self.sameness.of(schemas, (own, written), self.steps_left);
        self.spend(step_count) && is_same
    }
}

fn property_fault(rule: Rule) -> Incompatibility {
    let detail = match rule {
        Rule::PropertyAddedToOpenObject => {
            "the reader restricts this property, for which the writer allows any value"
        }
        _ => "the writer has this property, which the reader does not allow",
    };
    Incompatibility::new(rule, detail)
}
