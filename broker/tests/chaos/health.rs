//! Whether `cluster health`, `doctor` and `/readyz` describe a cluster as it is.

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::cli;

/// The details of the findings of one check.
fn findings<'a>(diagnosis: &'a Value, check: &str) -> Vec<&'a str> {
    let all = diagnosis["findings"].as_array().expect("a list").iter();
    all.filter(|it| it["check"] == check).filter_map(|it| it["detail"].as_str()).collect()
}

#[test]
fn one_broker_grown_to_three_keeps_committed_offsets_after_a_kill() {
    let settings = [
        "--set=groups.offsets_partitions=3",
        "--set=groups.initial_rebalance_delay=0ms",
        "--set=auto_rebalance=false",
    ];
    let mut first = Broker::start_with(&settings);
    cli::feed(&first, &["produce", "early"], b"one\ntwo\n");
    assert_eq!(
        cli::printed(&first, &["consume", "early", "-g", "g", "-e", "-o", "beginning"])
            .lines()
            .count(),
        2
    );
    let join = [&settings[..], &["--join", first.peer()]].concat();
    let [second, _third] = [(); 2].map(|()| Broker::start_with(&join));
    cli::run(&second, &["cluster", "health", "--wait=60"]);

    let diagnosis = cli::run(&second, &["doctor", "--json"]).stdout;
    let diagnosis = cli::json(&String::from_utf8_lossy(&diagnosis));
    let singles = findings(&diagnosis, "singles");
    assert!(matches!(singles[..], [it] if it.ends_with(": early")), "{diagnosis:#}");
    cli::printed(&second, &["topic", "move", "early", "--to", "2", "--wait=60"]);
    cli::printed(&second, &["cluster", "health"]);
    first.kill();
    let group = cli::json(&cli::printed(&second, &["group", "describe", "g", "--json"]));
    assert_eq!(group[0]["partitions"][0]["committed_offset"], 2, "{group:#}");
}
