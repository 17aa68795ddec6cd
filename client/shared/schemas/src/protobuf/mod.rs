//! Protobuf. `protox-parse` reads `.proto` text, and `prost-reflect` resolves its names.

mod built_in;
mod check;
mod compare;
mod json;
mod lenient;
mod packed;
mod print;
mod shape;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::{
    DecodeContext, decode_key, decode_varint, skip_field, string,
};
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage,
};

use self::lenient::{Adapter, Undefined};
use crate::limits::quoted;
use crate::{ParseError, Source};

/// The file name of the schema itself, which no import can name.
const ROOT: &str = "(schema).proto";

/// Field numbers of `FileDescriptorProto`. Appending a field replaces or extends its value.
const NAME: u32 = 1;
const DEPENDENCY: u32 = 3;
const SOURCE_CODE_INFO: u32 = 9;
const SYNTAX: u32 = 12;

#[derive(Debug)]
pub(crate) struct Schema {
    file: FileDescriptor,
    /// How many of the file's imports are its own. The others come from public imports.
    import_count: usize,
    /// As the text has it. The library may have been given proto2 instead.
    syntax: String,
    undefined: Undefined,
    has_any: bool,
    has_maps: bool,
    /// The numbers of the required fields of each message that has any.
    required: BTreeMap<String, Vec<u32>>,
}

/// One file before its names are resolved.
struct File {
    proto: FileDescriptorProto,
    /// The same with the values of its custom options.
    whole: DynamicMessage,
}

struct Compiler<'a> {
    pool: DescriptorPool,
    references: &'a [Source],
    /// The files that wait for their imports.
    importing: Vec<String>,
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Result<Schema, ParseError> {
        // The library trusts the indexes in a descriptor.
        let compiled = catch_unwind(|| Schema::compile(text, references));
        compiled.unwrap_or_else(|_| Err("the file descriptor is malformed".to_owned().into()))
    }

    fn compile(text: &str, references: &[Source]) -> Result<Schema, ParseError> {
        let mut compiler =
            Compiler { pool: DescriptorPool::new(), references, importing: Vec::new() };
        let root = File::read(ROOT, text)?;
        let import_count = root.proto.dependency.len();
        let syntax =
            Some(root.proto.syntax()).filter(|it| !it.is_empty()).unwrap_or("proto2").into();
        let undefined = compiler.add(root)?;
        let has_any = compiler.pool.get_message_by_name(packed::ANY).is_some();
        if has_any {
            // A file of the user's may define the same names.
            built_in::PACKED.iter().for_each(|name| drop(compiler.import(name)));
        }
        shape::check_groups(&compiler.pool)?;
        shape::check_maps(&compiler.pool)?;
        let mut required = BTreeMap::<String, Vec<u32>>::new();
        for message in compiler.pool.all_messages() {
            for field in message.fields().filter(|field| field.is_required()) {
                required.entry(message.full_name().into()).or_default().push(field.number());
            }
        }
        let file = compiler.pool.get_file_by_name(ROOT).ok_or("the schema is empty".to_owned())?;
        let has_maps = compiler.pool.all_messages().any(|message| message.is_map_entry());
        Ok(Schema { file, import_count, syntax, undefined, has_any, has_maps, required })
    }

    pub(crate) fn check_registrable(&self) -> Result<(), String> {
        match &*self.syntax {
            "proto2" | "proto3" => Ok(()),
            _ => Err(NO_EDITIONS.into()),
        }
    }

    pub(crate) fn serialized(&self) -> String {
        let mut encoded = without_positions(&self.file.encode_to_vec());
        if self.syntax == "proto3" && self.file.file_descriptor_proto().syntax() != "proto3" {
            string::encode(SYNTAX, &self.syntax, &mut encoded);
        }
        BASE64_STANDARD.encode(encoded)
    }

    pub(crate) fn message_name(&self, mut data: &[u8]) -> Option<String> {
        Some(self.take_message_type(&mut data).ok()?.full_name().into())
    }

    /// Takes the indexes that lead to a nested message type. None at all stand for the first type.
    fn take_message_type(&self, data: &mut &[u8]) -> Result<MessageDescriptor, &'static str> {
        const UNKNOWN: &str = "the record names a message type that the schema lacks";
        let take_index = |data: &mut &[u8]| match decode_varint(data) {
            Ok(zigzag) if zigzag.is_multiple_of(2) => usize::try_from(zigzag / 2).or(Err(UNKNOWN)),
            _ => Err("the record does not begin with message indexes"),
        };
        let count = take_index(data)?;
        let first = if count == 0 { 0 } else { take_index(data)? };
        let mut found = self.file.messages().nth(first).ok_or(UNKNOWN)?;
        for _ in 1..count {
            let child = found.child_messages().nth(take_index(data)?);
            found = child.ok_or(UNKNOWN)?;
        }
        Ok(found)
    }
}

/// Removes the positions in the text, which take more bytes than the rest of a descriptor.
fn without_positions(mut encoded: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    loop {
        let start = encoded;
        let Ok((number, wire_type)) = decode_key(&mut encoded) else { return kept };
        let skipped = skip_field(wire_type, number, &mut encoded, DecodeContext::default());
        if skipped.is_ok() && number != SOURCE_CODE_INFO {
            kept.extend(&start[..start.len() - encoded.len()]);
        }
    }
}

const NO_EDITIONS: &str = "Protobuf editions are not supported; use syntax = \"proto3\"";

impl File {
    /// Java sends text, and Python a descriptor in base64.
    fn read(name: &str, text: &str) -> Result<File, String> {
        let text = text.trim_start_matches('\u{feff}');
        let Some(mut encoded) =
            BASE64_STANDARD.decode(text.trim()).ok().filter(|bytes| !bytes.is_empty())
        else {
            let is_edition = |line: &str| line.trim_start().starts_with("edition");
            let mut proto = protox_parse::parse(name, text).map_err(|error| {
                match text.lines().any(is_edition) {
                    true => NO_EDITIONS.into(),
                    false => format!("{error:?}").replace(&format!("{ROOT}:"), "line "),
                }
            })?;
            proto.source_code_info.take_if(|_| text.len() > shape::POSITIONED_SIZE);
            shape::check(&proto)?;
            return File::new(&proto.encode_to_vec(), proto);
        };
        string::encode(NAME, &name.into(), &mut encoded);
        let proto = FileDescriptorProto::decode(&*encoded);
        let proto =
            proto.or(Err("the schema is neither .proto text nor a file descriptor in base64"))?;
        shape::check(&proto)?;
        File::new(&without_positions(&encoded), proto)
    }

    fn new(encoded: &[u8], proto: FileDescriptorProto) -> Result<File, String> {
        let whole = DynamicMessage::decode(proto.descriptor(), encoded);
        Ok(File { whole: whole.map_err(|error| error.to_string())?, proto })
    }

    fn add_to(
        mut self,
        pool: &mut DescriptorPool,
        more_imports: BTreeSet<String>,
    ) -> Result<Undefined, String> {
        let direct = self.proto.dependency.iter().chain(&more_imports);
        let mut imports = Vec::from_iter(direct.filter_map(|name| pool.get_file_by_name(name)));
        imports.extend(Vec::from_iter(imports.iter().flat_map(|it| it.public_dependencies())));
        let adapter = Adapter::run(&mut self.whole, &self.proto, &imports);
        let mut encoded = self.whole.encode_to_vec();
        // The fields of an edition have presence, as those of proto2 do.
        if adapter.has_similar_names || !["", "proto2", "proto3"].contains(&self.proto.syntax()) {
            string::encode(SYNTAX, &"proto2".into(), &mut encoded);
        }
        more_imports.iter().for_each(|name| string::encode(DEPENDENCY, name, &mut encoded));
        let added = pool.decode_file_descriptor_proto(&*encoded).map(|()| adapter.undefined);
        added.map_err(|error| {
            let file = Some(self.proto.name()).filter(|name| *name != ROOT);
            let file = file.map(|name| format!("{name}: ")).unwrap_or_default();
            let line = error.line().map(|line| format!("line {}: ", line + 1)).unwrap_or_default();
            format!("{file}{line}{error}")
        })
    }
}

impl Compiler<'_> {
    fn import(&mut self, name: &str) -> Result<(), ParseError> {
        if self.importing.iter().any(|waiting| waiting == name) {
            return Err(format!("the import {} is cyclic", quoted(name)).into());
        }
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if let Some(known) = DescriptorPool::global().get_file_by_name(name) {
            let proto = known.file_descriptor_proto().clone();
            return self.add(File::new(&proto.encode_to_vec(), proto)?).map(drop);
        }
        let referenced = self.references.iter().find(|source| source.name == name);
        let text = referenced.map(|source| source.text.clone()).or_else(|| built_in::text(name));
        let text = text.ok_or_else(|| ParseError {
            message: format!("the import {} is unknown; add a reference to it", quoted(name)),
            missing: Some(name.into()),
        })?;
        self.add(File::read(name, &text)?).map(drop)
    }

    fn add(&mut self, file: File) -> Result<Undefined, ParseError> {
        self.importing.push(file.proto.name().into());
        file.proto.dependency.iter().try_for_each(|name| self.import(name))?;
        self.importing.pop();
        let distant = self.distant_imports(&file.proto.dependency);
        Ok(file.add_to(&mut self.pool, distant)?)
    }

    /// The files that only a chain of public imports makes visible. The library follows no chain.
    fn distant_imports(&self, own: &[String]) -> BTreeSet<String> {
        let public = |file: &FileDescriptor| file.public_dependencies().collect::<Vec<_>>();
        let direct = own.iter().filter_map(|name| self.pool.get_file_by_name(name));
        let mut pending: Vec<_> =
            direct.flat_map(|file| public(&file)).flat_map(|file| public(&file)).collect();
        let mut distant = BTreeSet::new();
        while let Some(file) = pending.pop() {
            if distant.insert(file.name().to_owned()) {
                pending.extend(public(&file));
            }
        }
        distant.retain(|name| !own.contains(name));
        distant
    }
}
