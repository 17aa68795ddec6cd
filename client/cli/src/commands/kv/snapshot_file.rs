//! The file that `synod kv snapshot` saves and restores.
//!
//! After [`MAGIC`] come the parts as the leader sent them, up to one without `next`. Each is its
//! size (4 bytes, big-endian), its protobuf, and the SHA-256 of the file's parts so far. So no part
//! is used before it is verified, and none can be missing or out of order.

use std::io::{self, Read, Write};

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use synod_etcd::messages::SnapshotPart;
use synod_etcd::protobuf::{Budget, Message};

const MAGIC: &[u8; 20] = b"synod-kv-snapshot 1\n";

/// No leader sends a part this large.
const PART_SIZE: u32 = 16 << 20;

pub(super) struct Writer<W> {
    output: W,
    digest: Context,
}

pub(super) struct Reader<R> {
    input: R,
    digest: Context,
    has_ended: bool,
}

/// Why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("not a file that this release of `synod kv snapshot save` writes")]
    Foreign,
    #[error("the snapshot is truncated; use another copy")]
    Truncated,
    #[error("the snapshot is corrupt; use another copy")]
    Corrupt,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl<W: Write> Writer<W> {
    pub(super) fn new(mut output: W) -> io::Result<Self> {
        output.write_all(MAGIC)?;
        Ok(Writer { output, digest: Context::new(&SHA256) })
    }

    pub(super) fn write(&mut self, part: &SnapshotPart) -> io::Result<()> {
        let bytes = part.encode();
        self.digest.update(&bytes);
        self.output.write_all(&(bytes.len() as u32).to_be_bytes())?;
        self.output.write_all(&bytes)?;
        self.output.write_all(self.digest.clone().finish().as_ref())
    }
}

impl<R: Read> Reader<R> {
    pub(super) fn new(input: R) -> Result<Self, ReadError> {
        let mut reader = Reader { input, digest: Context::new(&SHA256), has_ended: false };
        match reader.take(MAGIC.len()) {
            Ok(magic) if magic == MAGIC => Ok(reader),
            Ok(_) | Err(ReadError::Truncated) => Err(ReadError::Foreign),
            Err(error) => Err(error),
        }
    }

    /// `None` behind the last part.
    pub(super) fn next(&mut self) -> Result<Option<SnapshotPart>, ReadError> {
        if self.has_ended {
            let is_at_end = self.input.read(&mut [0])? == 0;
            return if is_at_end { Ok(None) } else { Err(ReadError::Corrupt) };
        }
        let size = self.take(4)?.into_iter().fold(0, |size, byte| size << 8 | u32::from(byte));
        if size > PART_SIZE {
            return Err(ReadError::Corrupt);
        }
        let bytes = self.take(size as usize)?;
        self.digest.update(&bytes);
        if self.take(SHA256_OUTPUT_LEN)? != self.digest.clone().finish().as_ref() {
            return Err(ReadError::Corrupt);
        }
        let part = SnapshotPart::decode(&bytes, Budget::REQUEST).or(Err(ReadError::Corrupt))?;
        self.has_ended = part.next.is_none();
        Ok(Some(part))
    }

    fn take(&mut self, size: usize) -> Result<Vec<u8>, ReadError> {
        let mut bytes = Vec::with_capacity(size);
        let read = self.input.by_ref().take(size as u64).read_to_end(&mut bytes)?;
        if read == size { Ok(bytes) } else { Err(ReadError::Truncated) }
    }
}

#[cfg(test)]
mod tests {
    use synod_etcd::messages::KeyValue;

    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<SnapshotPart>, ReadError> {
        let mut reader = Reader::new(bytes)?;
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    #[test]
    fn every_truncation_bit_flip_and_missing_part_is_detected() {
        let parts = ["a", "b", "c"].map(|key| SnapshotPart {
            kvs: vec![KeyValue { key: key.into(), ..KeyValue::default() }],
            next: (key != "c").then(Default::default),
            ..SnapshotPart::default()
        });
        let mut writer = Writer::new(Vec::new()).unwrap();
        let ends =
            parts.each_ref().map(|it| writer.write(it).map(|()| writer.output.len()).unwrap());
        let bytes = writer.output;
        assert!(bytes.starts_with(b"synod-kv-snapshot 1\n\0\0\0\x09\x0a\0\x22\x03\x0a\x01a\x2a\0"));
        assert_eq!(read(&bytes).unwrap(), parts);
        for size in 0..bytes.len() {
            assert!(read(&bytes[..size]).is_err(), "cut at {size}");
        }
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&flipped).is_err(), "bit {bit}");
        }
        for spliced in [[&bytes[..ends[0]], &bytes[ends[1]..]], [&bytes, b"\0"]] {
            assert!(matches!(read(&spliced.concat()), Err(ReadError::Corrupt)));
        }
    }
}
