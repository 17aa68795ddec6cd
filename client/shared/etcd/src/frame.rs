//! Message framing for streams.

use bytes::{Bytes, BytesMut};

use crate::Error;
use crate::protobuf::Message;

/// Before each message of gRPC: whether it is compressed, and its size.
const PREFIX_SIZE: usize = 5;

/// Largest message that gRPC's libraries accept, and so the largest response of etcd.
pub const MESSAGE_SIZE: usize = i32::MAX as usize;

/// A message as gRPC sends it.
pub fn grpc(message: &impl Message) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    out.resize(PREFIX_SIZE, 0);
    message.encode_fields(&mut out);
    let size = u32::try_from(out.len() - PREFIX_SIZE).unwrap_or(u32::MAX);
    out[1..PREFIX_SIZE].copy_from_slice(&size.to_be_bytes());
    out
}

/// The prefix of a gRPC message of `size` bytes, for one that is sent in pieces.
pub fn grpc_prefix(size: u32) -> Vec<u8> {
    [&[0][..], &size.to_be_bytes()].concat()
}

/// What has arrived of a stream and is no whole message yet.
#[derive(Debug, Default)]
pub struct Frames {
    buffer: BytesMut,
    scan: Scan,
}

/// How far a JSON object was looked at, so that each byte is looked at once.
#[derive(Debug, Default)]
struct Scan {
    position: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Frames {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Bytes that wait.
    pub fn size(&self) -> usize {
        self.buffer.len()
    }

    /// The next message of gRPC, if it is there.
    pub fn next_grpc(&mut self, max_size: usize) -> Result<Option<Bytes>, Error> {
        let Some([compressed, size @ ..]) = self.buffer.first_chunk::<PREFIX_SIZE>() else {
            return Ok(None);
        };
        let size = u32::from_be_bytes(*size) as usize;
        if *compressed != 0 {
            return Err(Error::COMPRESSED);
        }
        if size > max_size {
            return Err(Error::REQUEST_TOO_LARGE);
        }
        let end = PREFIX_SIZE + size;
        Ok((self.buffer.len() >= end).then(|| self.take(end).slice(PREFIX_SIZE..)))
    }

    /// The next JSON object, if it is there.
    pub fn next_json(&mut self, max_size: usize) -> Result<Option<Bytes>, Error> {
        self.take(self.buffer.len() - self.buffer.trim_ascii_start().len());
        let scan = &mut self.scan;
        while let Some(byte) = self.buffer.get(scan.position) {
            scan.position += 1;
            match byte {
                _ if scan.position > max_size => return Err(Error::REQUEST_TOO_LARGE),
                _ if scan.depth == 0 && *byte != b'{' => return Err(Error::MALFORMED),
                _ if scan.is_escaped => scan.is_escaped = false,
                b'"' => scan.is_in_string = !scan.is_in_string,
                _ if scan.is_in_string => scan.is_escaped = *byte == b'\\',
                b'{' => scan.depth += 1,
                b'}' => scan.depth -= 1,
                _ => {}
            }
            if scan.depth == 0 {
                let end = std::mem::take(scan).position;
                return Ok(Some(self.take(end)));
            }
        }
        Ok(None)
    }

    /// A stream that rests keeps no memory.
    fn take(&mut self, size: usize) -> Bytes {
        match size == self.buffer.len() {
            true => std::mem::take(&mut self.buffer).freeze(),
            false => self.buffer.split_to(size).freeze(),
        }
    }
}
