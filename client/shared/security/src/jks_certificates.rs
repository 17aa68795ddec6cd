//! Reads the certificates of a JKS store, which are not encrypted.
//!
//! Without a password the store's checksum cannot be verified, and the `jks` crate would allocate
//! whatever a corrupt length says.

const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;
const CHECKSUM_SIZE: usize = 20;

/// The first certificate of each entry. `None`: the store is corrupt.
pub(crate) fn read(file: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut reader = Reader(file);
    let _magic = reader.bytes(4)?;
    let version = reader.number(4).filter(|it| matches!(it, 1 | 2))?;
    let mut certificates = Vec::new();
    for _ in 0..reader.number(4)? {
        let kind = reader.number(4)?;
        let _alias = reader.sized(2)?;
        let _created = reader.bytes(8)?;
        let chain_length = match kind {
            KEY_ENTRY => {
                let _key = reader.sized(4)?;
                reader.number(4)?
            }
            CERTIFICATE_ENTRY => 1,
            _ => return None,
        };
        for index in 0..chain_length {
            if version == 2 {
                let _format = reader.sized(2)?;
            }
            let certificate = reader.sized(4)?;
            if index == 0 {
                certificates.push(certificate.to_vec());
            }
        }
    }
    (reader.0.len() == CHECKSUM_SIZE).then_some(certificates)
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self, size: usize) -> Option<&'a [u8]> {
        self.0.split_off(..size)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.bytes(width)?.iter().fold(0, |all, byte| all << 8 | usize::from(*byte)))
    }

    /// Bytes that follow their length.
    fn sized(&mut self, width: usize) -> Option<&'a [u8]> {
        let size = self.number(width)?;
        self.bytes(size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_store_or_huge_length_is_an_error() {
        let store = b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x02\
            \0\0\0\x02\0\x01a-created\0\x05X.509\0\0\0\x02ca\
            \0\0\0\x01\0\x01b-created\0\0\0\x03key\0\0\0\x02\
            \0\x05X.509\0\0\0\x03own\0\x05X.509\0\0\0\x06issuer\
            a checksum, 20 bytes";
        assert_eq!(read(store).unwrap(), [&b"ca"[..], b"own"]);
        for at in 0..store.len() {
            assert_eq!(read(&store[..at]), None);
            let mut corrupt = *store;
            corrupt[at] = 0xff;
            assert_eq!(read(&corrupt).is_none(), store[at] < b' ', "byte {at}");
        }
    }
}
