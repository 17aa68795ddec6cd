//! Parses Avro schemas. Any text is a name, since other registries accept more than Java does.

use std::collections::{BTreeMap, BTreeSet};

use super::{Field, Kind, Name, Schema, Type, TypeId, split_name};
use crate::limits::quoted;
use crate::tree::Tree;
use crate::{ParseError, Source};

/// Every use of a name copies its namespace.
const NAME_SIZE: usize = 1000;

type Parsed<T> = Result<T, ParseError>;

#[derive(Default)]
struct Parser {
    schema: Schema,
    /// A type of a later text hides one of an earlier text.
    names: BTreeMap<String, TypeId>,
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Parsed<Schema> {
        let mut parser = Parser::default();
        for Source { name, text } in references {
            parser
                .parse_text(text)
                .map_err(|error| within(&format!("reference {}", quoted(name)), error))?;
        }
        parser.parse_text(text)?;
        Ok(parser.schema)
    }
}

pub(crate) fn defines(tree: &Tree, name: &str) -> bool {
    let is_named = |tree: &Tree| full_name_of(tree, "").is_ok_and(|full| full == name);
    is_named(tree) || tree.as_array().is_some_and(|branches| branches.iter().any(is_named))
}

impl Parser {
    fn parse_text(&mut self, text: &str) -> Parsed<()> {
        self.schema.first_own = self.schema.types.len();
        self.schema.flaw = None;
        self.schema.root = self.parse_type(&Tree::parse(text)?, "")?;
        Ok(())
    }

    fn parse_type(&mut self, tree: &Tree, namespace: &str) -> Parsed<TypeId> {
        match tree {
            Tree::String(name) => self.find(name, namespace, Vec::new()),
            Tree::Array(branches) => self.parse_union(branches, namespace),
            Tree::Object(_) => self.parse_object(tree, namespace),
            other => {
                Err(format!("a type is a name, an object or an array, not {}", other.kind()).into())
            }
        }
    }

    fn parse_object(&mut self, tree: &Tree, namespace: &str) -> Parsed<TypeId> {
        let inner = required(tree, "type")?;
        let Some(name) = inner.as_str() else {
            let flaw = "the \"type\" of a type must be a name; remove the object around it";
            self.schema.flaw.get_or_insert_with(|| flaw.into());
            return self.parse_type(inner, namespace);
        };
        let (kind, own) = match name {
            "record" | "error" => return self.parse_record(tree, namespace, name == "error"),
            "enum" => return self.parse_enum(tree, namespace),
            "fixed" => return self.parse_fixed(tree, namespace),
            "array" => {
                (Kind::Array(self.parse_type(required(tree, "items")?, namespace)?), "items")
            }
            "map" => (Kind::Map(self.parse_type(required(tree, "values")?, namespace)?), "values"),
            _ => return self.find(name, namespace, properties(tree, &["type"])),
        };
        Ok(self.add(kind, None, properties(tree, &["type", own])))
    }

    /// A primitive type, or one that is defined already.
    fn find(&mut self, name: &str, namespace: &str, rest: Vec<(String, Tree)>) -> Parsed<TypeId> {
        if let Some(kind) = primitive(name) {
            return Ok(self.add(kind, None, rest));
        }
        let full = qualified(name, namespace)?;
        self.names.get(&full).or(self.names.get(name)).copied().ok_or_else(|| ParseError {
            message: format!(
                "the type {} is not defined; define it before its use, or add a reference to it",
                quoted(&full)
            ),
            missing: Some(full),
        })
    }

    fn parse_union(&mut self, trees: &[Tree], namespace: &str) -> Parsed<TypeId> {
        let mut branches = Vec::new();
        let mut labels = BTreeSet::new();
        for tree in trees {
            let id = self.parse_type(tree, namespace)?;
            let branch = &self.schema.types[id];
            if matches!(branch.kind, Kind::Union(_)) {
                return Err("a union must not contain a union".to_owned().into());
            }
            if !labels.insert(branch.label().to_owned()) {
                return Err(format!("a union has {} twice", quoted(branch.label())).into());
            }
            branches.push(id);
        }
        Ok(self.add(Kind::Union(branches), None, Vec::new()))
    }

    fn parse_record(&mut self, tree: &Tree, namespace: &str, is_error: bool) -> Parsed<TypeId> {
        // Its fields may refer to it.
        let unfinished = Kind::Record { fields: Vec::new(), stored: Vec::new(), is_error };
        let id = self.define(unfinished, tree, namespace, &["fields"])?;
        let full = self.schema.types[id].label().to_owned();
        let trees = required(tree, "fields")?.as_array();
        let trees =
            trees.ok_or_else(|| format!("the \"fields\" of {} are not an array", quoted(&full)))?;
        let mut fields = Vec::new();
        let mut names = BTreeSet::new();
        for tree in trees {
            let name = text_of(tree, "name")
                .map_err(|error| within(&format!("a field of {}", quoted(&full)), error))?;
            let place = || format!("field {}", quoted(name));
            if !names.insert(name) {
                return Err(format!("{} has the {} twice", quoted(&full), place()).into());
            }
            let field = self.parse_field(tree, name, split_name(&full).0);
            fields.push(field.map_err(|error| within(&place(), error))?);
        }
        let takes_bytes = |index: &usize| !self.schema.types[fields[*index].of].is_empty;
        let stored: Vec<usize> = (0..fields.len()).filter(takes_bytes).collect();
        self.schema.types[id].is_empty = stored.is_empty();
        self.schema.types[id].kind = Kind::Record { fields, stored, is_error };
        Ok(id)
    }

    fn parse_field(&mut self, tree: &Tree, name: &str, namespace: &str) -> Parsed<Field> {
        let order = tree.member("order").and_then(Tree::as_str).map(str::to_ascii_lowercase);
        if order
            .as_deref()
            .is_some_and(|order| !["ascending", "descending", "ignore"].contains(&order))
        {
            let flaw =
                format!("the order of {} is not ascending, descending or ignore", quoted(name));
            self.schema.flaw.get_or_insert(flaw);
        }
        self.note_name(name);
        Ok(Field {
            name: name.into(),
            of: self.parse_type(required(tree, "type")?, namespace)?,
            doc: doc_of(tree),
            default: tree.member_or_null("default").cloned(),
            order: order.filter(|order| order != "ascending"),
            aliases: self.aliases_of(tree),
            properties: properties(tree, &["name", "type", "doc", "default", "order", "aliases"]),
        })
    }

    fn parse_enum(&mut self, tree: &Tree, namespace: &str) -> Parsed<TypeId> {
        let symbols = texts(required(tree, "symbols")?);
        let symbols = symbols.ok_or("\"symbols\" must be an array of strings".to_owned())?;
        let mut distinct = BTreeSet::new();
        if let Some(twice) = symbols.iter().find(|symbol| !distinct.insert(*symbol)) {
            return Err(format!("an enum has the symbol {} twice", quoted(twice)).into());
        }
        symbols.iter().for_each(|symbol| self.note_name(symbol));
        let default = tree.member("default").and_then(Tree::as_str).map(str::to_owned);
        if let Some(unknown) = default.as_ref().filter(|symbol| !distinct.contains(symbol)) {
            let flaw = format!("the default {} is not a symbol of its enum", quoted(unknown));
            self.schema.flaw.get_or_insert(flaw);
        }
        self.define(Kind::Enum { symbols, default }, tree, namespace, &["symbols", "default"])
    }

    fn parse_fixed(&mut self, tree: &Tree, namespace: &str) -> Parsed<TypeId> {
        let size = required(tree, "size")?.as_number::<u32>();
        let size = size.ok_or("the \"size\" of a fixed must be a number of bytes".to_owned())?;
        self.define(Kind::Fixed(size as usize), tree, namespace, &["size"])
    }

    fn define(&mut self, kind: Kind, tree: &Tree, namespace: &str, own: &[&str]) -> Parsed<TypeId> {
        let full = full_name_of(tree, namespace)?;
        if split_name(&full).1.is_empty() || primitive(&full).is_some() {
            return Err(format!("{} cannot be the name of a type", quoted(&full)).into());
        }
        if self.names.insert(full.clone(), self.schema.types.len()) >= Some(self.schema.first_own) {
            return Err(format!("the type {} is defined twice", quoted(&full)).into());
        }
        self.note_name(split_name(&full).1);
        let aliases = self.aliases_of(tree);
        let aliases = aliases.iter().map(|alias| qualified(alias, split_name(&full).0));
        let aliases = aliases.collect::<Result<_, _>>()?;
        let known = [&["type", "name", "namespace", "doc", "aliases"], own].concat();
        let name = Name { full, doc: doc_of(tree), aliases };
        Ok(self.add(kind, Some(name), properties(tree, &known)))
    }

    fn note_name(&mut self, name: &str) {
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
        if !is_valid {
            self.schema.flaw.get_or_insert_with(|| {
                let rule =
                    "it may have only letters, digits and _, and must not begin with a digit";
                format!("the name {} is invalid: {rule}", quoted(name))
            });
        }
    }

    fn aliases_of(&mut self, tree: &Tree) -> Vec<String> {
        let aliases = tree.member("aliases").map_or(Some(Vec::new()), texts);
        if aliases.is_none() {
            self.schema
                .flaw
                .get_or_insert_with(|| "\"aliases\" must be an array of strings".into());
        }
        aliases.unwrap_or_default()
    }

    fn add(&mut self, kind: Kind, name: Option<Name>, properties: Vec<(String, Tree)>) -> TypeId {
        let is_empty = matches!(kind, Kind::Null | Kind::Fixed(0));
        let scale = scale_of(&properties).filter(|_| matches!(kind, Kind::Bytes | Kind::Fixed(_)));
        let branch_count = if let Kind::Union(branches) = &kind { branches.len() } else { 0 };
        let shadowed = vec![Default::default(); branch_count];
        self.schema.types.push(Type { kind, name, properties, scale, is_empty, shadowed });
        self.schema.types.len() - 1
    }
}

fn primitive(name: &str) -> Option<Kind> {
    use Kind::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
    [Null, Boolean, Int, Long, Float, Double, Bytes, String]
        .into_iter()
        .find(|kind| kind.name() == name)
}

/// As the specification says, an invalid decimal is its underlying type.
fn scale_of(properties: &[(String, Tree)]) -> Option<u8> {
    let property = |name| properties.iter().find(|(key, _)| key == name).map(|(_, value)| value);
    property("logicalType")?.as_str().filter(|name| *name == "decimal")?;
    let precision: u32 = property("precision")?.as_number()?;
    let scale = property("scale").map_or(Some(0), Tree::as_number)?;
    (precision > 0 && u32::from(scale) <= precision).then_some(scale)
}

fn full_name_of(tree: &Tree, enclosing: &str) -> Parsed<String> {
    let namespace = tree.member("namespace").and_then(Tree::as_str).unwrap_or(enclosing);
    Ok(qualified(text_of(tree, "name")?, namespace)?)
}

fn qualified(name: &str, namespace: &str) -> Result<String, String> {
    let (namespace, simple) = name.rsplit_once('.').unwrap_or((namespace, name));
    if namespace.len() + simple.len() > NAME_SIZE {
        return Err(format!("the name {} has more than {NAME_SIZE} bytes", quoted(name)));
    }
    Ok(if namespace.is_empty() { simple.into() } else { format!("{namespace}.{simple}") })
}

fn required<'a>(tree: &'a Tree, name: &str) -> Parsed<&'a Tree> {
    tree.member(name).ok_or_else(|| {
        let owner = tree.member("name").or(tree.member("type")).and_then(Tree::as_str);
        let owner = owner.map_or(tree.kind().into(), quoted);
        format!("{owner} has no \"{name}\"").into()
    })
}

fn text_of<'a>(tree: &'a Tree, name: &str) -> Parsed<&'a str> {
    required(tree, name)?.as_str().ok_or_else(|| format!("\"{name}\" must be a string").into())
}

fn texts(tree: &Tree) -> Option<Vec<String>> {
    tree.as_array()?.iter().map(|item| item.as_str().map(Into::into)).collect()
}

fn doc_of(tree: &Tree) -> Option<String> {
    tree.member("doc")?.as_str().map(Into::into)
}

fn properties(tree: &Tree, known: &[&str]) -> Vec<(String, Tree)> {
    tree.members().iter().filter(|(name, _)| !known.contains(&&**name)).cloned().collect()
}

fn within(place: &str, error: ParseError) -> ParseError {
    ParseError { message: format!("{place}: {}", error.message), ..error }
}
