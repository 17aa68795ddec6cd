//! The id of a job. It stays the same through a delay, and in the dead-letter topic.
//!
//! ```
//! use synod_wire::job_id::JobId;
//!
//! let id = JobId::at(synod_wire::Uuid([1; 16]), 2, 7);
//! assert_eq!(id.to_string().parse(), Ok(id));
//! ```

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use bytes::{Buf, Bytes};
use ring::digest::{SHA256, digest};

use crate::{Str, Uuid};

/// The header with the id of a delayed job, whose position is not known when it is sent.
pub const HEADER: &str = "synod-job-id";

/// A version 4 UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobId(u128);

impl JobId {
    /// Any bits become an id.
    pub fn new(bits: u128) -> JobId {
        const FIXED_BITS: u128 = 0xf << 76 | 3 << 62;
        const VERSION_AND_VARIANT: u128 = 4 << 76 | 2 << 62;
        JobId(bits & !FIXED_BITS | VERSION_AND_VARIANT)
    }

    /// Of a job that was not delayed.
    pub fn at(Uuid(topic): Uuid, partition: u32, offset: u64) -> JobId {
        let mut position = [0; 28];
        position[..16].copy_from_slice(&topic);
        position[16..20].copy_from_slice(&partition.to_be_bytes());
        position[20..].copy_from_slice(&offset.to_be_bytes());
        JobId::new(digest(&SHA256, &position).as_ref().get_u128())
    }

    /// Of a delayed job or a dead letter. Any other record has the id [at](JobId::at) its position.
    pub fn in_headers(headers: &[(Str, Option<Bytes>)]) -> Option<JobId> {
        let header = |name: &str| {
            let (_, value) = headers.iter().find(|(key, _)| *key == name)?;
            str::from_utf8(value.as_ref()?).ok()
        };
        header(HEADER).and_then(|text| text.parse().ok()).or_else(|| {
            let topic = header("__dlq.errors.topic.id")?.parse().ok()?;
            let partition = header("__dlq.errors.partition")?.parse().ok()?;
            Some(JobId::at(topic, partition, header("__dlq.errors.offset")?.parse().ok()?))
        })
    }
}

impl FromStr for JobId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<JobId, ParseIntError> {
        u128::from_str_radix(&text.replace('-', ""), 16).map(JobId::new)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        f.write_str(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([1; 16]);

    fn id_in(headers: &[(&'static str, String)]) -> Option<JobId> {
        let all = headers.iter().map(|(name, value)| ((*name).into(), Some(value.clone().into())));
        JobId::in_headers(&Vec::from_iter(all))
    }

    #[test]
    fn any_bits_become_a_version_4_uuid() {
        assert_eq!(JobId::new(0).to_string(), "00000000-0000-4000-8000-000000000000");
        assert_eq!(JobId::new(u128::MAX).to_string(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    }

    #[test]
    fn dead_letter_has_the_id_of_its_first_position() {
        let headers = [
            ("__dlq.errors.topic.id", TOPIC.to_string()),
            ("__dlq.errors.partition", "2".into()),
            ("__dlq.errors.offset", "7".into()),
        ];
        assert_eq!(id_in(&headers), Some(JobId::at(TOPIC, 2, 7)));
        assert_ne!(JobId::at(TOPIC, 2, 7), JobId::at(TOPIC, 2, 8));
    }

    #[test]
    fn delayed_job_keeps_the_id_in_its_header_unless_that_is_malformed() {
        assert_eq!(id_in(&[(HEADER, JobId::new(5).to_string())]), Some(JobId::new(5)));
        assert_eq!(id_in(&[(HEADER, "<text>".into())]), None);
    }
}
