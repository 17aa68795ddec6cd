//! Protobuf's own JSON mapping, in both directions. Fields keep their names, and 64-bit integers
//! are numbers.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::encode_varint;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::ser::Formatter;

use super::{Schema, packed};
use crate::json::{MAX_DEPTH, max_size};
use crate::limits::quoted;
use crate::tree::Tree;

const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .stringify_64_bit_integers(false)
    .skip_default_fields(false);

impl Schema {
    pub(crate) fn decode(&self, mut data: &[u8]) -> Result<String, String> {
        let descriptor = self.take_message_type(&mut data)?;
        let message = DynamicMessage::decode(descriptor.clone(), data);
        let mut message = message.map_err(|error| error.to_string())?;
        if self.has_any {
            packed::convert(&mut message, packed::wrap_unknown, 0)?;
        }
        let mut text = Bounded {
            bytes: Vec::with_capacity(64 + 2 * data.len()),
            max_size: max_size(data.len()),
        };
        let mut writer = serde_json::Serializer::with_formatter(&mut text, Shallow { depth: 0 });
        message.serialize_with_options(&mut writer, &OPTIONS).map_err(|error| error.to_string())?;
        let text = String::from_utf8(text.bytes).map_err(|error| error.to_string())?;
        if !self.has_maps {
            return Ok(text);
        }
        let mut tree = Tree::parse(&text)?;
        sort_maps(&mut tree, &descriptor);
        Ok(tree.to_string())
    }

    pub(crate) fn encode(&self, json: &str, name: Option<&str>) -> Result<Vec<u8>, String> {
        let pool = self.file.parent_pool();
        let descriptor = match name {
            None => self.file.messages().next().ok_or("the schema has no message")?,
            Some(name) => [format!("{}.{name}", self.file.package_name()), name.into()]
                .iter()
                .filter_map(|full| pool.get_message_by_name(full))
                .find(|message| message.parent_file() == self.file)
                .ok_or_else(|| format!("the schema has no message {}", quoted(name)))?,
        };
        let mut data = Vec::new();
        // A path alternates between the number of a descriptor's field and an index in it.
        let indexes: Vec<i32> = descriptor.path().iter().copied().skip(1).step_by(2).collect();
        let indexes = if indexes == [0] { &[][..] } else { &indexes };
        encode_varint(2 * indexes.len() as u64, &mut data);
        indexes.iter().for_each(|index| encode_varint(2 * *index as u64, &mut data));
        let mut parser = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(descriptor, &mut parser);
        let message = message.and_then(|message| parser.end().map(|()| message));
        let mut message = message.map_err(|error| error.to_string())?;
        if self.has_any {
            packed::convert(&mut message, packed::unwrap_unknown, 0)?;
        }
        data.extend(message.encode_to_vec());
        self.check(&data).map_err(|violation| violation.to_string())?;
        Ok(data)
    }
}

/// The library writes the entries of a map in a random order.
fn sort_maps(tree: &mut Tree, message: &MessageDescriptor) {
    match tree {
        Tree::Array(items) => items.iter_mut().for_each(|item| sort_maps(item, message)),
        _ if message.package_name() == "google.protobuf" => tree.sort(),
        Tree::Object(members) if message.is_map_entry() => {
            members.sort_by(|left, right| left.0.cmp(&right.0));
            if let Some(inner) = message.map_entry_value_field().kind().as_message() {
                members.iter_mut().for_each(|(_, value)| sort_maps(value, inner));
            }
        }
        Tree::Object(members) => {
            for (name, value) in members {
                match message.get_field_by_name(name).map(|field| field.kind()) {
                    Some(prost_reflect::Kind::Message(inner)) => sort_maps(value, &inner),
                    _ => value.sort(),
                }
            }
        }
        _ => {}
    }
}

struct Bounded {
    bytes: Vec<u8>,
    max_size: usize,
}

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.bytes.len() > self.max_size {
            let message = format!("the decoded record exceeds {} bytes", self.max_size);
            return Err(io::Error::other(message));
        }
        self.bytes.write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Shallow {
    depth: usize,
}

impl Formatter for Shallow {
    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(io::Error::other(packed::too_deep()));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.depth -= 1;
        writer.write_all(b"}")
    }

    /// The library reads a float as a double, and rejects the shortest digits of the largest one.
    fn write_f32<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: f32) -> io::Result<()> {
        match value.abs() {
            f32::MAX => self.write_f64(writer, value.into()),
            _ => serde_json::ser::CompactFormatter.write_f32(writer, value),
        }
    }
}
