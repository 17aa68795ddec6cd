//! Reads a schema file, and the neighbouring files that it refers to.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use synod_client::text_of_file;
use synod_schemas::api::Reference;
use synod_schemas::limits::{REFERENCE_COUNT, SCHEMA_SIZE};
use synod_schemas::{Format, ParseError, Schema, Source, defines_avro_type};

use super::read_version;
use crate::registry::Api;
use crate::terminal::output::Failure;

/// Most directory entries that are searched for one Avro type.
const SEARCHED_COUNT: usize = 10_000;

/// How a schema file is read.
#[derive(Debug, Default, Args)]
pub(super) struct FileOptions {
    /// Format: avro, protobuf or json [default: by the file's name and content]
    #[arg(long = "type", value_name = "TYPE")]
    format: Option<Format>,
    /// Also look for imported files in this directory; may be repeated
    #[arg(short = 'I', long, value_name = "DIR")]
    pub(super) include: Vec<PathBuf>,
    /// Take an import, a $ref or an Avro type from the registry instead of a file; may be repeated
    #[arg(long, value_name = "NAME=SUBJECT[@VERSION]")]
    reference: Vec<String>,
}

pub(super) struct Loaded {
    pub(super) schema: Schema,
    pub(super) own: Part,
    /// What it refers to, directly or indirectly. Each follows those that it refers to itself.
    pub(super) parts: Vec<Part>,
}

/// A file, or a registered schema that an option names.
pub(super) struct Part {
    pub(super) source: Source,
    /// The names of the parts that it refers to.
    pub(super) references: Vec<String>,
    /// The texts of all that it needs.
    pub(super) needed: Vec<Source>,
    pub(super) registered: Option<Reference>,
    /// The file without links in its path.
    file: Option<PathBuf>,
}

struct Loader<'a> {
    format: Format,
    options: &'a FileOptions,
    parts: Vec<Part>,
    /// The files that wait for their references.
    open: Vec<PathBuf>,
}

impl Loaded {
    pub(super) async fn read(
        api: &Api,
        path: &Path,
        options: &FileOptions,
    ) -> Result<Loaded, Failure> {
        let text = read_schema(path).map_err(Failure::Failed)?;
        let format = options.format.or_else(|| format_of(path, &text)).ok_or_else(|| {
            Failure::usage(format!(
                "the name {} does not end with .avsc, .proto or .json; pass --type",
                path.display()
            ))
        })?;
        let mut loader = Loader { format, options, parts: Vec::new(), open: Vec::new() };
        for option in &options.reference {
            loader.parts.push(registered_part(api, option).await?);
        }
        let (schema, own) =
            loader.load(path, Source { name: String::new(), text }).map_err(Failure::Failed)?;
        Ok(Loaded { schema, own, parts: loader.parts })
    }
}

impl Part {
    /// The subject of a file that another refers to, as Confluent's serializers name it.
    pub(super) fn subject(&self) -> &str {
        self.source.name.trim_start_matches(['.', '/'])
    }
}

impl Loader<'_> {
    /// The parser names one missing reference at a time.
    fn load(&mut self, path: &Path, source: Source) -> Result<(Schema, Part), String> {
        let identity = fs::canonicalize(path).unwrap_or_else(|_| path.into());
        if self.open.contains(&identity) || self.open.len() > REFERENCE_COUNT {
            return Err(format!(
                "{}: its references lead back to it, or are too deep",
                path.display()
            ));
        }
        self.open.push(identity.clone());
        let mut part = Part {
            source,
            references: Vec::new(),
            needed: Vec::new(),
            registered: None,
            file: Some(identity),
        };
        loop {
            let ParseError { message, missing } =
                match Schema::new(self.format, &part.source.text, &part.needed) {
                    Ok(schema) => {
                        self.open.pop();
                        return Ok((schema, part));
                    }
                    Err(error) => error,
                };
            let invalid = || format!("{}: {message}", path.display());
            let name =
                missing.filter(|name| !part.references.contains(name)).ok_or_else(invalid)?;
            self.load_part(path, &name, invalid)?;
            for known in self.parts.iter().filter(|known| known.source.name == name) {
                for source in known.needed.iter().chain([&known.source]) {
                    if part.needed.iter().all(|other| other.name != source.name) {
                        part.needed.push(source.clone());
                    }
                }
            }
            part.references.push(name);
        }
    }

    /// Loads what the file `from` refers to, unless that was done.
    fn load_part(
        &mut self,
        from: &Path,
        name: &str,
        invalid: impl Fn() -> String,
    ) -> Result<(), String> {
        let named = |parts: &[Part]| parts.iter().position(|known| known.source.name == name);
        let found = self.locate(from, name);
        if named(&self.parts).is_none() {
            let file = found.as_ref().ok_or_else(|| {
                format!("{}; no neighbouring file has it (see -I and --reference)", invalid())
            })?;
            let source = Source { name: name.into(), text: read_schema(file)? };
            let loaded = self.load(file, source)?.1;
            self.parts.push(loaded);
        }
        let found = found.and_then(|path| fs::canonicalize(path).ok());
        let Some((found, index)) = found.zip(named(&self.parts)) else { return Ok(()) };
        let known = &self.parts[index];
        if let Some(file) = known.file.as_ref().filter(|file| **file != found)
            && read_schema(&found)? != known.source.text
        {
            return Err(format!(
                "{name} stands for both {} and {}, but a schema has one reference of each name; \
                 refer to one of them by another path",
                file.display(),
                found.display()
            ));
        }
        let is_other_url = |other: &&Part| {
            let names = [name, &other.source.name];
            names[0] != names[1]
                && names.iter().all(|it| it.contains("://"))
                && other.file.as_ref() == Some(&found)
        };
        self.parts.iter().find(is_other_url).map_or(Ok(()), |other| {
            let other = &other.source.name;
            Err(format!(
                "{other} and {name} both lead to {}; pass -I or --reference",
                found.display()
            ))
        })
    }

    fn locate(&self, from: &Path, name: &str) -> Option<PathBuf> {
        let from = std::path::absolute(from).ok()?;
        let own = from.parent()?;
        let included = self.options.include.iter().map(PathBuf::as_path);
        match self.format {
            // An import is relative to the root of its tree.
            Format::Protobuf => included
                .chain(own.ancestors())
                .map(|root| root.join(name))
                .find(|path| path.is_file()),
            // The longest end of a URL's path counts, and the file must not have another `$id`.
            Format::Json if let Some((_, path)) = name.split_once("://") => {
                let ends = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
                let paths = ends.flat_map(|end| {
                    let depth = end.matches('/').count();
                    own.ancestors()
                        .take(depth + 1)
                        .chain(included.clone())
                        .map(move |root| root.join(end))
                });
                paths.into_iter().find(|path| path.is_file() && !has_other_id(path, name))
            }
            Format::Json => [own]
                .into_iter()
                .chain(included)
                .map(|root| root.join(name))
                .find(|path| path.is_file()),
            Format::Avro => {
                [own].into_iter().chain(included).find_map(|root| find_avro_type(root, name))
            }
        }
    }
}

fn has_other_id(file: &Path, url: &str) -> bool {
    let schema: serde_json::Value =
        serde_json::from_str(&read_text(file).unwrap_or_default()).unwrap_or_default();
    schema["$id"].as_str().is_some_and(|id| id.contains("://") && id.trim_end_matches('#') != url)
}

/// Searches a directory, and then those below it.
fn find_avro_type(root: &Path, name: &str) -> Option<PathBuf> {
    let mut paths = vec![root.to_owned()];
    for index in 0..SEARCHED_COUNT {
        let path = paths.get(index)?.clone();
        if path.is_file() && path.extension().is_some_and(|extension| extension == "avsc") {
            if read_text(&path).is_ok_and(|text| defines_avro_type(&text, name)) {
                return Some(path);
            }
        } else if paths.len() < SEARCHED_COUNT {
            let mut inner: Vec<_> = fs::read_dir(&path)
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.path())
                .collect();
            inner.sort();
            paths.extend(inner);
        }
    }
    None
}

async fn registered_part(api: &Api, option: &str) -> Result<Part, Failure> {
    let form = || {
        Failure::usage(format!(
            "--reference {option}: expected NAME=SUBJECT or NAME=SUBJECT@VERSION"
        ))
    };
    let (name, place) =
        option.split_once('=').filter(|(_, place)| !place.is_empty()).ok_or_else(form)?;
    let numbered = place
        .rsplit_once('@')
        .and_then(|(subject, number)| Some((subject, Some(number.parse().ok()?))));
    let (subject, number) = numbered.unwrap_or((place, None));
    let found = read_version(api, subject, number).await?;
    Ok(Part {
        needed: api.sources(&found.references, "").await?,
        source: Source { name: name.into(), text: found.schema },
        references: Vec::new(),
        file: None,
        registered: Some(Reference {
            name: name.into(),
            subject: subject.into(),
            version: found.version.cast_signed(),
        }),
    })
}

/// Lines may end with CR alone, which would not end a comment.
fn read_schema(path: &Path) -> Result<String, String> {
    match read_text(path)? {
        text if text.trim().is_empty() => Err(format!("{} is empty", path.display())),
        text => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// In UTF-8 or UTF-16, with or without a byte order mark.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    // UTF-16 takes twice the bytes.
    let limit = 2 * SCHEMA_SIZE + 2;
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    let text = match read {
        Ok(size) if size > limit => {
            return Err(format!("{}: a schema has at most 1 MiB", path.display()));
        }
        read => read.and_then(|_| text_of_file(&bytes)),
    };
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Avro schemas are often saved as `.json`, too.
fn format_of(path: &Path, text: &str) -> Option<Format> {
    match &*path.extension()?.to_str()?.to_ascii_lowercase() {
        "avsc" | "avro" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        "json" => {
            let value: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
            let is_avro = value.is_array()
                || ["record", "enum", "fixed"].iter().any(|kind| value["type"] == *kind);
            Some(if is_avro { Format::Avro } else { Format::Json })
        }
        _ => None,
    }
}
