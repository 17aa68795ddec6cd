//! Logins, denials, quotas, and the files of certificates.

use super::encode::{Encoder, Kind};
use super::{Counter, Gauge};

#[derive(Debug, Default)]
pub(crate) struct SecurityMetrics {
    pub(crate) logins: Counter,
    pub(crate) failed_logins: Counter,
    pub(crate) denials: Counter,
    pub(crate) throttled: Counter,
    /// Changes that the controller rejected because of `memory.acls`.
    pub(crate) limit_rejections: Counter,
    pub(crate) files_refused: Gauge,
    pub(crate) certificate_expiry: Gauge,
}

impl SecurityMetrics {
    pub(super) fn write(&self, out: &mut Encoder) {
        for (name, help, counter) in [
            ("synod_authentications_total", "Clients that passed TLS or SASL.", &self.logins),
            (
                "synod_authentication_failures_total",
                "Clients that failed TLS or SASL.",
                &self.failed_logins,
            ),
            (
                "synod_authorization_denials_total",
                "Accesses that the rules did not allow.",
                &self.denials,
            ),
            (
                "synod_throttled_total",
                "Times that a client had to wait for its quota.",
                &self.throttled,
            ),
        ] {
            out.single(name, Kind::Counter, help, counter.value());
        }
        out.single(
            "synod_security_files_refused",
            Kind::Gauge,
            "Certificates, keys or tokens that changed and cannot be used; the old ones are in force.",
            self.files_refused.value(),
        );
        out.single(
            "synod_certificate_expiry_timestamp_seconds",
            Kind::Gauge,
            "When the first of this broker's own certificates expires; 0 without any.",
            self.certificate_expiry.value(),
        );
    }
}
