//! Topics with `fence.lock`.

use kafka_protocol::messages::{ProduceRequest, RequestHeader};
use kafka_protocol::protocol::Encodable;
use rustix::process::Signal;

use super::commands::Running;
use super::gateway::{Gateway, number};
use super::{start, transcript, until};
use crate::security::site::Site;
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::{command, printed};
use crate::support::wire::{Connection, framed, produce_request, text};

const POLICY_VIOLATION: i16 = 44;
const PRODUCER_FENCED: i16 = 90;

#[test]
#[ignore = "interop: needs kcat"]
fn a_sleeper_that_wakes_after_its_lease_is_refused() {
    let ((broker, _), site) = (start(&[]), Site::new());
    printed(&broker, &["topic", "create", "t", "--config", "fence.lock=l"]);
    let mut sleeper = Running::start(command(&broker, &["lock", "l"]));
    let script = format!(
        "late() {{ echo $1 | kcat -P -b $SYNOD_BROKERS -t t -X client.id=app-fence-{}; }}\n",
        sleeper.line()
    );
    transcript(&site, &broker, &format!("{script}late before"));
    sleeper.signal(Signal::STOP);
    let rest = "echo next | synod lock l -- synod produce t
        fails late after   # fences the current one
        synod consume t -o beginning -e | xargs   # before next";
    transcript(&site, &broker, &(script + rest));
    sleeper.signal(Signal::CONT);
    assert_eq!(sleeper.exit_code(), Some(1));
}

#[test]
fn only_the_holder_and_repeats_pass_also_after_a_restart() {
    let (mut broker, gateway) = start(&[]);
    printed(&broker, &["topic", "create", "t", "--config", "fence.lock=l"]);
    assert!(printed(&broker, &["topic", "describe", "t"]).contains("fence.lock"));
    let enqueue = |key| {
        let put = gateway.call("kv/put", &format!("{{key:'l/{key}'}}"));
        format!("fence-{}", number(&put["header"]["revision"]))
    };
    let (old, new) = (enqueue("z"), enqueue("a"));
    let (plain, repeated) = (Batch::of(&["plain"]), Batch::of(&["once"]).with_producer(7, 0, 0));
    assert_eq!(produce(&broker, "nobody", &plain), Err(POLICY_VIOLATION));
    assert_eq!(produce(&broker, "fence-999", &plain), Err(PRODUCER_FENCED));
    assert_eq!(produce(&broker, &new, &plain), Err(PRODUCER_FENCED), "it still waits");
    assert_eq!(produce(&broker, &old, &repeated), Ok(0));
    gateway.call("lock/unlock", "{key:'l/z'}");
    for offset in 1..3 {
        assert_eq!(produce(&broker, &new, &plain), Ok(offset));
        assert_eq!(produce(&broker, &old, &plain), Err(PRODUCER_FENCED));
        assert_eq!(produce(&broker, &old, &repeated), Ok(0));
        broker.restart();
        Gateway::ready(broker.kv());
        assert_eq!(produce(&broker, &old, &plain), Err(PRODUCER_FENCED));
    }
}

/// The offset, or an error other than that the partition is not led yet.
fn produce(broker: &Broker, client_id: &str, batch: &Batch) -> Result<i64, i16> {
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    let header =
        RequestHeader::default().with_request_api_version(9).with_client_id(Some(text(client_id)));
    let mut body = Vec::new();
    header.encode(&mut body, 2).expect("a header");
    produce_request("t", 0, -1, batch.encode()).encode(&mut body, 9).expect("a request");
    let mut connection = Connection::open(broker.kafka());
    until("a leader", || {
        connection.send_bytes(&framed(&body)).expect("it is sent");
        let (_, response) = connection.receive::<ProduceRequest>(9).expect("an answer");
        let partition = &response.responses[0].partition_responses[0];
        match partition.error_code {
            0 => Some(Ok(partition.base_offset)),
            NOT_LEADER_OR_FOLLOWER => None,
            code => Some(Err(code)),
        }
    })
}
