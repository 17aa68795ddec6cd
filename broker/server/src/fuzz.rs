//! The checks of the fuzz targets in `fuzz/`, for parsers that run before authentication.
//!
//! Each takes any bytes, panics only if it finds a bug, and returns whether the input was accepted.

use std::fmt::Debug;

use synod_etcd::frame::Frames;
use synod_etcd::json::Json;
use synod_etcd::messages::*;
use synod_etcd::protobuf::{Budget, Message};

pub use crate::peers::fuzz::peer;
pub use crate::security::fuzz::{der, jwt, pem, scram};

/// A stream of gRPC or JSON messages, each read as every request of the etcd API.
pub fn protobuf(input: &[u8]) -> bool {
    let mut is_accepted = false;
    for next in [Frames::next_grpc, Frames::next_json] {
        let mut frames = Frames::default();
        for piece in input.chunks(61) {
            frames.push(piece);
            while let Ok(Some(message)) = next(&mut frames, 1 << 16) {
                is_accepted |= REQUESTS.iter().filter(|check| check(&message)).count() > 0;
            }
        }
    }
    is_accepted
}

/// The requests that are not nested in another one.
const REQUESTS: &[fn(&[u8]) -> bool] = &[
    request::<AlarmRequest>,
    request::<AuthenticateRequest>,
    request::<CampaignRequest>,
    request::<CompactionRequest>,
    request::<LeaderRequest>,
    request::<LeaseGrantRequest>,
    request::<LeaseKeepAliveRequest>,
    request::<LeaseRevokeRequest>,
    request::<LeaseTimeToLiveRequest>,
    request::<LockRequest>,
    request::<ProclaimRequest>,
    request::<QuotaRequest>,
    request::<ResignRequest>,
    request::<TxnRequest>,
    request::<UnlockRequest>,
    request::<WatchRequest>,
];

/// Brokers forward requests to the leader, so an accepted one must survive being encoded again.
fn request<M: Message + Json + PartialEq + Debug>(bytes: &[u8]) -> bool {
    let decoded =
        M::decode(bytes, Budget::REQUEST).or_else(|_| M::from_json(bytes, Budget::REQUEST));
    let Ok(request) = decoded else { return false };
    assert_eq!(M::decode(&request.encode(), Budget::ANSWER).as_ref(), Ok(&request));
    request != M::default()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Every seed must be accepted, or the fuzzer would stay at the parser's first check.
    fn replay(target: &str, check: fn(&[u8]) -> bool) {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
        for entry in fs::read_dir(corpus).unwrap() {
            let path = entry.unwrap().path();
            let seed = fs::read(&path).unwrap();
            assert!(check(&seed), "{} is rejected", path.display());
            for at in (0..seed.len()).step_by(seed.len().div_ceil(64)) {
                check(&seed[..at]);
                check(&[&seed[..at], &[seed[at] ^ 1 << (at % 8)], &seed[at + 1..]].concat());
            }
        }
        assert!(!check(b""), "{target} accepts anything");
    }

    #[test]
    fn seeds_are_accepted_and_their_mutations_do_not_panic() {
        replay("der", der);
        replay("jwt", jwt);
        replay("peer", peer);
        replay("pem", pem);
        replay("protobuf", protobuf);
        replay("scram", scram);
    }
}
