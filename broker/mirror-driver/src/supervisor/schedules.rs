//! The progress of the source's scheduled topics, and the conditions for their promotion.

use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::mirror::{Mirror, SourceWatch};
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::{PartitionState, SCHEDULE_GROUP};
use synod_wire::mirror::{MirrorState, SourceQuery};
use synod_wire::schedule::TARGET;

use super::positions::{Positions, of_states};
use super::{Notes, promotion};
use crate::link::Link;

pub(super) async fn read(
    link: &Link,
    image: &MetadataImage,
    mirror: &Mirror,
    notes: &mut Notes,
) -> Positions {
    let mut positions = Positions::new();
    for (topic, mirrored) in image.mirrored_topics(mirror.id) {
        let target = topic.configs.get(TARGET).filter(|_| mirrored.watch != SourceWatch::Reversed);
        let Some(target) = target.filter(|name| !name.is_empty()) else { continue };
        let target = image.topic(target).and_then(|topic| topic.mirror.as_ref());
        let target =
            target.filter(|mirrored| mirrored.mirror == mirror.id).map(|mirrored| mirrored.state);
        let subject = format!("topic {}", shown(&topic.name));
        let state = mirrored.state;
        let query = SourceQuery::ScheduleStates { topic: topic.name.to_string() };
        let (is_paused, states): (bool, Vec<Option<PartitionState>>) =
            match link.query(&query).await {
                Ok(Some(found)) => found,
                _ if state == MirrorState::Promoted => continue,
                failed => {
                    let old =
                        "to copy the progress of its schedules, the source needs cluster version 8";
                    notes.problem(subject, failed.err().map_or(old.into(), |fault| fault.reason));
                    continue;
                }
            };
        let has_pending = topic.partitions.iter().zip(&states).any(|(partition, progress)| {
            let start = progress.as_ref().map_or(0, |progress| progress.start_offset);
            promotion::seal(partition).is_some_and(|seal| start < seal.copied_end)
        });
        if has_pending && !is_paused {
            let remedy = format!(
                "run `synod topic alter {} --set schedule.paused=true` at the source",
                topic.name
            );
            if state == MirrorState::Draining {
                let reason = "both clusters would deliver its pending records";
                notes.problem(&subject, format!("{reason}; {remedy}"));
            } else {
                let reason = "the source delivers its pending records too";
                notes.warn(&subject, format!("{reason}; {remedy}"));
            }
        }
        let is_delivering = states.iter().flatten().any(|progress| progress.counts.retrying > 0);
        match (state, target) {
            (MirrorState::Promoted | MirrorState::FailingOver, _) => continue,
            // The source's further deliveries do not reach this cluster.
            (_, Some(MirrorState::Promoted | MirrorState::FailingOver)) => continue,
            (_, Some(other)) if other != state => {
                notes.problem(subject, "promote it together with its schedule.target")
            }
            (MirrorState::Draining, _) if is_delivering => {
                notes.problem(subject, "the source has not finished delivering its due records")
            }
            (_, None) => notes.warn(subject, "its schedule.target is not a topic of this mirror"),
            _ => {}
        }
        positions.extend(of_states(SCHEDULE_GROUP, &topic.name, states));
    }
    positions
}
