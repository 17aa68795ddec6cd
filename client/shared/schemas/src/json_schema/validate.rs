//! Validates JSON within a limit on the work. `format` is not checked.

use std::collections::{BTreeSet, HashSet};

use serde_json::{Map, Value};

use super::{
    Check, Keyword, NOTHING, NodeId, Pattern, Schema, is_multiple, type_names, type_of,
    unify_numbers,
};
use crate::limits::{DEPTH, RECORD_SIZE, quoted};
use crate::violation::{Checked, Violation};

/// The steps that any record may take, and those for each of its bytes.
const BASE_STEPS: usize = 20_000;
const STEPS_PER_BYTE: usize = 32;

pub(super) struct Validator<'a> {
    schema: &'a Schema,
    /// If it is 0, the verdict has no meaning.
    pub(super) steps_left: usize,
    /// Whether the verdict depends on a pattern that is not checked.
    pub(super) has_guessed: bool,
    depth: usize,
    /// The indexes of the current value's members or items that a keyword has covered.
    evaluated: Vec<usize>,
}

impl Schema {
    pub(crate) fn check(&self, data: &[u8]) -> Checked {
        if data.len() > RECORD_SIZE {
            return Err(Violation::new("the JSON exceeds 8 MiB"));
        }
        let parsed = serde_json::from_slice(data);
        let mut value = parsed.map_err(|error| Violation::new(format!("invalid JSON: {error}")))?;
        unify_numbers(&mut value);
        let mut validator = Validator::new(self, BASE_STEPS + STEPS_PER_BYTE * data.len());
        let checked = validator.validate(self.root, &value);
        if validator.steps_left == 0 { Err(too_complex()) } else { checked }
    }
}

impl<'a> Validator<'a> {
    pub(super) fn new(schema: &'a Schema, steps_left: usize) -> Validator<'a> {
        Validator { schema, steps_left, has_guessed: false, depth: 0, evaluated: Vec::new() }
    }

    pub(super) fn validate(&mut self, id: NodeId, value: &Value) -> Checked {
        let keywords = &self.schema.nodes[id].keywords;
        self.spend(if self.depth < DEPTH { 1 + keywords.len() } else { usize::MAX })?;
        let start = self.evaluated.len();
        let own_type = type_of(value);
        self.depth += 1;
        let mut applying = keywords.iter().filter(|keyword| keyword.applies_to & own_type != 0);
        let checked = applying.try_for_each(|keyword| self.apply(keyword, value, start));
        self.depth -= 1;
        if checked.is_err() {
            self.evaluated.truncate(start);
        }
        checked
    }

    /// As [`Validator::validate`], but what it covers does not count as evaluated.
    fn validate_apart(&mut self, id: NodeId, value: &Value) -> Checked {
        let start = self.evaluated.len();
        let checked = self.validate(id, value);
        self.evaluated.truncate(start);
        checked
    }

    fn apply(&mut self, keyword: &Keyword, value: &Value, start: usize) -> Checked {
        let children = &keyword.children;
        match (&keyword.check, value) {
            (Check::AllOf, _) => children.iter().try_for_each(|child| self.validate(*child, value)),
            (Check::AnyOf | Check::OneOf, _) => self.apply_branches(keyword, value),
            (Check::Not, _) => match self.validate_apart(children[0], value) {
                Ok(()) => Err(Violation::new("the value fits the schema of \"not\"")),
                Err(_) => Ok(()),
            },
            (Check::If, _) => {
                let holds = self.validate(children[0], value).is_ok();
                self.validate(children[if holds { 1 } else { 2 }], value)
            }
            (Check::Dependent(name), _) if value.get(name).is_some() => {
                self.validate(children[0], value)
            }
            (Check::Items, Value::Array(items)) => self.apply_items(keyword, items),
            (Check::Contains { least, most }, Value::Array(items)) => {
                self.apply_contains(children[0], items, *least..=*most)
            }
            (Check::Properties { .. }, Value::Object(members)) => {
                self.apply_properties(keyword, members)
            }
            (Check::PropertyNames, Value::Object(members)) => members.keys().try_for_each(|name| {
                self.validate(children[0], &name.as_str().into())
                    .map_err(|inner| inner.in_field(name))
            }),
            (Check::Unevaluated, _) => self.apply_unevaluated(children[0], value, start),
            _ => self.apply_simple(keyword, value),
        }
    }

    /// The keywords that have no children.
    #[inline(never)]
    fn apply_simple(&mut self, keyword: &Keyword, value: &Value) -> Checked {
        let fault = match (&keyword.check, value) {
            (Check::Type(types), _) => (types & type_of(value) == 0).then(|| {
                format!("expected {}, found {}", type_names(*types), type_names(type_of(value)))
            }),
            (Check::Enum(values), _) => {
                self.spend(values.len() / 16)?;
                (!values.contains(value))
                    .then(|| format!("the value is not allowed by \"{}\"", keyword.name))
            }
            (Check::Bound(bound), _) => {
                self.spend(value.as_str().map_or(0, |text| text.len() / 256))?;
                (!bound.admits(measure(value)))
                    .then(|| format!("the value breaks \"{}\": {}", keyword.name, bound.limit))
            }
            (Check::MultipleOf(factor), _) => (!is_multiple(measure(value), *factor))
                .then(|| format!("the value is not a multiple of {factor}")),
            (Check::Pattern(pattern), Value::String(text)) => (self.matches(pattern, text)?
                == Some(false))
            .then(|| format!("the value does not match {}", quoted(&pattern.text))),
            (Check::Unique, Value::Array(items)) => {
                self.spend(size_of_tree(value))?;
                (HashSet::<&Value>::from_iter(items).len() < items.len())
                    .then(|| "the items are not unique".into())
            }
            (Check::Required(names), Value::Object(members)) => {
                self.spend(names.len())?;
                let missing = names.iter().find(|name| !members.contains_key(*name));
                missing.map(|name| format!("the required property {} is missing", quoted(name)))
            }
            _ => None,
        };
        fault.map_or(Ok(()), |reason| Err(Violation::new(reason)))
    }

    /// If no branch fits, the one that got furthest into the value explains why.
    fn apply_branches(&mut self, keyword: &Keyword, value: &Value) -> Checked {
        let mut count = 0;
        let mut nearest: Option<Violation> = None;
        for child in &keyword.children {
            self.spend(1)?;
            match self.validate(*child, value) {
                Ok(()) => count += 1,
                Err(violation)
                    if violation.depth() > nearest.as_ref().map_or(0, Violation::depth) =>
                {
                    nearest = Some(violation);
                }
                Err(_) => {}
            }
        }
        let unfit = |what| Violation::new(format!("the value fits {what} of \"{}\"", keyword.name));
        match count {
            0 => Err(nearest.unwrap_or_else(|| unfit("no branch"))),
            2.. if keyword.check == Check::OneOf => Err(unfit("several branches")),
            _ => Ok(()),
        }
    }

    fn apply_items(&mut self, keyword: &Keyword, items: &[Value]) -> Checked {
        let last = keyword.children.len() - 1;
        let count = if keyword.name == "items" { items.len() } else { last };
        for (index, item) in items.iter().enumerate().take(count) {
            let checked = self.validate_apart(keyword.children[index.min(last)], item);
            checked.map_err(|inner| inner.in_item(index))?;
            self.evaluated.push(index);
        }
        Ok(())
    }

    fn apply_contains(
        &mut self,
        child: NodeId,
        items: &[Value],
        allowed: std::ops::RangeInclusive<usize>,
    ) -> Checked {
        let start = self.evaluated.len();
        for (index, item) in items.iter().enumerate() {
            self.spend(1)?;
            if self.validate_apart(child, item).is_ok() {
                self.evaluated.push(index);
            }
        }
        match self.evaluated.len() - start {
            count if allowed.contains(&count) => Ok(()),
            count => Err(Violation::new(format!("{count} items fit the schema of \"contains\""))),
        }
    }

    fn apply_properties(&mut self, keyword: &Keyword, members: &Map<String, Value>) -> Checked {
        let Check::Properties { names, patterns } = &keyword.check else { return Ok(()) };
        let children = &keyword.children;
        for (index, (name, value)) in members.iter().enumerate() {
            self.spend(1)?;
            let mut applying: Vec<NodeId> = Vec::new();
            let mut is_known = false;
            for (pattern, child) in patterns.iter().zip(&children[names.len()..]) {
                let matches = self.matches(pattern, name)?;
                is_known |= matches != Some(false);
                applying.extend((matches == Some(true)).then_some(child));
            }
            let named = names.binary_search(name).ok().map(|place| children[place]);
            let is_additional =
                keyword.name == "additionalProperties" && !is_known && named.is_none();
            let own = named.or(is_additional.then(|| children[children.len() - 1]));
            for child in own.into_iter().chain(applying) {
                let checked = match child {
                    NOTHING => Err(Violation::new("the schema does not allow this property")),
                    _ => self.validate_apart(child, value),
                };
                checked.map_err(|inner| inner.in_field(name))?;
            }
            self.evaluated.extend((is_known || own.is_some()).then_some(index));
        }
        Ok(())
    }

    fn apply_unevaluated(&mut self, child: NodeId, value: &Value, start: usize) -> Checked {
        self.spend(self.evaluated.len() - start)?;
        let evaluated = BTreeSet::from_iter(self.evaluated[start..].iter().copied());
        let members =
            value.as_object().into_iter().flatten().map(|(name, value)| (Some(name), value));
        let items = value.as_array().into_iter().flatten().map(|item| (None, item));
        for (index, (name, inner)) in
            members.chain(items).enumerate().filter(|(index, _)| !evaluated.contains(index))
        {
            self.validate_apart(child, inner).map_err(|inner| match name {
                Some(name) => inner.in_field(name),
                None => inner.in_item(index),
            })?;
            self.evaluated.push(index);
        }
        Ok(())
    }

    /// `None` for a pattern that is not checked.
    fn matches(&mut self, pattern: &Pattern, text: &str) -> Checked<Option<bool>> {
        self.spend(1 + text.len() * (1 + pattern.text.len() / 32))?;
        self.has_guessed |= pattern.regex.is_none();
        Ok(pattern.regex.as_ref().map(|regex| regex.is_match(text)))
    }

    fn spend(&mut self, steps: usize) -> Checked {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 { Err(too_complex()) } else { Ok(()) }
    }
}

/// What a bound applies to.
fn measure(value: &Value) -> f64 {
    match value {
        Value::String(text) => text.chars().count() as f64,
        Value::Array(items) => items.len() as f64,
        Value::Object(members) => members.len() as f64,
        _ => value.as_f64().unwrap_or_default(),
    }
}

fn size_of_tree(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(size_of_tree).sum::<usize>(),
        Value::Object(members) => 1 + members.values().map(size_of_tree).sum::<usize>(),
        _ => 1 + value.as_str().map_or(0, |text| text.len() / 64),
    }
}

fn too_complex() -> Violation {
    Violation::new("checking the record takes too many steps, or is nested too deeply")
}
