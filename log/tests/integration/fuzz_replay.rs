//! Runs the fuzz targets' checks on their corpus and on deterministic mutations of it.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

#[path = "../../fuzz/checks.rs"]
mod checks;

use std::path::Path;

use synod_log::random::Random;

/// Applies random truncations, insertions, copies, overwrites and bit flips.
fn change(content: &mut Vec<u8>, random: &mut Random) {
    for _ in 0..1 + random.index(4) {
        if content.is_empty() {
            return;
        }
        let from = random.index(content.len());
        let to = from + random.index((content.len() - from).min(700));
        match random.index(5) {
            0 => content.truncate(to.max(1)),
            1 => content[from..to].fill(random.index(256) as u8),
            2 => content[from] ^= 1 << random.index(8),
            3 => {
                let part = content[from..to].to_vec();
                let at = random.index(content.len());
                content.splice(at..at, part);
            }
            _ => {
                let at = random.index(content.len() - (to - from) + 1);
                content.copy_within(from..to, at);
            }
        }
    }
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
    let mut paths: Vec<_> =
        std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "the corpus of {target} is gone");
    paths.into_iter().map(|path| std::fs::read(path).unwrap()).collect()
}

#[test]
fn mutated_journals_open_or_are_rejected() {
    let (mut opened, mut refused) = (0, 0);
    for (number, content) in corpus("journal").into_iter().enumerate() {
        checks::journal(&content);
        for seed in 0..3000 {
            let mut changed = content.clone();
            change(&mut changed, &mut Random::new(seed << 8 | number as u64));
            match checks::journal(&changed) {
                true => opened += 1,
                false => refused += 1,
            }
        }
    }
    assert!(opened > 100 && refused > 100, "too few: {opened} opened, {refused} rejected");
}

#[test]
fn mutated_wal_files_are_replayed_or_rejected() {
    let (mut replayed, mut refused) = (0, 0);
    for (number, content) in corpus("wal").into_iter().enumerate() {
        assert!(checks::wal(&content), "the corpus is intact");
        for seed in 0..3000 {
            let mut changed = content.clone();
            change(&mut changed, &mut Random::new(seed << 8 | number as u64));
            match checks::wal(&changed) {
                true => replayed += 1,
                false => refused += 1,
            }
        }
    }
    assert!(replayed > 100 && refused > 100, "too few: {replayed} replayed, {refused} rejected");
}

#[test]
fn mutated_batches_are_parsed_or_rejected() {
    for (number, content) in corpus("batch").into_iter().enumerate() {
        checks::batch(&content);
        for seed in 0..20_000 {
            let mut changed = content.clone();
            change(&mut changed, &mut Random::new(seed << 8 | number as u64));
            checks::batch(&changed);
        }
    }
}
