//! Resolves `$ref` within a schema and its references. Nothing else is ever read.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::Value;

use crate::ParseError;
use crate::limits::{REFERENCE_COUNT, quoted};

/// Longer ones are not URIs of schemas, and every nested `$id` would copy them.
const URI_SIZE: usize = 2000;

/// A part of a document.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) value: &'a Value,
    /// The URI against which a `$ref` in it is resolved.
    base: Rc<str>,
    /// From draft 2019-09 on, the keywords beside a `$ref` count.
    pub(super) is_recent: bool,
}

/// The documents and their parts that have an `$id` or an anchor, by URI.
#[derive(Default)]
pub(super) struct Documents<'a> {
    places: BTreeMap<String, Place<'a>>,
    /// The parts with each dynamic anchor.
    dynamic: BTreeMap<&'a str, Vec<Place<'a>>>,
}

impl<'a> Place<'a> {
    /// A value inside this one.
    pub(super) fn enter(&self, value: &'a Value) -> Place<'a> {
        let id = id_of(value).map(|id| split_fragment(id).0).filter(|uri| !uri.is_empty());
        let base = id.map(|id| joined(&self.base, id)).filter(|uri| uri.len() <= URI_SIZE);
        Place { value, base: base.map_or(self.base.clone(), Rc::from), is_recent: self.is_recent }
    }
}

impl<'a> Documents<'a> {
    pub(super) fn add(&mut self, name: &str, value: &'a Value) -> Place<'a> {
        let draft = value["$schema"].as_str().unwrap_or_default();
        let is_recent = draft.contains("/draft/20");
        let place = Place { value, base: name.into(), is_recent }.enter(value);
        self.places.insert(name.into(), place.clone());
        self.add_identified(&place, &Rc::from(""));
        place
    }

    fn add_identified(&mut self, place: &Place<'a>, outer_base: &Rc<str>) {
        if !Rc::ptr_eq(&place.base, outer_base) {
            self.places.insert(place.base.to_string(), place.clone());
        }
        if let Some(anchor) = dynamic_anchor_of(place.value) {
            self.dynamic.entry(anchor).or_default().push(place.clone());
        }
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| place.value[key].as_str());
        let of_id = id_of(place.value).map(|id| split_fragment(id).1);
        for anchor in anchors.into_iter().chain([of_id]).flatten().filter(|name| !name.is_empty()) {
            self.places.insert(format!("{}#{anchor}", place.base), place.clone());
        }
        let members = place.value.as_object().into_iter().flatten();
        let members = members.filter(|(key, _)| !["enum", "const", "examples"].contains(&&***key));
        let items = place.value.as_array().into_iter().flatten();
        for inner in members.map(|(_, value)| value).chain(items) {
            self.add_identified(&place.enter(inner), &place.base);
        }
    }

    /// The other parts to which a dynamic reference to this one may lead.
    pub(super) fn rivals_of(&self, target: &Place<'a>) -> Result<Vec<Place<'a>>, String> {
        let alike = dynamic_anchor_of(target.value).and_then(|anchor| self.dynamic.get(anchor));
        let alike = alike.map_or(&[][..], Vec::as_slice);
        if alike.len() > REFERENCE_COUNT {
            return Err(format!(
                "more than {REFERENCE_COUNT} schemas have the same dynamic anchor"
            ));
        }
        Ok(alike.iter().filter(|place| !std::ptr::eq(place.value, target.value)).cloned().collect())
    }

    /// `None` for a meta-schema, which is not compared.
    pub(super) fn resolve(
        &self,
        from: &Place<'a>,
        target: &str,
    ) -> Result<Option<Place<'a>>, ParseError> {
        let (uri, fragment) = split_fragment(target);
        let Some(document) = self.places.get(&joined(&from.base, uri)).or(self.places.get(uri))
        else {
            if uri.contains("://json-schema.org/") {
                return Ok(None);
            }
            let message = format!(
                "the $ref {} is unknown; add a reference with that name, since no file or URL is read",
                quoted(uri)
            );
            return Err(ParseError { message, missing: Some(uri.into()) });
        };
        let fragment = percent_encoding::percent_decode_str(fragment).decode_utf8_lossy();
        let found = match fragment.strip_prefix('/') {
            None if fragment.is_empty() => Some(document.clone()),
            None => self.places.get(&format!("{}#{fragment}", document.base)).cloned(),
            Some(pointer) => pointer.split('/').try_fold(document.clone(), |place, step| {
                Some(place.enter(place.value.pointer(&format!("/{step}"))?))
            }),
        };
        found
            .map(Some)
            .ok_or_else(|| format!("the $ref {} points to nothing", quoted(target)).into())
    }
}

/// The recursive anchor of draft 2019-09 has no name.
fn dynamic_anchor_of(value: &Value) -> Option<&str> {
    value["$dynamicAnchor"].as_str().or((value["$recursiveAnchor"] == true).then_some(""))
}

fn id_of(value: &Value) -> Option<&str> {
    value["$id"].as_str().or(value["id"].as_str())
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// A URI reference resolved against a base, which may be a relative path itself.
fn joined(base: &str, reference: &str) -> String {
    let has_scheme = reference.split('/').next().is_some_and(|first| first.contains(':'));
    if reference.is_empty() || has_scheme {
        return if has_scheme { reference } else { base }.into();
    }
    // The scheme, the empty segment and the host.
    let fixed = if base.contains("://") { 3 } else { 0 };
    let mut segments: Vec<&str> = base.split('/').collect();
    let kept = if reference.starts_with('/') { fixed } else { fixed.max(segments.len() - 1) };
    segments.truncate(kept);
    for segment in reference.trim_start_matches('/').split('/') {
        match segment {
            "." => {}
            ".." if segments.len() > fixed && segments.last() != Some(&"..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_is_resolved_against_a_url_or_a_path() {
        for (base, reference, expected) in [
            ("", "a.json", "a.json"),
            ("lib/a.json", "./b.json", "lib/b.json"),
            ("lib/a.json", "../../b.json", "../b.json"),
            ("https://h.test/x/a", "../b", "https://h.test/b"),
            ("https://h.test/x/a", "/b", "https://h.test/b"),
            ("https://h.test", "b", "https://h.test/b"),
            ("a.json", "urn:b", "urn:b"),
            ("a.json", "", "a.json"),
        ] {
            assert_eq!(joined(base, reference), expected);
        }
    }
}
