//! Permissions for the features that Kafka does not have.

use super::cli::{closed, fails};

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
