//! The records of consumer groups (KIP-848) and share groups (KIP-932) in `__consumer_offsets`, in
//! Kafka's formats.
//!
//! Every value has version 0 in the log. The two types of group have different keys and similar
//! values, so each value is declared once: "version" 0 is the layout for consumer groups, and 1 the
//! layout for share groups. Tags from 21337 on are Synod's; Kafka's readers skip them.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::{DecodeError, DecodeErrorKind, EncodeError};
use crate::field::{Field, Version};
use crate::reader::Reader;
use crate::schema::structs;
use crate::versioned::{classic, encode};
use crate::{Str, Uuid};

/// Key types of the variants of [`Part`], in their order: of consumer groups, of share groups.
const KEY_TYPES: [&[i16]; 2] = [&[3, 6, 5, 7, 8, 16], &[11, 12, 10, 13, 14]];

structs! {
    /// Names a group, or in "version" 1 one of its members or regular expressions.
    struct Key {
        /// The group.
        group: Str => 0..;
        /// The member id or the regular expression.
        name: Str => 1..;
    }

    /// The group epoch, which grows with each change that needs a new assignment.
    struct GroupEpoch {
        /// The epoch.
        epoch: i32 => 0..;
        /// Kafka's hash of the subscribed topics; not used by Synod.
        metadata_hash: i64 => 1..;
        /// When the epoch began, in milliseconds since 1970.
        since_ms: i64 => 0.., tag 21337;
    }

    /// What the target assignment was computed for.
    struct TargetEpoch {
        /// The group epoch.
        epoch: i32 => 0..;
        /// When it was computed, in milliseconds since 1970; 0: never.
        timestamp: i64 => 0.., tag 0;
        /// A hash of the ids and partition counts of the subscribed topics.
        topics_hash: i32 => 0.., tag 21337;
    }

    /// What a member has said about itself.
    struct MemberMetadata {
        /// Its static id, if it has one.
        instance_id: Option<Str> => 0..=0;
        /// Its rack.
        rack_id: Option<Str> => 0..;
        /// Its client id.
        client_id: Str => 0..;
        /// The host it connects from.
        client_host: Str => 0..;
        /// The topics that it subscribes to by name.
        topics: Vec<Str> => 0..;
        /// A regular expression for more topics.
        regex: Option<Str> => 0..=0;
        /// How long it may take to revoke partitions, in ms.
        rebalance_timeout_ms: i32 => 0..=0, default -1;
        /// The assignor that it prefers.
        assignor: Option<Str> => 0..=0;
        /// Set if it uses the classic protocol.
        classic: Option<ClassicMember> => 0..=0, tag 0;
    }

    /// A member that uses the classic protocol in a consumer group.
    struct ClassicMember {
        /// Its session timeout, in ms.
        session_timeout_ms: i32 => 0..;
        /// Its protocols, the preferred one first.
        protocols: Vec<ClassicProtocol> => 0..;
    }

    /// A protocol from a JoinGroup request.
    struct ClassicProtocol {
        /// The name of the client-side assignor.
        name: Str => 0..;
        /// The subscription.
        metadata: Bytes => 0..;
    }

    /// The partitions that a member is to end up with.
    struct TargetAssignment {
        /// The partitions.
        partitions: Vec<TopicPartitions> => 0..;
    }

    /// How far a member has come towards its target.
    struct CurrentAssignment {
        /// The member epoch.
        epoch: i32 => 0..;
        /// The member epoch before that.
        previous_epoch: i32 => 0..;
        /// 0: stable; 1: it has partitions to revoke; 2: it waits for those of other members.
        state: i8 => 0..;
        /// The partitions that it may consume.
        assigned: Vec<TopicPartitions> => 0..;
        /// The partitions that it was told to revoke and may still be consuming.
        revoking: Vec<TopicPartitions> => 0..=0;
    }

    /// Partitions of one topic.
    struct TopicPartitions {
        /// The topic.
        topic_id: Uuid => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
        /// In a current assignment, the member epoch at which each of them was assigned.
        epochs: Option<Vec<i32>> => 0.., tag 0;
    }

    /// The topics that a regular expression matches.
    struct ResolvedRegex {
        /// Their names.
        topics: Vec<Str> => 0..;
        /// The offset of the metadata in which they were found.
        version: i64 => 0..;
        /// When they were found, in milliseconds since 1970.
        timestamp: i64 => 0..;
    }
}

/// One record about a consumer group or a share group.
#[derive(Clone, Debug, PartialEq)]
pub struct ModernRecord {
    /// The group.
    pub group: Str,
    /// Whether it is a share group.
    pub is_share: bool,
    /// What the record sets or deletes.
    pub part: Part,
}

/// A part of a group with its new value; `None` deletes it.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    /// The group epoch.
    Epoch(Option<Arc<GroupEpoch>>),
    /// The epoch of the target assignment.
    TargetEpoch(Option<Arc<TargetEpoch>>),
    /// The metadata of the member with this id.
    Member(Str, Option<Arc<MemberMetadata>>),
    /// The target assignment of the member with this id.
    Target(Str, Option<Arc<TargetAssignment>>),
    /// The current assignment of the member with this id.
    Current(Str, Option<Arc<CurrentAssignment>>),
    /// The topics of this regular expression. Only consumer groups have any.
    Regex(Str, Option<Arc<ResolvedRegex>>),
}

impl ModernRecord {
    /// The record's key and value.
    ///
    /// # Errors
    /// When a name is too long.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        fn write<T: Field>(
            value: &Option<Arc<T>>,
            layout: Version,
        ) -> Result<Option<Bytes>, EncodeError> {
            value.as_deref().map(|value| encode(0, value, layout)).transpose()
        }
        let layout = layout(self.is_share);
        let (index, name, value) = match &self.part {
            Part::Epoch(value) => (0, None, write(value, layout)?),
            Part::TargetEpoch(value) => (1, None, write(value, layout)?),
            Part::Member(id, value) => (2, Some(id), write(value, layout)?),
            Part::Target(id, value) => (3, Some(id), write(value, layout)?),
            Part::Current(id, value) => (4, Some(id), write(value, layout)?),
            Part::Regex(regex, value) => (5, Some(regex), write(value, layout)?),
        };
        let key_type = KEY_TYPES[usize::from(self.is_share)].get(index);
        let key = Key { group: self.group.clone(), name: name.cloned().unwrap_or_default() };
        let key_type = *key_type.unwrap_or(&KEY_TYPES[0][index]);
        Ok((encode(key_type, &key, classic(name.is_some().into()))?, value))
    }

    /// Reads a record; `None` if its key has another type. The result shares no memory with the
    /// arguments.
    ///
    /// # Errors
    /// When the bytes are malformed, or the value has a newer version.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, DecodeError> {
        let mut r = Reader::new(Bytes::copy_from_slice(key));
        let key_type = i16::read(&mut r, classic(0))?;
        let is_share = KEY_TYPES[1].contains(&key_type);
        let types = KEY_TYPES[usize::from(is_share)];
        let Some(index) = types.iter().position(|it| *it == key_type) else { return Ok(None) };
        let Key { group, name } = Key::read(&mut r, classic((index > 1).into()))?;
        r.finish()?;
        let part = match index {
            0 => Part::Epoch(read(value, is_share)?),
            1 => Part::TargetEpoch(read(value, is_share)?),
            2 => Part::Member(name, read(value, is_share)?),
            3 => Part::Target(name, read(value, is_share)?),
            4 => Part::Current(name, read(value, is_share)?),
            _ => Part::Regex(name, read(value, is_share)?),
        };
        Ok(Some(ModernRecord { group, is_share, part }))
    }
}

fn layout(is_share: bool) -> Version {
    Version { number: is_share.into(), flexible: true }
}

fn read<T: Field>(value: Option<&[u8]>, is_share: bool) -> Result<Option<Arc<T>>, DecodeError> {
    let Some(value) = value else { return Ok(None) };
    let mut r = Reader::new(Bytes::copy_from_slice(value));
    let version = i16::read(&mut r, classic(0))?;
    if version != 0 {
        return Err(r.error(DecodeErrorKind::UnsupportedVersion(version)));
    }
    let value = T::read(&mut r, layout(is_share))?;
    r.finish()?;
    Ok(Some(Arc::new(value)))
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;
    use crate::tests::sample::Sample;

    #[test]
    fn every_part_round_trips_in_both_layouts() {
        let random = &mut Random::new(1);
        for is_share in [false, true].repeat(20) {
            let layout = layout(is_share);
            let mut parts = vec![
                Part::Epoch(Some(Arc::new(Sample::sample(random, layout)))),
                Part::TargetEpoch(Some(Arc::new(Sample::sample(random, layout)))),
                Part::Member("m".into(), Some(Arc::new(Sample::sample(random, layout)))),
                Part::Target("m".into(), Some(Arc::new(Sample::sample(random, layout)))),
                Part::Current("m".into(), Some(Arc::new(Sample::sample(random, layout)))),
                Part::Current("m".into(), None),
            ];
            if !is_share {
                parts.push(Part::Regex(
                    "t.*".into(),
                    Some(Arc::new(Sample::sample(random, layout))),
                ));
            }
            for part in parts {
                let record = ModernRecord { group: "g".into(), is_share, part };
                let (key, value) = record.encode().unwrap();
                assert_eq!(ModernRecord::decode(&key, value.as_deref()).unwrap(), Some(record));
            }
        }
    }

    #[test]
    fn unknown_key_types_are_skipped_and_newer_values_are_errors() {
        assert_eq!(ModernRecord::decode(b"\0\x11anything", None).unwrap(), None);
        assert!(ModernRecord::decode(b"\0\x03\0\x01g", Some(b"\0\0\0\0\0\x02\0")).is_ok());
        assert!(ModernRecord::decode(b"\0\x03\0\x01g", Some(b"\0\x01\0\0\0\x02\0")).is_err());
    }
}
