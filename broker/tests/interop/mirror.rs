//! Moving from Apache Kafka to Synod, and back.

use std::fs;
use std::path::Path;
use std::process::Command;

use synod_client::{ClientConfig, Cluster};
use tempfile::TempDir;

use crate::interop::install;
use crate::interop::streams::{self, Answers, CALM, Numbers, PARTITIONS};
use crate::interop::world::World;
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;

/// One broker of Apache Kafka. It is stopped when this is dropped.
struct Kafka {
    directory: TempDir,
    addresses: Vec<String>,
}

fn oracle(args: &[&str]) -> String {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracle/oracle");
    let mut command = Command::new(script);
    command.env("TEST_ORACLE_DIR", install::java().trim_end_matches("/jars/*")).args(args);
    let output = command.output().expect("the script runs");
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

impl Kafka {
    fn start(mode: &str, settings: &[&str]) -> Kafka {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let printed =
            oracle(&[&[mode, directory.path().to_str().expect("UTF-8")], settings].concat());
        Kafka { directory, addresses: printed.lines().map(str::to_owned).collect() }
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        oracle(&["stop", self.directory.path().to_str().expect("UTF-8")]);
    }
}

#[test]
#[ignore = "interop"]
fn kafka_streams_and_a_lagging_group_move_to_synod_and_back() {
    let kafka =
        Kafka::start("start", &["transaction.abort.timed.out.transaction.cleanup.interval.ms=500"]);
    let mut world = World::start_with(&["--set", "groups.initial_rebalance_delay=0ms"]);
    let (old, new) = (Cli(kafka.addresses[0].clone()), Cli(world.bootstrap()));
    let source = world.runtime.block_on(Cluster::connect(ClientConfig::new([&old.0]))).unwrap();
    let start = |world: &World, name, cli: &Cli| streams::start(world, name, &cli.0, 10_000);
    old.run(&format!("topic create numbers sums -p {PARTITIONS}"));
    old.until("topic list", "numbers");
    old.until("topic list", "sums");
    let application = start(&world, "before", &old);
    let (numbers, mut answers) = (Numbers::start(&world, &source, 0), Answers::of(&world, &source));
    answers.read(&world, CALM);
    let audited = old.run("consume numbers --group audit -o beginning -c 50 -f %s\\n");

    new.run(&format!("mirror create old --source {}", old.0));
    for node in 1..=3 {
        world.kill(node);
        answers.read(&world, numbers.count() + CALM);
        world.restart(node);
    }
    // It leaves input unread, and may leave a transaction open.
    application.kill();
    new.catch_up();
    let count = numbers.end(&world);
    new.run("mirror promote old --yes");
    let controller = json(&new.run("cluster info --json"))["controller"].as_i64().unwrap() as i32;
    world.kill(controller);
    new.run("mirror promote old --yes --wait=90");
    world.restart(controller);
    new.run("mirror verify old");
    assert_eq!(new.offsets("sums"), old.offsets("sums"));
    let audited = audited + &new.run("consume numbers --group audit -e -f %s\\n");
    let mut audited: Vec<usize> = audited.lines().map(|it| it.parse().unwrap()).collect();
    audited.sort_unstable();
    assert!(audited.into_iter().eq(0..count), "the group reads each number once");

    let (application, target) = (start(&world, "after", &new), world.admin.cluster());
    let (numbers, mut answers) =
        (Numbers::start(&world, target, count), Answers::of(&world, target));
    answers.read(&world, count + CALM);
    let count = numbers.end(&world);
    answers.read(&world, count);
    application.kill();
    streams::read(&new.0, count);

    old.until("group describe sums", "Empty");
    new.until("transaction list --open --json", "[]");
    println!("{}", new.run("mirror copy-back old --yes"));
    assert!(new.run("mirror copy-back old --yes").starts_with("copied 0 records"));
    assert_eq!(
        (old.records("sums"), old.offsets("audit")),
        (new.records("sums"), new.offsets("audit"))
    );
    let application = start(&world, "back", &old);
    let (numbers, mut answers) =
        (Numbers::start(&world, &source, count), Answers::of(&world, &source));
    answers.read(&world, count + CALM);
    let count = numbers.end(&world);
    answers.read(&world, count);
    application.kill();
    streams::read(&old.0, count);
    new.fails("mirror copy-back old sums --yes", "the source has more offsets than this cluster");
}

#[test]
#[ignore = "interop"]
fn share_group_moves_to_synod_and_back_even_after_its_mirror_was_deleted() {
    let (kafka, target) = (Kafka::start("start", &[]), Broker::start());
    let (old, new) = (Cli(kafka.addresses[0].clone()), Cli(target.kafka().into()));
    let work = |cli: &Cli| cli.run("queue work jobs --count 2 -- cat");
    old.run("queue create jobs --no-dead-letters");
    old.feed("produce jobs", "x\ny\na\nb\n");
    assert_eq!(work(&old), "xy");
    new.until(&format!("mirror check --source {}", old.0), "finished records would run again");
    assert_eq!(work(&old), "ab");
    let create = format!("mirror create old --source {}", old.0);
    new.run(&create);
    new.catch_up();
    new.run("mirror promote old --yes --wait=60");
    new.run("queue create jobs --no-dead-letters");
    new.feed("produce jobs", "c\nd\ne\nf\n");
    assert_eq!(work(&new), "cd");
    new.run("mirror delete old");
    new.run(&create);
    new.fails("mirror copy-back old --yes", "topic jobs is not of this mirror; name it");
    assert!(new.run("mirror copy-back old jobs --yes").starts_with("copied 4 records"));
    assert_eq!(work(&old), "ef");
}

#[test]
#[ignore = "interop"]
fn compacted_topics_acls_quotas_and_users_of_a_secured_kafka_are_copied() {
    let kafka = Kafka::start("secured", &["log.cleaner.backoff.ms=100", "log.retention.hours=5"]);
    let directory = kafka.directory.path().to_str().expect("UTF-8");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"admin\" password=\"admin-secret\";\n";
    fs::write(format!("{directory}/admin"), login).unwrap();
    let old = Cli(kafka.addresses[1].clone());
    let admin = |line: &str, input: &str| {
        old.feed(&format!("{line} --command-config {directory}/admin"), input)
    };
    admin(
        "topic create state -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0",
        "",
    );
    for (round, codec) in ["gzip", "snappy", "lz4", "zstd", "none", "none"].into_iter().enumerate()
    {
        admin(&format!("produce state -K : -z {codec}"), &format!("same:{round}\n"));
        admin(&format!("produce state -K : -z {codec}"), &format!("same:{round}\nown{round}:x\n"));
    }
    let read = "consume state -o beginning -e -f [%o,%k,%s]";
    old.until(&format!("{read} --command-config {directory}/admin"), "[2,own0,x][5,own1,x]");
    admin("acl allow User:carol --topic state --operation read,write,describe", "");
    admin("acl allow User:carol --group g --operation read", "");
    admin("acl deny User:mallory --topic state --operation all", "");
    admin("quota set --for-user carol producer_byte_rate=1000000", "");
    admin("user create carol", "carol's password");

    let target = Broker::start_with(&[
        &format!("--set=mirror_credentials_dir={directory}"),
        "--set=listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "--set=acl.enabled=true",
        "--set=acl.super_users=User:ANONYMOUS",
    ]);
    let new = Cli(target.listener("PLAINTEXT").into());
    let options = format!("--source {} --credentials admin", old.0);
    let check = new.run(&format!("mirror check {options}"));
    assert!(
        check.contains("5 ACLs and 1 quota") && check.contains("user carol: its password"),
        "{check}"
    );
    new.run(&format!("mirror create old {options}"));
    new.catch_up();
    new.run(&format!("mirror verify old --source-config {directory}/admin"));
    for list in ["acl list --json", "quota list --json"] {
        assert_eq!(new.run(list), admin(list, ""));
    }
    assert!(new.run("topic describe state").contains("18000000"), "the source's default retention");

    let log = format!("{directory}/data/__cluster_metadata-0/00000000000000000000.log");
    let dump = oracle(&[
        "tool",
        "org.apache.kafka.tools.DumpLogSegments",
        "--cluster-metadata-decoder",
        "--files",
        &log,
    ]);
    assert_eq!(new.feed("mirror import-users -", &dump), "imported 1 user: carol\n");
    let carol = Cli(target.listener("SASL_PLAINTEXT").into());
    let records =
        carol.feed(&format!("{read} --user carol --password-file /dev/stdin"), "carol's password");
    assert!(records.starts_with("[2,own0,x][5,own1,x]"), "{records}");
}
