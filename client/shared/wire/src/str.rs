//! The UTF-8 string type of wire messages.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

use bytes::Bytes;
use smol_str::SmolStr;

/// An immutable UTF-8 string that is cheap to clone: a short one is stored in place, and a longer
/// one is shared. It never refers to the frame that it was decoded from.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Str(SmolStr);

impl Str {
    /// The empty string; does not allocate.
    pub const EMPTY: Self = Self::from_static("");

    /// Wraps a string literal; does not allocate.
    pub const fn from_static(text: &'static str) -> Self {
        Self(SmolStr::new_static(text))
    }

    /// Checks and copies `bytes`.
    ///
    /// # Errors
    /// When the bytes are not UTF-8.
    pub fn from_utf8(bytes: impl AsRef<[u8]>) -> Result<Self, std::str::Utf8Error> {
        std::str::from_utf8(bytes.as_ref()).map(Self::from)
    }

    /// The bytes that a string of this length allocates, with its reference counts.
    pub(crate) fn heap_size(length: usize) -> usize {
        if length < size_of::<Self>() { 0 } else { length + 3 * size_of::<usize>() }
    }

    /// The text.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bytes of the text.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// A copy of the bytes.
    pub fn into_bytes(self) -> Bytes {
        Bytes::copy_from_slice(self.as_bytes())
    }
}

impl Deref for Str {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Str {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Str {
    #[inline]
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl From<&str> for Str {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Str {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<Str> for String {
    fn from(text: Str) -> Self {
        text.as_str().to_owned()
    }
}

impl PartialEq<str> for Str {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Str {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Debug for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};

    use super::*;

    #[test]
    fn is_found_by_str_in_ordered_and_hashed_sets() {
        let hashed: HashSet<Str> = ["a", "b"].map(Str::from).into();
        let ordered: BTreeSet<Str> = ["ü", "z"].map(Str::from).into();
        assert!(hashed.contains("a") && !hashed.contains("c"));
        assert!(ordered.contains("ü"));
        assert!(ordered.iter().eq(["z", "ü"].iter()), "ordered by character, as str is");
    }

    #[test]
    fn invalid_utf8_is_rejected() {
        assert!(Str::from_utf8(Bytes::from_static(&[0xc3, 0x28])).is_err());
        assert!(Str::from_utf8(Bytes::from_static("naïve".as_bytes())).is_ok());
    }
}
