//! Tests of the protobuf and JSON codecs against their specifications and arbitrary input.

use proptest::collection::vec;
use proptest::prelude::*;

use crate::frame::{self, Frames};
use crate::json::Json;
use crate::messages::*;
use crate::protobuf::{Budget, Message};
use crate::{Error, KeyRange};

#[test]
fn encoding_matches_the_protobuf_wire_format() {
    let put = PutRequest { key: "k".into(), lease: 150, ..Default::default() };
    assert_eq!(RequestOp::Put(put).encode(), b"\x12\x06\x0a\x01k\x18\x96\x01");
    assert_eq!(LeaseStatus { id: -2 }.encode(), b"\x08\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01");
    // Packed, alone, and an unknown field.
    let watch = WatchCreateRequest::decode(b"\x2a\x02\x00\x01\x28\x00\x7dabcd", Budget::REQUEST);
    assert_eq!(watch.unwrap().filters, [Filter::NoPut, Filter::NoDelete, Filter::NoPut]);
}

#[test]
fn json_accepts_alternative_spellings_and_writes_the_canonical_one() {
    let text = br#"{"key":"_w","rangeEnd":null,"limit":3,"sortOrder":2,"new":[],"revision":"0"}"#;
    let range = RangeRequest::from_json(text, Budget::REQUEST).unwrap();
    assert_eq!(range.to_json(), r#"{"key":"/w==","limit":"3","sort_order":"DESCEND"}"#);
}

#[test]
fn a_small_request_cannot_take_much_memory_or_stack() {
    let wide = TxnRequest { success: vec![RequestOp::Unknown; 40_000], ..Default::default() };
    let nest = |it: TxnRequest, _| TxnRequest { success: vec![it.into()], ..Default::default() };
    for txn in [wide, (0..20).fold(TxnRequest::default(), nest)] {
        let refused = Err(Error::TOO_MANY_OPERATIONS);
        assert_eq!(TxnRequest::decode(&txn.encode(), Budget::REQUEST), refused);
        assert_eq!(TxnRequest::from_json(txn.to_json().as_bytes(), Budget::REQUEST), refused);
    }
}

proptest! {
    #[test]
    fn messages_come_through_a_stream_in_pieces(name in r#"[{}"\\ aä]{0,200}"#, id: u64, piece in 1..40usize) {
        let members = vec![Member { id, name: name.into(), ..Default::default() }; 2];
        let sent = MemberListResponse { members, ..Default::default() };
        let (mut frames, mut read) = (Frames::default(), Vec::new());
        for piece in frame::grpc(&sent).repeat(2).chunks(piece) {
            frames.push(piece);
            while let Some(bytes) = frames.next_grpc(4096).unwrap() {
                read.push(MemberListResponse::decode(&bytes, Budget::REQUEST).unwrap());
            }
        }
        for piece in (sent.to_json() + "\n").repeat(2).as_bytes().chunks(piece) {
            frames.push(piece);
            while let Some(bytes) = frames.next_json(4096).unwrap() {
                read.push(MemberListResponse::from_json(&bytes, Budget::REQUEST).unwrap());
            }
        }
        prop_assert_eq!((read, frames.size()), (vec![sent; 4], 0));
    }

    #[test]
    fn any_bytes_fail_or_round_trip(bytes in vec(prop_oneof![0..40u8, any::<u8>()], 0..12)) {
        if let Ok(txn) = TxnRequest::decode(&bytes, Budget::REQUEST) {
            prop_assert_eq!(TxnRequest::decode(&txn.encode(), Budget::REQUEST), Ok(txn));
        }
    }
}

#[test]
fn prefixes_and_stems_hold_for_all_short_keys() {
    let bytes = [0, 1, 254, 255];
    let pairs = bytes.iter().flat_map(|a| bytes.map(|b| vec![*a, b]));
    let keys: Vec<Vec<u8>> = pairs.chain(bytes.map(|a| vec![a])).collect();
    for (first, key) in keys.iter().flat_map(|first| keys.iter().map(move |key| (first, key))) {
        assert_eq!(KeyRange::prefixed(first).contains(key), key.starts_with(first));
        for end in &keys {
            let range = KeyRange { key: first.clone().into(), end: end.clone().into() };
            assert!(!range.contains(key) || key.starts_with(&range.stem()), "{range:?} {key:?}");
        }
    }
}
