//! The last of the reserved disk space.

use super::protection::request;
use super::*;
use crate::controller::Ask;
use crate::controller::disks::Disks;
use crate::controller::request::{AlterConfigs, ConfigResource};
use crate::controller::reserve::must_wait;

#[test]
fn only_changes_that_free_space_pass_when_most_voters_are_at_the_end_of_their_reserve() {
    let mut cluster = Cluster::of(3).with_topic("t", 1);
    for (words, frees_space) in [
        ("max.message.bytes=1", false),
        ("retention.ms=-1", false),
        ("record.protection=true", false),
        ("retention.ms=1", true),
        ("retention.bytes=1 segment.bytes=2000000", true),
        ("record.protection", true),
        ("remote.storage.enable=true", true),
    ] {
        let resources = vec![request(ConfigResource::Topic("t".into()), words)];
        let ask = Ask::AlterConfigs(AlterConfigs { resources, validate_only: false });
        for (free_percents, is_short) in [([1, 1, 50], true), ([1, 3, 50], false)] {
            cluster.context.disks = Disks::of(256 << 20, &free_percents);
            let waits = must_wait(&ask, &cluster.image, &cluster.context);
            assert_eq!(waits, is_short && !frees_space, "{words} {free_percents:?}");
            assert!(!must_wait(&Ask::DeleteTopics(Vec::new()), &cluster.image, &cluster.context));
        }
    }
}
