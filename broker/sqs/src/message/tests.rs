use super::*;

fn input(fields: &Value) -> Input {
    Input::parse(fields.to_string().as_bytes()).unwrap()
}

fn queue(is_fifo: bool, attributes: &[(&str, &str)]) -> Defaults {
    let stored = attributes.iter().map(|&(name, value)| (name.into(), value.into()));
    Defaults::new(is_fifo, &stored.collect())
}

fn send(fields: &Value, queue: &Defaults) -> Result<Outgoing> {
    outgoing(input(fields), queue, 5, None)
}

fn delivered(sent: NewJob, delivery_count: u16) -> Job {
    let NewJob { key, value, headers, .. } = sent;
    let record = Record { offset: 7, timestamp: 6, key, value, headers };
    Job { id: "id".into(), receipt: "receipt".into(), delivery_count, partition: 0, record }
}

fn receive(job: &Job, is_fifo: bool) -> Value {
    let all = json!({"AttributeNames": ["All"], "MessageAttributeNames": ["All"]});
    incoming(job, &input(&all), is_fifo, "arn:", 9)
}

#[test]
fn message_is_received_with_its_attributes_and_the_digests_of_the_send() {
    let attributes = json!({
        "a": {"DataType": "Number", "StringValue": "1.5"},
        "b": {"DataType": "Binary", "BinaryValue": "/w=="},
    });
    let fields = json!({"MessageBody": "abc", "MessageAttributes": attributes});
    let sent = send(&fields, &queue(false, &[])).unwrap();
    assert_eq!(sent.digests["MD5OfMessageBody"], "900150983cd24fb0d6963f7d28e17f72");
    assert_eq!(sent.digests["MD5OfMessageAttributes"], "f1180953025654b539d36753fae194e5");

    let received = receive(&delivered(sent.job, 1), false);
    assert_eq!(received["Body"], "abc");
    assert_eq!(received["MessageAttributes"], attributes);
    assert_eq!(received["MD5OfMessageAttributes"], sent.digests["MD5OfMessageAttributes"]);
    assert_eq!(received["Attributes"]["SentTimestamp"], "5");
}

#[test]
fn attribute_needs_a_free_name_and_a_value_of_its_type() {
    for (name, data_type, value, is_valid) in [
        ("a.b-c", "String.label", "text", true),
        ("a", "Number", "-1e3", true),
        ("a", "Number", "NaN", false),
        ("a", "String", "", false),
        ("a", "String", "\u{1}", false),
        ("a", "Binary", "text", false),
        ("a", "Boolean", "true", false),
        ("a..b", "String", "text", false),
        ("AWS.a", "String", "text", false),
        ("synod-a", "String", "text", false),
    ] {
        let attribute = json!({"DataType": data_type, "StringValue": value});
        let fields = json!({"MessageBody": "a", "MessageAttributes": {name: attribute}});
        assert_eq!(send(&fields, &queue(false, &[])).is_ok(), is_valid, "{fields}");
    }
}

#[test]
fn attributes_count_towards_the_maximum_size() {
    let queue = queue(false, &[("MaximumMessageSize", "1024")]);
    let attributes = json!({"a": {"DataType": "String", "StringValue": "b"}});
    let fields = |size| json!({"MessageBody": "x".repeat(size), "MessageAttributes": attributes});
    assert_eq!(send(&fields(1016), &queue).unwrap().size, 1024);
    assert_eq!(send(&fields(1017), &queue).unwrap_err().kind, Kind::InvalidParameterValue);
}

#[test]
fn deduplication_id_is_given_or_follows_from_the_body_and_may_include_the_group() {
    let id_in = |attributes: &[(&str, &str)], id: Option<&str>| {
        let fields =
            json!({"MessageBody": "abc", "MessageGroupId": "g", "MessageDeduplicationId": id});
        send(&fields, &queue(true, attributes)).ok()?.job.deduplication_id
    };
    assert_eq!(id_in(&[], Some("d")).unwrap(), "d");
    assert_eq!(id_in(&[("DeduplicationScope", "messageGroup")], Some("d")).unwrap(), "g d");
    assert_eq!(id_in(&[("ContentBasedDeduplication", "true")], None).unwrap(), sha256(b"abc"));
    assert_eq!(id_in(&[], None), None);
    assert_eq!(id_in(&[], Some("with space")), None);
}

#[test]
fn only_a_standard_queue_takes_the_delay_of_a_message() {
    let delayed = [("DelaySeconds", "3")];
    let plain = json!({"MessageBody": "a"});
    let own = json!({"MessageBody": "a", "DelaySeconds": 1});
    assert_eq!(send(&plain, &queue(false, &delayed)).unwrap().job.delay_ms, 3000);
    assert_eq!(send(&own, &queue(false, &delayed)).unwrap().job.delay_ms, 1000);
    let ordered = json!({
        "MessageBody": "a", "DelaySeconds": 1, "MessageGroupId": "g", "MessageDeduplicationId": "d",
    });
    assert!(send(&ordered, &queue(true, &[])).is_err());
}

#[test]
fn value_that_is_not_text_is_received_in_base64_and_marked() {
    let mut job = send(&json!({"MessageBody": "a"}), &queue(false, &[])).unwrap().job;
    job.value = Some(Bytes::from_static(b"\xff"));
    let received = receive(&delivered(job, 1), false);
    assert_eq!(received["Body"], "/w==");
    assert_eq!(received["MessageAttributes"][ENCODING]["StringValue"], "base64");
}

#[test]
fn dead_letter_keeps_its_receive_count_and_gets_a_new_deduplication_id() {
    let mut job = send(&json!({"MessageBody": "a"}), &queue(false, &[])).unwrap().job;
    for (name, value) in [
        (DEDUPLICATION_ID, "old"),
        ("__dlq.errors.group", "source.fifo"),
        ("__dlq.errors.delivery.count", "3"),
    ] {
        job.headers.push((name.into(), Some(value.into())));
    }
    let attributes = &receive(&delivered(job, 2), true)["Attributes"];
    assert_eq!(attributes["ApproximateReceiveCount"], "5");
    assert_eq!(attributes["MessageDeduplicationId"], "id");
    assert_eq!(attributes["DeadLetterQueueSourceArn"], "arn:source.fifo");
}

#[test]
fn retention_of_a_delayed_message_counts_from_its_sending_unless_it_is_a_copy() {
    let headers = [(SENT, "0"), (DUE, "30000")].map(|(name, ms)| (name.into(), Some(ms.into())));
    for (timestamp, retention_ms, now_ms, expected) in [
        (30_020, 60_000, 60_000, false),
        (30_020, 60_000, 60_001, true),
        (30_020, 0, 60_001, false),
        (50_000, 60_000, 60_001, false),
    ] {
        let record =
            Record { offset: 0, timestamp, key: None, value: None, headers: headers.to_vec() };
        assert_eq!(has_expired(&record, retention_ms, now_ms), expected, "{timestamp} {now_ms}");
    }
}
