//! The partitions of a queue, and its settings under the names that the user wrote.

use super::{Site, start};

fn partition_count(site: &Site) -> usize {
    site.describe("mail")["partitions"].as_array().expect("a list").len()
}

#[test]
fn partitions_are_added_by_alter_and_by_apply_and_never_ignored_silently() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    site.cli.run("queue alter mail --partitions 2");
    assert_eq!(partition_count(&site), 2);
    site.cli.fails("queue alter mail --partitions 1 --max-rate 5", "would not be an increase");
    assert!(!site.cli.run("queue describe mail").contains("max-rate"));

    let file = "[queue.mail]\npartitions = 4";
    assert!(site.apply(file).contains("~ partitions of topic mail 2 -> 4"));
    assert!(site.apply(file).contains("changes: 0"));
    let (_, out, errors) = site.cli.attempt("apply - --yes", "[queue.mail]\npartitions = 3");
    assert!((out + &errors).contains("topic mail keeps its 4"));
    assert!(site.cli.attempt("queue create mail --partitions 9", "").2.contains("keeps its 4"));
    assert_eq!(partition_count(&site), 4);
}

#[test]
fn describe_and_the_export_repeat_the_settings_of_the_file() {
    let (_broker, site) = start();
    let settings = ["lock-duration = \"90s\"", "max-deliveries = 3", "max-rate = 10"];
    site.apply(&format!("[queue.mail]\n{}", settings.join("\n")));
    assert!(site.cli.run("queue describe mail").contains("--lock-duration 90s\n"));
    let exported = site.cli.run("apply --export");
    assert!(settings.iter().all(|line| exported.contains(line)), "{exported}");
    assert!(site.apply(&exported).contains("changes: 0"));
}
