//! JSON Schema, from draft 4 to 2020-12. Without `$schema` a schema is of draft 7.
//!
//! A library validates records. For comparisons, a schema is compiled to nodes, each a list of
//! keywords that all must hold.

mod budget;
mod compare;
mod compile;
mod documents;
mod facts;
mod instance;
mod number;
mod pattern;
mod sameness;
mod spelling;
mod validate;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use number::{Bound, Number};
use pattern::Pattern;
use serde_json::Value;
use validate::{Checker, Referenced};

use crate::tree::Tree;

/// An index into [`Schema::nodes`].
type NodeId = usize;

/// The node that accepts everything.
const ANY: NodeId = 0;

/// The node that accepts nothing.
const NOTHING: NodeId = 1;

/// A set of JSON types.
type Types = u8;

const NULL: Types = 1;
const BOOLEAN: Types = 2;
const INTEGER: Types = 4;
/// The numbers that are not integers.
const FRACTION: Types = 8;
const STRING: Types = 16;
const ARRAY: Types = 32;
const OBJECT: Types = 64;
const NUMBER: Types = INTEGER | FRACTION;
const ALL_TYPES: Types = 127;

const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

#[derive(Debug)]
pub(crate) struct Schema {
    tree: Tree,
    value: Value,
    referenced: Referenced,
    nodes: Vec<Node>,
    root: NodeId,
    patterns: Vec<Arc<Pattern>>,
    /// The most nodes that apply to one value, each through the one before.
    chain_length: usize,
    /// Most uses of a schema need none.
    checker: OnceLock<Result<Checker, String>>,
}

#[derive(Debug, Default)]
struct Node {
    keywords: Vec<Keyword>,
    has_default: bool,
}

#[derive(Debug)]
struct Keyword {
    /// As a schema spells it.
    name: &'static str,
    /// Values of other types pass.
    applies_to: Types,
    check: Check,
    children: Vec<NodeId>,
}

#[derive(Debug, PartialEq)]
enum Check {
    Type(Types),
    /// By their texts.
    Enum(BTreeMap<String, Value>),
    /// On a number, or on the size of another value.
    Bound(Bound),
    MultipleOf(Number),
    Pattern(Arc<Pattern>),
    Unique,
    /// The children are those of the first items, and last that of all further ones.
    Items,
    Contains {
        least: usize,
        most: usize,
    },
    /// The children are those of the sorted names, of the patterns, and last that of all others.
    Properties {
        names: Vec<String>,
        patterns: Vec<Arc<Pattern>>,
    },
    PropertyNames,
    Required(Vec<String>),
    /// The child must hold if the object has this property.
    Dependent(String),
    AllOf,
    AnyOf,
    OneOf,
    Not,
    /// The children are `if`, `then` and `else`.
    If,
    Unevaluated,
    /// One of the children must hold, depending on the path to this node.
    Dynamic,
}

impl Keyword {
    /// The work of one look at it.
    fn size(&self) -> usize {
        match &self.check {
            Check::Required(names) => names.len(),
            Check::Enum(values) => values.len(),
            _ => self.children.len(),
        }
    }

    /// Whether its children apply to the same value.
    fn is_in_place(&self) -> bool {
        use Check::{AllOf, AnyOf, Dependent, Dynamic, If, Not, OneOf};
        matches!(self.check, AllOf | AnyOf | OneOf | Not | If | Dependent(_) | Dynamic)
    }
}

impl Schema {
    pub(crate) fn print(&self, is_normalized: bool) -> String {
        let mut tree = self.tree.clone();
        if is_normalized {
            tree.sort();
        }
        tree.to_string()
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.tree.member("title")?.as_str()
    }
}

/// Makes values equal that JSON Schema takes for equal, such as 1 and 1.0.
fn unify_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            let whole = number.as_f64().filter(|float| float.fract() == 0.0 && float.abs() < 9e18);
            if let Some(whole) = whole {
                *value = (whole as i64).into();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(unify_numbers),
        Value::Object(members) => members.values_mut().for_each(unify_numbers),
        _ => {}
    }
}

fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.as_f64().is_some_and(|float| float.fract() == 0.0) => {
            INTEGER
        }
        Value::Number(_) => FRACTION,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// Such as `null or string`.
fn type_names(mut types: Types) -> String {
    let mut names = Vec::new();
    for (name, bits) in TYPE_NAMES {
        if types & bits != 0 && (bits != NUMBER || types & FRACTION != 0) {
            names.push(name);
            types &= !bits;
        }
    }
    if names.is_empty() { "no value".into() } else { names.join(" or ") }
}
