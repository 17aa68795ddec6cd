//! A record as the validation library sees it: its own view of JSON text, but with all digits of a
//! number. As a double, `9007199254740992.5` would be an integer.

use std::borrow::Cow;

use jsonschema::JsonType;
use jsonschema::json::{
    Array, Json, JsonNumber, JsonText, JsonTextNode, Node, NodeIdentity, Object,
};
use jsonschema_value::LazyInstance;
use serde_json::{Number, Value};

use super::budget::step;

/// Wraps a part of the library's view.
#[derive(Clone, Copy)]
pub(super) struct Exact<T = ()>(pub(super) T);

type Inner<'a> = JsonTextNode<'a>;
type Members<'a> = <Inner<'a> as Node<'a, JsonText>>::Object;
type Items<'a> = <Inner<'a> as Node<'a, JsonText>>::Array;

impl Json for Exact {
    type Node<'a> = Exact<Inner<'a>>;
    type PreparedKey = String;
    type StringBuffer = <JsonText as Json>::StringBuffer;

    const KEYS_PER_LOOKUP: usize = JsonText::KEYS_PER_LOOKUP;
    const MEMBERS_PER_PROPERTY: usize = JsonText::MEMBERS_PER_PROPERTY;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.into()
    }

    fn with_string_node<T>(
        buffer: &mut Self::StringBuffer,
        string: &str,
        visit: impl FnOnce(Self::Node<'_>) -> T,
    ) -> T {
        JsonText::with_string_node(buffer, string, |node| visit(Exact(node)))
    }
}

impl<'a> Node<'a, Exact> for Exact<Inner<'a>> {
    type Object = Exact<Members<'a>>;
    type Array = Exact<Items<'a>>;
    type Number = Digits<'a>;

    fn as_object(&self) -> Option<Self::Object> {
        step();
        self.0.as_object().map(Exact)
    }

    fn as_array(&self) -> Option<Self::Array> {
        step();
        self.0.as_array().map(Exact)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        step();
        self.0.as_string()
    }

    fn as_number(&self) -> Option<Digits<'a>> {
        step();
        self.0.as_number().map(|number| Digits { number, node: self.0 })
    }

    fn as_boolean(&self) -> Option<bool> {
        step();
        self.0.as_boolean()
    }

    fn is_null(&self) -> bool {
        step();
        self.0.is_null()
    }

    fn is_number(&self) -> bool {
        step();
        self.0.is_number()
    }

    fn json_type(&self) -> JsonType {
        step();
        self.0.json_type()
    }

    fn equals_value(&self, expected: &Value) -> bool {
        step();
        self.0.equals_value(expected)
    }

    fn to_value(&self) -> Cow<'a, Value> {
        self.0.to_value()
    }

    fn lazy_value(&self) -> LazyInstance<'a> {
        step();
        self.0.lazy_value()
    }

    fn identity(&self) -> Option<NodeIdentity> {
        step();
        self.0.identity()
    }
}

impl<'a> Object<'a, Exact> for Exact<Members<'a>> {
    type Node = Exact<Inner<'a>>;
    type MemberName = Cow<'a, str>;
    type MembersIter = Exact<<Members<'a> as Object<'a, JsonText>>::MembersIter>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        step();
        self.0.get(key).map(Exact)
    }

    fn members(&self) -> Self::MembersIter {
        Exact(self.0.members())
    }
}

impl<'a, I: Iterator<Item = (Cow<'a, str>, Inner<'a>)>> Iterator for Exact<I> {
    type Item = (Cow<'a, str>, Exact<Inner<'a>>);

    fn next(&mut self) -> Option<Self::Item> {
        step();
        self.0.next().map(|(name, value)| (name, Exact(value)))
    }
}

impl<'a> Array<'a, Exact> for Exact<Items<'a>> {
    type Node = Exact<Inner<'a>>;
    type ElementsIter = std::iter::Map<
        <Items<'a> as Array<'a, JsonText>>::ElementsIter,
        fn(Inner<'a>) -> Self::Node,
    >;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.elements().map(Exact)
    }

    fn is_unique(&self) -> bool {
        self.0.is_unique()
    }
}

pub(super) struct Digits<'a> {
    number: Number,
    node: Inner<'a>,
}

impl JsonNumber for Digits<'_> {
    fn as_u64(&self) -> Option<u64> {
        self.number.as_u64()
    }

    fn as_i64(&self) -> Option<i64> {
        self.number.as_i64()
    }

    fn as_f64(&self) -> Option<f64> {
        self.number.as_f64()
    }

    fn as_str(&self) -> Cow<'_, str> {
        match self.node.lazy_value() {
            LazyInstance::Deferred { bytes, .. } => String::from_utf8_lossy(bytes),
            LazyInstance::Ready(value) => value.to_string().into(),
        }
    }

    fn to_number(&self) -> Cow<'_, Number> {
        Cow::Borrowed(&self.number)
    }

    fn is_integer(&self) -> bool {
        !self.number.is_f64() || is_whole(&self.as_str())
    }
}

/// Of a number as JSON writes it.
fn is_whole(text: &str) -> bool {
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let point = digits.find('.').unwrap_or(digits.len());
    let Some(last) = digits.rfind(|digit| matches!(digit, '1'..='9')) else { return true };
    let decimal_places = last as f64 - point as f64 + if last < point { 1.0 } else { 0.0 };
    exponent.parse().is_ok_and(|exponent: f64| exponent >= decimal_places)
}

#[test]
fn number_is_whole_if_its_exponent_covers_its_last_digit() {
    for text in ["0", "-0.0e-9", "7", "7.00", "1.5e1", "100e-2", "1E+400"] {
        assert!(is_whole(text), "{text}");
    }
    for text in ["0.5", "1.55e1", "100e-3", "9007199254740992.5", "1e-400"] {
        assert!(!is_whole(text), "{text}");
    }
}
