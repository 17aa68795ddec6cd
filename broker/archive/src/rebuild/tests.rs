use synod_log::AbortedTransaction;

use super::*;
use crate::format::encode_data;
use crate::testing::{Memory, done, leaf, records, topic};

/// Rebuilds the offsets 2..8 of a partition at version 5, whose offsets before 4 were restored.
/// Each object is `LABEL VERSION START END`, followed by its peculiarities.
fn rebuilt(stored: &[&str]) -> String {
    let (_, objects) = Memory::new();
    let last = Upload { topic: topic(1), round: SKIPPED_ROUNDS, version: 5, uploader: None };
    let mut uploaders = Uploaders::default();
    uploaders.add(2, 1);
    uploaders.add(4, 2);
    for text in stored {
        let number = |index| text.split(' ').nth(index).unwrap().parse().unwrap();
        let has = |word| text.contains(word);
        let topic = if has("copy") { topic(2) } else { last.topic };
        let round = if has("foreign") && !has("drill") { 1 } else { last.round };
        let uploader = if has("clone") { Some(9) } else { uploaders.of(number(1)) };
        let uploader = if has("first-process") { Some(1) } else { uploader };
        let upload = Upload { topic, round, version: number(1), uploader };
        let prefix = upload.prefix(if has("foreign") { "old" } else { "own" }, Some(last.topic), 0);
        let aborted =
            has("aborted").then_some(AbortedTransaction { producer_id: 1, first_offset: 0 });
        let batches = records(number(2)..number(3), if has("diverged") { "x" } else { "y" });
        let mut bytes = encode_data(aborted.as_slice(), batches).concat();
        *bytes.last_mut().unwrap() ^= u8::from(has("flipped"));
        done(objects.put_as(prefix + &text[..1], vec![bytes.into()]));
    }
    let origin = last.topic.partition(0);
    let sources = Sources {
        cluster: "own".into(),
        origin,
        last,
        uploaders,
        first_round: last.round,
        inherited_end: 4,
    };
    let extents = done(objects.rebuild(&Extent { level: 1, ..leaf(2..8) }, &sources));
    let shown = extents.iter().map(|extent| {
        if !is_lost(extent) {
            done(objects.read_data(extent));
        }
        let label = extent.object.name.rsplit('.').next().unwrap();
        format!("{label} {}..{}", extent.start, extent.end)
    });
    Vec::from_iter(shown).join(", ")
}

#[test]
fn each_offset_gets_the_latest_object_of_its_own_log_or_stays_unreadable() {
    for (case, stored, expected) in [
        ("consecutive", &["a 1 0 5", "b 2 5 9"][..], "a 2..5, b 5..8"),
        ("a failed upload", &["a 1 0 5", "b 2 0 8"], "b 2..8"),
        ("uploaded again with outcomes", &["a 1 0 8", "b 2 4 8"], "a 2..4, b 4..8"),
        ("the same within one version", &["a 1 0 8 aborted", "b 1 0 8"], "a 2..8"),
        ("the same in the other order", &["a 1 0 8", "b 1 0 8 aborted"], "b 2..8"),
        ("a missing object", &["a 1 0 3", "b 3 6 8"], "a 2..3, lost 3..6, b 6..8"),
        ("a corrupt object", &["a 1 0 5", "b 2 5 8 flipped"], "a 2..5, lost 5..8"),
        ("nothing", &[], "lost 2..8"),
        ("newer than the metadata", &["a 5 0 6", "b 6 6 8"], "a 2..6, lost 6..8"),
        ("the old cluster went on", &["a 9 0 8 foreign", "b 1 4 6"], "a 2..4, b 4..6, lost 6..8"),
        ("a restored copy went on", &["a 1 0 8", "b 2 4 8 copy diverged"], "a 2..8"),
        ("a drill went on", &["a 1 0 8 foreign drill diverged"], "lost 2..8"),
        ("a clone's object", &["a 2 0 8", "b 3 4 8 clone diverged"], "a 2..8"),
        ("only a clone's object", &["a 2 0 4", "b 3 4 8 clone diverged"], "a 2..4, lost 4..8"),
        ("after a snapshot", &["a 3 0 4", "b 4 4 8 first-process diverged"], "a 2..4, lost 4..8"),
        ("two histories", &["a 1 0 8", "b 2 6 8 diverged"], "a 2..6, lost 6..8"),
    ] {
        assert_eq!(rebuilt(stored), expected, "{case}");
    }
}
