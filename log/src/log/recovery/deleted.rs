//! Saves the producer state of segments whose deletion a crash has interrupted. Without it, a retry
//! of one of their batches would be appended again.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::Found;
use crate::error::is_resource_exhausted;
use crate::file_names::{LOG_SUFFIX, file_name};
use crate::jobs::DELETED_EXTENSION;
use crate::producers::ProducerStates;
use crate::snapshots::{self, SNAPSHOT_SUFFIX, Snapshots, embedded};
use crate::storage::{Access, Storage, replace_file};
use crate::walk::{Frame, Walker};

/// Must run before the segments before `start` are removed.
pub(super) fn save_producers(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    start: u64,
    found: &mut Found,
) -> io::Result<()> {
    // A deletion on a full disk has left the state in the last of its segments.
    if let Some(base) = found.deleted.last() {
        let path = dir.join(file_name(*base, &format!(".{DELETED_EXTENSION}")));
        let image = embedded(&*storage.open_file(&path, Access::ReadWrite)?).unwrap_or_default();
        return store(&**storage, dir, &image, found);
    }
    // If a segment was emptied while it was active, the start was stored before any snapshot.
    let kept = found.segments.iter().position(|(base, _)| *base == start);
    let Some((base, _)) = kept.and_then(|it| found.segments[..it].last()) else { return Ok(()) };
    let snapshots = Snapshots::new(storage, dir, found.snapshots.clone());
    if snapshots.newest(start)?.is_some_and(|it| it.offset == start) {
        return Ok(());
    }
    match replay(&**storage, &snapshots, *base..start) {
        Ok(image) => store(&**storage, dir, &image, found),
        Err(error) if is_resource_exhausted(&error) => Err(error),
        Err(error) => {
            tracing::warn!(
                dir = %dir.display(), %error,
                "cannot read a deleted segment; a retry of one of its batches may be appended again"
            );
            Ok(())
        }
    }
}

/// The snapshot at the end of a segment. It is empty if the segment does not reach that offset.
fn replay(
    storage: &dyn Storage,
    snapshots: &Snapshots,
    offsets: Range<u64>,
) -> io::Result<Vec<u8>> {
    let before = snapshots.newest(offsets.start)?.filter(|it| it.offset == offsets.start);
    let (mut producers, mut transactions) =
        before.map(|it| (it.states, it.transactions)).unwrap_or_default();
    let path = snapshots.dir().join(file_name(offsets.start, LOG_SUFFIX));
    let file = storage.open_file(&path, Access::ReadWrite)?;
    let mut walker = Walker::new(&*file, 0, offsets.start, file.size());
    while walker.offset() < offsets.end {
        let Frame::Batch(header) = walker.peek()? else { return Ok(Vec::new()) };
        producers.note(&(&header).into());
        if header.is_transactional() {
            transactions.note(&header, walker.marker(&header));
        }
        walker.advance(&header);
    }
    Ok(producers.image_with_markers(offsets.end, snapshots::MAX_SIZE as usize, &transactions))
}

/// Makes a snapshot file, or keeps the state in memory if the disk is full.
fn store(storage: &dyn Storage, dir: &Path, image: &[u8], found: &mut Found) -> io::Result<()> {
    let Some(snapshot) = ProducerStates::decode(image) else { return Ok(()) };
    let offset = snapshot.offset;
    match replace_file(storage, &dir.join(file_name(offset, SNAPSHOT_SUFFIX)), image) {
        Err(error) if is_resource_exhausted(&error) => found.embedded = Some(snapshot),
        Ok(()) if !found.snapshots.contains(&offset) => found.snapshots.push(offset),
        result => result?,
    }
    Ok(())
}
