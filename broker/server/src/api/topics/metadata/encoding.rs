//! Encodes the topics of a Metadata response while they are listed. A whole [`MetadataResponse`]
//! would take several allocations for each partition, which cost more than the encoding.

use synod_wire::field::{Field, Version};
use synod_wire::messages::metadata::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use synod_wire::{ApiKey, EncodeError, ErrorCode, Frame, Message, ResponseHeader, Writer};

use crate::api::response_body::ResponseBody;
use crate::metadata_cache::EncodedTopics;

#[derive(Debug)]
pub(super) struct TopicEncoder {
    version: Version,
    writer: Writer,
    count: usize,
    /// The errors of topics and partitions, for the metrics.
    errors: Vec<ErrorCode>,
    /// Reused for every partition, so that its lists are allocated once.
    partition: MetadataResponsePartition,
}

impl TopicEncoder {
    pub(super) fn new(version: i16) -> TopicEncoder {
        TopicEncoder {
            version: wire_version(version),
            writer: Writer::new(),
            count: 0,
            errors: Vec::new(),
            partition: MetadataResponsePartition::default(),
        }
    }

    /// Appends a topic. In place of `topic.partitions`, `describe` sets all fields of the partition
    /// with each index below `partition_count`.
    pub(super) fn push(
        &mut self,
        topic: &MetadataResponseTopic,
        partition_count: usize,
        describe: impl Fn(usize, &mut MetadataResponsePartition),
    ) -> Result<(), EncodeError> {
        let version = self.version;
        let writer = &mut self.writer;
        self.count += 1;
        if !topic.error_code.is_none() {
            self.errors.push(topic.error_code);
        }
        topic.error_code.write(writer, version)?;
        topic.name.write(writer, version)?;
        if version.number >= 10 {
            topic.topic_id.write(writer, version)?;
        }
        if version.number >= 1 {
            topic.is_internal.write(writer, version)?;
        }
        write_count(writer, partition_count, version);
        for index in 0..partition_count {
            describe(index, &mut self.partition);
            if !self.partition.error_code.is_none() {
                self.errors.push(self.partition.error_code);
            }
            self.partition.write(writer, version)?;
        }
        if version.number >= 8 {
            topic.topic_authorized_operations.write(writer, version)?;
        }
        write_no_tags(writer, version);
        Ok(())
    }

    pub(super) fn finish(self) -> EncodedTopics {
        EncodedTopics {
            segments: self.writer.into_segments(),
            count: self.count,
            errors: self.errors,
        }
    }
}

/// A Metadata response whose topics are already encoded.
#[derive(Debug)]
pub(crate) struct EncodedMetadata {
    /// All fields but the topics.
    pub(super) cluster: MetadataResponse,
    pub(super) topics: Result<EncodedTopics, EncodeError>,
}

impl ResponseBody<MetadataResponse> for EncodedMetadata {
    fn raise_throttle(&mut self, ms: i32) {
        self.cluster.set_throttle(ms);
    }

    fn each_error_code(&self, note: &mut impl FnMut(ErrorCode)) {
        self.cluster.error_codes(note);
        self.topics.iter().flat_map(|topics| &topics.errors).copied().for_each(note);
    }

    fn into_frame(self, correlation_id: i32, number: i16) -> Result<Frame, EncodeError> {
        let cluster = self.cluster;
        let topics = self.topics?;
        let version = wire_version(number);
        Frame::encode(|writer| {
            ResponseHeader { correlation_id }.encode(writer, ApiKey::METADATA, number);
            if number >= 3 {
                cluster.throttle_time_ms.write(writer, version)?;
            }
            cluster.brokers.write(writer, version)?;
            if number >= 2 {
                cluster.cluster_id.write(writer, version)?;
            }
            if number >= 1 {
                cluster.controller_id.write(writer, version)?;
            }
            write_count(writer, topics.count, version);
            for segment in topics.segments {
                writer.put_shared(&segment);
            }
            if (8..=10).contains(&number) {
                cluster.cluster_authorized_operations.write(writer, version)?;
            }
            if number >= 13 {
                cluster.error_code.write(writer, version)?;
            }
            write_no_tags(writer, version);
            Ok(())
        })
    }
}

fn wire_version(number: i16) -> Version {
    Version { number, flexible: MetadataResponse::is_flexible(number) }
}

/// Writes the length of an array. The limits on partitions keep it far below `i32::MAX`.
fn write_count(writer: &mut Writer, count: usize, version: Version) {
    let count = count as u32;
    match version.flexible {
        true => writer.put_unsigned_varint(count + 1),
        false => writer.put(&count.to_be_bytes()),
    }
}

fn write_no_tags(writer: &mut Writer, version: Version) {
    if version.flexible {
        writer.put_unsigned_varint(0);
    }
}

#[cfg(test)]
mod tests {
    use synod_wire::Uuid;
    use synod_wire::messages::metadata::MetadataResponseBroker;

    use super::*;

    fn topic(error_code: ErrorCode, partition_count: i32) -> MetadataResponseTopic {
        let partition = |partition_index| MetadataResponsePartition {
            error_code: ErrorCode::LEADER_NOT_AVAILABLE,
            partition_index,
            replica_nodes: vec![1, 2],
            ..Default::default()
        };
        MetadataResponseTopic {
            error_code,
            name: Some("t".into()),
            topic_id: Uuid([7; 16]),
            is_internal: true,
            partitions: (0..partition_count).map(partition).collect(),
            topic_authorized_operations: 8,
        }
    }

    fn sent(
        mut body: impl ResponseBody<MetadataResponse>,
        version: i16,
    ) -> (bytes::Bytes, Vec<ErrorCode>) {
        let mut errors = Vec::new();
        body.raise_throttle(50);
        body.each_error_code(&mut |code| errors.push(code));
        errors.retain(|code| !code.is_none());
        (body.into_frame(9, version).unwrap().to_body(), errors)
    }

    #[test]
    fn bytes_and_errors_equal_those_of_the_generated_codec_in_every_version() {
        let whole = MetadataResponse {
            throttle_time_ms: 0,
            brokers: vec![MetadataResponseBroker::default()],
            cluster_id: Some("c".into()),
            controller_id: 3,
            topics: vec![topic(ErrorCode::NONE, 200), topic(ErrorCode::INVALID_REQUEST, 0)],
            cluster_authorized_operations: 4,
            error_code: ErrorCode::NONE,
        };
        for version in MetadataResponse::VERSIONS {
            let mut topics = TopicEncoder::new(version);
            for topic in &whole.topics {
                let partitions = &topic.partitions;
                topics
                    .push(topic, partitions.len(), |index, out| out.clone_from(&partitions[index]))
                    .unwrap();
            }
            let cluster = MetadataResponse { topics: Vec::new(), ..whole.clone() };
            let encoded = EncodedMetadata { cluster, topics: Ok(topics.finish()) };
            assert_eq!(sent(encoded, version), sent(whole.clone(), version), "version {version}");
        }
    }
}
