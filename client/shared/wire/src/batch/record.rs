//! The records inside a batch.

use std::str::Utf8Error;

use bytes::Bytes;

use super::{BatchError, BatchHeader, TimestampType, varint};
use crate::Str;

/// The smallest record: seven fields of one byte each.
const MIN_RECORD_SIZE: usize = 7;

/// The smallest header: empty key, null value.
const MIN_RECORD_HEADER_SIZE: usize = 2;

/// The headers of a record may take this much memory even where batches must be smaller.
const MIN_HEADERS_LIMIT: usize = 4 << 20;

/// One record as a consumer sees it. Key, value and header values are slices of the batch (or of
/// its decompressed form): they keep it in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Offset in the partition.
    pub offset: i64,
    /// Milliseconds since 1970: by the producer, or by the leader when the batch says so.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; null is a tombstone on compacted topics.
    pub value: Option<Bytes>,
    /// Headers in order; keys may repeat.
    pub headers: Vec<(Str, Option<Bytes>)>,
}

/// One record where it stands in its batch: nothing is copied and no memory is kept. Its headers
/// are checked and not shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// Offset in the partition.
    pub offset: i64,
    /// Milliseconds since 1970: by the producer, or by the leader when the batch says so.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; null is a tombstone on compacted topics.
    pub value: Option<&'a [u8]>,
}

/// Iterator over the records of one batch. Ends after the first error.
#[derive(Debug, Clone)]
pub struct RecordIter {
    data: Bytes,
    scan: Scan,
    /// Most memory for the list of one record's headers. An empty header has 2 bytes in a batch.
    max_headers_size: usize,
}

impl RecordIter {
    /// Reads `data`, the decompressed record section of the batch with this header.
    pub(super) fn new(
        header: &BatchHeader,
        data: Bytes,
        max_size: usize,
    ) -> Result<Self, BatchError> {
        let bad_count = BatchError::Count { count: header.record_count, size: data.len() };
        let Ok(count) = u32::try_from(header.record_count) else {
            return Err(bad_count);
        };
        if count as usize > data.len() / MIN_RECORD_SIZE {
            return Err(bad_count);
        }
        let append_time = match header.timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(header.max_timestamp),
        };
        let scan = Scan {
            position: 0,
            content_position: 0,
            index: 0,
            count,
            previous_offset: None,
            last_offset_delta: header.last_offset_delta,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            append_time,
        };
        Ok(Self { data, scan, max_headers_size: max_size.max(MIN_HEADERS_LIMIT) })
    }

    /// The decompressed record section.
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// Where the next record begins in the decompressed record section.
    pub fn position(&self) -> usize {
        self.scan.position
    }

    /// Records still to come, unless an error ends the iteration.
    pub fn remaining(&self) -> usize {
        self.scan.remaining()
    }

    /// The next record, as [`Iterator::next`] would give it, without taking part in its memory.
    #[inline(always)]
    pub fn next_ref(&mut self) -> Option<Result<RecordRef<'_>, BatchError>> {
        self.scan.next(&self.data, |key, _| std::str::from_utf8(key).map(drop))
    }

    /// Passes the records before `offset`. It stops before an invalid one, whose error comes next.
    pub fn skip_to(&mut self, offset: i64) {
        let mut ahead = self.scan.clone();
        while let Some(Ok(record)) =
            ahead.next(&self.data, |key, _| std::str::from_utf8(key).map(drop))
            && record.offset < offset
        {
            self.scan = ahead.clone();
        }
    }

    /// As [`next_ref`](Self::next_ref), and calls `header` with the key and value of each header.
    /// Also returns the record's key, value and headers as they are encoded, for
    /// [`BatchBuilder::append_encoded`](super::BatchBuilder::append_encoded).
    pub fn next_encoded<'a>(
        &'a mut self,
        mut header: impl FnMut(&'a str, Option<&'a [u8]>),
    ) -> Option<Result<(RecordRef<'a>, &'a [u8]), BatchError>> {
        let Self { data, scan, .. } = self;
        let data: &'a [u8] = data;
        let record =
            scan.next(data, |key, value| std::str::from_utf8(key).map(|key| header(key, value)))?;
        Some(record.map(|record| (record, &data[scan.content_position..scan.position])))
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Self { data, scan, max_headers_size: limit } = self;
        let owned = |slice: Option<&[u8]>| slice.map(|slice| data.slice_ref(slice));
        let mut headers = Vec::new();
        let record = scan.next(data, |key, value| {
            if size_of_val(&headers[..]) <= *limit {
                headers.push((Str::from_utf8(key)?, owned(value)));
            }
            Ok(())
        })?;
        if size_of_val(&headers[..]) > *limit {
            (scan.index, scan.position) = (scan.count, data.len());
            return Some(Err(BatchError::TooLarge { limit: *limit }));
        }
        Some(record.map(|RecordRef { offset, timestamp, key, value }| Record {
            offset,
            timestamp,
            key: owned(key),
            value: owned(value),
            headers,
        }))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.remaining() + 1))
    }
}

impl std::iter::FusedIterator for RecordIter {}

/// The way through a batch's records.
#[derive(Debug, Clone)]
struct Scan {
    /// Where the next record begins.
    position: usize,
    /// Where the key of the last record begins.
    content_position: usize,
    index: u32,
    count: u32,
    /// The next record's offset must lie above this one.
    previous_offset: Option<i64>,
    last_offset_delta: i32,
    base_offset: i64,
    base_timestamp: i64,
    /// Set when the leader's time overrides the records'.
    append_time: Option<i64>,
}

impl Scan {
    fn remaining(&self) -> usize {
        (self.count - self.index) as usize
    }

    /// Checks the next record of `data` and moves behind it. Tells `header` of each of its headers.
    #[inline(always)]
    fn next<'a>(
        &mut self,
        data: &'a [u8],
        header: impl FnMut(&'a [u8], Option<&'a [u8]>) -> Result<(), Utf8Error>,
    ) -> Option<Result<RecordRef<'a>, BatchError>> {
        if self.index == self.count {
            // Reported once, after all the records were handed out.
            let size = data.len() - self.position;
            self.position = data.len();
            return (size > 0).then_some(Err(BatchError::Trailing { size }));
        }
        let index = self.index;
        match self.read(data, header) {
            Ok(record) => {
                self.index += 1;
                Some(Ok(record))
            }
            Err(reason) => {
                self.index = self.count;
                self.position = data.len();
                Some(Err(BatchError::Record { index, reason }))
            }
        }
    }

    #[inline(always)]
    fn read<'a>(
        &mut self,
        data: &'a [u8],
        header: impl FnMut(&'a [u8], Option<&'a [u8]>) -> Result<(), Utf8Error>,
    ) -> Result<RecordRef<'a>, &'static str> {
        let mut rest = &data[self.position..];
        let size = varint::take_i32(&mut rest).ok_or("bad length")?;
        let size = usize::try_from(size).map_err(|_| "negative length")?;
        let (mut body, rest) = rest.split_at_checked(size).ok_or("longer than its batch")?;
        let (_attributes, after) = body.split_first().ok_or("no attributes")?;
        body = after;
        let timestamp_delta = varint::take_i64(&mut body).ok_or("bad timestamp delta")?;
        let offset_delta = varint::take_i32(&mut body).ok_or("bad offset delta")?;
        if !(0..=self.last_offset_delta).contains(&offset_delta) {
            return Err("offset delta outside its batch");
        }
        let offset =
            self.base_offset.checked_add(i64::from(offset_delta)).ok_or("offset overflows")?;
        if self.previous_offset.is_some_and(|previous| offset <= previous) {
            return Err("offset delta out of order");
        }
        // Wraps as the writer's difference does: any two timestamps may share a batch.
        let timestamp = self.base_timestamp.wrapping_add(timestamp_delta);
        let timestamp = self.append_time.unwrap_or(timestamp);
        self.content_position = data.len() - rest.len() - body.len();
        let key = take_bytes(&mut body).ok_or("bad key length")?;
        let value = take_bytes(&mut body).ok_or("bad value length")?;
        take_headers(&mut body, header)?;
        if !body.is_empty() {
            return Err("bytes after the last header");
        }
        self.previous_offset = Some(offset);
        self.position = data.len() - rest.len();
        Ok(RecordRef { offset, timestamp, key, value })
    }
}

/// A nullable byte string; the outer `None` means malformed.
#[inline(always)]
fn take_bytes<'a>(body: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let size = varint::take_i32(body)?;
    if size == -1 {
        return Some(None);
    }
    let (taken, rest) = body.split_at_checked(usize::try_from(size).ok()?)?;
    *body = rest;
    Some(Some(taken))
}

#[inline(always)]
fn take_headers<'a>(
    body: &mut &'a [u8],
    mut header: impl FnMut(&'a [u8], Option<&'a [u8]>) -> Result<(), Utf8Error>,
) -> Result<(), &'static str> {
    let count = varint::take_i32(body).ok_or("bad header count")?;
    let count = usize::try_from(count).map_err(|_| "negative header count")?;
    if count > body.len() / MIN_RECORD_HEADER_SIZE {
        return Err("header count exceeds the record");
    }
    for _ in 0..count {
        let key = take_bytes(body).flatten().ok_or("bad header key length")?;
        let value = take_bytes(body).ok_or("bad header value length")?;
        header(key, value).map_err(|_| "header key is not UTF-8")?;
    }
    Ok(())
}
