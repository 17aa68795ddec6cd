//! Validates a producer's batch before it is appended.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use synod_cluster::kafka_config::{TimestampType, TopicConfig};
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_log::batch::{Batch, BatchError, BatchHeader};
use synod_log::producers::is_scheduler;
use synod_wire::ErrorCode;
use synod_wire::batch::{
    self as records, BatchBuilder, Compression, NewRecord, ProducerStamp, RecordIter,
};
use synod_wire::jobs::delay_topic;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID};

use crate::partition::ScheduleHeaders;

/// Why a batch is rejected, as reported to its producer.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: Option<String>,
    /// The invalid records: index in the batch, and error message.
    pub records: Vec<(i32, String)>,
    /// Whether the response includes the log start offset. Set if an intact batch has invalid
    /// content.
    pub tells_start: bool,
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal { code, message: None, records: Vec::new(), tells_start: false }
    }
}

impl Refusal {
    fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { message: Some(message.into()), ..code.into() }
    }

    /// Rejects a complete, intact batch because of its content.
    fn of_content(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { tells_start: true, ..Refusal::new(code, message) }
    }
}

/// First Produce version that may carry zstd (KIP-110).
const ZSTD_FROM: i16 = 7;

/// Maximum number of invalid records listed in a rejection.
const NAMED_RECORDS: usize = 100;

/// The time budget for validating a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Less than a millisecond, because other requests share this thread.
    Brief,
    Full,
}

impl Effort {
    /// Maximum received and decompressed sizes of a batch that arrives in `codec` and is stored in
    /// `wanted`.
    fn sizes(self, codec: u8, wanted: u8) -> (usize, usize) {
        let is_quick =
            [Compression::Lz4, Compression::Snappy].map(Compression::id).contains(&codec);
        match self {
            Effort::Full => (usize::MAX, DECOMPRESSED_SIZE),
            Effort::Brief if codec != wanted => (32 << 10, 32 << 10),
            Effort::Brief if is_quick => (128 << 10, 512 << 10),
            Effort::Brief if codec != 0 => (32 << 10, 256 << 10),
            Effort::Brief => (2 << 20, 2 << 20),
        }
    }
}

/// A complete batch that a producer sent for one partition. Its checksum is verified only once.
#[derive(Debug)]
pub struct Received {
    batch: Batch,
    is_intact: bool,
    records: Option<RecordIter>,
}

impl Received {
    /// The decompressed records of a valid batch, if it may have to pass schema validation or
    /// [`check_jobs`].
    pub fn into_records(self) -> Option<RecordIter> {
        self.records
    }
}

/// Checks that a batch is intact, has consecutive offsets and satisfies the topic's settings.
/// Returns the batch, recompressed if the topic requires another codec, and whether it gets the
/// broker's timestamp. Returns `None` if the work would exceed `effort`.
///
/// Every record is parsed, even in a compressed batch: one malformed record would block all
/// consumers.
pub fn validate(
    received: &mut Received,
    config: &TopicConfig,
    version: i16,
    (topic, partition): (&str, i32),
    effort: Effort,
    now_ms: i64,
) -> Result<Option<(Batch, bool)>, Refusal> {
    let Received { batch, is_intact, records: kept } = received;
    let header = batch.header();
    let lenient = header.producer_id().is_some_and(is_scheduler).then(|| without_limits(config));
    let config = lenient.as_ref().unwrap_or(config);
    check_attributes(batch, version)?;
    let codec = config.compression.map_or(header.compression(), Compression::id);
    let (size_max, decompressed_max) = effort.sizes(header.compression(), codec);
    if batch.size() > size_max {
        return Ok(None);
    }
    if !*is_intact {
        let checked = batch.verify_crc();
        checked.map_err(|error| Refusal::new(ErrorCode::CORRUPT_MESSAGE, error.to_string()))?;
        *is_intact = true;
    }
    check_size(batch, config)?;
    check_counts(batch)?;
    let records =
        records::BatchHeader::from(header).records(batch.body().clone(), decompressed_max);
    let records = match records {
        Err(records::BatchError::TooLarge { .. }) if effort == Effort::Brief => return Ok(None),
        records => records.map_err(malformed)?,
    };
    let Checked { max_timestamp, has_schedule } =
        check_records(records.clone(), config, (topic, partition), now_ms)?;
    if config.schedule_target.is_some() {
        check_schedules(records.clone(), now_ms)?;
    }
    if config.schema_validation.is_some() || config.schedule_target.is_some() || has_schedule {
        *kept = Some(records.clone());
    }
    let log_append_time = config.timestamp_type == TimestampType::LogAppendTime;
    if log_append_time && header.is_log_append_time() {
        return Err(claims_append_time(header.record_count()));
    }
    // Rebuild a batch that claims `LogAppendTime` or has a wrong maximum timestamp: lookups by
    // timestamp rely on both header fields.
    let honest = !header.is_log_append_time() && header.max_timestamp() == max_timestamp;
    if codec == header.compression() && (honest || log_append_time) {
        return Ok(Some((batch.clone(), log_append_time)));
    }
    if codec == header.compression() && effort == Effort::Brief {
        return Ok(None);
    }
    let codec = Compression::from_id(codec).ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    let rebuilt = rebuild(header, records, codec).map_err(malformed)?;
    // Recompression may have made the batch larger.
    check_size(&rebuilt, config)?;
    Ok(Some((rebuilt, log_append_time)))
}

/// The settings for a scheduler's batch. Its records have been accepted by their own topic, and
/// rejecting one would block all that are due after it.
fn without_limits(config: &TopicConfig) -> TopicConfig {
    TopicConfig {
        compact: false,
        max_batch_size: u32::MAX,
        schedule_target: None,
        ..config.clone()
    }
}

/// Checks the batch's size against `max.message.bytes` and `segment.bytes`.
fn check_size(batch: &Batch, config: &TopicConfig) -> Result<(), Refusal> {
    let size = batch.size();
    for (name, limit, code) in [
        ("max.message.bytes", config.max_batch_size, ErrorCode::MESSAGE_TOO_LARGE),
        ("segment.bytes", config.segment_size, ErrorCode::RECORD_LIST_TOO_LARGE),
    ] {
        if size > limit as usize {
            let message = format!("the batch has {size} bytes, more than {name} = {limit}");
            return Err(Refusal::new(code, message));
        }
    }
    Ok(())
}

/// The rejection of a batch for a `LogAppendTime` topic whose producer set that timestamp type.
fn claims_append_time(record_count: i32) -> Refusal {
    let message = "producers may not set the timestamp type to LogAppendTime";
    let named = record_count.min(i32::try_from(NAMED_RECORDS).unwrap_or(i32::MAX));
    let records = (0..named).map(|place| (place, message.to_owned())).collect();
    Refusal { records, ..Refusal::of_content(ErrorCode::INVALID_TIMESTAMP, message) }
}

fn malformed(error: records::BatchError) -> Refusal {
    Refusal::of_content(ErrorCode::INVALID_RECORD, error.to_string())
}

/// Parses the records of one partition of a Produce request: exactly one batch of format 2.
pub fn parse(bytes: Bytes) -> Result<Received, Refusal> {
    let (batch, rest) = Batch::parse(bytes).map_err(|error| match error {
        BatchError::Incomplete { .. } | BatchError::BadCount { .. } => {
            Refusal::new(ErrorCode::INVALID_RECORD, error.to_string())
        }
        BatchError::BadMagic(0 | 1) => {
            Refusal::new(ErrorCode::INVALID_RECORD, "record formats 0 and 1 are not supported")
        }
        BatchError::BadSize(_) | BatchError::BadMagic(_) | BatchError::BadChecksum { .. } => {
            Refusal::new(ErrorCode::CORRUPT_MESSAGE, error.to_string())
        }
    })?;
    if !rest.is_empty() {
        let message = "exactly one batch per partition is allowed";
        return Err(Refusal::new(ErrorCode::INVALID_RECORD, message));
    }
    Ok(Received { batch, is_intact: false, records: None })
}

fn check_attributes(batch: &Batch, version: i16) -> Result<(), Refusal> {
    let header = batch.header();
    match header.compression() {
        0..=3 => {}
        4 if version < ZSTD_FROM => return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE.into()),
        4 => {}
        codec => {
            let message = format!("unknown compression codec {codec}");
            return Err(Refusal::new(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, message));
        }
    }
    if header.is_control() {
        let message = "producers may not write control records";
        return Err(Refusal::of_content(ErrorCode::INVALID_RECORD, message));
    }
    Ok(())
}

fn check_counts(batch: &Batch) -> Result<(), Refusal> {
    let header = batch.header();
    let (count, last) = (header.record_count(), header.last_offset_delta());
    if count < 1 || i64::from(last) + 1 != i64::from(count) {
        let message =
            format!("the record count {count} does not match the last offset delta {last}");
        return Err(Refusal::of_content(ErrorCode::INVALID_RECORD, message));
    }
    if header.base_offset() != 0 {
        let message = "the base offset of a new batch must be 0";
        return Err(Refusal::of_content(ErrorCode::INVALID_RECORD, message));
    }
    if header.producer_id().is_some() && header.producer_epoch() >= 0 && header.base_sequence() < 0
    {
        let message = "an idempotent producer's batch needs a sequence number";
        return Err(Refusal::of_content(ErrorCode::INVALID_RECORD, message));
    }
    Ok(())
}

/// The timestamps that a producer may set now. Negative ones mean that it has set none.
fn allowed_timestamps(config: &TopicConfig, now: i64) -> RangeInclusive<i64> {
    if config.timestamp_type == TimestampType::LogAppendTime {
        return i64::MIN..=i64::MAX;
    }
    let ms = |age: Duration| i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    let earliest = now.saturating_sub(ms(config.timestamp_before_max));
    earliest..=now.saturating_add(ms(config.timestamp_after_max))
}

struct Checked {
    max_timestamp: i64,
    /// Whether any record has a scheduling header.
    has_schedule: bool,
}

/// Checks each record's encoding and timestamp, and that it has a key if the topic is compacted.
fn check_records(
    mut records: RecordIter,
    config: &TopicConfig,
    (topic, partition): (&str, i32),
    now: i64,
) -> Result<Checked, Refusal> {
    let allowed = allowed_timestamps(config, now);
    let mut max_timestamp = i64::MIN;
    let mut keyless = Vec::new();
    let mut untimely = Vec::new();
    let mut places = 0i32..;
    let mut has_schedule = false;
    let mut note = |name: &str| has_schedule |= matches!(name, DELAY | DELIVER_AT | SCHEDULE_ID);
    while let (Some(record), Some(place)) =
        (records.next_encoded(|name, _| note(name)), places.next())
    {
        let (record, _) = record.map_err(malformed)?;
        max_timestamp = max_timestamp.max(record.timestamp);
        if config.compact && record.key.is_none() && keyless.len() < NAMED_RECORDS {
            let place_name = format!("{topic}-{partition}");
            let message =
                format!("a record of the compacted topic partition {place_name} needs a key");
            keyless.push((place, message));
        }
        let time = record.timestamp;
        if !allowed.contains(&time) && time >= 0 && untimely.len() < NAMED_RECORDS {
            untimely
                .push((place, format!("timestamp {time} is too far from the broker's time {now}")));
        }
    }
    for (code, records) in
        [(ErrorCode::INVALID_RECORD, keyless), (ErrorCode::INVALID_TIMESTAMP, untimely)]
    {
        if let Some((_, first)) = records.first() {
            let message =
                format!("{} record(s) rejected, the first because {first}", records.len());
            return Err(Refusal { records, ..Refusal::of_content(code, message) });
        }
    }
    Ok(Checked { max_timestamp, has_schedule })
}

/// Checks the scheduling headers of each record.
fn check_schedules(records: RecordIter, now_ms: i64) -> Result<(), Refusal> {
    check_headers(records, |headers| headers.check(now_ms))
}

/// Rejects the records for a queue's topic that its workers would get before they are due.
pub fn check_jobs(records: RecordIter, topic: &str, now_ms: i64) -> Result<(), Refusal> {
    check_headers(records, |headers| match headers.needs_scheduler(now_ms) {
        true => Err(format!(
            "a queue would run this record of {topic} at once; produce it to {}, or remove its \
             headers {DELAY}, {DELIVER_AT} and {SCHEDULE_ID}",
            delay_topic(topic)
        )),
        false => Ok(()),
    })
}

fn check_headers(
    mut records: RecordIter,
    check: impl Fn(&ScheduleHeaders<'_>) -> Result<(), String>,
) -> Result<(), Refusal> {
    let mut invalid = Vec::new();
    for place in 0.. {
        let mut headers = ScheduleHeaders::default();
        let record = records.next_encoded(|name, value| headers.add(name, value));
        if record.is_none() || invalid.len() == NAMED_RECORDS {
            break;
        }
        invalid.extend(check(&headers).err().map(|message| (place, message)));
    }
    let Some((_, first)) = invalid.first().cloned() else { return Ok(()) };
    Err(Refusal { records: invalid, ..Refusal::of_content(ErrorCode::INVALID_RECORD, first) })
}

/// Rebuilds a batch from its records with the given codec.
fn rebuild(
    header: &BatchHeader,
    records: RecordIter,
    codec: Compression,
) -> Result<Batch, records::BatchError> {
    let mut builder = BatchBuilder::with_capacity(header.size());
    if header.is_transactional() {
        builder = builder.transactional();
    }
    for record in records {
        let record = record?;
        builder.append(&NewRecord {
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        })?;
    }
    let stamp = ProducerStamp {
        producer_id: header.producer_id().unwrap_or(-1),
        producer_epoch: header.producer_epoch(),
        base_sequence: header.base_sequence(),
    };
    let (rebuilt, _) = Batch::parse(builder.build(codec, stamp)?)
        .unwrap_or_else(|error| unreachable!("the builder makes whole batches: {error}"));
    Ok(rebuilt)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::lone::topic_config;

    const KIB: usize = 1 << 10;

    /// Whether a batch with a value of this size can be validated with `Effort::Brief`.
    fn is_brief(size: usize, codec: Compression, wanted: Option<Compression>) -> bool {
        let config = topic_config();
        let (max_batch_size, segment_size) = (1 << 30, 1 << 30);
        let config = TopicConfig { compression: wanted, max_batch_size, segment_size, ..config };
        let value = vec![0; size];
        let mut builder = BatchBuilder::new();
        let record = NewRecord { timestamp: 0, value: Some(&value), ..NewRecord::default() };
        builder.append(&record).expect("space");
        let batch = builder.build(codec, ProducerStamp::NONE).expect("a batch");
        let mut received = parse(batch).expect("a batch");
        let mut look =
            |effort| validate(&mut received, &config, 9, ("t", 0), effort, 0).expect("valid");
        let is_brief = look(Effort::Brief).is_some();
        assert!(look(Effort::Full).is_some());
        is_brief
    }

    #[test]
    fn recompressed_batch_stays_in_its_transaction() {
        let config = TopicConfig { compression: Some(Compression::Gzip), ..topic_config() };
        let stamp = ProducerStamp { producer_id: 7, producer_epoch: 2, base_sequence: 5 };
        let builders = [(BatchBuilder::new(), false), (BatchBuilder::new().transactional(), true)];
        for (mut builder, is_transactional) in builders {
            builder.append(&NewRecord::default()).unwrap();
            let mut received = parse(builder.build(Compression::None, stamp).unwrap()).unwrap();
            let validated = validate(&mut received, &config, 9, ("t", 0), Effort::Full, 0);
            let header = *validated.unwrap().unwrap().0.header();
            assert_eq!(header.compression(), Compression::Gzip.id());
            assert_eq!(header.is_transactional(), is_transactional);
            assert_eq!((header.producer_id(), header.base_sequence()), (Some(7), 5));
        }
    }

    #[test]
    fn brief_validation_defers_batches_that_are_slow_to_check() {
        use Compression::{Gzip, Lz4, None as Plain, Zstd};
        assert!(is_brief(1024 * KIB, Plain, None), "a typical batch");
        assert!(!is_brief(39_000 * KIB, Plain, None), "slow to parse");
        assert!(is_brief(16 * KIB, Plain, Some(Gzip)));
        assert!(!is_brief(1024 * KIB, Plain, Some(Gzip)), "slow to compress");
        assert!(is_brief(200 * KIB, Zstd, None));
        assert!(is_brief(400 * KIB, Lz4, None) && !is_brief(400 * KIB, Zstd, None));
        assert!(!is_brief(1024 * KIB, Lz4, None));
        assert!(!is_brief(39_000 * KIB, Zstd, None), "small, but slow to decompress");
        assert!(!is_brief(200 * KIB, Zstd, Some(Gzip)), "slow to recompress");
    }
}
