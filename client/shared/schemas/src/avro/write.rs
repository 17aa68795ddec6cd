//! Turns JSON into Avro data.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::{Field, Kind, Schema, Type, TypeId, decimal};
use crate::limits::{DEPTH, RECORD_SIZE, STEP_COUNT, quoted};
use crate::tree::Tree;
use crate::violation::{Checked, Violation};

struct Encoder<'a> {
    schema: &'a Schema,
    data: Vec<u8>,
    /// In a default, each character of a string stands for one byte.
    is_in_default: bool,
    depth: usize,
    step_count: usize,
}

impl Schema {
    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        let tree = Tree::parse(json)?;
        let mut encoder = Encoder::new(self);
        let encoded = match self.is_plain_bytes() {
            true => encoder.bytes_of(&self.types[self.root], &tree),
            false => encoder.write(self.root, &tree).map(|()| encoder.data),
        };
        encoded.map_err(|violation| violation.to_string())
    }

    /// The branch of a union that takes this value.
    pub(super) fn branch_for(&self, branches: &[TypeId], value: &Tree) -> Option<TypeId> {
        Encoder::new(self).write_union(branches, value).ok()
    }

    pub(crate) fn check_registrable(&self) -> Result<(), String> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        let mut encoder = Encoder::new(self);
        for of in &self.types[self.first_own..] {
            let Kind::Record { fields, .. } = &of.kind else { continue };
            for field in fields.iter().filter(|field| field.default.is_some()) {
                encoder.write_default(field).map_err(|violation| {
                    let (field, record) = (quoted(&field.name), quoted(of.label()));
                    format!("the default of the field {field} of {record} is invalid: {violation}")
                })?;
            }
        }
        Ok(())
    }
}

impl<'a> Encoder<'a> {
    fn new(schema: &'a Schema) -> Encoder<'a> {
        Encoder { schema, data: Vec::new(), is_in_default: false, depth: 0, step_count: 0 }
    }

    fn write(&mut self, id: TypeId, value: &Tree) -> Checked {
        self.step_count +=
            if self.depth < DEPTH && self.data.len() <= RECORD_SIZE { 1 } else { STEP_COUNT };
        if self.step_count > STEP_COUNT {
            return Err(Violation::new("the value is too large or too deeply nested"));
        }
        self.depth += 1;
        let written = self.write_kind(&self.schema.types[id], value);
        self.depth -= 1;
        written
    }

    fn write_kind(&mut self, of: &Type, value: &Tree) -> Checked {
        let unfit = || mismatch(of, value);
        match (&of.kind, value) {
            (Kind::Null, Tree::Null) => {}
            (Kind::Boolean, Tree::Bool(value)) => self.data.push((*value).into()),
            (Kind::Int, _) => self.write_long(value.as_number::<i32>().ok_or_else(unfit)?.into()),
            (Kind::Long, _) => self.write_long(value.as_number().ok_or_else(unfit)?),
            (Kind::Float, _) => {
                self.data.extend(float_of::<f32>(value).ok_or_else(unfit)?.to_le_bytes())
            }
            (Kind::Double, _) => {
                self.data.extend(float_of::<f64>(value).ok_or_else(unfit)?.to_le_bytes())
            }
            (Kind::String, Tree::String(text)) => self.write_bytes(text.as_bytes()),
            (Kind::Bytes, _) => self.write_bytes(&self.bytes_of(of, value)?),
            (Kind::Fixed(size), _) => {
                let bytes = self.bytes_of(of, value)?;
                // Java accepts a default of any length.
                if bytes.len() != *size && !self.is_in_default {
                    return Err(Violation::new(format!(
                        "expected {size} bytes, found {}",
                        bytes.len()
                    )));
                }
                self.data.extend(
                    bytes.into_iter().chain(std::iter::repeat(0)).take(RECORD_SIZE.min(*size)),
                );
            }
            (Kind::Enum { symbols, .. }, Tree::String(symbol)) => {
                let index = symbols.iter().position(|known| known == symbol).ok_or_else(|| {
                    Violation::new(format!(
                        "{} is not a symbol of {}",
                        quoted(symbol),
                        quoted(of.label())
                    ))
                })?;
                self.write_long(index as i64);
            }
            (Kind::Union(branches), _) => _ = self.write_union(branches, value)?,
            (Kind::Record { fields, .. }, Tree::Object(members)) => {
                self.write_record(fields, members)?
            }
            (Kind::Array(of), Tree::Array(items)) => {
                self.write_block(items, |encoder, index, item| {
                    encoder.write(*of, item).map_err(|inner| inner.in_item(index))
                })?
            }
            (Kind::Map(of), Tree::Object(members)) => {
                self.write_block(members, |encoder, _, (key, value)| {
                    encoder.write_bytes(key.as_bytes());
                    encoder.write(*of, value).map_err(|inner| inner.in_field(key))
                })?
            }
            _ => return Err(unfit()),
        }
        Ok(())
    }

    /// Takes the first branch that the value fits, if possible without rounding, and returns it.
    /// `{"TYPE": value}` names one, as in Avro's own JSON.
    fn write_union(&mut self, branches: &[TypeId], value: &Tree) -> Checked<TypeId> {
        let types = &self.schema.types;
        let named = branches.iter().enumerate().filter_map(|(index, id)| match value.members() {
            [(label, inner)] if label == types[*id].label() => Some((index, inner)),
            _ => None,
        });
        let named = Vec::from_iter(named.filter(|_| !self.is_in_default));
        let mut unnamed = Vec::from_iter((0..branches.len()).map(|index| (index, value)));
        unnamed.sort_by_key(|(index, _)| rounding(&types[branches[*index]].kind, value));
        let start = self.data.len();
        let mut nearest: Option<Violation> = None;
        for (index, value) in named.into_iter().chain(unnamed) {
            self.write_long(index as i64);
            let Err(violation) = self.write(branches[index], value) else {
                return Ok(branches[index]);
            };
            if self.step_count > STEP_COUNT {
                return Err(violation);
            }
            self.data.truncate(start);
            let is_null = matches!(types[branches[index]].kind, Kind::Null);
            if !is_null && nearest.as_ref().is_none_or(|known| known.depth() < violation.depth()) {
                nearest = Some(violation);
            }
        }
        Err(nearest.unwrap_or_else(|| {
            Violation::new(format!("the union has no type for {}", value.kind()))
        }))
    }

    fn write_record(&mut self, fields: &[Field], members: &[(String, Tree)]) -> Checked {
        self.step_count += members.len();
        let mut members = BTreeMap::from_iter(members.iter().map(|(name, value)| (name, value)));
        for field in fields {
            let written = match members.remove(&field.name) {
                Some(value) => self.write(field.of, value),
                None => self.write_default(field),
            };
            written.map_err(|inner| inner.in_field(&field.name))?;
        }
        match members.into_keys().next().filter(|_| !self.is_in_default) {
            Some(name) => Err(Violation::new("the schema has no such field").in_field(name)),
            None => Ok(()),
        }
    }

    fn write_default(&mut self, field: &Field) -> Checked {
        let default = field.default.as_ref();
        let default =
            default.ok_or_else(|| Violation::new("the field is missing, and has no default"))?;
        let was_in_default = std::mem::replace(&mut self.is_in_default, true);
        // Java reads the default of such a field from a string too.
        let number = match (&self.schema.types[field.of].kind, default) {
            (Kind::Float | Kind::Double, Tree::String(text)) => {
                text.parse().is_ok_and(f64::is_finite).then(|| Tree::Number(text.clone()))
            }
            _ => None,
        };
        let written = self.write(field.of, number.as_ref().unwrap_or(default));
        self.is_in_default = was_in_default;
        written
    }

    fn write_block<T>(
        &mut self,
        items: &[T],
        write: impl Fn(&mut Self, usize, &T) -> Checked,
    ) -> Checked {
        if !items.is_empty() {
            self.write_long(items.len() as i64);
        }
        items.iter().enumerate().try_for_each(|(index, item)| write(self, index, item))?;
        self.write_long(0);
        Ok(())
    }

    fn bytes_of(&self, of: &Type, value: &Tree) -> Checked<Vec<u8>> {
        let size = if let Kind::Fixed(size) = of.kind { Some(size) } else { None };
        match (value, of.scale) {
            (Tree::String(text), _) if self.is_in_default => {
                Ok(text.chars().map(|letter| letter as u8).collect())
            }
            (Tree::Number(text), Some(scale)) if !self.is_in_default => {
                decimal::from_text(text, scale, size).map_err(Violation::new)
            }
            (Tree::String(text), None) => {
                BASE64_STANDARD.decode(text).map_err(|_| Violation::new("expected bytes in base64"))
            }
            (Tree::String(text), Some(_))
                if let Ok(bytes) = BASE64_STANDARD.decode(text)
                    && bytes.len() > decimal::SIZE =>
            {
                Ok(bytes)
            }
            (_, Some(_)) if !self.is_in_default => {
                Err(Violation::new(format!("expected a decimal number, found {}", value.kind())))
            }
            _ => Err(mismatch(of, value)),
        }
    }

    fn write_bytes(&mut self, bytes: &[u8]) {
        self.write_long(bytes.len() as i64);
        self.data.extend(bytes);
    }

    fn write_long(&mut self, number: i64) {
        let zigzag = ((number << 1) ^ (number >> 63)).cast_unsigned();
        prost_reflect::prost::encoding::encode_varint(zigzag, &mut self.data);
    }
}

/// A number that is too large for the type does not become infinite.
fn float_of<T: std::str::FromStr + Into<f64> + Copy>(value: &Tree) -> Option<T> {
    let special = value.as_str().filter(|text| ["NaN", "Infinity", "-Infinity"].contains(text));
    let number = value.as_number().filter(|number: &T| (*number).into().is_finite());
    number.or_else(|| special?.parse().ok())
}

/// 0 if a type keeps a number as it is. A float loses more than a double.
fn rounding(kind: &Kind, value: &Tree) -> u8 {
    let Some(double) = value.as_number::<f64>() else { return 0 };
    let loses_digits = value.as_number::<i64>().is_some_and(|it| i128::from(it) != double as i128);
    match kind {
        Kind::Float if loses_digits || (double as f32).to_string().parse() != Ok(double) => 2,
        Kind::Double if loses_digits => 1,
        _ => 0,
    }
}

fn mismatch(of: &Type, value: &Tree) -> Violation {
    let found = if let Tree::Number(digits) = value { quoted(digits) } else { value.kind().into() };
    Violation::new(format!("expected {}, found {}", quoted(of.label()), found.trim_matches('"')))
}
