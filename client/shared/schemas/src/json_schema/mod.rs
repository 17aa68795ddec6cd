//! JSON Schema, from draft 4 to 2020-12. Without `$schema` a schema is of draft 7.
//!
//! A schema is compiled to nodes, each a list of keywords that all must hold. Validation and
//! comparison share them. The libraries for validation have no limit on their work, which a few
//! `$ref`s make exponential.

mod compare;
mod compile;
mod documents;
mod facts;
mod validate;

use regex_lite::Regex;
use serde_json::Value;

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
    nodes: Vec<Node>,
    root: NodeId,
}

#[derive(Debug, Default)]
struct Node {
    /// [`Check::Unevaluated`] comes last.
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
    Enum(Vec<Value>),
    /// On a number, or on the size of another value.
    Bound(Bound),
    MultipleOf(f64),
    Pattern(Pattern),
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
        patterns: Vec<Pattern>,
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
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Bound {
    limit: f64,
    is_lower: bool,
    is_exclusive: bool,
}

#[derive(Debug)]
struct Pattern {
    text: String,
    /// `None` if it needs look-around or Unicode classes. It is then not checked.
    regex: Option<Regex>,
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.text == other.text
    }
}

impl Bound {
    fn admits(self, number: f64) -> bool {
        let is_inside = if self.is_lower { number > self.limit } else { number < self.limit };
        is_inside || (number == self.limit && !self.is_exclusive)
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

fn is_multiple(number: f64, factor: f64) -> bool {
    let quotient = number / factor;
    (quotient - quotient.round()).abs() <= quotient.abs() * 4.0 * f64::EPSILON
}
