//! Batches as the parts of a vectored write.

use bytes::{Bytes, BytesMut};

use crate::batch::Batch;

/// Bodies that are not larger than this are cheaper to copy together than to share.
const COPIED_SIZE: usize = 4 << 10;

/// Encodes batches as consecutive buffers. Large bodies are shared; the rest is copied.
pub fn pieces<'a>(batches: impl Iterator<Item = &'a Batch> + Clone) -> Vec<Bytes> {
    let copied = |batch: &Batch| match batch.body().len() {
        size if size <= COPIED_SIZE => batch.size(),
        size => batch.size() - size,
    };
    let mut small = BytesMut::with_capacity(batches.clone().map(copied).sum());
    let mut pieces = Vec::new();
    for batch in batches {
        let [header, body] = batch.parts();
        small.extend_from_slice(&header);
        if body.len() <= COPIED_SIZE {
            small.extend_from_slice(&body);
        } else {
            pieces.push(small.split().freeze());
            pieces.push(batch.body().clone());
        }
    }
    if !small.is_empty() {
        pieces.push(small.freeze());
    }
    pieces
}
