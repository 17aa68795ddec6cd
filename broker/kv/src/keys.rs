//! The key layout of the store's tree. Each kind of entry has its own prefix letter, and numbers
//! are encoded so that byte order is numeric order.
//!
//! | key | value |
//! |---|---|
//! | `k`, key | its present version |
//! | `v`, place | each version that the log holds, deletions too; it is present or garbage |
//! | `p`, key with an end mark, revision descending | a version that was replaced or deleted |
//! | `g`, the revision whose compaction frees it, place | the size of a removable version |
//! | `l`, lease | the lease |
//! | `a`, lease, key | nothing: the key is attached to the lease |
//! | `s`, lease | the size charged for deleting its keys, if it has any |

use std::ops::Range;

use bytes::{Buf, Bytes};
use synod_etcd::KeyRange;

use super::record::Place;
use super::tree::Key;

/// A version that is history, by the revision whose compaction frees it.
pub(super) type Garbage = (i64, Place);

pub(super) fn present(key: &[u8]) -> Key {
    join(b'k', &[key])
}

pub(super) fn present_in(range: &KeyRange) -> Range<Key> {
    bounds(range, present, b'k')
}

pub(super) fn version(Place { revision, index }: Place) -> Key {
    join(b'v', &[&number(revision), &index.to_be_bytes()])
}

/// The first past version of a key from here on is its last one up to the revision.
pub(super) fn past(key: &[u8], revision: i64) -> Key {
    let mut past = past_of(key);
    past.extend(&number(!revision));
    past
}

/// What the past versions of a key begin with, and no others.
fn past_of(key: &[u8]) -> Key {
    let mut escaped = Key::with_capacity(key.len());
    for byte in key {
        escaped.push(*byte);
        escaped.extend((*byte == 0).then_some(1));
    }
    join(b'p', &[&escaped, &[0, 0]])
}

pub(super) fn past_in(range: &KeyRange) -> Range<Key> {
    bounds(range, past_of, b'p')
}

/// Of the key that a past version is of: its versions up to a revision.
pub(super) fn past_up_to(past: &[u8], revision: i64) -> Range<Key> {
    let key = &past[1..past.len() - 8];
    join(b'p', &[key, &number(!revision)])..join(b'p', &[key, &[u8::MAX; 9]])
}

pub(super) fn garbage((freed_by, Place { revision, index }): Garbage) -> Key {
    join(b'g', &[&number(freed_by), &number(revision), &index.to_be_bytes()])
}

pub(super) fn garbage_of(key: &[u8]) -> Garbage {
    let key = &mut &key[1..];
    (take_number(key), Place { revision: take_number(key), index: key.get_u32() })
}

pub(super) fn lease(id: i64) -> Key {
    join(b'l', &[&number(id)])
}

pub(super) fn lease_of(key: &[u8]) -> i64 {
    take_number(&mut &key[1..])
}

pub(super) fn attached(lease: i64, key: &[u8]) -> Key {
    join(b'a', &[&number(lease), key])
}

pub(super) fn attached_to(lease: i64) -> Range<Key> {
    let KeyRange { key, end } = KeyRange::prefixed(&attached(lease, b""));
    Key::from(&key[..])..Key::from(&end[..])
}

pub(super) fn attached_of(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key[1 + 8..])
}

pub(super) fn attached_size(lease: i64) -> Key {
    join(b's', &[&number(lease)])
}

/// The entries of one kind from this one on.
pub(super) fn from(first: Key) -> Range<Key> {
    let end = join(first[0] + 1, &[]);
    first..end
}

pub(super) fn holds_version(key: &[u8]) -> bool {
    b"kvp".contains(&key[0])
}

fn bounds(range: &KeyRange, first_of: fn(&[u8]) -> Key, kind: u8) -> Range<Key> {
    let end = match &*range.end {
        [] => first_of(&[&range.key[..], &[0]].concat()),
        [0] => join(kind + 1, &[]),
        end => first_of(end),
    };
    first_of(&range.key)..end
}

fn join(kind: u8, parts: &[&[u8]]) -> Key {
    let mut key = Key::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
    key.push(kind);
    parts.iter().for_each(|part| key.extend(*part));
    key
}

fn number(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn take_number(bytes: &mut &[u8]) -> i64 {
    bytes.get_i64() ^ i64::MIN
}
