//! After a rewind, reads the shared records from the deleted topic's replica on this broker.

use std::sync::Arc;

use synod_cluster::metadata::TopicId;
use synod_replica::calls::Calls;

use crate::batches::{NO_EPOCH, parse};
use crate::source::{Fault, Fetched};

const READ_SIZE: usize = 1 << 20;

/// A blocking read from `offset` on. `None` if the source must be read instead. That includes all
/// of a compacted log, where the divergent records may have superseded shared ones.
pub(super) fn reader(
    calls: &Calls,
    (topic, end): (TopicId, u64),
    partition: u32,
    offset: u64,
    source_end: u64,
) -> Option<impl FnOnce() -> Result<Fetched, Fault> + use<>> {
    let view = calls.view(topic.partition(partition)).filter(|it| !it.config().compact)?;
    let end = end.min(view.high_watermark());
    (view.reader().local_start()..end).contains(&offset).then_some(move || {
        view.log().load(offset, READ_SIZE);
        let slice = view.log().read(offset, READ_SIZE, true, end).map_err(Fault::passing)?;
        let first = slice
            .batches
            .into_iter()
            .next()
            .ok_or_else(|| Fault::passing("cannot read the old topic"))?;
        let mut batches = parse(first, offset)?;
        batches.iter_mut().for_each(|it| it.stamp(it.base_offset(), NO_EPOCH));
        Ok(Fetched { start: 0, high_watermark: source_end, batches, share: Arc::new(()) })
    })
}
