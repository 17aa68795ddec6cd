//! What a schema id stands for.

use std::sync::Arc;

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use synod_schemas::api::{Reference, Registered};
use synod_schemas::{Format, Guid, Schema, Source};

use crate::errors::{Result, invalid_schema};

/// It is never rewritten, or the GUIDs in old records would no longer resolve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Content {
    pub(crate) format: Format,
    pub(crate) text: Box<str>,
    /// `None` for most schemas, which keeps them small.
    extras: Option<Box<Extras>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extras {
    pub(crate) references: Vec<Reference>,
    /// JSON that only clients interpret, as is the next.
    pub(crate) metadata: Option<String>,
    pub(crate) rule_set: Option<String>,
}

static NO_EXTRAS: Extras = Extras { references: Vec::new(), metadata: None, rule_set: None };

/// An id. It keeps its GUID for ever, so that it is never given to another content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: u32,
    pub(crate) guid: Guid,
    /// `None` once all its versions are deleted permanently.
    pub(crate) content: Option<Arc<Content>>,
}

/// A schema that another one refers to, directly or indirectly.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    pub(crate) content: Arc<Content>,
}

impl Content {
    pub(crate) fn new(format: Format, text: impl Into<Box<str>>, extras: Extras) -> Content {
        Content { format, text: text.into(), extras: (extras != NO_EXTRAS).then(|| extras.into()) }
    }

    pub(crate) fn of(registered: Registered) -> Content {
        let extras = Extras {
            references: registered.references,
            metadata: compact(registered.metadata.as_deref()),
            rule_set: compact(registered.rule_set.as_deref()),
        };
        Content::new(registered.schema_type, registered.schema, extras)
    }

    pub(crate) fn extras(&self) -> &Extras {
        self.extras.as_deref().unwrap_or(&NO_EXTRAS)
    }

    pub(crate) fn guid(&self) -> Guid {
        let Extras { references, metadata, rule_set } = self.extras();
        let mut hash = Md5::new_with_prefix(&*self.text);
        for Reference { name, subject, version } in references {
            hash.update(name);
            hash.update(subject);
            hash.update(version.to_be_bytes());
        }
        metadata.iter().for_each(|json| crate::metadata::hash(json, &mut hash));
        rule_set.iter().for_each(|json| hash.update(json));
        Guid(hash.finalize().into())
    }

    /// About its bytes in memory.
    pub(crate) fn size(&self) -> usize {
        let Extras { references, metadata, rule_set } = self.extras();
        let names = references.iter().map(|to| 100 + to.name.len() + to.subject.len());
        let sizes = names.chain(metadata.iter().chain(rule_set).map(String::len));
        64 + self.text.len() + sizes.sum::<usize>()
    }

    pub(crate) fn parse(&self, dependencies: &[Dependency]) -> Result<Schema> {
        let source = |Dependency { name, content }: &Dependency| match content.format == self.format
        {
            true => Ok(Source { name: name.clone(), text: content.text.to_string() }),
            false => {
                Err(invalid_schema(format!("the reference {name:?} is {}", content.format.title())))
            }
        };
        let sources = dependencies.iter().map(source).collect::<Result<Vec<_>>>()?;
        Schema::new(self.format, &self.text, &sources).map_err(invalid_schema)
    }
}

impl Entry {
    /// Its form in the API, without a subject.
    pub(crate) fn registered(&self) -> Registered {
        let mut shown =
            Registered { id: self.id, guid: Some(self.guid.to_string()), ..Registered::default() };
        if let Some(content) = &self.content {
            let Extras { references, metadata, rule_set } = content.extras().clone();
            shown.schema_type = content.format;
            shown.schema = content.text.to_string();
            shown.references = references;
            shown.metadata = metadata.and_then(|json| RawValue::from_string(json).ok());
            shown.rule_set = rule_set.and_then(|json| RawValue::from_string(json).ok());
        }
        shown
    }
}

/// With sorted keys and without white space, so that equal values have equal texts.
pub(crate) fn compact(json: Option<&RawValue>) -> Option<String> {
    let text = json?.get();
    Some(
        serde_json::from_str(text)
            .map_or(text.into(), |value: serde_json::Value| value.to_string()),
    )
}
