//! Fetching and acknowledging in the share group `q`, whose topic `q` is empty.

use super::trial::{Trial, ask};
use crate::support::share::{ACCEPT, Worker};
use crate::support::wire::create_topic;

pub(super) fn run(trial: &mut Trial) {
    create_topic(&mut trial.admin, "q", 1, &[]);
    trial.grant(&["read group q, read topic q"]);
    let mut alice = Worker::new(trial.log_in("alice"), "q", "q");
    alice.subscribe("q", |_| trial.log_in("alice"));
    trial.row("", 1..=1, &alice.fetch_request(&[]), "read group q, read topic q");
    let without_session = alice.ack_request(&[]).with_member_id(Some("other".into()));
    trial.row("", 1..=1, &without_session, "read group q");

    // A session names its partitions once, and must not keep a permission that was revoked.
    alice.epoch = 0;
    trial.grant(&["read group q, read topic q"]);
    let open = alice.fetch_request(&[]);
    assert_eq!(alice.connection.call(1, &open).error_code, 0);
    let rules = "read group q, describe topic q";
    trial.grant(&[rules]);
    let fetch = alice.fetch_request(&[]).with_topics(Vec::new());
    let answer = ask(&mut alice.connection, 1, &fetch);
    trial.note(&format!("ShareFetch v1 in a session: with [{rules}]"), answer);
    let ack = alice.ack_request(&[(0, 0, ACCEPT)]);
    let answer = ask(&mut alice.connection, 1, &ack);
    trial.note(&format!("ShareAcknowledge v1 in a session: with [{rules}]"), answer);
}
