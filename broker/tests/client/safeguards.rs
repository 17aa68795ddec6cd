//! Safeguards against deleting data by mistake.

use super::topics::{assert_fails, run};
use crate::support::broker::Broker;

#[test]
fn protected_topics_are_deleted_neither_directly_nor_with_their_mirror() {
    let source = Broker::start_with(&["--set=delete.topic.enable=false"]);
    run(&source, "topic create t");
    assert_fails(&source, "topic delete t --yes", 1, "delete.topic.enable=false");
    assert!(run(&source, "cluster config get delete.topic.enable").contains("false"));

    let broker = Broker::start();
    run(&broker, &format!("mirror create m --source {} --skip-acls", source.kafka()));
    run(&broker, "mirror status m --wait=60");
    run(&broker, "topic alter t --set deletion.protection=true");
    run(&broker, "topic create own -c deletion.protection=TRUE");
    run(&source, &format!("mirror create m --source {} --topics own", broker.kafka()));
    assert_fails(&source, "mirror delete m --delete-topics --yes", 1, "delete.topic.enable=false");
    for line in ["topic delete own --yes", "mirror delete m --delete-topics --yes"] {
        assert_fails(&broker, line, 1, "--unset deletion.protection");
    }
    run(&broker, "topic alter own --unset deletion.protection");
    run(&broker, "topic delete own --yes");
}
