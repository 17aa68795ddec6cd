//! Checks Avro data, and turns it into JSON.

use std::collections::BTreeMap;

use super::{Field, Kind, Schema, Type, TypeId, decimal};
use crate::json::Json;
use crate::limits::DEPTH;
use crate::violation::{Checked, Violation};

impl Schema {
    /// Each value is a step. If none is left, the verdict has no meaning.
    pub(crate) fn check(&self, mut data: &[u8], steps_left: &mut usize) -> Checked {
        if self.is_plain_bytes() {
            return Ok(());
        }
        self.skip(self.root, &mut data, 0, steps_left)?;
        match data.len() {
            0 => Ok(()),
            count => Err(Violation::new(format!("{count} bytes follow the end of the record"))),
        }
    }

    /// The data must have passed [`Schema::check`].
    pub(crate) fn decode(&self, mut data: &[u8]) -> Result<String, String> {
        let mut json = Json::for_input_of(data.len());
        match self.is_plain_bytes() {
            true => json.bytes(data)?,
            false => self.write(self.root, &mut data, &mut json).map_err(|it| it.to_string())?,
        }
        Ok(json.into_text())
    }

    /// Checks one value. Types that take no bytes are never entered, so the time is linear.
    #[inline(always)]
    fn skip(&self, id: TypeId, data: &mut &[u8], depth: usize, steps: &mut usize) -> Checked {
        let of = &self.types[id];
        match &of.kind {
            Kind::Null => Ok(()),
            Kind::Boolean => take_boolean(data).map(drop),
            Kind::Int => take_int(data).map(drop),
            Kind::Long => take_long(data).map(drop),
            Kind::Float => take(data, 4).map(drop),
            Kind::Double => take(data, 8).map(drop),
            Kind::Bytes => take_bytes(data).map(drop),
            Kind::String => skip_string(data),
            Kind::Fixed(size) => take(data, *size).map(drop),
            Kind::Enum { symbols, .. } => take_choice(data, symbols, "symbol").map(drop),
            _ => self.skip_nested(of, data, depth + 1, steps),
        }
    }

    fn skip_nested(&self, of: &Type, data: &mut &[u8], depth: usize, steps: &mut usize) -> Checked {
        if depth > DEPTH {
            return Err(Violation::new(format!(
                "the record is nested more than {DEPTH} levels deep"
            )));
        }
        match &of.kind {
            Kind::Union(branches) => {
                spend(steps, 1)?;
                self.skip(*take_choice(data, branches, "branch")?, data, depth, steps)
            }
            Kind::Record { fields, stored, .. } => {
                spend(steps, 1 + stored.len())?;
                stored.iter().try_for_each(|index| {
                    let Field { name, of, .. } = &fields[*index];
                    self.skip(*of, data, depth, steps).map_err(|inner| inner.in_field(name))
                })
            }
            Kind::Array(items) if self.types[*items].is_empty => {
                while take_count(data)? > 0 {
                    spend(steps, 1)?;
                }
                Ok(())
            }
            Kind::Array(items) => each_item(data, |data, index| {
                spend(steps, 1)?;
                self.skip(*items, data, depth, steps).map_err(|inner| inner.in_item(index))
            }),
            Kind::Map(values) => each_item(data, |data, _| {
                spend(steps, 2)?;
                let key = take_string(data)?;
                self.skip(*values, data, depth, steps).map_err(|inner| inner.in_field(key))
            }),
            _ => Ok(()),
        }
    }

    fn write(&self, id: TypeId, data: &mut &[u8], json: &mut Json) -> Checked {
        let of = &self.types[id];
        let written = match &of.kind {
            Kind::Null => json.literal("null"),
            Kind::Boolean => json.literal(take_boolean(data)?),
            Kind::Int | Kind::Long => json.literal(take_long(data)?),
            Kind::Float => json.float(f32::from_le_bytes(take_array(data)?)),
            Kind::Double => json.float(f64::from_le_bytes(take_array(data)?)),
            Kind::Bytes => write_bytes(of, take_bytes(data)?, json),
            Kind::Fixed(size) => write_bytes(of, take(data, *size)?, json),
            Kind::String => json.string(take_string(data)?),
            Kind::Enum { symbols, .. } => json.string(take_choice(data, symbols, "symbol")?),
            Kind::Union(branches) => {
                let branch = *take_choice(data, branches, "branch")?;
                let start = json.position();
                self.write(branch, data, json)?;
                if self.is_mistaken(of, branch, json.since(start)) {
                    json.wrap(start, self.types[branch].label());
                }
                Ok(())
            }
            Kind::Array(items) => {
                json.open('[').map_err(Violation::new)?;
                each_item(data, |data, _| self.write(*items, data, json))?;
                json.close(']')
            }
            Kind::Map(values) => return self.write_map(*values, data, json),
            Kind::Record { fields, .. } => {
                json.open('{').map_err(Violation::new)?;
                for field in fields {
                    json.key(&field.name).map_err(Violation::new)?;
                    self.write(field.of, data, json)?;
                }
                json.close('}')
            }
        };
        written.map_err(Violation::new)
    }

    /// Sorted by key.
    fn write_map(&self, values: TypeId, data: &mut &[u8], json: &mut Json) -> Checked {
        let mut entries = BTreeMap::new();
        each_item(data, |data, _| {
            let key = take_string(data)?;
            entries.insert(key, *data);
            self.skip(values, data, 0, &mut { usize::MAX })
        })?;
        json.open('{').map_err(Violation::new)?;
        for (key, mut value) in entries {
            json.key(key).map_err(Violation::new)?;
            self.write(values, &mut value, json)?;
        }
        json.close('}').map_err(Violation::new)
    }
}

fn write_bytes(of: &Type, bytes: &[u8], json: &mut Json) -> Result<(), String> {
    match of.scale.and_then(|scale| decimal::to_text(bytes, scale)) {
        Some(number) => json.literal(number),
        None => json.bytes(bytes),
    }
}

#[inline]
fn spend(steps_left: &mut usize, count: usize) -> Checked {
    *steps_left = steps_left.saturating_sub(count);
    if *steps_left == 0 { Err(Violation::new("the check takes too many steps")) } else { Ok(()) }
}

fn each_item<'a>(
    data: &mut &'a [u8],
    mut visit: impl FnMut(&mut &'a [u8], usize) -> Checked,
) -> Checked {
    let mut index = 0;
    loop {
        let count = take_count(data)?;
        if count == 0 {
            return Ok(());
        }
        for _ in 0..count {
            visit(data, index)?;
            index += 1;
        }
    }
}

/// The number of items in a block. A negative one is followed by the block's size.
fn take_count(data: &mut &[u8]) -> Checked<u64> {
    let count = take_long(data)?;
    if count < 0 {
        take_long(data)?;
    }
    Ok(count.unsigned_abs())
}

#[inline]
fn take<'a>(data: &mut &'a [u8], size: usize) -> Checked<&'a [u8]> {
    data.split_off(..size).ok_or_else(ends_early)
}

fn take_array<const N: usize>(data: &mut &[u8]) -> Checked<[u8; N]> {
    take(data, N)?.try_into().map_err(|_| ends_early())
}

#[inline]
fn take_long(data: &mut &[u8]) -> Checked<i64> {
    let mut number = 0u64;
    for (index, byte) in data.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            *data = &data[index + 1..];
            return Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    Err(if data.len() < 10 { ends_early() } else { Violation::new("an integer is too long") })
}

#[inline]
fn take_int(data: &mut &[u8]) -> Checked<i32> {
    take_long(data)?.try_into().map_err(|_| Violation::new("an int has more than 32 bits"))
}

#[inline]
fn take_boolean(data: &mut &[u8]) -> Checked<bool> {
    match take(data, 1)? {
        [byte @ (0 | 1)] => Ok(*byte == 1),
        _ => Err(Violation::new("a boolean is neither 0 nor 1")),
    }
}

#[inline]
fn take_bytes<'a>(data: &mut &'a [u8]) -> Checked<&'a [u8]> {
    let size = take_long(data)?.try_into().map_err(|_| Violation::new("a length is negative"))?;
    take(data, size)
}

fn take_string<'a>(data: &mut &'a [u8]) -> Checked<&'a str> {
    str::from_utf8(take_bytes(data)?).map_err(|_| not_utf8())
}

/// Most strings are short and ASCII, for which the full check is several times slower.
#[inline]
fn skip_string(data: &mut &[u8]) -> Checked {
    let bytes = take_bytes(data)?;
    if bytes.is_ascii() || str::from_utf8(bytes).is_ok() { Ok(()) } else { Err(not_utf8()) }
}

#[inline]
fn take_choice<'a, T>(data: &mut &[u8], choices: &'a [T], what: &str) -> Checked<&'a T> {
    let index = take_long(data)?;
    let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
    choice.ok_or_else(|| Violation::new(format!("the schema has no {what} with the index {index}")))
}

fn ends_early() -> Violation {
    Violation::new("the data ends before this value does")
}

fn not_utf8() -> Violation {
    Violation::new("a string is not UTF-8")
}
