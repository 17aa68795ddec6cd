//! Splits DER into its elements. Clients send these bytes before they authenticate.
//!
//! `yasna` decodes single values only. It does not check for overflow when it skips an element, so
//! it would panic or loop on a length near 2^64.

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const UTF8_STRING: u8 = 12;
const PRINTABLE_STRING: u8 = 19;
const TELETEX_STRING: u8 = 20;
const IA5_STRING: u8 = 22;
const UTC_TIME: u8 = 23;
const GENERALIZED_TIME: u8 = 24;
const BMP_STRING: u8 = 30;

/// The low bits of a tag that continues in further bytes. Certificates have no such tags.
const LONG_TAG: u8 = 0x1f;

#[derive(Clone, Copy, Debug)]
pub(super) struct Element<'a> {
    /// Tag, length and content.
    pub(super) bytes: &'a [u8],
    pub(super) content: &'a [u8],
}

impl<'a> Element<'a> {
    /// `None` unless `der` is exactly one element.
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        Self::first_of(der).filter(|it| it.bytes.len() == der.len())
    }

    fn first_of(der: &'a [u8]) -> Option<Self> {
        let (length, rest) = match *der {
            [tag, ..] if tag & LONG_TAG == LONG_TAG => return None,
            [_, short @ ..=0x7f, ref rest @ ..] => (usize::from(short), rest),
            [_, long @ 0x81..=0x84, ref rest @ ..] => {
                let (digits, rest) = rest.split_at_checked(usize::from(long - 0x80))?;
                (digits.iter().fold(0, |all, digit| all << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (content, after) = rest.split_at_checked(length)?;
        Some(Self { bytes: &der[..der.len() - after.len()], content })
    }

    pub(super) fn tag(self) -> u8 {
        self.bytes[0]
    }

    /// The elements of a SEQUENCE or a SET.
    pub(super) fn children(self) -> Option<Vec<Self>> {
        let mut rest = matches!(self.tag(), SEQUENCE | SET).then_some(self.content)?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let child = Self::first_of(rest)?;
            rest = &rest[child.bytes.len()..];
            children.push(child);
        }
        Some(children)
    }

    /// In seconds since 1970. RFC 5280 allows only UTC, and `yasna` panics if another time zone
    /// takes it beyond the year 9999.
    pub(super) fn time(self) -> Option<i64> {
        if !matches!(self.tag(), UTC_TIME | GENERALIZED_TIME) || !self.content.ends_with(b"Z") {
            return None;
        }
        let time = yasna::parse_ber(self.bytes, |it| match self.tag() {
            UTC_TIME => Ok(it.read_utctime()?.datetime().unix_timestamp()),
            _ => Ok(it.read_generalized_time()?.datetime().unix_timestamp()),
        });
        time.ok()
    }

    /// In dotted form, such as `2.5.4.3`.
    pub(super) fn object_identifier(self) -> Option<String> {
        Some(yasna::parse_ber(self.bytes, |it| it.read_oid()).ok()?.to_string())
    }

    pub(super) fn text(self) -> Option<String> {
        match (self.tag(), self.content.as_chunks()) {
            (UTF8_STRING | PRINTABLE_STRING | IA5_STRING, _) => {
                String::from_utf8(self.content.into()).ok()
            }
            (TELETEX_STRING, _) => Some(self.content.iter().copied().map(char::from).collect()),
            (BMP_STRING, (pairs, [])) => {
                char::decode_utf16(pairs.iter().copied().map(u16::from_be_bytes))
                    .map(Result::ok)
                    .collect()
            }
            _ => None,
        }
    }
}

/// A SEQUENCE of encoded elements.
pub(super) fn sequence(elements: &[&[u8]]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|all| elements.iter().for_each(|it| all.next().write_der(it)));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_outside_utc_is_rejected() {
        let time = |text: &[u8]| {
            Element::parse(&[&[GENERALIZED_TIME, text.len() as u8], text].concat())?.time()
        };
        assert_eq!(time(b"99991231235959Z"), Some(253_402_300_799));
        assert_eq!(time(b"99991231235959-2359"), None);
    }
}
