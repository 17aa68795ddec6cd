//! Records of internal topics: key and value each begin with a version number.

use bytes::Bytes;

use crate::error::{DecodeError, DecodeErrorKind, EncodeError};
use crate::field::{Field, Version};
use crate::reader::Reader;
use crate::writer::Writer;

/// Gives a struct `decode` and `encode` for record values up to a version.
macro_rules! value {
    ($name:ident, highest $highest:expr, flexible $flexible:expr) => {
        impl $name {
            /// Reads a record's value.
            ///
            /// # Errors
            /// When the bytes are no such value, or one of a newer version.
            pub fn decode(value: bytes::Bytes) -> Result<Self, $crate::DecodeError> {
                let context = concat!(stringify!($name), " version");
                $crate::versioned::decode(value, context, $highest, $flexible)
            }

            /// The record's value in this version.
            ///
            /// # Errors
            /// When the version is unknown, or a field has no form in it.
            pub fn encode(&self, number: i16) -> Result<bytes::Bytes, $crate::EncodeError> {
                if !(0..=$highest).contains(&number) {
                    let kind = $crate::EncodeErrorKind::UnsupportedVersion(number);
                    return Err($crate::writer::Writer::new().error(kind));
                }
                let version = $crate::field::Version { number, flexible: number >= $flexible };
                $crate::versioned::encode(number, self, version)
            }
        }
    };
}

pub(crate) use value;

/// A version without compact lengths and tagged fields, as all keys have.
pub(crate) fn classic(number: i16) -> Version {
    Version { number, flexible: false }
}

pub(crate) fn encode(
    number: i16,
    body: &impl Field,
    version: Version,
) -> Result<Bytes, EncodeError> {
    let mut w = Writer::new();
    w.put(&number.to_be_bytes());
    body.write(&mut w, version)?;
    Ok(w.into_bytes())
}

pub(crate) fn decode<T: Field>(
    value: Bytes,
    context: &'static str,
    highest: i16,
    flexible: i16,
) -> Result<T, DecodeError> {
    let mut r = Reader::new(value);
    r.set_context(context);
    let number = i16::read(&mut r, classic(0))?;
    if !(0..=highest).contains(&number) {
        return Err(r.error(DecodeErrorKind::UnsupportedVersion(number)));
    }
    let body = T::read(&mut r, Version { number, flexible: number >= flexible })?;
    r.finish()?;
    Ok(body)
}
