//! The consumer protocol (KIP-848) with Java, librdkafka and franz-go: live migration in both
//! directions, a killed coordinator, and Kafka's tools.

use std::fs::File;

use kafka_protocol::messages::{ConsumerGroupDescribeRequest, GroupId};
use synod_client::consumer::Assignor;

use crate::interop::client::{self, Client};
use crate::interop::coordinator::Scene;
use crate::interop::install;
use crate::interop::members::{Job, Library, Member};
use crate::support::process::{RUN_TIMEOUT, run};
use crate::support::wire::{Connection, text};

/// The ids, epochs and protocols of the members if the group is a stable consumer group, else none.
fn stable_members(scene: &Scene) -> Vec<(String, i32, i8)> {
    let request = ConsumerGroupDescribeRequest::default();
    let request = request.with_group_ids(vec![GroupId(text(&scene.job.group))]);
    let brokers = scene.world.brokers.bootstrap();
    let groups = brokers.iter().flat_map(|it| Connection::open(it).call(1, &request).groups);
    let members = groups.filter(|it| &*it.group_state == "Stable").flat_map(|it| it.members);
    members.map(|it| (it.member_id.to_string(), it.member_epoch, it.member_type)).collect()
}

fn described_by_kafkas_tool(scene: &Scene) -> String {
    let mut command = client::java(&install::java());
    command.arg("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand");
    command.args(["--bootstrap-server", &scene.world.bootstrap(), "--group", &scene.job.group]);
    command.args(["--describe", "--members", "--verbose"]);
    let output = run(command, b"", RUN_TIMEOUT);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The heartbeat interval stays at its default, because librdkafka takes it as a timeout. With a
/// short one it reconnects after a slow response, and its deferred commits delay the next response.
#[test]
#[ignore = "interop"]
fn group_migrates_both_ways_and_keeps_its_members_when_the_coordinator_is_killed() {
    let classic = [Library::Own, Library::Other(Client::Confluent)];
    let modern = [Client::Java, Client::Confluent, Client::FranzGo];
    modern.into_iter().for_each(Client::install);
    let mut scene = Scene::start_after("500ms", "migrated", Assignor::CooperativeSticky, &classic);
    let load = scene.load();
    scene.until_stable();
    scene.until_all_move("classic members commit");

    let job = Job { stop: scene.job.stop.with_extension("new"), ..scene.job.clone() };
    for client in modern {
        scene.members.push(Member::start(Library::ConsumerProtocol(client), &job, &scene.world));
    }
    scene.until("the new members have joined", |scene| {
        let group = scene.world.runtime.block_on(scene.world.admin.group(&scene.job.group));
        group.is_ok_and(|group| group.members.len() == 5)
    });
    let mut members = Vec::new();
    scene.until("five members are stable", |scene| {
        members = stable_members(scene);
        members.len() == 5
    });
    assert_eq!(members.iter().filter(|member| member.2 == 1).count(), 3, "{members:?}");
    scene.until_all_move("members of both protocols commit");
    let described = described_by_kafkas_tool(&scene);
    assert!(members.iter().all(|(id, ..)| described.contains(id)), "{described}");

    let victim = scene.coordinator();
    scene.world.kill(victim);
    scene.until_all_move("the group goes on");
    scene.world.restart(victim);
    scene.until("the same members have the same epochs", |scene| stable_members(scene) == members);

    File::create(&job.stop).expect("the sign to stop");
    let new_members = scene.members.split_off(classic.len());
    scene.until("the group is classic", |scene| stable_members(scene).is_empty());
    scene.until_stable();
    scene.until_all_move("classic members commit again");
    load.end(&scene);
    scene.judge_with(new_members);
}
