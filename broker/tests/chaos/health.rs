//! Whether `cluster health`, `doctor` and `/readyz` describe a cluster as it is.

use serde_json::Value;
use synod_broker::local_cluster::proxy::Link;

use super::cluster::TestCluster;
use super::scrape::readiness;
use crate::support::broker::Broker;
use crate::support::cli;

/// The details of the findings of one check.
pub(super) fn findings<'a>(diagnosis: &'a Value, check: &str) -> Vec<&'a str> {
    let all = diagnosis["findings"].as_array().expect("a list").iter();
    all.filter(|it| it["check"] == check).filter_map(|it| it["detail"].as_str()).collect()
}

#[test]
#[ignore = "slow"]
fn one_broker_grown_to_three_keeps_committed_offsets_after_a_kill() {
    let settings = [
        "--set=groups.offsets_partitions=3",
        "--set=groups.initial_rebalance_delay=0ms",
        "--set=auto_rebalance=false",
    ];
    let mut first = Broker::start_with(&settings);
    cli::printed(&first, &["topic", "create", "early", "--replicas", "1"]);
    cli::feed(&first, &["produce", "early"], b"one\ntwo\n");
    assert_eq!(
        cli::printed(&first, &["consume", "early", "-g", "g", "-e", "-o", "beginning"])
            .lines()
            .count(),
        2
    );
    let join = [&settings[..], &["--join", first.peer()]].concat();
    let [second, _third] = [(); 2].map(|()| Broker::start_with(&join));
    assert!(cli::run(&second, &["cluster", "health", "--wait=60"]).status.success());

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cluster_survives_the_next_loss_once_it_is_healthy_after_a_replace() {
    let mut cluster = TestCluster::start(3).await;
    cluster.run("cluster health --wait=60");
    cluster.lose_disk(2);
    cluster.wait_lost("2");
    cluster.run("cluster replace 2");
    cluster.refused("cluster health", "broker 2: has not joined the cluster yet");
    cluster.restart(2);
    cluster.run("cluster health --wait=60");
    cluster.kill(1);
    cluster.until("the other two decide", |it| it.attempt("topic create t --replicas 1").0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cluster_survives_the_next_loss_once_the_isr_is_full_after_a_replace() {
    let mut cluster = TestCluster::start(3).await;
    cluster.create_on("t", &[1, 2, 3]).await;
    cluster.run("cluster health --wait=60");
    cluster.lose_disk(2);
    cluster.wait_lost("2");
    cluster.run("cluster replace 2");
    cluster.restart(2);
    cluster.wait_whole(cluster.admin().await.cluster(), "t").await;
    cluster.kill(1);
    cluster.until("the other two decide", |it| it.attempt("topic create u --replicas 1").0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn broker_cut_off_from_the_controller_is_not_ready() {
    let mut cluster = TestCluster::start(3).await;
    let controller = cluster.wait_all_there(cluster.admin().await.cluster()).await;
    cluster.run("cluster health --wait=60");
    let cut_off = 1 + controller % 3;
    cluster.links().set_both(controller, cut_off, Link::Cut);
    let address = cluster.http(cut_off).expect("it is ready").to_owned();
    let cause = "this broker is cut off from the controller";
    cluster.until("/readyz fails", |_| readiness(&address).contains(cause));
    cluster.refused("cluster health", &format!("broker {cut_off}: {cause}"));
    cluster.links().heal();
    cluster.until("it is ready again", |_| readiness(&address).contains("200 OK"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn new_topic_is_not_a_problem_for_doctor_or_health() {
    let cluster = TestCluster::start(3).await;
    cluster.run("cluster health --wait=60");
    for topic in ["a", "b", "c"] {
        cluster.run(&format!("topic create {topic} -p 12"));
        let diagnosis = cli::json(&cluster.attempt("doctor --json").1);
        // This machine's disk may be nearly full.
        let is_problem = |it: &Value| it["status"] == "problem" && it["check"] != "disk";
        let all = diagnosis["findings"].as_array().expect("a list");
        assert!(!all.iter().any(is_problem), "{diagnosis:#}");
        cluster.run(&format!("topic add-partitions {topic} --to 24"));
        cluster.run("cluster health");
    }
}

#[test]
#[ignore = "slow"]
fn drain_and_maintenance_show_in_brokers_health_and_doctor() {
    let broker = Broker::start();
    let run = |line: &str| {
        let output = cli::run(&broker, &line.split(' ').collect::<Vec<_>>());
        String::from_utf8(output.stdout).expect("text")
    };
    run("cluster drain 1");
    run("cluster maintenance 1");
    assert!(run("cluster brokers").ends_with("up, controller, drained, maintenance\n"));
    let listed = &cli::json(&run("cluster brokers --json"))[0];
    assert!(listed["drained"] == true && listed["maintenance"] == true, "{listed}");
    let health = cli::printed(&broker, &["cluster", "health"]);
    let diagnosis = cli::json(&run("doctor --json"));
    for (check, remedy) in [("drain", "undrain 1"), ("maintenance", "maintenance 1 --end")] {
        let [detail] = findings(&diagnosis, check)[..] else { panic!("{diagnosis:#}") };
        assert!(detail.ends_with(remedy), "{detail}");
        assert!(health.contains(&format!("warning: broker 1: {detail}\n")), "{health}");
    }
    run("cluster undrain 1");
    run("cluster maintenance 1 --end");
    assert_eq!(run("cluster health"), "healthy: 1 broker, 0 partitions\n");
}
