//! Converts TLS handshake failures to one-sentence error messages.

use std::io::{self, ErrorKind};

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription as Alert, CertificateError, InvalidMessage};
use synod_wire::security::Escaped;

use super::Tls;
use crate::Error;

/// Whether the response to a plaintext request starts like a TLS alert.
pub(crate) fn is_alert(answer: &[u8]) -> bool {
    answer.starts_with(&[21, 3])
}

/// Builds the error for a failed handshake.
pub fn handshake(address: &str, tls: &Tls, error: &io::Error) -> Error {
    refusal(address, tls, error).unwrap_or_else(|| {
        // This is retriable: a broker also closes connections when it stops or has too many.
        let reason = match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                "the connection was closed during the TLS handshake: the broker is starting, \
                 stopping or at its connection limit, or the port does not use TLS"
                    .into()
            }
            _ => error.to_string().into(),
        };
        Error::Connect { address: address.into(), reason }
    })
}

/// The error, if one side rejected the other. In TLS 1.3, a client learns that the broker rejected
/// it only when it reads its first response.
pub(crate) fn refusal(address: &str, tls: &Tls, error: &io::Error) -> Option<Error> {
    let reason = match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(error) => theirs(error),
        rustls::Error::AlertReceived(alert) => ours(*alert, tls.has_identity())?.into(),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "this port does not use TLS".into()
        }
        error @ rustls::Error::PeerIncompatible(_) => error.to_string(),
        _ => return None,
    };
    Some(Error::Tls { address: address.into(), reason: Escaped(&reason).to_string().into() })
}

/// Explains why the broker's certificate was rejected.
fn theirs(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { time, not_after } => {
            let span = span(*not_after, *time);
            format!("its certificate expired {span} ago: renew it, or check the local clock")
        }
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "its certificate is not valid for another {}: check the local clock and the issuer's \
             clock",
            span(*time, *not_before)
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is signed by an unknown CA: specify the CA certificate that signed it"
                .into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // rustls formats the names as `DnsName("a")` and `IpAddress(::1)`.
            let names = presented.iter().filter_map(|name| name.split_once('('));
            let names: Vec<_> = names.map(|(_, name)| name.trim_matches(['"', ')'])).collect();
            let names = match names.is_empty() {
                true => "no host (it has no subjectAltName)".into(),
                false => names.join(", "),
            };
            format!("wrong host name: its certificate is for {names}, not {}", expected.to_str())
        }
        other if other.to_string().contains("CaUsedAsEndEntity") => {
            "its certificate is a CA certificate, as self-signed ones often are: it needs one \
             with CA:FALSE"
                .into()
        }
        other if other.to_string().contains("UnsupportedCertVersion") => {
            "its certificate is X.509 version 1: it needs one with a subjectAltName".into()
        }
        other => format!("its certificate was rejected: {other}"),
    }
}

/// Explains the alert with which the broker rejected this client.
fn ours(alert: Alert, has_identity: bool) -> Option<&'static str> {
    Some(match (alert, has_identity) {
        (Alert::CertificateRequired | Alert::BadCertificate, false) => {
            "it needs a client certificate, and none is configured"
        }
        (Alert::HandshakeFailure, false) => {
            "it needs a client certificate, or has no cipher in common with this client"
        }
        (Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity, _) => {
            "it has no TLS version or no cipher in common with this client"
        }
        (Alert::CertificateExpired, _) => {
            "according to its clock, the client certificate has expired or is not valid yet"
        }
        (Alert::UnknownCA | Alert::DecryptError, true) => {
            "it does not trust the CA of the client certificate"
        }
        (Alert::BadCertificate | Alert::CertificateUnknown | Alert::CertificateRequired, _)
        | (Alert::UnsupportedCertificate | Alert::CertificateRevoked | Alert::AccessDenied, _) => {
            "it rejected the client certificate; see its audit log for the cause"
        }
        _ => return None,
    })
}

fn span(from: UnixTime, to: UnixTime) -> String {
    match to.as_secs().saturating_sub(from.as_secs()) {
        seconds @ 172_800.. => format!("{} days", seconds / 86_400),
        seconds @ 7200.. => format!("{} hours", seconds / 3600),
        seconds @ 120.. => format!("{} minutes", seconds / 60),
        seconds => format!("{seconds} s"),
    }
}
