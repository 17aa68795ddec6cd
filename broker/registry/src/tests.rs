//! The registry's decisions, on a store without a cluster.

use std::collections::BTreeMap;

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_cluster::state_log::{EncodedRecord, StateMachine};
use synod_replica::memory::Budgets;
use synod_schemas::api::{Compatibility, Config, Imported, Mode, Reference};
use synod_schemas::{Format, SchemaKey};

use crate::content::{Content, Extras};
use crate::edit::{Circumstances, Copied, Copy, Draft, Edit, Outcome, Place};
use crate::errors::*;
use crate::ids::History;
use crate::record::{Record, Slot};
use crate::store::{Store, Version};

#[derive(Clone, Default)]
struct Registry {
    store: Store,
    log: Vec<EncodedRecord>,
    circumstances: Circumstances,
}

impl Registry {
    fn edit(&mut self, edit: Edit) -> Result<Outcome, u32> {
        let (records, outcome) = edit.decide(&self.store, &self.circumstances);
        for record in records.iter().map(Record::encode) {
            self.store.apply(self.log.len() as u64, &Record::decode(&record).unwrap()).unwrap();
            self.log.push(record);
        }
        outcome.map_err(|fault| fault.error_code)
    }

    /// Returns the id and the version.
    fn register(&mut self, subject: &str, content: Content) -> Result<(u32, u32), u32> {
        self.version_of(Edit::Register { draft: draft(subject, content), id: None, number: None })
    }

    fn version_of(&mut self, edit: Edit) -> Result<(u32, u32), u32> {
        match self.edit(edit)? {
            Outcome::Version { version, entry, .. } => Ok((entry.id, version.number)),
            other => panic!("{other:?}"),
        }
    }

    fn delete(
        &mut self,
        subject: &str,
        number: Option<u32>,
        is_permanent: bool,
    ) -> Result<(), u32> {
        self.edit(Edit::Delete { subject: subject.into(), number, is_permanent }).map(drop)
    }

    fn configure(&mut self, subject: &str, level: Compatibility) {
        let config = Some(Config { compatibility_level: Some(level), ..Config::default() });
        self.edit(Edit::Configure { subject: subject.into(), config }).unwrap();
    }

    fn copy(
        &mut self,
        owner: u32,
        subject: &str,
        (id, number): (u32, u32),
        content: Content,
    ) -> Imported {
        let version = Version {
            subject: subject.into(),
            number,
            slot: Slot { id, is_deleted: false, owner: 0 },
        };
        let versions = vec![Copied { version, guid: None, content }];
        match self.edit(Edit::Copy(Copy { owner, versions, ..Copy::default() })) {
            Ok(Outcome::Copied(imported)) => imported,
            other => panic!("{other:?}"),
        }
    }

    /// The same registry after a compaction and a replay.
    fn compacted(&self) -> Registry {
        let last =
            BTreeMap::from_iter(self.log.iter().enumerate().map(|(at, record)| (&record.key, at)));
        let mut store = Store::default();
        for (at, record) in self.log.iter().enumerate() {
            if last[&record.key] == at && record.value.is_some() {
                store.apply(at as u64, &Record::decode(record).unwrap()).unwrap();
            }
        }
        Registry { store, ..self.clone() }
    }
}

fn draft(subject: &str, content: Content) -> Draft {
    Draft { subject: subject.into(), content, normalizes: false, unregistered: Vec::new() }
}

fn avro(text: &str) -> Content {
    Content::new(Format::Avro, text, Extras::default())
}

/// A record with these fields. One whose name ends with `?` has a default.
fn record(fields: &str) -> Content {
    let field = |name: &str| match name.strip_suffix('?') {
        Some(name) => format!(r#"{{"name":"{name}","type":"int","default":0}}"#),
        None => format!(r#"{{"name":"{name}","type":"int"}}"#),
    };
    let fields = Vec::from_iter(fields.split_whitespace().map(field)).join(",");
    avro(&format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#))
}

fn referring_to(subject: &str, version: i32) -> Content {
    let references = vec![Reference { name: "R".into(), subject: subject.into(), version }];
    Content::new(Format::Avro, r#"["null","R"]"#, Extras { references, ..Extras::default() })
}

#[test]
fn equal_content_has_one_id_in_all_subjects_and_adds_no_version() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", avro(r#""int""#)), Ok((1, 1)));
    assert_eq!(registry.register("a", avro(r#""long""#)), Ok((2, 2)));
    assert_eq!(registry.register("a", avro(r#"{ "type": "int" }"#)), Ok((1, 1)));
    assert_eq!(registry.register("b", avro(r#"{"type":"long"}"#)), Ok((2, 1)));
    // `echo -n '"int"' | md5sum`
    assert_eq!(
        registry.store.entry(1).unwrap().guid.to_string(),
        "ef524ea1-b91e-7317-3d93-8ade36c1db32"
    );
}

#[test]
fn each_level_compares_in_its_direction_with_the_latest_or_all_versions() {
    use Compatibility::*;
    // After the versions "a b" and "a b? c?": which of the four candidates are accepted.
    let candidates = ["a b? c? d", "b? c?", "a b? c", "a c?"];
    for (level, expected) in [
        (None, [true, true, true, true]),
        (Backward, [false, true, true, true]),
        (BackwardTransitive, [false, true, false, true]),
        (Forward, [true, false, true, true]),
        (ForwardTransitive, [true, false, true, false]),
        (Full, [false, false, true, true]),
        (FullTransitive, [false, false, false, false]),
    ] {
        let mut registry = Registry::default();
        registry.register("s", record("a b")).unwrap();
        registry.register("s", record("a b? c?")).unwrap();
        registry.configure("", Full);
        registry.configure("s", level);
        let outcomes =
            candidates.map(|fields| registry.clone().register("s", record(fields)).map(drop));
        assert_eq!(
            outcomes,
            expected.map(|passes| if passes { Ok(()) } else { Err(INCOMPATIBLE) }),
            "{level}"
        );
    }
}

#[test]
fn deletion_takes_two_steps_and_waits_for_the_referrers() {
    let mut registry = Registry::default();
    registry.register("r", record("a")).unwrap();
    assert_eq!(registry.register("u", referring_to("r", 2)), Err(INVALID_SCHEMA));
    registry.register("u", referring_to("r", -1)).unwrap();
    assert_eq!(registry.delete("r", Some(1), false), Err(REFERENCED));
    assert_eq!(registry.delete("u", None, true), Err(SUBJECT_NOT_DELETED));
    registry.delete("u", None, false).unwrap();
    assert_eq!(registry.delete("u", Some(1), false), Err(VERSION_DELETED));
    registry.delete("r", None, false).unwrap();
    assert_eq!(registry.store.named_by(SchemaKey::Id(1)).len(), 1, "a soft-deleted id resolves");
    assert_eq!(registry.delete("r", None, true), Err(REFERENCED));
    registry.delete("u", None, true).unwrap();
    registry.delete("r", Some(1), true).unwrap();
    assert_eq!(registry.delete("r", None, false), Err(NO_SUBJECT));
    assert!(registry.store.named_by(SchemaKey::Id(1)).is_empty());
}

#[test]
fn permanently_deleted_id_is_not_used_again_after_a_compaction() {
    let mut registry = Registry::default();
    registry.register("s", record("a")).unwrap();
    registry.delete("s", None, false).unwrap();
    registry.delete("s", None, true).unwrap();
    let mut replayed = registry.compacted();
    assert_eq!(replayed.store.size(), registry.store.size());
    assert_eq!(replayed.register("s", record("b")), Ok((2, 1)));
    assert!(replayed.copy(0, "t", (1, 1), record("c")).conflicts[0].contains("another schema"));
    assert_eq!(replayed.copy(0, "t", (1, 1), record("a")).changed, 1);
}

#[test]
fn ids_skip_once_after_each_loss_and_differently_for_two_restores() {
    let mut backup = Registry::default();
    backup.register("s", record("a")).unwrap();
    let next_ids = |wall_ms| {
        let mut restored = backup.compacted();
        restored.circumstances = Circumstances {
            history: History::after_losing(2),
            wall_ms,
            ..Circumstances::default()
        };
        ["b", "c"].map(|name| restored.register(name, record(name)).unwrap().0)
    };
    let [first, second] = next_ids(5000);
    assert!(first > 1_000_000 && second == first + 1);
    assert_eq!(next_ids(6000)[0], first + 1000);
    let mut never_used = Registry::default();
    never_used.circumstances.history = History::after_losing(2);
    assert!(never_used.register("s", record("b")).unwrap().0 > 1_000_000);
}

#[test]
fn imported_text_stays_as_it_is_and_is_found_in_another_spelling() {
    let mut registry = Registry::default();
    let foreign = avro(r#"{"fields": [], "name": "R", "type": "record"}"#);
    assert_eq!(registry.copy(0, "s", (40, 3), foreign.clone()).changed, 1);
    assert_eq!(registry.copy(0, "s", (40, 3), foreign.clone()), Imported::default());
    assert_eq!(registry.register("s", record("")), Ok((40, 3)));
    assert_eq!(**registry.store.content(40).unwrap(), foreign);
    let (id, number) = registry.register("s", record("a?")).unwrap();
    assert!(id > 1_000_000 && number == 4, "the source may go on from 41");
    registry.copy(0, "big", (i32::MAX as u32, 1), record("z"));
    assert!(registry.register("t", record("b")).is_ok());
}

#[test]
fn mirror_replaces_only_its_own_versions_but_always_brings_the_id() {
    let mut registry = Registry::default();
    registry.register("own", record("a")).unwrap();
    assert_eq!(registry.copy(7, "own", (50, 1), record("b")).conflicts.len(), 1);
    assert!(
        registry.store.content(50).is_some()
            && registry.store.version("own", 1).unwrap().slot.id == 1
    );
    registry.copy(7, "copied", (51, 1), record("c"));
    assert_eq!(registry.copy(8, "copied", (52, 1), record("d")).conflicts.len(), 1);
    assert_eq!(registry.copy(7, "copied", (52, 1), record("d")).changed, 1);
    let removed = vec![("own".into(), 1), ("copied".into(), 1)];
    registry.edit(Edit::Copy(Copy { owner: 7, removed, ..Copy::default() })).unwrap();
    let is_deleted = ["own", "copied"]
        .map(|subject| registry.store.version(subject, 1).unwrap().slot.is_deleted);
    assert_eq!(is_deleted, [false, true]);
    assert!(registry.store.content(51).is_some(), "its records still decode");
}

#[test]
fn modes_allow_only_their_own_changes() {
    let mut registry = Registry::default();
    registry.register("s", record("a")).unwrap();
    let set =
        |mode, is_forced| Edit::SetMode { subject: String::new(), mode: Some(mode), is_forced };
    assert_eq!(registry.edit(set(Mode::Import, false)).err(), Some(NOT_PERMITTED));
    for mode in [Mode::Import, Mode::ReadOnly] {
        registry.edit(set(mode, true)).unwrap();
        assert_eq!(registry.register("s", record("a")), Ok((1, 1)), "running producers go on");
        assert_eq!(registry.register("t", record("b")), Err(NOT_PERMITTED));
    }
    assert_eq!(registry.delete("s", None, false), Err(NOT_PERMITTED));
    assert_eq!(registry.copy(0, "t", (9, 1), record("b")).conflicts.len(), 1);
    assert_eq!(registry.copy(7, "t", (9, 1), record("b")).changed, 1);
}

#[test]
fn new_version_inherits_the_rules_and_is_found_without_them() {
    let mut registry = Registry::default();
    let rule_set = Some(r#"{"domainRules":[]}"#.to_owned());
    let with_rules = Content::new(
        Format::Avro,
        record("a").text,
        Extras { rule_set: rule_set.clone(), ..Extras::default() },
    );
    assert_eq!(registry.register("s", with_rules), Ok((1, 1)));
    assert_eq!(registry.register("s", record("a")), Ok((1, 1)));
    assert_eq!(registry.register("s", record("a b?")), Ok((2, 2)));
    assert_eq!(registry.store.content(2).unwrap().extras().rule_set, rule_set);
}

#[test]
fn full_registry_rejects_new_schemas_but_finds_and_deletes_old_ones() {
    let mut registry = Registry::default();
    registry.register("s", record("a")).unwrap();
    let memory = MemoryConfig { schemas: ByteSize(100), ..MemoryConfig::default() };
    registry.circumstances.budget = Some(Budgets::new(&memory).schemas);
    assert_eq!(registry.register("s", record("a b?")), Err(TOO_LARGE));
    assert_eq!(registry.register("s", record("a")), Ok((1, 1)));
    assert_eq!(registry.delete("s", None, false), Ok(()));
}

#[test]
fn schema_in_another_layout_adds_no_version() {
    let with = |properties| format!(r#"{{"type":"long","connect.parameters":{{{properties}}}}}"#);
    let event = |body| format!(r#"syntax = "proto3"; message Event {{ {body} }}"#);
    for (format, texts) in [
        (Format::Avro, [r#""a":"1","b":"2""#, r#""b":"2","a":"1""#].map(with)),
        (
            Format::Protobuf,
            ["oneof o { int32 a = 1; } int32 b = 2;", "int32 b = 2; oneof o { int32 a = 1; }"]
                .map(event),
        ),
    ] {
        let mut registry = Registry::default();
        let contents = texts.map(|text| Content::new(format, text, Extras::default()));
        assert_eq!(contents.clone().map(|it| registry.register("s", it)), [Ok((1, 1)); 2]);
        // Both may have a version already, and then each keeps its id.
        registry.copy(0, "s", (2, 2), contents[1].clone());
        assert_eq!(contents.map(|it| registry.register("s", it)), [Ok((1, 1)), Ok((2, 2))]);
    }
}

#[test]
fn schema_whose_reference_was_replaced_is_not_taken_for_its_predecessor() {
    let inlined = |fields| avro(&format!(r#"["null",{}]"#, record(fields).text));
    let mut registry = Registry::default();
    for (fields, other, id) in [("a", "b", 2), ("b", "a", 4)] {
        registry.register("r", record(fields)).unwrap();
        assert_eq!(registry.register("u", referring_to("r", 1)), Ok((id, 1)));
        assert_eq!(registry.register("u", inlined(fields)), Ok((id, 1)));
        assert_eq!(registry.register("u", inlined(other)), Err(INCOMPATIBLE));
        for (subject, is_permanent) in [("u", false), ("u", true), ("r", false), ("r", true)] {
            registry.delete(subject, None, is_permanent).unwrap();
        }
    }
}

#[test]
fn registration_with_a_version_takes_only_the_next_one_and_can_be_repeated() {
    let mut registry = Registry::default();
    let mut at = |fields, place, is_forced| {
        registry.version_of(Edit::RegisterAt {
            draft: draft("s", record(fields)),
            place,
            is_forced,
        })
    };
    assert_eq!(at("a", Place::Number(2), false), Err(INVALID_SCHEMA));
    assert_eq!([1, 1].map(|number| at("a", Place::Number(number), false)), [Ok((1, 1)); 2]);
    assert_eq!(at("a b?", Place::Number(1), false), Err(INVALID_SCHEMA));
    assert_eq!(at("a b?", Place::Number(2), false), Ok((2, 2)));
    assert_eq!(["a", "a"].map(|fields| at(fields, Place::Latest, false)), [Ok((1, 3)); 2]);
    assert_eq!([false, true].map(|it| at("c", Place::Any, it)), [Err(INCOMPATIBLE), Ok((3, 4))]);
}

#[test]
fn level_outlasts_a_soft_deletion_and_goes_with_the_last_version() {
    let mut registry = Registry::default();
    registry.register("s", record("a")).unwrap();
    registry.configure("s", Compatibility::Full);
    for (number, is_permanent, level) in
        [(None, false, Some(Compatibility::Full)), (Some(1), true, None)]
    {
        registry.delete("s", number, is_permanent).unwrap();
        assert_eq!(registry.store.settings("s").config.compatibility_level, level);
    }
}

#[test]
fn import_revives_a_deleted_version_unless_the_whole_registry_overrides_the_mode() {
    let mut registry = Registry::default();
    registry.register("s", record("a")).unwrap();
    registry.delete("s", None, false).unwrap();
    let set =
        |subject: &str, mode| Edit::SetMode { subject: subject.into(), mode, is_forced: false };
    let import = Edit::Register { draft: draft("s", record("a")), id: Some(1), number: Some(1) };
    registry.edit(set("s", Some(Mode::Import))).unwrap();
    registry.edit(set("", Some(Mode::ReadOnlyOverride))).unwrap();
    assert_eq!(registry.version_of(import.clone()), Err(NOT_PERMITTED));
    registry.edit(set("", None)).unwrap();
    assert_eq!(registry.version_of(import), Ok((1, 1)));
    assert!(!registry.store.version("s", 1).unwrap().slot.is_deleted);
}

#[test]
fn one_name_must_not_stand_for_two_json_schemas() {
    let json = |text: &str, references: &[(&str, &str)]| {
        let reference = |(name, subject): &(&str, &str)| Reference {
            name: (*name).into(),
            subject: (*subject).into(),
            version: 1,
        };
        let references = references.iter().map(reference).collect();
        Content::new(Format::Json, text, Extras { references, ..Extras::default() })
    };
    let mut registry = Registry::default();
    for (owner, text) in [("user", "true"), ("item", "false")] {
        let id = format!("{owner}-id");
        registry.register(&id, json(text, &[])).unwrap();
        registry.register(owner, json(r#"{"$ref":"id"}"#, &[("id", &id)])).unwrap();
    }
    let order = json(r#"{"allOf":[{"$ref":"u"},{"$ref":"i"}]}"#, &[("u", "user"), ("i", "item")]);
    assert_eq!(registry.register("order", order), Err(INVALID_SCHEMA));
}

/// Data directories have these bytes.
#[test]
fn records_keep_their_format() {
    let mut registry = Registry::default();
    registry.register("s", avro(r#""int""#)).unwrap();
    registry.configure("s", Compatibility::Full);
    let bytes = |bytes: &Option<bytes::Bytes>| bytes.as_ref().unwrap().to_vec();
    let log = Vec::from_iter(
        registry.log.iter().map(|record| (bytes(&record.key), bytes(&record.value))),
    );
    let guid = registry.store.entry(1).unwrap().guid.0;
    let expected = [
        (b"n".to_vec(), vec![2, 1, 0, 0]),
        (b"i\0\0\0\x01".to_vec(), [&[1][..], &guid, b"\x01\0\x05\"int\"\0"].concat()),
        (b"v\0\0\0\x01s".to_vec(), vec![1, 0, 0]),
        (b"ss".to_vec(), vec![1, 5, 0, 0, 0, 0]),
    ];
    assert_eq!(log, expected);
}
