//! The encoding of etcd's JSON gateway: bytes are base64, numbers are strings, and fields that are
//! zero, false or empty are omitted.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
pub use serde_json::Value;

use crate::protobuf::{Budget, Field};
use crate::{Code, Error};

/// What has a form in JSON.
pub trait Json: Sized {
    fn write(&self, out: &mut String);
    fn read(value: &Value, budget: &mut Budget) -> Result<Self, Error>;

    fn to_json(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    fn from_json(text: &[u8], mut budget: Budget) -> Result<Self, Error> {
        let value = serde_json::from_slice(text);
        Self::read(&value.map_err(|error| Error::new(Code::InvalidArgument, error))?, &mut budget)
    }
}

/// Adds a field to the object that is being written.
pub fn write_field(name: &str, field: &(impl Json + Field), out: &mut String) {
    if !field.is_absent() {
        out.extend([if out.ends_with('{') { "\"" } else { ",\"" }, name, "\":"]);
        field.write(out);
    }
}

/// Shows each field of an object that is not null to `read`.
pub fn read_fields(
    object: &Value,
    budget: &mut Budget,
    mut read: impl FnMut(&str, &Value, &mut Budget) -> Result<(), Error>,
) -> Result<(), Error> {
    let fields = object.as_object().ok_or_else(|| expected("an object"))?;
    let mut fields = fields.iter().filter(|(_, value)| !value.is_null());
    budget.nested(|budget| fields.try_for_each(|(name, value)| read(name, value, budget)))
}

/// Whether a field is meant: `rangeEnd` stands for `range_end`, too.
pub fn is_named(given: &str, name: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase())
    }
    letters(given).eq(letters(name))
}

/// A value is of another kind than its field.
pub fn expected(what: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("synod: a field's value is not {what}"))
}

macro_rules! numbers {
    ($($type:ty = $as_number:ident;)+) => {$(
        impl Json for $type {
            fn write(&self, out: &mut String) {
                out.extend(["\"", &self.to_string(), "\""]);
            }

            fn read(value: &Value, _: &mut Budget) -> Result<Self, Error> {
                let number = value.$as_number().or_else(|| value.as_str()?.parse().ok());
                number.ok_or_else(|| expected("a 64-bit integer"))
            }
        }
    )+};
}

numbers! {
    i64 = as_i64;
    u64 = as_u64;
}

impl Json for bool {
    fn write(&self, out: &mut String) {
        out.push_str(if *self { "true" } else { "false" });
    }

    fn read(value: &Value, _: &mut Budget) -> Result<Self, Error> {
        value.as_bool().ok_or_else(|| expected("true or false"))
    }
}

impl Json for Bytes {
    fn write(&self, out: &mut String) {
        out.push('"');
        BASE64_STANDARD.encode_string(self, out);
        out.push('"');
    }

    fn read(value: &Value, _: &mut Budget) -> Result<Self, Error> {
        let bytes = value.as_str().map(|text| text.trim_end_matches('=')).and_then(|text| {
            let standard = BASE64_STANDARD_NO_PAD.decode(text);
            standard.or_else(|_| BASE64_URL_SAFE_NO_PAD.decode(text)).ok()
        });
        bytes.map(Bytes::from).ok_or_else(|| expected("base64"))
    }
}

impl Json for Cow<'static, str> {
    fn write(&self, out: &mut String) {
        out.push_str(&Value::from(&**self).to_string());
    }

    fn read(value: &Value, _: &mut Budget) -> Result<Self, Error> {
        value.as_str().map(|text| text.to_owned().into()).ok_or_else(|| expected("a string"))
    }
}

impl<T: Json> Json for Option<T> {
    fn write(&self, out: &mut String) {
        match self {
            Some(value) => value.write(out),
            None => out.push_str("null"),
        }
    }

    fn read(value: &Value, budget: &mut Budget) -> Result<Self, Error> {
        T::read(value, budget).map(Some)
    }
}

impl<T: Json> Json for Vec<T> {
    fn write(&self, out: &mut String) {
        out.push('[');
        for (index, item) in self.iter().enumerate() {
            out.extend((index > 0).then_some(','));
            item.write(out);
        }
        out.push(']');
    }

    fn read(value: &Value, budget: &mut Budget) -> Result<Self, Error> {
        let items = value.as_array().ok_or_else(|| expected("an array"))?;
        items.iter().map(|item| budget.take_item().and_then(|()| T::read(item, budget))).collect()
    }
}
