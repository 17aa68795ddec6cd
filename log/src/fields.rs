//! Parsing of little-endian fields, and the encoding of small files that store two copies.

/// A cursor over the remaining bytes.
#[derive(Debug)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

macro_rules! numbers {
    ($($name:ident)*) => {$(
        pub(crate) fn $name(&mut self) -> Option<$name> {
            self.take().map($name::from_le_bytes)
        }
    )*};
}

impl Fields<'_> {
    /// Consumes the next `N` bytes; `None` if fewer remain.
    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }

    numbers!(u32 u64 i16 i32 i64);
}

/// Where the second copy begins.
const SECOND_AT: usize = 512;

/// Encodes a small file that must survive one bad sector: the fields with their crc32, and a second
/// copy at [`SECOND_AT`].
pub(crate) fn encode_twice(fields: &[u8]) -> Vec<u8> {
    let copy = [fields, &crc32fast::hash(fields).to_le_bytes()].concat();
    assert!(copy.len() <= SECOND_AT, "the copies do not overlap");
    let mut image = copy.clone();
    image.resize(SECOND_AT, 0);
    image.extend_from_slice(&copy);
    image
}

/// The fields, `size` bytes, from either copy that is intact.
pub(crate) fn decode_either(image: &[u8], size: usize) -> Option<&[u8]> {
    [0, SECOND_AT].into_iter().find_map(|at| {
        let (fields, checksum) = image.get(at..at + size + 4)?.split_last_chunk::<4>()?;
        (crc32fast::hash(fields) == u32::from_le_bytes(*checksum)).then_some(fields)
    })
}
