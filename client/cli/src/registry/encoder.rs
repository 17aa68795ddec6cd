//! Turns JSON into the format of a subject.

use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use synod_client::admin::Admin;
use synod_schemas::api::Registered;
use synod_schemas::{Schema, Source, frame};
use thread_local::ThreadLocal;

use super::api::{Api, segment};
use crate::records::Part;

/// Options that choose the schemas of produced records.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Schemas")]
#[non_exhaustive]
pub struct EncodeOptions {
    /// Read values as JSON, and write them in the format of the subject TOPIC-value. Keys are
    /// encoded too if there is a subject TOPIC-key
    #[arg(long)]
    pub encode: bool,
    /// Encode values with this subject
    #[arg(long, value_name = "SUBJECT")]
    pub value_subject: Option<String>,
    /// Encode keys with this subject
    #[arg(long, value_name = "SUBJECT")]
    pub key_subject: Option<String>,
    /// Encode values with this version of their subject [default: the latest]
    #[arg(long, value_name = "N")]
    pub schema_version: Option<u32>,
    /// Encode values as this Protobuf message [default: the schema's first]
    #[arg(long, value_name = "NAME")]
    pub message_type: Option<String>,
}

/// The schemas of a topic's keys and values, where they are encoded.
#[derive(Clone, Debug, Default)]
pub struct Encoding([Option<Arc<Encoder>>; 2]);

#[derive(Debug)]
struct Encoder {
    registered: Registered,
    sources: Vec<Source>,
    /// Threads that shared a Protobuf schema would contend for its reference count.
    schemas: ThreadLocal<Schema>,
    message_type: Option<String>,
}

impl Encoding {
    /// Makes no request unless an option asks for encoding.
    ///
    /// # Errors
    /// A subject does not exist, or the registry has failed.
    pub async fn new(
        admin: Admin,
        topic: &str,
        options: &EncodeOptions,
    ) -> Result<Encoding, String> {
        let EncodeOptions { encode, value_subject, key_subject, schema_version, message_type } =
            options;
        let api = Api::BuiltIn(admin);
        let missing = |subject: &str| {
            format!("subject {subject} or its version does not exist; see `synod schema list`")
        };
        let mut key = None;
        if *encode || key_subject.is_some() {
            let subject = key_subject.clone().unwrap_or_else(|| format!("{topic}-key"));
            key = Encoder::find(&api, &subject, None, None).await?;
            if key.is_none() && key_subject.is_some() {
                return Err(missing(&subject));
            }
        }
        let mut value = None;
        if *encode || value_subject.is_some() || schema_version.is_some() || message_type.is_some()
        {
            let subject = value_subject.clone().unwrap_or_else(|| format!("{topic}-value"));
            let found =
                Encoder::find(&api, &subject, *schema_version, message_type.clone()).await?;
            value = Some(found.ok_or_else(|| missing(&subject))?);
        }
        Ok(Encoding([key, value].map(|it| it.map(Arc::new))))
    }

    /// Whether this part is encoded.
    pub fn covers(&self, part: Part) -> bool {
        self.0[part as usize].is_some()
    }

    /// # Errors
    /// It is not JSON that fits the schema.
    pub fn encode(&self, part: Part, bytes: Bytes) -> Result<Bytes, String> {
        let Some(encoder @ Encoder { registered, message_type, .. }) =
            self.0[part as usize].as_deref()
        else {
            return Ok(bytes);
        };
        let text = str::from_utf8(&bytes).map_err(|_| "it is not UTF-8".to_owned());
        match text.and_then(|json| encoder.schema()?.encode(json, message_type.as_deref())) {
            Ok(data) => Ok(frame(registered.id, &data).into()),
            Err(reason) => {
                let Registered { subject, version, .. } = registered;
                Err(format!(
                    "the {} does not fit version {version} of {subject}: {reason}",
                    part.name()
                ))
            }
        }
    }
}

impl Encoder {
    async fn find(
        api: &Api,
        subject: &str,
        version: Option<u32>,
        message_type: Option<String>,
    ) -> Result<Option<Encoder>, String> {
        let version = version.map_or("latest".into(), |number| number.to_string());
        let found = api
            .find::<Registered>(&format!("/subjects/{}/versions/{version}", segment(subject)))
            .await;
        let Some(registered) = found.map_err(|error| error.to_string())? else { return Ok(None) };
        let sources =
            api.sources(&registered.references, "").await.map_err(|error| error.to_string())?;
        let encoder = Encoder { registered, sources, schemas: ThreadLocal::new(), message_type };
        encoder.schema().map_err(|error| format!("cannot use the schema of {subject}: {error}"))?;
        Ok(Some(encoder))
    }

    fn schema(&self) -> Result<&Schema, String> {
        let Registered { schema_type, schema, .. } = &self.registered;
        self.schemas.get_or_try(|| {
            Schema::new(*schema_type, schema, &self.sources).map_err(|error| error.to_string())
        })
    }
}
