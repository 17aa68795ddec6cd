//! OffsetForLeaderEpoch (23): where a leader epoch ended.

use synod_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader};

use super::lookup::Lookup;
use super::produce::wire_offset;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let lookup = Lookup::new(context);
    let may_all = context.may_cluster();
    let mut topics = Vec::with_capacity(request.topics.len());
    for OffsetForLeaderTopic { topic, partitions: asked } in request.topics {
        let allowed = if may_all { context.check_cluster() } else { context.check(Topic, &topic) };
        let mut partitions = Vec::with_capacity(asked.len());
        for asked in &asked {
            partitions.push(answer(&lookup, allowed.map(|()| &*topic), asked).await);
        }
        topics.push(OffsetForLeaderTopicResult { topic, partitions });
    }
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

async fn answer(
    lookup: &Lookup<'_>,
    topic: Result<&str, ErrorCode>,
    asked: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let partition = asked.partition;
    let led = async { lookup.led(topic?, partition, asked.current_leader_epoch).await }.await;
    let end = led.map(|(view, round)| {
        if asked.leader_epoch < 0 {
            return None;
        }
        let log_end = view.log_end();
        let found = view.reader().epoch_end_offset(asked.leader_epoch, log_end);
        // A leader that appended nothing, this one or one before, ended where the log does.
        let is_past = u32::try_from(asked.leader_epoch).is_ok_and(|epoch| epoch <= round);
        found.or(is_past.then_some((asked.leader_epoch, log_end)))
    });
    let (error_code, end) = match end {
        Ok(end) => (ErrorCode::NONE, end),
        Err(code) => (code, None),
    };
    let (leader_epoch, end_offset) = end.map_or((-1, -1), |(epoch, end)| (epoch, wire_offset(end)));
    EpochEndOffset { error_code, partition, leader_epoch, end_offset }
}
