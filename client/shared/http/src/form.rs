//! Decodes `application/x-www-form-urlencoded`. The usual libraries replace malformed UTF-8, which
//! would silently change a record's value.

use std::string::FromUtf8Error;

use percent_encoding::percent_decode;

/// The names and values of a form, in order.
pub fn pairs(form: &[u8]) -> impl Iterator<Item = Result<(String, String), FromUtf8Error>> {
    form.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()).map(|pair| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        let name = decode(parts.next().unwrap_or_default())?;
        Ok((name, decode(parts.next().unwrap_or_default())?))
    })
}

fn decode(text: &[u8]) -> Result<String, FromUtf8Error> {
    let spaced = Vec::from_iter(text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }));
    String::from_utf8(percent_decode(&spaced).collect())
}
