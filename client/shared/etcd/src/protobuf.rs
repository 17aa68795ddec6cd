//! The binary encoding of messages: the subset of protocol buffers that etcd uses.

use std::borrow::Cow;

use bytes::Bytes;

use crate::Error;

/// How deep messages may be nested.
const DEPTH: usize = 64;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// Numbered fields.
pub trait Message: Default {
    fn encode_fields(&self, out: &mut Vec<u8>);

    /// Takes one field. An unknown number is passed over.
    fn merge_field(&mut self, number: u64, raw: Raw<'_>, budget: &mut Budget) -> Result<(), Error>;

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_fields(&mut out);
        out
    }

    /// The result shares no memory with `bytes`.
    fn decode(bytes: &[u8], mut budget: Budget) -> Result<Self, Error> {
        let mut message = Self::default();
        message.merge(Raw::Delimited(bytes), &mut budget)?;
        Ok(message)
    }
}

/// What a field can hold.
pub trait Field: Default {
    /// Whether it is a number, of which several may be packed into one field.
    const IS_NUMBER: bool = false;

    /// Whether it is left out of its message.
    fn is_absent(&self) -> bool;
    fn put(&self, number: u64, out: &mut Vec<u8>);
    fn merge(&mut self, raw: Raw<'_>, budget: &mut Budget) -> Result<(), Error>;
}

/// A field whose type is not known yet.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
    /// No message here has such a field.
    Fixed,
}

/// What is left for one message to be decoded in.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    items: usize,
    depth: usize,
}

impl Budget {
    /// For what a client sends: more items than the largest transaction that is allowed has.
    pub const REQUEST: Budget = Budget { items: 1 << 15, depth: DEPTH / 2 };

    /// For what a broker has made.
    pub const ANSWER: Budget = Budget { items: 1 << 23, depth: DEPTH };

    pub(crate) fn take_item(&mut self) -> Result<(), Error> {
        self.items = self.items.checked_sub(1).ok_or(Error::TOO_MANY_OPERATIONS)?;
        Ok(())
    }

    pub(crate) fn nested(
        &mut self,
        read: impl FnOnce(&mut Budget) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.depth = self.depth.checked_sub(1).ok_or(Error::TOO_MANY_OPERATIONS)?;
        read(self)?;
        self.depth += 1;
        Ok(())
    }
}

impl<'a> Raw<'a> {
    pub fn number(self) -> Result<u64, Error> {
        if let Raw::Varint(number) = self { Ok(number) } else { Err(Error::MALFORMED) }
    }

    fn bytes(self) -> Result<&'a [u8], Error> {
        if let Raw::Delimited(bytes) = self { Ok(bytes) } else { Err(Error::MALFORMED) }
    }
}

impl<M: Message> Field for M {
    fn is_absent(&self) -> bool {
        false
    }

    fn put(&self, number: u64, out: &mut Vec<u8>) {
        put_varint(number << 3 | DELIMITED, out);
        let start = out.len();
        self.encode_fields(out);
        // The length is known only now, and belongs in front.
        let end = out.len();
        put_varint((end - start) as u64, out);
        let length_size = out.len() - end;
        out[start..].rotate_right(length_size);
    }

    fn merge(&mut self, raw: Raw<'_>, budget: &mut Budget) -> Result<(), Error> {
        let mut bytes = raw.bytes()?;
        budget.nested(|budget| {
            while !bytes.is_empty() {
                let (number, raw) = take_field(&mut bytes)?;
                self.merge_field(number, raw, budget)?;
            }
            Ok(())
        })
    }
}

macro_rules! numbers {
    ($($type:ty = $from:expr;)+) => {$(
        impl Field for $type {
            const IS_NUMBER: bool = true;

            fn is_absent(&self) -> bool {
                *self == Self::default()
            }

            fn put(&self, number: u64, out: &mut Vec<u8>) {
                put_varint(number << 3 | VARINT, out);
                put_varint(*self as u64, out);
            }

            fn merge(&mut self, raw: Raw<'_>, _: &mut Budget) -> Result<(), Error> {
                *self = raw.number().map($from)?;
                Ok(())
            }
        }
    )+};
}

numbers! {
    u64 = u64::from;
    i64 = u64::cast_signed;
    bool = |number| number != 0;
}

impl Field for Bytes {
    fn is_absent(&self) -> bool {
        self.is_empty()
    }

    fn put(&self, number: u64, out: &mut Vec<u8>) {
        put_delimited(number, self, out);
    }

    fn merge(&mut self, raw: Raw<'_>, _: &mut Budget) -> Result<(), Error> {
        *self = Bytes::copy_from_slice(raw.bytes()?);
        Ok(())
    }
}

impl Field for Cow<'static, str> {
    fn is_absent(&self) -> bool {
        self.is_empty()
    }

    fn put(&self, number: u64, out: &mut Vec<u8>) {
        put_delimited(number, self.as_bytes(), out);
    }

    fn merge(&mut self, raw: Raw<'_>, _: &mut Budget) -> Result<(), Error> {
        *self = str::from_utf8(raw.bytes()?).or(Err(Error::MALFORMED))?.to_owned().into();
        Ok(())
    }
}

impl<T: Field> Field for Option<T> {
    fn is_absent(&self) -> bool {
        self.is_none()
    }

    fn put(&self, number: u64, out: &mut Vec<u8>) {
        self.iter().for_each(|it| it.put(number, out));
    }

    fn merge(&mut self, raw: Raw<'_>, budget: &mut Budget) -> Result<(), Error> {
        self.get_or_insert_default().merge(raw, budget)
    }
}

impl<T: Field> Field for Vec<T> {
    fn is_absent(&self) -> bool {
        self.is_empty()
    }

    fn put(&self, number: u64, out: &mut Vec<u8>) {
        self.iter().for_each(|it| it.put(number, out));
    }

    fn merge(&mut self, raw: Raw<'_>, budget: &mut Budget) -> Result<(), Error> {
        if let (true, Raw::Delimited(mut packed)) = (T::IS_NUMBER, raw) {
            while !packed.is_empty() {
                self.merge(Raw::Varint(take_varint(&mut packed)?), budget)?;
            }
            return Ok(());
        }
        budget.take_item()?;
        let mut item = T::default();
        item.merge(raw, budget)?;
        self.push(item);
        Ok(())
    }
}

/// Bytes of a field with a number below 16 that holds `size` bytes.
pub fn delimited_size(size: usize) -> usize {
    2 + size.max(1).ilog2() as usize / 7 + size
}

fn put_delimited(number: u64, bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(number << 3 | DELIMITED, out);
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Result<(u64, Raw<'a>), Error> {
    let tag = take_varint(bytes)?;
    let raw = match tag & 7 {
        VARINT => Some(Raw::Varint(take_varint(bytes)?)),
        DELIMITED => {
            let size = usize::try_from(take_varint(bytes)?).unwrap_or(usize::MAX);
            bytes.split_off(..size).map(Raw::Delimited)
        }
        FIXED_64 => bytes.split_off(..8).map(|_| Raw::Fixed),
        FIXED_32 => bytes.split_off(..4).map(|_| Raw::Fixed),
        _ => None,
    };
    Ok((tag >> 3, raw.ok_or(Error::MALFORMED)?))
}

fn take_varint(bytes: &mut &[u8]) -> Result<u64, Error> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.split_off_first().ok_or(Error::MALFORMED)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(Error::MALFORMED)
}
