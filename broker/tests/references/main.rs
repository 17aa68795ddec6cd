//! The reference tables of the manual are generated from the code. These tests fail when a table
//! is stale, and rewrite it when `TEST_UPDATE_GOLDEN` is set.

#[path = "../support/mod.rs"]
mod support;

mod api_versions;
mod commands;
mod markdown;
mod metrics;
mod settings;

use std::path::Path;
use std::{env, fs};

const REWRITE: &str = "TEST_UPDATE_GOLDEN";

const END: &str = "<!-- end of generated -->";

#[test]
fn the_configuration_reference_is_current() {
    let sections = [
        ("broker-settings", settings::broker()),
        ("dynamic-settings", settings::dynamic()),
        ("group-configs", settings::group()),
        ("group-broker-settings", settings::group_broker()),
        ("topic-settings", settings::topic()),
    ];
    check("configuration.md", &sections);
}

#[test]
fn the_table_of_kafka_keys_is_current() {
    check("migrating-from-kafka.md", &[("kafka-keys", settings::kafka_keys())]);
}

#[test]
fn the_cli_reference_is_current() {
    let sections =
        [("commands-without-json", commands::without_json()), ("commands", commands::all())];
    check("cli.md", &sections);
}

#[test]
fn the_table_of_metrics_is_current() {
    check("monitoring.md", &[("metrics", metrics::all())]);
}

#[test]
fn the_table_of_api_versions_is_current() {
    check("compatibility.md", &[("api-versions", api_versions::all())]);
}

/// Compares each section, given by its name and text, with the part of the page between
/// `<!-- generated: NAME -->` and [`END`].
fn check(page: &str, sections: &[(&str, String)]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
    let old = fs::read_to_string(&path).unwrap_or_else(|error| panic!("docs/{page}: {error}"));
    let mut new = old.clone();
    for (name, text) in sections {
        let marker = format!("<!-- generated: {name} -->\n");
        let (before, rest) =
            new.split_once(&marker).unwrap_or_else(|| panic!("docs/{page} lacks {marker}"));
        let (_, after) = rest.split_once(END).unwrap_or_else(|| panic!("docs/{page} lacks {END}"));
        new = format!("{before}{marker}\n{}\n\n{END}{after}", text.trim());
    }
    if new != old && env::var_os(REWRITE).is_some() {
        return fs::write(&path, new).expect("the page can be written");
    }
    for (index, (old, new)) in old.split('\n').zip(new.split('\n')).enumerate() {
        assert!(
            old == new,
            "docs/{page}:{} is stale\n  page: {old}\n  code: {new}\n\
             Rewrite it with: {REWRITE}=1 cargo test --workspace --test references",
            index + 1
        );
    }
}
