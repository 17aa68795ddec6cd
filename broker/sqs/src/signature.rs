//! Verifies AWS Signature Version 4 in the `Authorization` header, or in a presigned URL.

use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use subtle::ConstantTimeEq;
use synod_http::form;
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

/// The longest time for which a presigned URL is valid, in seconds.
const MAX_LIFETIME: u32 = 7 * 86_400;

#[derive(Debug)]
pub(crate) struct Authorization {
    pub(crate) key_id: String,
    pub(crate) region: String,
    /// Date, region, service and a terminator.
    scope: String,
    signed_headers: String,
    signature: String,
    time: String,
    /// For how long it is valid after that time.
    lifetime_ms: u64,
}

/// Empty if the header is absent or is not text.
pub(crate) fn header<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

impl Authorization {
    pub(crate) fn parse(head: &Parts) -> Result<Self> {
        let query = head.uri.query().unwrap_or_default();
        let parsed = match header(head, "authorization") {
            "" if query.contains("X-Amz-Signature=") => Self::of_query(query),
            "" => return Err(Kind::MissingAuthenticationToken.error("The request is not signed.")),
            text => Self::of_header(text, header(head, "x-amz-date")),
        };
        parsed.ok_or_else(|| {
            Kind::IncompleteSignature
                .error(format!("The request has no complete {ALGORITHM} signature for sqs."))
        })
    }

    fn of_header(text: &str, time: &str) -> Option<Self> {
        let fields = text.strip_prefix(ALGORITHM)?.split(',');
        let field = |name: &str| {
            let value =
                fields.clone().find_map(|it| it.trim().strip_prefix(name)?.strip_prefix('='));
            value.map(Into::into)
        };
        Self::new(field, time.into(), MAX_SKEW_MS)
    }

    fn of_query(query: &str) -> Option<Self> {
        let field = |name: &str| {
            let mut pairs = form::pairs(query.as_bytes()).flatten();
            pairs.find(|(key, _)| key.strip_prefix("X-Amz-") == Some(name)).map(|pair| pair.1)
        };
        field("Algorithm").filter(|name| name == ALGORITHM)?;
        let seconds = field("Expires")?.parse().ok().filter(|it: &u32| *it <= MAX_LIFETIME)?;
        Self::new(field, field("Date")?, 1000 * u64::from(seconds))
    }

    fn new(field: impl Fn(&str) -> Option<String>, time: String, lifetime_ms: u64) -> Option<Self> {
        let credential = field("Credential")?;
        let (key_id, scope) = credential.split_once('/')?;
        let (_, region) = scope.strip_suffix("/sqs/aws4_request")?.split_once('/')?;
        Some(Authorization {
            key_id: key_id.into(),
            region: region.into(),
            scope: scope.into(),
            signed_headers: field("SignedHeaders")?,
            signature: field("Signature")?,
            time,
            lifetime_ms,
        })
    }

    pub(crate) fn verify(
        &self,
        secret: &str,
        head: &Parts,
        body: &[u8],
        now_ms: i64,
    ) -> Result<()> {
        let time = &self.time;
        let Some(signed_ms) = parse_time(time).filter(|_| self.covers(head, time)) else {
            let message = "The signature must cover Host and any X-Amz-Target, and have the date \
                           of X-Amz-Date.";
            return Err(Kind::IncompleteSignature.error(message));
        };
        let expected = self.expected_signature(secret, head, body, time);
        let is_wrong: bool = expected.as_bytes().ct_ne(self.signature.as_bytes()).into();
        let reason = if is_wrong {
            "is wrong. Check the secret, and that no proxy changes the Host header"
        } else if signed_ms.abs_diff(now_ms)
            > if now_ms < signed_ms { MAX_SKEW_MS } else { self.lifetime_ms }
        {
            "has expired: X-Amz-Date is more than 15 minutes, or X-Amz-Expires, from the cluster's \
             time"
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
        hex::encode(sign(key, &[ALGORITHM, time, &self.scope, &request].join("\n")))
    }

    fn canonical_request(&self, head: &Parts, body: &[u8]) -> String {
        let path = utf8_percent_encode(head.uri.path(), ENCODED);
        let mut query: Vec<_> = head.uri.query().unwrap_or_default().split('&').collect();
        query.retain(|pair| !pair.starts_with("X-Amz-Signature="));
        query.sort_unstable_by_key(|pair| pair.split_once('=').unwrap_or((pair, "")));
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
    fn url_that_botocore_has_presigned_is_valid_until_it_expires() {
        let url = "/?Action=ListQueues&A.10=y&A.1=x&X-Amz-Algorithm=AWS4-HMAC-SHA256\
            &X-Amz-Credential=KEY%2F20260101%2Feu-west-1%2Fsqs%2Faws4_request\
            &X-Amz-Date=20260101T000000Z&X-Amz-Expires=3600&X-Amz-SignedHeaders=host\
            &X-Amz-Signature=f46a97033c340cf7f5e524ab54d092ed7d934c66c64c1c68b719c62fbaf337d8";
        for (url, age_ms, is_valid) in [
            (url.into(), 3_600_000, true),
            (url.into(), 3_600_001, false),
            (url.replace("3600", "7200"), 0, false),
            (url.replace("List", "Delete"), 0, false),
        ] {
            let request = hyper::Request::get(&url).header("host", "localhost").body(());
            let found = failure(&request.unwrap().into_parts().0, "secret", "", SIGNED_MS + age_ms);
            assert_eq!(found, (!is_valid).then_some(Kind::SignatureDoesNotMatch), "{url}");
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
        assert_eq!(Authorization::of_header(&text("sqs"), "").unwrap().region, "r");
        assert!(Authorization::of_header(&text("s3"), "").is_none());
    }
}
