//! Verifies AWS Signature Version 4 in the `Authorization` header.

use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use subtle::ConstantTimeEq;
use synod_wire::schedule::parse_time;

use crate::error::{Kind, Result};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The header that names the operation in the JSON protocol.
pub(crate) const TARGET: &str = "x-amz-target";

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

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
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
        let field = |name| fields.clone().find_map(|field| field.trim().strip_prefix(name));
        let (key_id, scope) = field("Credential=")?.split_once('/')?;
        let (_, region) = scope.strip_suffix("/sqs/aws4_request")?.split_once('/')?;
        let signed_headers = field("SignedHeaders=")?;
        let signature = field("Signature=")?;
        Some(Authorization { key_id, region, scope, signed_headers, signature })
    }

    pub(crate) fn verify(
        &self,
        secret: &str,
        head: &Parts,
        body: &[u8],
        now_ms: i64,
    ) -> Result<()> {
        let time = header(head, "x-amz-date");
        let Some(signed_ms) = parse_time(time).filter(|_| self.covers(head, time)) else {
            let message = "The signature must cover Host and any X-Amz-Target, and have the date \
                           of X-Amz-Date.";
            return Err(Kind::IncompleteSignature.error(message));
        };
        let expected = self.expected_signature(secret, head, body, time);
        let is_wrong: bool = expected.as_bytes().ct_ne(self.signature.as_bytes()).into();
        let reason = if is_wrong {
            "is wrong. Check the secret, and that no proxy changes the Host header"
        } else if signed_ms.abs_diff(now_ms) > MAX_SKEW_MS {
            "has expired: X-Amz-Date is more than 15 minutes from the cluster's time"
        } else {
            return Ok(());
        };
        let message = format!("The signature of {} {reason}.", self.key_id);
        Err(Kind::SignatureDoesNotMatch.error(message))
    }

    /// Whether the signature binds the request to its host, its operation and its day.
    fn covers(&self, head: &Parts, time: &str) -> bool {
        let names = Vec::from_iter(self.signed_headers.split(';'));
        let is_sorted = names.is_sorted_by(|earlier, later| earlier < later);
        let covers_target = names.contains(&TARGET) || !head.headers.contains_key(TARGET);
        let is_same_day = time.split('T').next() == self.scope.split('/').next();
        is_sorted && names.contains(&"host") && covers_target && is_same_day
    }

    fn expected_signature(&self, secret: &str, head: &Parts, body: &[u8], time: &str) -> String {
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key = self.scope.splitn(4, '/').fold(format!("AWS4{secret}").into_bytes(), sign);
        let request = sha256(self.canonical_request(head, body).as_bytes());
        hex::encode(sign(key, &[ALGORITHM, time, self.scope, &request].join("\n")))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The first moment of 2026.
    const SIGNED_MS: i64 = 1_767_225_600_000;
    const SIGNED_HEADERS: &str = "host;x-amz-date;x-amz-target";

    /// Of the body `{}` with the secret `secret`, from another implementation.
    const SIGNATURE: &str = "5da75747b6c260a30c6200c4f219ecd25b1ce27d54f93fb926cff2f0ddbf959c";

    fn head(signed_headers: &str, operation: &str) -> Parts {
        let authorization = format!(
            "{ALGORITHM} Credential=KEY/20260101/eu-west-1/sqs/aws4_request, \
             SignedHeaders={signed_headers}, Signature={SIGNATURE}"
        );
        let request = hyper::Request::post("/")
            .header("host", "localhost")
            .header("x-amz-date", "20260101T000000Z")
            .header(TARGET, format!("AmazonSQS.{operation}"))
            .header("authorization", authorization);
        request.body(()).unwrap().into_parts().0
    }

    fn failure(head: &Parts, secret: &str, body: &str, now_ms: i64) -> Option<Kind> {
        let authorization = Authorization::parse(head).unwrap();
        authorization.verify(secret, head, body.as_bytes(), now_ms).err().map(|error| error.kind)
    }

    #[test]
    fn signature_is_valid_for_fifteen_minutes_in_both_directions() {
        let head = head(SIGNED_HEADERS, "ListQueues");
        let expired = Some(Kind::SignatureDoesNotMatch);
        for (skew_ms, expected) in
            [(0, None), (900_000, None), (900_001, expired), (-900_001, expired)]
        {
            assert_eq!(failure(&head, "secret", "{}", SIGNED_MS + skew_ms), expected, "{skew_ms}");
        }
    }

    #[test]
    fn other_secret_body_or_operation_does_not_match() {
        for (secret, body, operation) in [
            ("other", "{}", "ListQueues"),
            ("secret", "{ }", "ListQueues"),
            ("secret", "{}", "DeleteQueue"),
        ] {
            let found = failure(&head(SIGNED_HEADERS, operation), secret, body, SIGNED_MS);
            assert_eq!(found, Some(Kind::SignatureDoesNotMatch), "{secret} {body} {operation}");
        }
    }

    #[test]
    fn signature_must_cover_the_host_and_the_operation_in_order() {
        for names in ["host;x-amz-date", "x-amz-date;x-amz-target", "x-amz-target;host"] {
            let found = failure(&head(names, "ListQueues"), "secret", "{}", SIGNED_MS);
            assert_eq!(found, Some(Kind::IncompleteSignature), "{names}");
        }
    }

    #[test]
    fn credential_for_another_service_is_rejected() {
        let text = |service| {
            format!("{ALGORITHM} Credential=K/d/r/{service}/aws4_request,SignedHeaders=,Signature=")
        };
        assert_eq!(Authorization::of(&text("sqs")).unwrap().region, "r");
        assert!(Authorization::of(&text("s3")).is_none());
    }
}
