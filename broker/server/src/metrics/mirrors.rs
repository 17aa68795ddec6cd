//! Mirrors. Each broker reports the partitions that it leads, and the controller the problems.

use synod_wire::mirror::{MirrorState, MirrorStatus, MirroredTopicStatus};

use super::encode::{Encoder, Kind, label};

pub(super) fn mirrors(out: &mut Encoder, mirrors: &[MirrorStatus]) {
    let mut family = |name, help, pick: fn(&MirrorStatus) -> f64| {
        out.family(name, Kind::Gauge, help);
        mirrors.iter().for_each(|it| out.sample(&label("mirror", &it.name), pick(it)));
    };
    let help = "Offsets of a mirror's source that the partitions led here lack.";
    family("synod_mirror_lag_records", help, |it| it.lag.records as f64);
    let help = "Estimated size of the records that the partitions led here lack.";
    family("synod_mirror_lag_bytes", help, |it| it.lag.bytes as f64);
    let help = "Longest time since a partition led here had all that its source had.";
    family("synod_mirror_lag_seconds", help, |it| it.lag.ms as f64 / 1000.0);
    let help = "Bytes that this broker copies in a second.";
    family("synod_mirror_bytes_per_second", help, |it| it.lag.bytes_per_second as f64);
    let help = "Partitions led here that are not copied until an operator acts.";
    family("synod_mirror_stopped_partitions", help, |it| {
        it.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.stopped).count() as f64
    });
    let help =
        "Problems with a source's topics, groups, ACLs or quotas; 0 except on the controller.";
    family("synod_mirror_problems", help, |it| it.problems.len() as f64);
    let help = "Promoted topics whose source has records that they lack.";
    family("synod_mirror_source_written_topics", help, |it| count(it, |it| it.source_written));
    let help = "Topics of a mirror that are not promoted.";
    family("synod_mirror_read_only_topics", help, |it| {
        count(it, |it| it.state != MirrorState::Promoted)
    });
}

fn count(mirror: &MirrorStatus, is_counted: fn(&MirroredTopicStatus) -> bool) -> f64 {
    mirror.topics.iter().filter(|it| is_counted(it)).count() as f64
}
