//! Reads the parts of a request.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use synod_cluster::text::shown;
use synod_schemas::api::Reference;

use crate::content::{Content, Dependency, Extras, compact};
use crate::edit::{Draft, Place};
use crate::errors::{BAD_REQUEST, INVALID_VERSION, Result, check_subject, error, invalid_schema};
use crate::metadata::without_empty;

/// The prefix that names the default context, which is the only one.
const DEFAULT_CONTEXT: &str = ":.:";

/// Parameters of Confluent's API that would change the result.
const UNSUPPORTED: [&str; 6] =
    ["findTags", "referenceFormat", "ruleType", "resourceType", "associationType", "lifecycle"];

pub(super) struct Target {
    pub(super) segments: Vec<String>,
    pub(super) parameters: Parameters,
}

pub(super) struct Parameters(BTreeMap<String, String>);

impl Target {
    pub(super) fn parse(target: &str) -> Result<Target> {
        let decoded = |text: &str| match percent_decode_str(text).decode_utf8() {
            Ok(text) => Ok(text.into_owned()),
            Err(_) => Err(error(BAD_REQUEST, "The URL is not UTF-8.")),
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let segments = path.split('/').filter(|segment| !segment.is_empty()).map(decoded);
        let parameters =
            Parameters(form_urlencoded::parse(query.as_bytes()).into_owned().collect());
        let segments: Vec<String> = segments.collect::<Result<_>>()?;
        // Serializers ask for associations, and go on without them only after the status 404.
        if segments.first().is_some_and(|first| first == "schemas" || first == "subjects")
            && let Some(name) = UNSUPPORTED.iter().find(|name| !parameters.text(name).is_empty())
        {
            return Err(error(BAD_REQUEST, format!("The parameter {name} is not supported.")));
        }
        Ok(Target { segments, parameters })
    }
}

impl Parameters {
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Python spells it `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }

    /// `:*:` stands for all contexts.
    pub(super) fn subject_prefix(&self) -> String {
        let prefix = self.text("subjectPrefix");
        prefix.strip_prefix(":*:").or(prefix.strip_prefix(DEFAULT_CONTEXT)).unwrap_or(prefix).into()
    }

    /// Whether a listing has a version in this state.
    pub(super) fn shows(&self, is_deleted: bool) -> bool {
        match self.flag("deletedOnly") {
            true => is_deleted,
            false => !is_deleted || self.flag("deleted") || self.flag("deletedAsNegative"),
        }
    }

    /// The part of a listing that `offset` and `limit` select. A limit below 1 is none.
    pub(super) fn page<T>(&self, all: impl IntoIterator<Item = T>) -> Vec<T> {
        let offset = self.text("offset").parse().unwrap_or(0);
        let limit = self.text("limit").parse().map_or(usize::MAX, NonZeroUsize::get);
        all.into_iter().skip(offset).take(limit).collect()
    }
}

pub(super) fn subject_of(segment: &str) -> Result<&str> {
    let subject = segment.strip_prefix(DEFAULT_CONTEXT).unwrap_or(segment);
    check_subject(subject).map(|()| subject)
}

/// `None` is the latest version.
pub(super) fn number_of(segment: &str) -> Result<Option<u32>> {
    match segment.parse::<i32>() {
        Ok(-1) => Ok(None),
        Ok(number @ 1..) => Ok(Some(number.cast_unsigned())),
        _ if segment.eq_ignore_ascii_case("latest") => Ok(None),
        _ => {
            let message = format!(
                "Invalid version '{}': expected a positive number or 'latest'.",
                shown(segment)
            );
            Err(error(INVALID_VERSION, message))
        }
    }
}

pub(super) fn parse_body<T: DeserializeOwned>(body: &str) -> Result<T> {
    let parsed = serde_json::from_str(body.trim_start_matches('\u{feff}'));
    parsed.map_err(|fault| {
        error(BAD_REQUEST, format!("Invalid request body: {}", shown(&fault.to_string())))
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaBody {
    schema: Option<Box<RawValue>>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
    id: Option<i32>,
    version: Option<i32>,
    schema_tags_to_add: Option<Vec<Value>>,
    schema_tags_to_remove: Option<Vec<Value>>,
    propagate_schema_tags: Option<bool>,
    /// Synod's own, for a check: the names and texts of references that are not registered.
    reference_texts: Option<Vec<(String, String)>>,
}

/// A request that has a schema.
pub(super) struct Submitted {
    /// Its text is empty if the request has only metadata or rules.
    pub(super) draft: Draft,
    pub(super) unregistered: Vec<Dependency>,
    pub(super) id: Option<u32>,
    pub(super) place: Place,
}

impl Submitted {
    pub(super) fn parse(subject: String, normalizes: bool, body: &str) -> Result<Submitted> {
        let body: SchemaBody = parse_body(body)?;
        let format = body.schema_type.filter(|name| !name.is_empty()).map(|name| name.parse());
        let format = format.transpose().map_err(invalid_schema)?.unwrap_or_default();
        let mut tags = body.schema_tags_to_add.iter().chain(&body.schema_tags_to_remove).flatten();
        if tags.next().is_some() || body.propagate_schema_tags == Some(true) {
            return Err(invalid_schema("tags are not edited; write them into the schema's text"));
        }
        let text = match body.schema {
            None if body.metadata.is_some() || body.rule_set.is_some() => String::new(),
            json => {
                let text = json.and_then(|json| serde_json::from_str::<String>(json.get()).ok());
                text.filter(|text| !text.trim().is_empty()).ok_or_else(|| {
                    invalid_schema("\"schema\" must be a string that has the schema's text")
                })?
            }
        };
        let extras = Extras {
            references: body.references.unwrap_or_default(),
            metadata: body.metadata.map(|json| without_empty(json.get())),
            rule_set: compact(body.rule_set.as_deref()),
        };
        let dependency = |(name, text)| Dependency {
            name,
            content: Arc::new(Content::new(format, text, Extras::default())),
        };
        // Clients send 0 for none, and also -1 for no id.
        let positive =
            |number: Option<i32>| number.filter(|number| *number > 0).map(i32::cast_unsigned);
        Ok(Submitted {
            draft: Draft {
                subject,
                content: Content::new(format, text, extras),
                normalizes,
                unregistered: Vec::new(),
            },
            unregistered: body.reference_texts.into_iter().flatten().map(dependency).collect(),
            id: positive(body.id),
            place: match body.version {
                Some(-1) => Place::Latest,
                number => positive(number).map_or(Place::Any, Place::Number),
            },
        })
    }
}
