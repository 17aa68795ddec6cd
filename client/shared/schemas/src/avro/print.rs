//! Prints an Avro schema with the members in the order that Java's library uses.

use super::{Field, Kind, Name, Schema, Type, TypeId, split_name};
use crate::Style;
use crate::limits::JSON_DEPTH;
use crate::tree::Tree;

struct Printer<'a> {
    schema: &'a Schema,
    is_normalized: bool,
    /// Whether each type is known by its name from here on.
    is_defined: Vec<bool>,
}

#[derive(Default)]
struct Object(Vec<(String, Tree)>);

impl Object {
    fn add(&mut self, name: &str, value: impl Into<Option<Tree>>) {
        self.0.extend(value.into().map(|value| (name.into(), value)));
    }

    fn add_text(&mut self, name: &str, text: Option<&str>) {
        self.add(name, text.map(Tree::from));
    }
}

impl Schema {
    pub(crate) fn print(&self, style: Style) -> String {
        let referenced = if style.inlines_references { 0 } else { self.first_own };
        let is_defined = (0..self.types.len()).map(|id| id < referenced).collect();
        let mut printer = Printer { schema: self, is_normalized: style.is_normalized, is_defined };
        printer.print(self.root, "", 0).to_string()
    }
}

impl Printer<'_> {
    fn print(&mut self, id: TypeId, namespace: &str, depth: usize) -> Tree {
        let of = &self.schema.types[id];
        if let Some(name) = &of.name {
            // Only inlined references can be this deep.
            if depth > JSON_DEPTH || std::mem::replace(&mut self.is_defined[id], true) {
                return relative(&name.full, namespace).into();
            }
            return self.define(of, name, namespace, depth + 1);
        }
        let mut object = Object::default();
        object.add_text("type", Some(of.kind.name()));
        match &of.kind {
            Kind::Union(branches) => {
                let branches = branches.iter().map(|id| self.print(*id, namespace, depth + 1));
                return Tree::Array(branches.collect());
            }
            Kind::Array(items) => object.add("items", self.print(*items, namespace, depth + 1)),
            Kind::Map(values) => object.add("values", self.print(*values, namespace, depth + 1)),
            _ if of.properties.is_empty() => return of.kind.name().into(),
            _ => {}
        }
        object.0.extend(self.properties(&of.properties));
        Tree::Object(object.0)
    }

    fn define(&mut self, of: &Type, name: &Name, enclosing: &str, depth: usize) -> Tree {
        let (namespace, simple) = split_name(&name.full);
        let is_error = matches!(of.kind, Kind::Record { is_error: true, .. });
        let mut object = Object::default();
        object.add_text("type", Some(if is_error { "error" } else { of.kind.name() }));
        object.add_text("name", Some(simple));
        object.add_text("namespace", Some(namespace).filter(|own| *own != enclosing));
        object.add_text("doc", name.doc.as_deref());
        match &of.kind {
            Kind::Record { fields, .. } => {
                let fields = fields.iter().map(|field| self.print_field(field, namespace, depth));
                object.add("fields", Tree::Array(fields.collect()));
            }
            Kind::Enum { symbols, default } => {
                object.add(
                    "symbols",
                    Tree::Array(symbols.iter().map(|text| (**text).into()).collect()),
                );
                object.add_text("default", default.as_deref());
            }
            Kind::Fixed(size) => object.add("size", Tree::Number(size.to_string())),
            _ => {}
        }
        object.0.extend(self.properties(&of.properties));
        let aliases = name.aliases.iter().map(|alias| match split_name(alias) {
            ("", simple) if !namespace.is_empty() => format!(".{simple}"),
            _ => relative(alias, namespace).into(),
        });
        object.add("aliases", self.aliases(aliases.collect()));
        Tree::Object(object.0)
    }

    fn print_field(&mut self, field: &Field, namespace: &str, depth: usize) -> Tree {
        let mut object = Object::default();
        object.add_text("name", Some(&field.name));
        object.add("type", self.print(field.of, namespace, depth));
        object.add_text("doc", field.doc.as_deref());
        object.add("default", field.default.clone().map(|default| self.sorted(default)));
        object.add_text("order", field.order.as_deref());
        object.add("aliases", self.aliases(field.aliases.clone()));
        object.0.extend(self.properties(&field.properties));
        Tree::Object(object.0)
    }

    fn aliases(&self, mut names: Vec<String>) -> Option<Tree> {
        if self.is_normalized {
            names.sort();
        }
        (!names.is_empty()).then(|| Tree::Array(names.into_iter().map(Tree::String).collect()))
    }

    fn properties(&self, properties: &[(String, Tree)]) -> Vec<(String, Tree)> {
        self.sorted(Tree::Object(properties.to_vec())).members().to_vec()
    }

    fn sorted(&self, mut tree: Tree) -> Tree {
        if self.is_normalized {
            tree.sort();
        }
        tree
    }
}

/// The shortest name of a type inside a namespace.
fn relative<'a>(full: &'a str, namespace: &str) -> &'a str {
    let (own, simple) = split_name(full);
    if own == namespace { simple } else { full }
}
