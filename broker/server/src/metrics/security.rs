//! Metrics of authentication, denied requests, quotas and certificate files.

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
            (
                "synod_authentications_total",
                "Successful TLS or SASL authentications.",
                &self.logins,
            ),
            (
                "synod_authentication_failures_total",
                "Failed TLS or SASL authentications.",
                &self.failed_logins,
            ),
            ("synod_authorization_denials_total", "Operations denied by ACLs.", &self.denials),
            (
                "synod_throttled_total",
                "Times that a client was throttled by a quota.",
                &self.throttled,
            ),
        ] {
            out.single(name, Kind::Counter, help, counter.value());
        }
        out.single(
            "synod_security_files_refused",
            Kind::Gauge,
            "Changed certificate, key or token files that cannot be loaded; the previous ones stay \
             in use.",
            self.files_refused.value(),
        );
        out.single(
            "synod_certificate_expiry_timestamp_seconds",
            Kind::Gauge,
            "Earliest expiry time of this broker's own certificates; 0 if it has none.",
            self.certificate_expiry.value(),
        );
    }
}
