//! Limits the shape of a file before its names are resolved. The library recurses into options,
//! copies each scope's name for all that is in it, and compares each field with each range.

use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::{Cardinality, DescriptorPool, DynamicMessage, Kind, ReflectMessage};

/// Of messages, and of an option's value.
const DEPTH: usize = 32;

/// Most bytes of a full name. A dot counts as several, since each adds a scope to search.
const NAME_SIZE: usize = 1000;
const DOT_SIZE: usize = 16;

const RANGE_COUNT: usize = 1000;

/// The positions in a longer text are dropped: each error would search them all.
pub(super) const POSITIONED_SIZE: usize = 64 << 10;

pub(super) fn check(file: &FileDescriptorProto) -> Result<(), String> {
    let file = FileDescriptorProto { source_code_info: None, name: None, ..file.clone() };
    let mut dynamic = DynamicMessage::new(file.descriptor());
    dynamic.transcode_from(&file).map_err(|_| too_deep())?;
    check_part(&dynamic, 0, 0)
}

/// A group is printed where its field stands, so it must be defined there, and by that field alone.
/// Only a descriptor can break this rule.
pub(super) fn check_groups(pool: &DescriptorPool) -> Result<(), String> {
    let check = |name: &str, declared: Type, kind: Kind| match kind {
        Kind::Message(group) if declared == Type::Group => {
            let scope = group.full_name().strip_suffix(group.name()).unwrap_or_default();
            let is_own = name.strip_prefix(scope) == Some(&group.name().to_lowercase());
            is_own.then_some(()).ok_or(format!("the group {name} has another field's type"))
        }
        _ => Ok(()),
    };
    for message in pool.all_messages() {
        for field in message.fields() {
            check(field.full_name(), field.field_descriptor_proto().r#type(), field.kind())?;
        }
    }
    pool.all_extensions().try_for_each(|field| {
        check(field.full_name(), field.field_descriptor_proto().r#type(), field.kind())
    })
}

/// The library panics when it decodes a map whose entry has another form.
pub(super) fn check_maps(pool: &DescriptorPool) -> Result<(), String> {
    let is_key = |kind| {
        !matches!(kind, Kind::Float | Kind::Double | Kind::Bytes | Kind::Enum(_) | Kind::Message(_))
    };
    for entry in pool.all_messages().filter(|message| message.is_map_entry()) {
        let is_pair = entry.fields().map(|field| field.number()).eq([1, 2])
            && entry.fields().all(|field| field.cardinality() == Cardinality::Optional)
            && entry.oneofs().len() == 0;
        if !is_pair || !is_key(entry.map_entry_key_field().kind()) {
            return Err(format!("the map entry {} is not a key and a value", entry.full_name()));
        }
    }
    Ok(())
}

fn check_part(part: &DynamicMessage, mut name_size: usize, depth: usize) -> Result<(), String> {
    for (field, value) in part.fields() {
        let text = value.as_str().unwrap_or_default();
        let parts = value.as_list().unwrap_or(std::slice::from_ref(value));
        match field.name() {
            // Only an option's name is a list.
            "name" if parts.len() > DEPTH => return Err(too_deep()),
            "name" | "package" => name_size += text.len() + DOT_SIZE * text.matches('.').count(),
            "aggregate_value" if nesting_of(text) > DEPTH => return Err(too_deep()),
            "nested_type" if depth >= DEPTH => return Err(too_deep()),
            "reserved_range" | "extension_range" if parts.len() > RANGE_COUNT => {
                return Err(format!("a message or an enum has more than {RANGE_COUNT} ranges"));
            }
            _ => {}
        }
        if name_size > NAME_SIZE {
            return Err(format!("a full name has more than {NAME_SIZE} bytes, or too many dots"));
        }
        let mut inner = parts.iter().filter_map(|value| value.as_message());
        inner.try_for_each(|inner| check_part(inner, name_size, depth + 1))?;
    }
    Ok(())
}

/// Of a message in the text format.
fn nesting_of(text: &str) -> usize {
    let mut depth = 0usize;
    let mut deepest = 0;
    // What ends the string or the comment that the text is in.
    let mut closing = None;
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match (closing, byte) {
            (Some(b'"' | b'\''), b'\\') => _ = bytes.next(),
            (Some(end), _) => closing = closing.filter(|_| byte != end),
            (None, b'"' | b'\'') => closing = Some(byte),
            (None, b'#') => closing = Some(b'\n'),
            (None, b'{' | b'<' | b'[') => depth += 1,
            (None, b'}' | b'>' | b']') => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

fn too_deep() -> String {
    format!("a message or an option is nested more than {DEPTH} levels deep")
}
