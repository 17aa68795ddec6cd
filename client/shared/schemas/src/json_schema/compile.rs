//! Turns the JSON of a schema into nodes, and rejects keywords of the wrong form.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value};

use super::documents::{Documents, Place};
use super::{
    ALL_TYPES, ANY, ARRAY, Bound, Check, Keyword, NOTHING, NUMBER, Node, NodeId, Number, OBJECT,
    Pattern, Referenced, STRING, Schema, TYPE_NAMES, Types, unify_numbers,
};
use crate::limits::quoted;
use crate::tree::Tree;
use crate::{ParseError, Source};

const SIZE_BOUNDS: [(&str, &str, Types); 3] = [
    ("minLength", "maxLength", STRING),
    ("minItems", "maxItems", ARRAY),
    ("minProperties", "maxProperties", OBJECT),
];

type Compiled<T = ()> = Result<T, ParseError>;

struct Compiler<'a> {
    documents: Documents<'a>,
    nodes: Vec<Node>,
    known: BTreeMap<*const Value, NodeId>,
    /// A chain of `$ref`s can be too long for recursion.
    pending: Vec<(NodeId, Place<'a>)>,
    patterns: BTreeMap<String, Arc<Pattern>>,
}

/// The node that is being compiled.
struct Builder<'a, 'c> {
    compiler: &'c mut Compiler<'a>,
    place: Place<'a>,
    keywords: Vec<Keyword>,
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Compiled<Schema> {
        let tree = Tree::parse(text)?;
        let value = value_of(&tree)?;
        let referenced = references.iter().map(|Source { name, text }| {
            let value = Tree::parse(text).and_then(|tree| value_of(&tree));
            let value = value.map_err(|error| format!("reference {}: {error}", quoted(name)))?;
            Ok((name.clone(), value))
        });
        let referenced = Referenced(referenced.collect::<Result<_, String>>()?);
        let mut documents = Documents::default();
        for (name, value) in referenced.0.iter() {
            documents.add(name, value);
        }
        let place = documents.add("", &value);
        let nothing = Node {
            keywords: vec![keyword("false", ALL_TYPES, Check::Type(0))],
            has_default: false,
        };
        let nodes = vec![Node::default(), nothing];
        let mut compiler = Compiler {
            documents,
            nodes,
            known: BTreeMap::new(),
            pending: Vec::new(),
            patterns: BTreeMap::new(),
        };
        let root =
            compiler.node_of(place).ok_or("a JSON Schema is an object or a boolean".to_owned())?;
        while let Some((id, place)) = compiler.pending.pop() {
            let has_default = place.value.get("default").is_some();
            let keywords =
                Builder { compiler: &mut compiler, place, keywords: Vec::new() }.build()?;
            compiler.nodes[id] = Node { keywords, has_default };
        }
        let Compiler { nodes, patterns, .. } = compiler;
        let chain_length = longest_chain(&nodes)?;
        let patterns = patterns.into_values().collect();
        Ok(Schema {
            tree,
            value,
            referenced,
            nodes,
            root,
            patterns,
            chain_length,
            checker: OnceLock::new(),
        })
    }
}

fn value_of(tree: &Tree) -> Result<Value, String> {
    let mut value = serde_json::from_str(&tree.to_string())
        .map_err(|error| format!("invalid JSON: {error}"))?;
    unify_numbers(&mut value);
    Ok(value)
}

fn keyword(name: &'static str, applies_to: Types, check: Check) -> Keyword {
    Keyword { name, applies_to, check, children: Vec::new() }
}

impl<'a> Compiler<'a> {
    /// `None` if the value is not a schema.
    fn node_of(&mut self, place: Place<'a>) -> Option<NodeId> {
        match place.value {
            Value::Bool(accepts) => Some(if *accepts { ANY } else { NOTHING }),
            Value::Object(_) => Some(*self.known.entry(place.value).or_insert_with(|| {
                self.nodes.push(Node::default());
                self.pending.push((self.nodes.len() - 1, place));
                self.nodes.len() - 1
            })),
            _ => None,
        }
    }

    fn pattern(&mut self, text: &str) -> Arc<Pattern> {
        self.patterns.entry(text.into()).or_insert_with(|| Pattern::new(text).into()).clone()
    }
}

impl<'a> Builder<'a, '_> {
    fn build(mut self) -> Compiled<Vec<Keyword>> {
        self.add_reference("$ref")?;
        if self.place.is_recent {
            self.add_reference("$dynamicRef")?;
            self.add_reference("$recursiveRef")?;
        } else if self.place.value.get("$ref").is_some() {
            return Ok(self.keywords);
        }
        self.add_values()?;
        self.add_bounds()?;
        self.add_items()?;
        self.add_dependencies()?;
        self.add_combinations()?;
        self.add_properties()?;
        if let Some(child) = self.unevaluated("unevaluatedItems")? {
            self.add("unevaluatedItems", ARRAY, Check::Unevaluated, vec![child]);
        }
        Ok(self.keywords)
    }

    fn add_reference(&mut self, name: &'static str) -> Compiled {
        let Some(target) = self.read(name, "a string", Value::as_str)? else { return Ok(()) };
        let documents = &self.compiler.documents;
        let Some(place) = documents.resolve(&self.place, target)? else { return Ok(()) };
        let others = if name == "$ref" { Vec::new() } else { documents.rivals_of(&place)? };
        let check = if others.is_empty() { Check::AllOf } else { Check::Dynamic };
        let children = [place].into_iter().chain(others).map(|place| self.compiler.node_of(place));
        let children = children.collect::<Option<_>>();
        self.add(
            name,
            ALL_TYPES,
            check,
            children.ok_or_else(|| wrong(name, "the place of a schema"))?,
        );
        Ok(())
    }

    fn unevaluated(&mut self, name: &str) -> Compiled<Option<NodeId>> {
        if self.place.is_recent { self.child(name) } else { Ok(None) }
    }

    fn add_values(&mut self) -> Compiled {
        let named =
            |name: &Value| TYPE_NAMES.iter().find(|known| name == known.0).map(|known| known.1);
        let types = |value: &Value| match value.as_array() {
            Some(names) => names.iter().try_fold(0, |types, name| Some(types | named(name)?)),
            None => named(value),
        };
        let expected = "null, boolean, integer, number, string, array or object, or a list of them";
        if let Some(types) = self.read("type", expected, types)? {
            self.keywords.push(keyword("type", ALL_TYPES, Check::Type(types)));
        }
        if let Some(values) = self.read("enum", "an array", Value::as_array)? {
            self.keywords.push(keyword("enum", ALL_TYPES, listing(values)));
        }
        if let Some(value) = self.place.value.get("const") {
            self.keywords.push(keyword("const", ALL_TYPES, listing([value])));
        }
        if let Some(text) = self.read("pattern", "a string", Value::as_str)? {
            self.keywords.push(keyword(
                "pattern",
                STRING,
                Check::Pattern(self.compiler.pattern(text)),
            ));
        }
        let positive = |value: &Value| Number::of(value).filter(|it| *it > Number::of_count(0));
        if let Some(factor) = self.read("multipleOf", "a positive number", positive)? {
            self.keywords.push(keyword("multipleOf", NUMBER, Check::MultipleOf(factor)));
        }
        Ok(())
    }

    fn add_bounds(&mut self) -> Compiled {
        let mut bounds = Vec::new();
        for (name, exclusive, is_lower) in
            [("minimum", "exclusiveMinimum", true), ("maximum", "exclusiveMaximum", false)]
        {
            // In draft 4 it is a flag for the other keyword.
            let flag = self.place.value[exclusive].as_bool();
            if let Some(limit) = self.read(name, "a number", Number::of)? {
                bounds.push((
                    name,
                    NUMBER,
                    Bound { limit, is_lower, is_exclusive: flag == Some(true) },
                ));
            }
            if flag.is_none()
                && let Some(limit) = self.read(exclusive, "a number", Number::of)?
            {
                bounds.push((exclusive, NUMBER, Bound { limit, is_lower, is_exclusive: true }));
            }
        }
        for (least, most, applies_to) in SIZE_BOUNDS {
            for (name, is_lower) in [(least, true), (most, false)] {
                let bound =
                    |count| Bound { limit: Number::of_count(count), is_lower, is_exclusive: false };
                let count = self.count(name)?.filter(|count| *count > 0 || !is_lower);
                bounds.extend(count.map(|count| (name, applies_to, bound(count))));
            }
        }
        for (name, applies_to, bound) in bounds {
            self.keywords.push(keyword(name, applies_to, Check::Bound(bound)));
        }
        Ok(())
    }

    fn add_items(&mut self) -> Compiled {
        let (first, further) = match self.place.value["items"].is_array() {
            true => (self.children("items")?, self.child("additionalItems")?),
            false => (
                self.children("prefixItems")?.filter(|_| self.place.is_recent),
                self.child("items")?,
            ),
        };
        if first.is_some() || further.is_some() {
            let name = if further.is_some() { "items" } else { "prefixItems" };
            let children = first.into_iter().flatten().chain([further.unwrap_or(ANY)]);
            self.add(name, ARRAY, Check::Items, children.collect());
        }
        if let Some(child) = self.child("contains")? {
            let is_recent = self.place.is_recent;
            let least = self.count("minContains")?.filter(|_| is_recent).unwrap_or(1);
            let most = self.count("maxContains")?.filter(|_| is_recent).unwrap_or(usize::MAX);
            self.add("contains", ARRAY, Check::Contains { least, most }, vec![child]);
        }
        if self.read("uniqueItems", "a boolean", Value::as_bool)? == Some(true) {
            self.keywords.push(keyword("uniqueItems", ARRAY, Check::Unique));
        }
        Ok(())
    }

    fn add_properties(&mut self) -> Compiled {
        if let Some(names) = self.read("required", "an array of property names", texts)? {
            self.keywords.push(keyword("required", OBJECT, Check::Required(names)));
        }
        let named = self.named_children("properties")?;
        let matched = self.named_children("patternProperties")?;
        let mut unevaluated = self.unevaluated("unevaluatedProperties")?;
        // Where no other schema evaluates properties, the two keywords mean the same.
        let is_alone = !self.keywords.iter().any(Keyword::is_in_place);
        let others = self.child("additionalProperties")?.or(unevaluated.take_if(|_| is_alone));
        if !named.is_empty() || !matched.is_empty() || others.is_some() {
            let name = if others.is_some() { "additionalProperties" } else { "properties" };
            let children =
                named.values().chain(matched.values()).copied().chain([others.unwrap_or(ANY)]);
            let names = named.keys().map(|name| (*name).to_owned()).collect();
            let patterns = matched.keys().map(|text| self.compiler.pattern(text)).collect();
            self.add(name, OBJECT, Check::Properties { names, patterns }, children.collect());
        }
        if let Some(child) = self.child("propertyNames")? {
            self.add("propertyNames", OBJECT, Check::PropertyNames, vec![child]);
        }
        if let Some(child) = unevaluated {
            self.add("unevaluatedProperties", OBJECT, Check::Unevaluated, vec![child]);
        }
        Ok(())
    }

    fn add_dependencies(&mut self) -> Compiled {
        let names = ["dependencies", "dependentRequired", "dependentSchemas"];
        for name in &names[..if self.place.is_recent { 3 } else { 1 }] {
            for (property, value) in self.members(name)?.into_iter().flatten() {
                let child = match texts(value) {
                    Some(names) => {
                        let keywords = vec![keyword(name, OBJECT, Check::Required(names))];
                        self.compiler.nodes.push(Node { keywords, has_default: false });
                        self.compiler.nodes.len() - 1
                    }
                    None => self.node_of(name, value)?,
                };
                self.add(name, OBJECT, Check::Dependent(property.clone()), vec![child]);
            }
        }
        Ok(())
    }

    fn add_combinations(&mut self) -> Compiled {
        for (name, check) in
            [("allOf", Check::AllOf), ("anyOf", Check::AnyOf), ("oneOf", Check::OneOf)]
        {
            if let Some(children) = self.children(name)? {
                self.add(name, ALL_TYPES, check, children);
            }
        }
        if let Some(child) = self.child("not")? {
            self.add("not", ALL_TYPES, Check::Not, vec![child]);
        }
        if let Some(condition) = self.child("if")? {
            let children = vec![
                condition,
                self.child("then")?.unwrap_or(ANY),
                self.child("else")?.unwrap_or(ANY),
            ];
            self.add("if", ALL_TYPES, Check::If, children);
        }
        Ok(())
    }

    fn add(&mut self, name: &'static str, applies_to: Types, check: Check, children: Vec<NodeId>) {
        self.keywords.push(Keyword { name, applies_to, check, children });
    }

    fn read<T>(
        &self,
        name: &str,
        expected: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Compiled<Option<T>> {
        let value = self.place.value.get(name);
        value.map(|value| read(value).ok_or_else(|| wrong(name, expected))).transpose()
    }

    fn count(&self, name: &str) -> Compiled<Option<usize>> {
        self.read(name, "a count", |value| value.as_u64()?.try_into().ok())
    }

    fn members(&self, name: &str) -> Compiled<Option<&'a Map<String, Value>>> {
        self.read(name, "an object", Value::as_object)
    }

    fn node_of(&mut self, name: &str, value: &'a Value) -> Compiled<NodeId> {
        let node = self.compiler.node_of(self.place.enter(value));
        node.ok_or_else(|| wrong(name, "a schema, which is an object or a boolean"))
    }

    fn child(&mut self, name: &str) -> Compiled<Option<NodeId>> {
        self.place.value.get(name).map(|value| self.node_of(name, value)).transpose()
    }

    fn children(&mut self, name: &str) -> Compiled<Option<Vec<NodeId>>> {
        let values = self.read(name, "an array of schemas", Value::as_array)?;
        values
            .map(|values| values.iter().map(|value| self.node_of(name, value)).collect())
            .transpose()
    }

    fn named_children(&mut self, name: &str) -> Compiled<BTreeMap<&'a str, NodeId>> {
        let members = self.members(name)?.into_iter().flatten();
        members.map(|(key, value)| Ok((&**key, self.node_of(key, value)?))).collect()
    }
}

fn listing<'a>(values: impl IntoIterator<Item = &'a Value>) -> Check {
    Check::Enum(values.into_iter().map(|value| (value.to_string(), value.clone())).collect())
}

fn texts(value: &Value) -> Option<Vec<String>> {
    value.as_array()?.iter().map(|item| item.as_str().map(Into::into)).collect()
}

fn wrong(name: &str, expected: &str) -> ParseError {
    format!("{} must be {expected}", quoted(name)).into()
}

/// The most nodes that apply to one value, each through the one before. A cycle would never end.
fn longest_chain(nodes: &[Node]) -> Result<usize, String> {
    let in_place = |node: &'_ Node| {
        let keywords = node.keywords.iter().filter(|keyword| keyword.is_in_place());
        keywords.flat_map(|keyword| keyword.children.clone()).collect::<Vec<_>>()
    };
    let mut lengths = vec![1; nodes.len()];
    let mut parent_counts = vec![0usize; nodes.len()];
    nodes.iter().flat_map(in_place).for_each(|child| parent_counts[child] += 1);
    let mut free: Vec<NodeId> = (0..nodes.len()).filter(|id| parent_counts[*id] == 0).collect();
    while let Some(id) = free.pop() {
        for child in in_place(&nodes[id]) {
            lengths[child] = lengths[child].max(lengths[id] + 1);
            parent_counts[child] -= 1;
            free.extend((parent_counts[child] == 0).then_some(child));
        }
    }
    match parent_counts.iter().all(|count| *count == 0) {
        true => Ok(lengths.into_iter().max().unwrap_or(0)),
        false => {
            Err("a $ref is cyclic: it leads back to itself without entering a property or an item"
                .into())
        }
    }
}
