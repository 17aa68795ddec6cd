//! Faults of single requests in Kafka's protocol.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

/// The most bytes of a frame that are inspected.
const HEAD_SIZE: usize = 4096;

/// A larger size shows that a client speaks another protocol, such as TLS or HTTP.
const MAX_FRAME_SIZE: usize = 256 << 20;

/// The most requests of a connection that are remembered. A produce with `acks=0` has no response.
const MAX_AWAITED_COUNT: usize = 1024;

const PRODUCE: i16 = 0;
const OFFSET_COMMIT: i16 = 8;
const END_TXN: i16 = 26;

/// From this version on, an OffsetCommit has tagged fields and compact strings.
const FLEXIBLE_OFFSET_COMMIT: i16 = 8;

/// What happens to the next request of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RequestFault {
    /// The broker carries it out, and the connection is reset instead of the response.
    DropProduceResponse,
    DropCommitResponse,
    DropTransactionResponse,
    /// The commit gets a generation that its group does not have, so the broker rejects it.
    RejectCommit,
}

/// The faults that wait for their request, on any connection. Each happens once.
#[derive(Debug, Default)]
pub(crate) struct RequestFaults(Mutex<Vec<RequestFault>>);

impl RequestFaults {
    pub(crate) fn add(&self, fault: RequestFault) {
        lock(&self.0).push(fault);
    }

    pub(crate) fn pending(&self) -> Vec<RequestFault> {
        lock(&self.0).clone()
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    fn take(&self, fault: RequestFault) -> bool {
        let mut pending = lock(&self.0);
        let position = pending.iter().position(|other| *other == fault);
        position.map(|position| pending.remove(position)).is_some()
    }
}

/// Follows the requests and responses of one connection.
#[derive(Debug)]
pub(super) struct Connection {
    faults: Arc<RequestFaults>,
    requests: Mutex<Frames>,
    responses: Mutex<Frames>,
    /// The correlation ids of the requests whose response a fault may drop.
    awaited: Mutex<VecDeque<([u8; 4], RequestFault)>>,
}

impl Connection {
    pub(super) fn new(faults: Arc<RequestFaults>) -> Connection {
        Connection {
            faults,
            requests: Mutex::default(),
            responses: Mutex::default(),
            awaited: Mutex::default(),
        }
    }

    pub(super) fn filter_requests(&self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        lock(&self.requests).pass(&bytes, |head| {
            self.inspect_request(head);
            Ok(())
        })
    }

    pub(super) fn filter_responses(&self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        lock(&self.responses).pass(&bytes, |head| {
            let mut awaited = lock(&self.awaited);
            let position = awaited.iter().position(|(id, _)| head.starts_with(id));
            let request = position.and_then(|position| awaited.drain(..=position).next_back());
            match request.is_some_and(|(_, fault)| self.faults.take(fault)) {
                true => Err(io::ErrorKind::ConnectionReset.into()),
                false => Ok(()),
            }
        })
    }

    fn inspect_request(&self, head: &mut [u8]) -> Option<()> {
        let key = i16_at(head, 0)?;
        let fault = match key {
            PRODUCE => RequestFault::DropProduceResponse,
            OFFSET_COMMIT => RequestFault::DropCommitResponse,
            END_TXN => RequestFault::DropTransactionResponse,
            _ => return None,
        };
        let correlation_id = *head.get(4..)?.first_chunk()?;
        if key == OFFSET_COMMIT
            && let Some(generation) = generation_of_commit(head)
            && self.faults.take(RequestFault::RejectCommit)
        {
            *generation = i32::MAX.to_be_bytes();
            return None;
        }
        let mut awaited = lock(&self.awaited);
        if awaited.len() == MAX_AWAITED_COUNT {
            awaited.pop_front();
        }
        awaited.push_back((correlation_id, fault));
        Some(())
    }
}

/// The generation follows the header and the group's id.
fn generation_of_commit(head: &mut [u8]) -> Option<&mut [u8; 4]> {
    let string_end = |start| Some(start + 2 + usize::try_from(i16_at(head, start)?).unwrap_or(0));
    let client_id_end = string_end(8)?;
    let group_id_end = if i16_at(head, 2)? < FLEXIBLE_OFFSET_COMMIT {
        string_end(client_id_end)?
    } else {
        // No header has tagged fields. The length is one more than the id's, in one or two bytes.
        match *head.get(client_id_end..)? {
            [0, length @ 1..0x80, ..] => client_id_end + 1 + usize::from(length),
            [0, low @ 0x80..=0xff, high @ 0..0x80, ..] => {
                client_id_end + 2 + usize::from(low & 0x7f) + (usize::from(high) << 7)
            }
            _ => return None,
        }
    };
    head.get_mut(group_id_end..)?.first_chunk_mut()
}

fn i16_at(bytes: &[u8], position: usize) -> Option<i16> {
    bytes.get(position..)?.first_chunk().copied().map(i16::from_be_bytes)
}

/// Finds the frames in a stream of bytes.
#[derive(Debug, Default)]
struct Frames {
    /// The size and the first bytes of a frame, which are held back until they are inspected.
    head: Vec<u8>,
    /// The bytes of an inspected frame that have not arrived yet.
    rest_size: usize,
}

impl Frames {
    /// Returns the bytes to forward. `inspect` may change the start of each frame, after its size.
    fn pass(
        &mut self,
        mut bytes: &[u8],
        mut inspect: impl FnMut(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let mut passed = Vec::with_capacity(bytes.len());
        while !bytes.is_empty() {
            if self.rest_size > 0 {
                let (rest, after) = bytes.split_at(self.rest_size.min(bytes.len()));
                passed.extend(rest);
                self.rest_size -= rest.len();
                bytes = after;
                continue;
            }
            let missing_size = self.head_size() - self.head.len();
            let (part, after) = bytes.split_at(missing_size.min(bytes.len()));
            self.head.extend(part);
            bytes = after;
            match self.frame_size() {
                Some(size) if size > MAX_FRAME_SIZE => self.rest_size = usize::MAX,
                Some(size) if self.head.len() == self.head_size() => {
                    inspect(&mut self.head[4..])?;
                    self.rest_size = size.saturating_sub(HEAD_SIZE);
                }
                _ => continue,
            }
            passed.append(&mut self.head);
        }
        Ok(passed)
    }

    fn frame_size(&self) -> Option<usize> {
        self.head.first_chunk().map(|size| u32::from_be_bytes(*size) as usize)
    }

    fn head_size(&self) -> usize {
        4 + self.frame_size().map_or(0, |size| size.min(HEAD_SIZE))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(parts: &[&[u8]]) -> Vec<u8> {
        let body = parts.concat();
        [&(body.len() as u32).to_be_bytes()[..], &body].concat()
    }

    fn request(key: i16, version: i16, id: u8, body: &[u8]) -> Vec<u8> {
        frame(&[&key.to_be_bytes(), &version.to_be_bytes(), &[0, 0, 0, id], b"\0\x02me", body])
    }

    fn response(id: u8) -> Vec<u8> {
        frame(&[&[0, 0, 0, id], b"result"])
    }

    fn connection(fault: RequestFault) -> Connection {
        let faults = Arc::new(RequestFaults::default());
        faults.add(fault);
        Connection::new(faults)
    }

    #[test]
    fn frames_are_found_and_forwarded_however_the_stream_is_cut() {
        let sizes = [0, 1, HEAD_SIZE - 1, HEAD_SIZE, HEAD_SIZE + 1, 3 * HEAD_SIZE, 0];
        let stream = sizes.map(|size| frame(&[&vec![7; size]])).concat();
        for chunk_size in [1, 3, 4, 5, HEAD_SIZE, stream.len()] {
            let mut frames = Frames::default();
            let mut heads = Vec::new();
            let mut passed = Vec::new();
            for chunk in stream.chunks(chunk_size) {
                let inspect = |head: &mut [u8]| {
                    heads.push(head.len());
                    Ok(())
                };
                passed.extend(frames.pass(chunk, inspect).unwrap());
            }
            assert_eq!(passed, stream, "chunks of {chunk_size}");
            assert_eq!(heads, sizes.map(|size| size.min(HEAD_SIZE)), "chunks of {chunk_size}");
        }
    }

    #[test]
    fn another_protocol_is_forwarded_at_once() {
        let connection = connection(RequestFault::RejectCommit);
        for bytes in [&b"GET / HTTP/1.1\r\n"[..], b"\0\0"] {
            assert_eq!(connection.filter_requests(bytes.into()).unwrap(), bytes);
        }
    }

    #[test]
    fn only_the_first_response_of_the_chosen_kind_is_dropped() {
        let connection = connection(RequestFault::DropProduceResponse);
        // The first produce has no response, as with acks=0.
        for (id, key) in (1..).zip([PRODUCE, OFFSET_COMMIT, 3, PRODUCE, PRODUCE]) {
            connection.filter_requests(request(key, 7, id, b"")).unwrap();
        }
        assert!([2, 3].iter().all(|id| connection.filter_responses(response(*id)).is_ok()));
        assert!(connection.filter_responses(response(4)).is_err());
        let next = Connection::new(connection.faults.clone());
        next.filter_requests(request(PRODUCE, 7, 1, b"")).unwrap();
        assert_eq!(next.filter_responses(response(1)).unwrap(), response(1));
    }

    #[test]
    fn one_commit_gets_another_generation_in_each_encoding() {
        let long_id = [&[0, 0xc9, 0x01][..], &[b'g'; 200]].concat();
        for (version, group) in [(7, &b"\0\x01g"[..]), (8, b"\0\x02g"), (9, &long_id)] {
            let commit = |generation: i32| {
                request(
                    OFFSET_COMMIT,
                    version,
                    1,
                    &[group, &generation.to_be_bytes(), b"x"].concat(),
                )
            };
            let connection = connection(RequestFault::RejectCommit);
            assert_eq!(connection.filter_requests(commit(5)).unwrap(), commit(i32::MAX));
            assert_eq!(connection.filter_requests(commit(5)).unwrap(), commit(5));
        }
    }

    #[test]
    fn truncated_commit_is_forwarded_and_the_fault_keeps_waiting() {
        let whole = request(OFFSET_COMMIT, 8, 1, b"\0\x02g\0\0\0\x05");
        let connection = connection(RequestFault::RejectCommit);
        for end in 4..whole.len() {
            let truncated = frame(&[&whole[4..end]]);
            assert_eq!(connection.filter_requests(truncated.clone()).unwrap(), truncated);
        }
        assert_eq!(connection.faults.pending(), [RequestFault::RejectCommit]);
    }
}
