//! Checks Protobuf data without building its values. Unknown fields pass, as in every decoder.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, skip_field,
};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Schema;
use crate::violation::{Checked, Violation};

/// The recursion limit of Protobuf's libraries.
const DEPTH: usize = 100;

impl Schema {
    pub(crate) fn check(&self, mut data: &[u8]) -> Checked {
        let message = self.take_message_type(&mut data).map_err(Violation::new)?;
        self.check_message(&message, &mut data, None, 0)
    }

    /// Takes all of `data`, or for a group up to the end tag with its number.
    fn check_message(
        &self,
        message: &MessageDescriptor,
        data: &mut &[u8],
        group: Option<u32>,
        depth: usize,
    ) -> Checked {
        if depth == DEPTH {
            return Err(Violation::new(format!(
                "the record is nested more than {DEPTH} levels deep"
            )));
        }
        let required = self.required.get(message.full_name());
        let mut missing = BTreeSet::from_iter(required.into_iter().flatten());
        while group.is_some() || !data.is_empty() {
            let (number, wire_type) = decode_key(data).map_err(|_| malformed())?;
            if wire_type == WireType::EndGroup && group == Some(number) {
                break;
            }
            missing.remove(&number);
            match message.get_field(number) {
                Some(field) => self
                    .check_field(&field, wire_type, data, depth)
                    .map_err(|inner| inner.in_field(field.name()))?,
                None => skip(wire_type, number, data)?,
            }
        }
        match missing.first().and_then(|number| message.get_field(**number)) {
            Some(field) => {
                Err(Violation::new("the required field is missing").in_field(field.name()))
            }
            None => Ok(()),
        }
    }

    fn check_field(
        &self,
        field: &FieldDescriptor,
        found: WireType,
        data: &mut &[u8],
        depth: usize,
    ) -> Checked {
        let kind = field.kind();
        let expected = if field.is_group() { WireType::StartGroup } else { kind.wire_type() };
        match (&kind, found) {
            (Kind::Message(inner), WireType::StartGroup) if found == expected => {
                self.check_message(inner, data, Some(field.number()), depth + 1)
            }
            (Kind::Message(inner), WireType::LengthDelimited) if found == expected => {
                self.check_message(inner, &mut take_delimited(data)?, None, depth + 1)
            }
            (Kind::String, WireType::LengthDelimited) => {
                match str::from_utf8(take_delimited(data)?) {
                    Ok(_) => Ok(()),
                    Err(_) => Err(Violation::new("a string is not UTF-8")),
                }
            }
            _ if found == expected => skip(found, field.number(), data),
            (_, WireType::LengthDelimited) if field.is_list() && !field.is_group() => {
                let mut packed = take_delimited(data)?;
                while !packed.is_empty() {
                    skip(expected, field.number(), &mut packed)?;
                }
                Ok(())
            }
            _ => {
                Err(Violation::new(format!("expected the wire type {expected:?}, found {found:?}")))
            }
        }
    }
}

fn skip(wire_type: WireType, number: u32, data: &mut &[u8]) -> Checked {
    skip_field(wire_type, number, data, DecodeContext::default()).map_err(|_| malformed())
}

fn take_delimited<'a>(data: &mut &'a [u8]) -> Checked<&'a [u8]> {
    let size = decode_varint(data).ok().and_then(|size| usize::try_from(size).ok());
    size.and_then(|size| data.split_off(..size)).ok_or_else(malformed)
}

fn malformed() -> Violation {
    Violation::new("the data is truncated, or is not Protobuf")
}
