//! Avro records as JSON. The library `apache-avro` parses the schemas and the data.
//!
//! A union is written as its value, bytes as base64, a decimal as a number with all its digits, and
//! other logical types as the underlying type.

use std::collections::{BTreeMap, HashMap};

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Name, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::{AvroResult, BigDecimal, Schema as Type, util, validator};
use serde_json::json;

use crate::Source;
use crate::json::Json;

/// Memory for the values of one record.
const MAX_ALLOCATION_SIZE: usize = 32 << 20;

/// Deepest nesting. A union and a reference to a named type each count as a level. Unoptimized,
/// this takes up to 3 MiB of stack; the CLI has 8, and the console 16.
const MAX_DEPTH: usize = 64;

/// Longer decimals stay bytes: converting them takes quadratic time.
const MAX_DECIMAL_SIZE: usize = 64;

/// A record type whose fields are the referenced schemas, and last the schema itself.
#[derive(Debug)]
pub(crate) struct Schema(Type);

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Result<Self, String> {
        // The library has one set of these for the process, and keeps the first.
        let _ = validator::set_schema_name_validator(Box::new(AnyName));
        let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
        let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
        let _ = validator::set_record_field_name_validator(Box::new(AnyName));
        util::max_allocation_bytes(MAX_ALLOCATION_SIZE);
        util::max_decode_recursion_depth(MAX_DEPTH);
        let mut fields = Vec::new();
        for text in references.iter().map(|it| &*it.text).chain([text]) {
            let mut schema = serde_json::from_str(text).map_err(text_of)?;
            simplify(&mut schema);
            fields.push(json!({"name": format!("schema{}", fields.len()), "type": schema}));
        }
        let all = json!({"type": "record", "name": "SynodSchemas", "fields": fields});
        Type::parse_str(&all.to_string()).map(Self).map_err(text_of)
    }

    pub(crate) fn decode(&self, mut data: &[u8], json: &mut Json) -> Result<(), String> {
        let Type::Record(all) = &self.0 else { unreachable!("it was parsed as a record") };
        let root = &all.fields[all.fields.len() - 1].schema;
        // Confluent's serializers write a schema of plain bytes without the length.
        if matches!(root, Type::Bytes) {
            return json.bytes(data);
        }
        let resolved = ResolvedSchema::new(&self.0).map_err(text_of)?;
        let names = resolved.get_names().clone();
        let reader = GenericDatumReader::builder(root).resolved_writer_schemata(resolved);
        let value = reader.build().and_then(|it| it.read_value(&mut data)).map_err(text_of)?;
        match data.len() {
            0 => write(&value, root, &names, json),
            count => Err(format!("{count} bytes follow the end of the record")),
        }
    }
}

/// Names do not affect the encoding, and registries accept more of them than the specification.
struct AnyName;

impl validator::SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        Ok(name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl validator::SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

/// Removes what does not affect the encoding, except decimals. The library rejects some of it that
/// registries and other writers accept.
fn simplify(schema: &mut serde_json::Value) {
    if let Some(members) = schema.as_object_mut() {
        members.retain(|key, it| match &**key {
            "default" | "doc" | "aliases" | "order" => false,
            "logicalType" => it == "decimal",
            _ => !it.is_null(),
        });
        members.values_mut().for_each(simplify);
    }
    schema.as_array_mut().into_iter().flatten().for_each(simplify);
}

/// The type is needed only for the scale of decimals.
fn write(
    value: &Value,
    of: &Type,
    names: &HashMap<Name, &Type>,
    json: &mut Json,
) -> Result<(), String> {
    match (value, of) {
        (_, Type::Ref { name }) if names.contains_key(name) => {
            write(value, names[name], names, json)
        }
        (Value::Null, _) => json.literal("null"),
        (Value::Boolean(it), _) => json.literal(it),
        (Value::Int(it), _) => json.literal(it),
        (Value::Long(it), _) => json.literal(it),
        (Value::Float(it), _) => json.float(*it),
        (Value::Double(it), _) => json.float(*it),
        (Value::String(text) | Value::Enum(_, text), _) => json.string(text),
        (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => json.bytes(bytes),
        (Value::Decimal(number), Type::Decimal(of)) => {
            let bytes = Vec::try_from(number).map_err(text_of)?;
            match u8::try_from(of.scale).ok().filter(|_| bytes.len() <= MAX_DECIMAL_SIZE) {
                Some(scale) => json.literal(
                    BigDecimal::new(number.clone().into(), scale.into()).to_plain_string(),
                ),
                None => json.bytes(&bytes),
            }
        }
        (Value::Union(index, value), Type::Union(of)) => {
            write(value, &of.variants()[*index as usize], names, json)
        }
        (Value::Array(items), Type::Array(of)) => {
            json.open('[')?;
            items.iter().try_for_each(|item| write(item, &of.items, names, json))?;
            json.close(']')
        }
        (Value::Map(entries), Type::Map(of)) => {
            let sorted = BTreeMap::from_iter(entries).into_iter();
            write_object(sorted.map(|(key, value)| (key, value, &*of.types)).collect(), names, json)
        }
        (Value::Record(fields), Type::Record(of)) => {
            let fields = fields.iter().zip(&of.fields);
            write_object(fields.map(|((key, it), of)| (key, it, &of.schema)).collect(), names, json)
        }
        _ => Err("a value does not fit its type".into()),
    }
}

fn write_object(
    members: Vec<(&String, &Value, &Type)>,
    names: &HashMap<Name, &Type>,
    json: &mut Json,
) -> Result<(), String> {
    json.open('{')?;
    for (key, value, of) in members {
        json.key(key)?;
        write(value, of, names, json)?;
    }
    json.close('}')
}

fn text_of(error: impl ToString) -> String {
    error.to_string()
}
