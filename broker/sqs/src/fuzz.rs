//! Runs this package's parsers on arbitrary bytes.

use synod_wire::batch::Record;
use synod_wire::jobs::{Job, NewJob};

use crate::attributes::{Changes, Defaults};
use crate::input::Input;
use crate::message::{incoming, outgoing};
use crate::signature::Authorization;

/// The lines are `Authorization`, `X-Amz-Date` and the body. Returns the number of valid messages.
///
/// # Panics
/// A guessed signature is accepted, or a message is received with other digests than it was sent.
pub fn request(bytes: &[u8]) -> usize {
    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let [authorization, date, body] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let request = hyper::Request::post("/").header("authorization", authorization);
    if let Ok((head, ())) =
        request.header("x-amz-date", date).body(()).map(|request| request.into_parts())
    {
        assert!(
            Authorization::parse(&head)
                .and_then(|parsed| parsed.verify("secret", &head, body, 0))
                .is_err()
        );
    }
    let form = || crate::form::parse("/", "", body).map(|(_, input)| input);
    let Ok(input) = Input::parse(body).or_else(|_| form()) else { return 0 };
    let name = input.queue().map(|queue| queue.topic).unwrap_or_default();
    let stored = Changes::of(&name, &input.attributes).unwrap_or_default().stored;
    let defaults = Defaults::new(name.ends_with(".fifo"), &stored);
    let Ok(all) = Input::parse(br#"{"AttributeNames":["All"],"MessageAttributeNames":["All"]}"#)
    else {
        unreachable!("it is valid")
    };
    let entries = input.into_entries(true).unwrap_or_default().into_iter();
    let mut count = 0;
    for sent in entries.filter_map(|entry| outgoing(entry, &defaults, 0, None).ok()) {
        let NewJob { key, value, headers, .. } = sent.job;
        let record = Record { offset: 0, timestamp: 0, key, value, headers };
        let (id, receipt, delivery_count, partition) = Default::default();
        let received =
            incoming(&Job { id, receipt, delivery_count, partition, record }, &all, true, "", 0);
        assert_eq!(received["MD5OfBody"], sent.digests["MD5OfMessageBody"]);
        assert_eq!(received["MD5OfMessageAttributes"], sent.digests["MD5OfMessageAttributes"]);
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cut_and_changed_byte_of_a_valid_request_is_handled() {
        let seed = include_bytes!("../../server/fuzz/corpus/sqs/batch");
        assert_eq!(request(seed), 2);
        for at in 0..seed.len() {
            request(&seed[..at]);
            for byte in *b"\0\"\\./9\xff" {
                request(&[&seed[..at], &[byte], &seed[at + 1..]].concat());
            }
        }
    }
}
