//! The address of a caller of the console, for which ACLs with a host are evaluated.
//!
//! The console is a client of all brokers, and connects from its own. So it names its caller as
//! `ADDRESS/SIGNATURE`, signed with the cluster's secret, which no other client has.

use std::net::IpAddr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use synod_cluster::security::SecurityImage;
use synod_security::scram::hmac;
use synod_wire::security::ScramMechanism::Sha256;

use super::scram::is_same;

/// `None`: the cluster has no secret, and so no ACLs either.
pub fn sign_caller(security: &SecurityImage, address: IpAddr) -> Option<String> {
    let address = address.to_canonical();
    let signature = hmac(Sha256, &security.secret?.0, format!("caller {address}").as_bytes());
    Some(format!("{address}/{}", BASE64.encode(signature)))
}

/// The address, if the signature is right.
pub(crate) fn verify_caller(security: &SecurityImage, signed: &str) -> Option<IpAddr> {
    let address = signed.split_once('/')?.0.parse().ok()?;
    is_same(sign_caller(security, address)?.as_bytes(), signed.as_bytes()).then_some(address)
}

#[cfg(test)]
mod tests {
    use synod_cluster::security::{Change, Secret};

    use super::*;

    fn cluster(secret: u8) -> SecurityImage {
        let mut security = SecurityImage::default();
        security.apply(&Change::SecretSet(Secret([secret; 16])));
        security
    }

    #[test]
    fn signature_holds_only_for_its_address_and_its_cluster() {
        let signed = sign_caller(&cluster(1), "::ffff:192.0.2.1".parse().unwrap()).unwrap();
        assert_eq!(verify_caller(&cluster(1), &signed), "192.0.2.1".parse().ok());
        assert_eq!(verify_caller(&cluster(2), &signed), None);
        assert_eq!(verify_caller(&SecurityImage::default(), &signed), None);
        for forged in [&signed.replace("2.1/", "2.2/"), "192.0.2.1/", "192.0.2.1", ""] {
            assert_eq!(verify_caller(&cluster(1), forged), None, "{forged}");
        }
    }
}
