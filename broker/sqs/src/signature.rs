//! Verifies AWS Signature Version 4 in the `Authorization` header.

use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use subtle::ConstantTimeEq;
use synod_wire::schedule::parse_time;

use crate::error::{Kind, Result};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// How far the time of a signature may be from the cluster's.
const MAX_SKEW_MS: u64 = 15 * 60_000;

/// The characters of a path that are encoded once more for the signature.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Debug)]
pub(crate) struct Authorization<'a> {
    pub(crate) key_id: &'a str,
    pub(crate) region: &'a str,
    /// Date, region, service and a terminator.
    scope: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
}

/// Empty if the header is absent or is not text.
pub(crate) fn header<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

impl<'a> Authorization<'a> {
    pub(crate) fn parse(head: &'a Parts) -> Result<Self> {
        match header(head, "authorization") {
            "" => Err(Kind::MissingAuthenticationToken.error("The request is not signed.")),
            text => Self::of(text).ok_or_else(|| {
                Kind::IncompleteSignature
                    .error(format!("Authorization is not an {ALGORITHM} signature for sqs."))
            }),
        }
    }

    fn of(text: &'a str) -> Option<Self> {
        let fields = text.strip_prefix(ALGORITHM)?.split(',');
        let field = |name| fields.clone().find_map(|it| it.trim().strip_prefix(name));
        let (key_id, scope) = field("Credential=")?.split_once('/')?;
        let (_, region) = scope.strip_suffix("/sqs/aws4_request")?.split_once('/')?;
        let (signed_headers, signature) = (field("SignedHeaders=")?, field("Signature=")?);
        Some(Authorization { key_id, region, scope, signed_headers, signature })
    }

    pub(crate) fn verify(
        &self,
        secret: &str,
        head: &Parts,
        body: &[u8],
        now_ms: i64,
    ) -> Result<()> {
        let (names, time) = (self.signed_headers.split(';'), header(head, "x-amz-date"));
        let is_complete = names.clone().is_sorted_by(|a, b| a < b)
            && ["host", "x-amz-target"].iter().all(|it| names.clone().any(|name| name == *it))
            && time.split('T').next() == self.scope.split('/').next();
        let Some(signed_ms) = parse_time(time).filter(|_| is_complete) else {
            let message =
                "The signature must cover Host and X-Amz-Target, and have the date of X-Amz-Date.";
            return Err(Kind::IncompleteSignature.error(message));
        };
        let request = sha256(self.canonical_request(head, body).as_bytes());
        let signed = [ALGORITHM, time, self.scope, &request].join("\n");
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key = self.scope.splitn(4, '/').fold(format!("AWS4{secret}").into_bytes(), sign);
        let reason = if hex(&sign(key, &signed)).as_bytes().ct_ne(self.signature.as_bytes()).into()
        {
            "is wrong. Check the secret, and that no proxy changes the Host header"
        } else if signed_ms.abs_diff(now_ms) > MAX_SKEW_MS {
            "has expired: X-Amz-Date is more than 15 minutes from the cluster's time"
        } else {
            return Ok(());
        };
        Err(Kind::SignatureDoesNotMatch
            .error(format!("The signature of {} {reason}.", self.key_id)))
    }

    fn canonical_request(&self, head: &Parts, body: &[u8]) -> String {
        let path = utf8_percent_encode(head.uri.path(), ENCODED);
        let mut query: Vec<_> = head.uri.query().unwrap_or_default().split('&').collect();
        query.sort_unstable();
        let mut request = format!("{}\n{path}\n{}\n", head.method, query.join("&"));
        for name in self.signed_headers.split(';') {
            let values = head.headers.get_all(name).iter().map(|value| {
                Vec::from_iter(String::from_utf8_lossy(value.as_bytes()).split_whitespace())
                    .join(" ")
            });
            request += &format!("{name}:{}\n", Vec::from_iter(values).join(","));
        }
        format!("{request}\n{}\n{}", self.signed_headers, sha256(body))
    }
}
