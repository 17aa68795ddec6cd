//! Avro's schema resolution, with the verdicts of Java's `SchemaCompatibility`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Field, Kind, Schema, Type, TypeId, split_name};
use crate::compatibility::{Incompatibility, Rule, add_within};
use crate::limits::{DEPTH, STEP_COUNT, quoted};
use crate::violation::field_step;

type Found = Vec<Incompatibility>;

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    /// Of named types. A pair that is still being compared counts as compatible.
    known: BTreeMap<(TypeId, TypeId), Found>,
    depth: usize,
    step_count: usize,
}

impl Schema {
    pub(crate) fn compare(&self, writer: &Schema) -> Found {
        let mut comparison =
            Comparison { reader: self, writer, known: BTreeMap::new(), depth: 0, step_count: 0 };
        let found = comparison.compare(self.root, writer.root);
        if comparison.step_count > STEP_COUNT {
            return vec![Incompatibility::too_complex()];
        }
        found.into_iter().map(|found| found.within("$")).collect()
    }
}

impl Comparison<'_> {
    fn compare(&mut self, reader: TypeId, writer: TypeId) -> Found {
        self.step_count += if self.depth < DEPTH { 1 } else { STEP_COUNT };
        if self.step_count > STEP_COUNT {
            return Vec::new();
        }
        let is_named =
            self.reader.types[reader].name.is_some() && self.writer.types[writer].name.is_some();
        if is_named {
            if let Some(found) = self.known.get(&(reader, writer)) {
                return found.clone();
            }
            self.known.insert((reader, writer), Vec::new());
        }
        self.depth += 1;
        let found = self.compare_kinds(reader, writer);
        self.depth -= 1;
        if is_named {
            self.known.insert((reader, writer), found.clone());
        }
        found
    }

    fn compare_kinds(&mut self, reader_id: TypeId, writer_id: TypeId) -> Found {
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];
        let mut found = Vec::new();
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for branch in branches {
                    add_within(&mut found, "", self.compare(reader_id, *branch));
                }
            }
            (Kind::Union(branches), _) => found = self.compare_branches(branches, writer_id),
            _ if !can_match(reader, writer) => found.push(mismatch(reader, writer)),
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                add_within(&mut found, "[*]", self.compare(*reader, *writer));
            }
            (Kind::Record { fields: wanted, .. }, Kind::Record { fields: written, .. }) => {
                found = self.compare_fields(wanted, written);
            }
            (Kind::Fixed(wanted), Kind::Fixed(written)) if wanted != written => {
                let detail =
                    format!("the reader expects {wanted} bytes, but the writer has {written}");
                found.push(Incompatibility::new(Rule::TypeChanged, detail));
            }
            (Kind::Enum { symbols: known, default }, Kind::Enum { symbols: written, .. }) => {
                self.step_count += known.len() + written.len();
                let known = BTreeSet::from_iter(known);
                let has_default = default.as_ref().is_some_and(|symbol| known.contains(symbol));
                let unknown = written.iter().find(|symbol| !has_default && !known.contains(symbol));
                found.extend(unknown.map(|symbol| {
                    let detail = format!(
                        "the writer has the symbol {}, which the reader lacks",
                        quoted(symbol)
                    );
                    Incompatibility::new(Rule::MissingSymbol, detail)
                }));
            }
            _ => {}
        }
        found
    }

    /// Any branch may read the writer's type. If one nearly does, its faults are the explanation.
    fn compare_branches(&mut self, branches: &[TypeId], writer_id: TypeId) -> Found {
        let writer = &self.writer.types[writer_id];
        let mut nearest = None;
        self.step_count += branches.len();
        for &branch in branches {
            if self.step_count <= STEP_COUNT && can_match(&self.reader.types[branch], writer) {
                let found = self.compare(branch, writer_id);
                if found.is_empty() {
                    return found;
                }
                nearest.get_or_insert(found);
            }
        }
        nearest.unwrap_or_else(|| {
            let detail = format!(
                "the writer has the type {}, which the reader lacks",
                quoted(writer.label())
            );
            vec![Incompatibility::new(Rule::MissingBranch, detail)]
        })
    }

    fn compare_fields(&mut self, wanted: &[Field], written: &[Field]) -> Found {
        self.step_count += written.len();
        let written = BTreeMap::from_iter(written.iter().map(|field| (&field.name, field.of)));
        let mut all = Vec::new();
        for field in wanted {
            self.step_count += 1 + field.aliases.len();
            let names = BTreeSet::from_iter(&field.aliases).into_iter().chain([&field.name]);
            let mut sources = names.filter_map(|name| written.get(name));
            let found = match (sources.next(), sources.next()) {
                (Some(source), None) => self.compare(field.of, *source),
                (Some(_), Some(_)) => {
                    let detail = "the field's name and aliases match the writer more than once";
                    vec![Incompatibility::new(Rule::AmbiguousField, detail)]
                }
                (None, _) if field.default.is_some() => Vec::new(),
                (None, _) => {
                    let detail = "the reader has no default for this field, which the writer lacks";
                    vec![Incompatibility::new(Rule::MissingDefault, detail)]
                }
            };
            if !found.is_empty() {
                add_within(&mut all, &field_step(&field.name), found);
            }
        }
        all
    }
}

/// Whether the kinds and the names allow reading. Namespaces do not count, except in aliases.
fn can_match(reader: &Type, writer: &Type) -> bool {
    use Kind::{Bytes, Double, Float, Int, Long, String};
    let is_promoted = matches!(
        (&reader.kind, &writer.kind),
        (Long, Int)
            | (Float, Int | Long)
            | (Double, Int | Long | Float)
            | (Bytes, String)
            | (String, Bytes)
    );
    let has_name = reader.name.as_ref().zip(writer.name.as_ref()).is_none_or(|(own, written)| {
        split_name(&own.full).1 == split_name(&written.full).1
            || own.aliases.contains(&written.full)
    });
    is_promoted || (reader.kind.name() == writer.kind.name() && has_name)
}

fn mismatch(reader: &Type, writer: &Type) -> Incompatibility {
    let is_renamed = reader.kind.name() == writer.kind.name();
    let detail = format!(
        "the reader expects {}, but the writer has {}",
        quoted(reader.label()),
        quoted(writer.label())
    );
    Incompatibility::new(if is_renamed { Rule::NameChanged } else { Rule::TypeChanged }, detail)
}
