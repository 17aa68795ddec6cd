//! Checks that a paginated range equals the same range in a single response.

use synod_etcd::messages::{DeleteRangeResponse, RangeRequest, RangeResponse};
use synod_etcd::protobuf::Message;
use synod_log::random::Random;

use super::*;
use crate::{Outline, OutlineRequest, Page, PageRequest};

#[test]
fn pages_and_outline_match_the_single_response_at_any_revision() {
    let (mut leader, mut random) = (Leader::new(), Random::new(1));
    let mut most_pages = 0;
    for _ in 0..300 {
        let key = format!("{:02}", random.index(60));
        match random.index(40) {
            0 => drop(leader.ask::<DeleteRangeResponse>(delete(&key[..1])).unwrap()),
            _ => leader.put(&key, [0, 127, 128, 16_384, 400_000][random.index(5)], 0).unwrap(),
        }
        let revision = leader.store().revision();
        let mut range = RangeRequest {
            revision: revision - random.index(revision as usize) as i64 / 2,
            limit: [0, 1, 20, 100][random.index(4)],
            keys_only: random.index(8) == 0,
            min_mod_revision: [0, revision / 4][random.index(2)],
            ..[KeyRange::ALL, KeyRange::prefixed(b"3")][random.index(5) / 4].clone().into()
        };
        let expected: RangeResponse = leader.ask(range.clone()).unwrap();
        let Outline { mut response, key_count, size } =
            leader.ask(OutlineRequest { range: range.clone() }).unwrap();
        assert_eq!(response.encode().len() + size as usize, expected.encode().len());
        for page_count in 1.. {
            let Page { kvs, next_key } = leader.ask(PageRequest { range: range.clone() }).unwrap();
            response.kvs.extend(kvs);
            most_pages = page_count.max(most_pages);
            let Some(key) = next_key else { break };
            range.key = key;
        }
        response.kvs.truncate(key_count as usize);
        assert!(response == expected, "{range:?}");
    }
    assert!(most_pages >= 3);
}
