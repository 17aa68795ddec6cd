//! Tests that clients cannot modify internal topics.

use synod_wire::RequestHeader;
use synod_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use synod_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use synod_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};

use super::*;

const OFFSETS: &str = "__consumer_offsets";

async fn delete_records(context: &Context, name: &str, partition_index: i32) -> i16 {
    let handler = |context, header: RequestHeader, request| async move {
        crate::api::records::delete_records::handle(context, &header, request).await
    };
    let partitions = vec![DeleteRecordsPartition { partition_index, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: text(name), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 1_000 };
    let response = call(context, handler, 2, request).await;
    response.topics[0].partitions[0].error_code.code()
}

#[tokio::test(flavor = "current_thread")]
async fn clients_cannot_change_records_or_partitions_of_internal_topics() {
    with_broker(Config::default(), async |context| {
        assert_eq!(delete_records(context, OFFSETS, 0).await, 3, "it is not there yet");
        let policy = CreatableTopicConfig { name: text("cleanup.policy"), value: some("delete") };
        let wanted = CreatableTopic {
            name: text(OFFSETS),
            num_partitions: 2,
            replication_factor: 1,
            configs: vec![policy],
            ..CreatableTopic::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![wanted], ..CreateTopicsRequest::default() };
        let handler = |context, header: RequestHeader, request| async move {
            crate::api::topics::create_topics::handle(context, &header, request).await
        };
        assert!(call(context, handler, 7, request).await.topics[0].error_code.is_none());

        assert_eq!(delete_records(context, OFFSETS, 0).await, 17);
        assert_eq!(delete_records(context, OFFSETS, 2).await, 3);
        let image = context.image();
        let config = context.broker().topic_config(&image, image.topic(OFFSETS).unwrap());
        assert!(!config.delete, "retention leaves it alone");

        let more = CreatePartitionsTopic {
            name: text(OFFSETS),
            count: 3,
            ..CreatePartitionsTopic::default()
        };
        let request = CreatePartitionsRequest {
            topics: vec![more],
            timeout_ms: 60_000,
            validate_only: false,
        };
        let handler = |context, header: RequestHeader, request| async move {
            crate::api::topics::create_partitions::handle(context, &header, request).await
        };
        assert_eq!(call(context, handler, 3, request).await.results[0].error_code.code(), 17);
    })
    .await;
}
