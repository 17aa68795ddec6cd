//! Avro's binary encoding, read with the writer's schema.
//!
//! A union is written as its value, bytes as base64, a decimal as a number with all its digits, and
//! other logical types as the underlying type.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::json::Json;
use crate::{Source, take_long};

#[derive(Debug)]
pub(crate) struct Schema {
    root: Type,
    names: Names,
}

/// Records, enums and fixed types by their full names.
type Names = BTreeMap<String, Type>;

#[derive(Debug)]
enum Type {
    Null,
    Boolean,
    /// `int` and `long`, which have the same encoding.
    Integer,
    Float,
    Double,
    String,
    /// `fixed` has a size, and a decimal has a scale.
    Bytes {
        size: Option<usize>,
        scale: Option<u8>,
    },
    Enum(Vec<String>),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Record(Vec<(String, Type)>),
    Named(String),
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Result<Self, String> {
        let mut names = Names::new();
        let mut parse_text = |text| {
            let schema = serde_json::from_str(text).map_err(|error| error.to_string())?;
            parse(&schema, "", &mut names)
        };
        for reference in references {
            parse_text(&reference.text)?;
        }
        Ok(Self { root: parse_text(text)?, names })
    }

    pub(crate) fn decode(&self, mut data: &[u8], json: &mut Json) -> Result<(), String> {
        // Confluent's serializers write a schema of plain bytes without the length.
        if matches!(self.root, Type::Bytes { size: None, scale: None }) {
            return json.bytes(data);
        }
        self.read(&self.root, &mut data, json)?;
        match data.len() {
            0 => Ok(()),
            count => Err(format!("{count} bytes follow the end of the record")),
        }
    }

    fn read(&self, of: &Type, data: &mut &[u8], json: &mut Json) -> Result<(), String> {
        match of {
            Type::Null => json.literal("null"),
            Type::Boolean => json.literal(take_array(data)? != [0]),
            Type::Integer => json.literal(take_long(data)?),
            Type::Float => json.float(f32::from_le_bytes(take_array(data)?)),
            Type::Double => json.float(f64::from_le_bytes(take_array(data)?)),
            Type::String => json.string(take_string(data)?),
            Type::Bytes { size, scale } => {
                let bytes = take_bytes(data, *size)?;
                match scale.and_then(|scale| decimal(bytes, scale.into())) {
                    Some(number) => json.literal(number),
                    None => json.bytes(bytes),
                }
            }
            Type::Enum(symbols) => json.string(take_choice::<String>(data, symbols)?),
            Type::Union(types) => self.read(take_choice(data, types)?, data, json),
            Type::Array(items) => {
                json.open('[')?;
                self.read_blocks(items, false, data, json)?;
                json.close(']')
            }
            Type::Map(values) => {
                json.open('{')?;
                self.read_blocks(values, true, data, json)?;
                json.close('}')
            }
            Type::Record(fields) => {
                json.open('{')?;
                for (name, of) in fields {
                    json.key(name)?;
                    self.read(of, data, json)?;
                }
                json.close('}')
            }
            Type::Named(name) => {
                // Java also finds a type of the null namespace from within another namespace.
                let found =
                    self.names.get(name).or_else(|| self.names.get(name.rsplit('.').next()?));
                self.read(found.ok_or_else(|| format!("unknown type {name:?}"))?, data, json)
            }
        }
    }

    fn read_blocks(
        &self,
        of: &Type,
        has_keys: bool,
        data: &mut &[u8],
        json: &mut Json,
    ) -> Result<(), String> {
        loop {
            let count = take_long(data)?;
            match count {
                0 => return Ok(()),
                // The block's size in bytes follows.
                ..0 => drop(take_long(data)?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    json.key(take_string(data)?)?;
                }
                self.read(of, data, json)?;
            }
        }
    }
}

/// The JSON parser has already limited the depth of `schema`.
fn parse(schema: &Value, namespace: &str, names: &mut Names) -> Result<Type, String> {
    let mut inner = |schema| parse(schema, namespace, names);
    if let Some(types) = schema.as_array() {
        let types: Vec<_> = types.iter().map(inner).collect::<Result<_, _>>()?;
        return match types.iter().any(|it| matches!(it, Type::Union(_))) {
            true => Err("a union contains a union".into()),
            false => Ok(Type::Union(types)),
        };
    }
    let kind = schema.get("type").unwrap_or(schema);
    Ok(match kind.as_str() {
        Some("null") => Type::Null,
        Some("boolean") => Type::Boolean,
        Some("int" | "long") => Type::Integer,
        Some("float") => Type::Float,
        Some("double") => Type::Double,
        Some("string") => Type::String,
        Some("bytes") => Type::Bytes { size: None, scale: scale(schema) },
        Some("array") => Type::Array(inner(&schema["items"])?.into()),
        Some("map") => Type::Map(inner(&schema["values"])?.into()),
        Some("record" | "error" | "enum" | "fixed") => define(schema, namespace, names)?,
        Some(name) => Type::Named(full_name(name, namespace)),
        None if schema.get("type").is_some() => inner(kind)?,
        None => return Err("a type is missing".into()),
    })
}

/// Adds a named type to `names`, and returns a reference to it.
fn define(schema: &Value, namespace: &str, names: &mut Names) -> Result<Type, String> {
    let text = |value: &Value| value.as_str().map(str::to_owned).ok_or("a name is missing");
    let list = |key| schema[key].as_array().ok_or_else(|| format!("{key:?} is missing"));
    let name =
        full_name(&text(&schema["name"])?, schema["namespace"].as_str().unwrap_or(namespace));
    let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
    let defined = if schema["type"] == "enum" {
        Type::Enum(list("symbols")?.iter().map(text).collect::<Result<_, _>>()?)
    } else if schema["type"] == "fixed" {
        let size = schema["size"].as_u64().and_then(|size| size.try_into().ok());
        Type::Bytes { size: Some(size.ok_or("\"size\" is missing")?), scale: scale(schema) }
    } else {
        let mut fields = Vec::new();
        for field in list("fields")? {
            fields.push((text(&field["name"])?, parse(&field["type"], namespace, names)?));
        }
        Type::Record(fields)
    };
    names.insert(name.clone(), defined);
    Ok(Type::Named(name))
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.into(),
        false => format!("{namespace}.{name}"),
    }
}

fn scale(schema: &Value) -> Option<u8> {
    let scale = schema["scale"].as_u64().unwrap_or(0).try_into().ok();
    scale.filter(|_| schema["logicalType"] == "decimal")
}

/// The digits of a big-endian two's complement number, unless it has more than 128 bits.
fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let mut wide = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; 16];
    wide[16_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    let number = i128::from_be_bytes(wide);
    let mut digits = format!("{:0width$}", number.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    Some(if number < 0 { format!("-{digits}") } else { digits })
}

const TRUNCATED: &str = "the record ends too early";

fn take_array<const N: usize>(data: &mut &[u8]) -> Result<[u8; N], String> {
    take_bytes(data, Some(N))?.try_into().map_err(|_| TRUNCATED.into())
}

/// Takes `size` bytes, or a length and that many bytes.
fn take_bytes<'a>(data: &mut &'a [u8], size: Option<usize>) -> Result<&'a [u8], String> {
    let size = match size {
        Some(size) => size,
        None => take_long(data)?.try_into().map_err(|_| "negative length")?,
    };
    data.split_off(..size).ok_or_else(|| TRUNCATED.into())
}

fn take_string<'a>(data: &mut &'a [u8]) -> Result<&'a str, String> {
    str::from_utf8(take_bytes(data, None)?).map_err(|_| "a string is not UTF-8".into())
}

fn take_choice<'a, T>(data: &mut &[u8], choices: &'a [T]) -> Result<&'a T, String> {
    let index = take_long(data)?;
    let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
    choice.ok_or_else(|| format!("an enum or union has no member {index}"))
}
