//! Permissions for the features that Kafka does not have.

use synod_client::Cluster;
use synod_client::admin::Admin;

use super::cli::{closed, fails};
use super::site::until;
use crate::support::broker::Broker;
use crate::support::cli::printed;

fn as_bob(command: &str) -> String {
    format!("synod {command} --user bob --password-file password")
}

#[test]
fn settings_that_copy_records_need_read_on_their_source() {
    let (site, _broker) = closed("groups.offsets_partitions=1");
    site.run(
        "synod user create bob < password; synod topic create other; synod queue create pay
         synod acl allow bob -t pay -t new -t dlq.pay -g pay -o all
         synod acl deny bob -t pay -t new -g pay -o read",
    );
    let commands = [
        "topic create new -c schedule.target=dlq.pay",
        "topic alter pay --set schedule.target=dlq.pay",
        "group config pay --set errors.deadletterqueue.topic.name=dlq.pay",
        "group config pay --set errors.deadletterqueue.copy.record.enable=TRUE",
    ]
    .map(as_bob);
    fails(&site, &commands[2], 1, "GROUP_AUTHORIZATION_FAILED");
    site.run("synod acl delete bob -g pay -o read --yes");
    commands.iter().for_each(|command| fails(&site, command, 1, "also needs Read"));
    site.run(&as_bob("group config pay --set errors.deadletterqueue.copy.record.enable=false"));
    site.run("synod acl delete bob -t pay -t new -o read --yes");
    site.run(&commands.join("\n"));
}

#[test]
fn permissions_on_a_queue_cover_its_own_helpers_and_no_other_topic() {
    let (site, _broker) = closed("groups.offsets_partitions=1");
    site.run(
        "synod user create bob < password; synod queue create other; synod topic create secret
         synod acl allow bob -t pay -g pay -o all; synod acl allow bob -t secret -o write
         synod topic alter secret --set errors.deadletterqueue.group.enable=true",
    );
    let allowed = [
        "queue create pay",
        "queue send pay later --delay 1h",
        "queue send pay now",
        "queue work pay --count 1 --user bob --password-file password -- sh -c 'exit 65' #",
        "consume dlq.pay --count 1",
        "queue redrive pay",
        "queue alter pay --dead-letter-topic secret",
    ];
    allowed.into_iter().for_each(|command| drop(site.run(&as_bob(command))));
    site.run("synod acl deny bob -t pay.delayed -o read; echo text | synod produce secret");
    for command in [
        "consume secret --exit",
        "consume dlq.other --exit",
        "consume pay.delayed --exit",
        "queue create pay --topic other",
        "queue alter pay --dead-letter-topic dlq.other",
        "queue alter other --backoff 1s",
        "queue delete other",
    ] {
        fails(&site, &as_bob(command), 1, "AUTHORIZATION_FAILED");
    }
    site.run(&["queue delete pay --with-topics", "queue undelete pay"].map(as_bob).join("\n"));
}

#[tokio::test]
async fn describe_on_the_cluster_does_not_name_scheduled_or_mirrored_topics() {
    let ((site, broker), source) = (closed("groups.offsets_partitions=1"), Broker::start());
    printed(&source, &["topic", "create", "open-copy", "secret-copy", "secret-later"]);
    site.run(&format!(
        "synod user create bob < password; synod acl allow bob --cluster -o describe
         synod acl allow bob -t open --prefixed -o describe
         synod topic create open-later secret-later -c schedule.target=secret-target
         echo due | synod produce open-later --delay 1ms
         synod mirror create m --source {} --topics open-copy --skip-acls
         synod mirror alter m --topics 'open-copy|secret-.*'",
        source.kafka()
    ));
    until("a copy and a conflict", async || {
        let status = site.run("synod mirror status -J || true");
        status.contains("secret-copy") && status.contains("topic secret-later")
    })
    .await;
    let status = site.run(&format!("{} 2>&1 || echo exit $?", as_bob("mirror status -J")));
    assert!(status.contains("open-copy") && !status.contains("secret"), "{status}");
    assert!(status.contains("(hidden 1)") && status.ends_with("exit 1\n"), "{status}");

    let schedules = async |user| {
        let cluster = Cluster::connect(site.user(broker.listener("SASL_SSL"), user)).await;
        format!("{:?}", Admin::new(cluster.expect("a cluster")).schedules(1).await)
    };
    until("a blocked schedule", async || {
        let seen = schedules("admin").await;
        seen.contains("secret-later") && seen.contains("secret-target")
    })
    .await;
    let seen = schedules("bob").await;
    assert!(seen.contains("open-later") && !seen.contains("secret"), "{seen}");
}
