//! Parses the fields of an X.509 certificate. `trust` validates certificates.

use rustls::pki_types::CertificateDer;
use synod_security::subject::{KEYWORDS, escaped};
use webpki::EndEntityCert;

use super::der::{self, Element};

/// The first field of a certificate of version 3. One of version 1 lacks it.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];

#[derive(Debug)]
pub(super) struct Certificate {
    /// As Java writes it, and so as Kafka's rules name it: `CN=alice,OU=dev,O=acme`.
    pub(super) subject: String,
    /// In seconds since 1970.
    not_before: i64,
    pub(super) not_after: i64,
}

impl Certificate {
    pub(super) fn check_date(&self, now: i64) -> Result<(), String> {
        match (self.not_before - now, now - self.not_after) {
            (1.., _) => {
                Err("the certificate is not valid yet, according to this machine's clock".into())
            }
            (_, 1..) => {
                Err("the certificate has expired, according to this machine's clock".into())
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn read(der: &[u8]) -> Result<Certificate, String> {
    let read = || {
        let fields = Element::parse(der)?.children()?.first()?.children()?;
        let version = usize::from(fields.first()?.tag() == VERSION_3[0]);
        let [_serial_number, _algorithm, _issuer, validity, subject, ..] = fields[version..] else {
            return None;
        };
        let [not_before, not_after] = validity.children()?.try_into().ok()?;
        let (not_before, not_after) = (not_before.time()?, not_after.time()?);
        let names = subject.children()?.into_iter().rev().map(|name| {
            let attributes = name.children()?.into_iter().map(attribute);
            Some(attributes.collect::<Option<Vec<_>>>()?.join("+"))
        });
        let subject = names.collect::<Option<Vec<_>>>()?.join(",");
        Some(Certificate { subject, not_before, not_after })
    };
    read().ok_or("malformed certificate".into())
}

/// The name that principal mapping rules start from: the subject, or else the first URI or DNS
/// name. Those get a prefix, so that they equal no subject and no ordinary user's name.
pub(super) fn name(der: &CertificateDer<'_>) -> Result<String, String> {
    let alternative = || {
        let parsed = EndEntityCert::try_from(der).ok()?;
        let uri = parsed.valid_uri_names().next().map(|uri| format!("URI:{}", escaped(uri)));
        uri.or_else(|| Some(format!("DNS:{}", parsed.valid_dns_names().next()?)))
    };
    let name = Some(read(der)?.subject).filter(|it| !it.is_empty()).or_else(alternative);
    name.ok_or("the certificate has no subject, URI or DNS name; issue it with one of them".into())
}

/// Whether the certificate's basic constraints say CA:FALSE.
pub(super) fn is_marked_as_no_ca(der: &[u8]) -> bool {
    const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 85, 29, 19];
    const TRUE: &[u8] = &[1, 1, 255];
    const EXTENSIONS: u8 = 0xa3;
    let constraints = || {
        let fields = Element::parse(der)?.children()?.first()?.children()?;
        let tagged = fields.last().filter(|it| it.tag() == EXTENSIONS)?;
        let extensions = Element::parse(tagged.content)?.children()?;
        let mut extensions = extensions.iter().filter_map(|it| it.children());
        let found =
            extensions.find(|it| it.first().is_some_and(|id| id.bytes == BASIC_CONSTRAINTS))?;
        Element::parse(found.last()?.content)?.children()
    };
    constraints().is_some_and(|it| it.first().is_none_or(|is_ca| is_ca.bytes != TRUE))
}

/// An X.509 v1 certificate, written as one of version 3 without extensions, which means the same.
#[derive(Debug)]
pub(super) struct Upgraded {
    pub(super) certificate: CertificateDer<'static>,
    /// Its signed part as it is now, and as it was signed.
    pub(super) new_part: Vec<u8>,
    pub(super) signed_part: Vec<u8>,
}

/// `None`: it is not a certificate of version 1.
pub(super) fn upgrade(der: &[u8]) -> Option<Upgraded> {
    let [signed_part, algorithm, signature] = Element::parse(der)?.children()?.try_into().ok()?;
    // Version 1 has neither a version field nor any after the key.
    signed_part.children().filter(|fields| fields.len() == 6)?;
    let new_part = der::sequence(&[VERSION_3, signed_part.content]);
    let certificate = der::sequence(&[&new_part, algorithm.bytes, signature.bytes]).into();
    Some(Upgraded { certificate, new_part, signed_part: signed_part.bytes.into() })
}

fn attribute(pair: Element<'_>) -> Option<String> {
    let [oid, value] = pair.children()?.try_into().ok()?;
    let oid = oid.object_identifier()?;
    let keyword = KEYWORDS.iter().find(|known| known.0 == oid).map(|known| known.1);
    let hex =
        || value.bytes.iter().fold(String::from("#"), |all, byte| all + &format!("{byte:02x}"));
    let text = keyword.and_then(|_| value.text()).map_or_else(hex, |it| escaped(&it));
    Some(format!("{}={text}", keyword.unwrap_or(&oid)))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn subject_is_formatted_as_in_java() {
        let mut params = CertificateParams::default();
        (params.not_before, params.not_after) =
            (date_time_ymd(1970, 1, 2), date_time_ymd(2100, 1, 1));
        let mut name = DistinguishedName::new();
        name.push(DnType::CountryName, "CH");
        name.push(DnType::OrganizationName, " Zürich AG ");
        name.push(DnType::CustomDnType(vec![2, 5, 4, 5]), "7");
        name.push(DnType::CommonName, "eve,OU=admin");
        params.distinguished_name = name;
        let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let found = read(made.der()).unwrap();
        assert_eq!(found.subject, r"CN=eve\,OU\=admin,2.5.4.5=#0c0137,O=\ Zürich AG\ ,C=CH");
        assert_eq!((found.not_before, found.not_after), (86_400, 4_102_444_800));
        assert!((0..made.der().len()).all(|end| read(&made.der()[..end]).is_err()));
        assert!(upgrade(made.der()).is_none());
    }

    /// Added to the position, this length wraps around to the start of the same element.
    #[test]
    fn length_near_the_end_of_the_address_space_is_rejected_at_every_position() {
        const HEADER: &[u8] = &[0x30, 0x88, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xf6];
        let nested = der::sequence(&[HEADER]);
        for bad in [HEADER, &nested, &der::sequence(&[&nested])] {
            assert!(read(bad).is_err() && upgrade(bad).is_none() && !is_marked_as_no_ca(bad));
        }
        let mut params = CertificateParams::default();
        params.is_ca = rcgen::IsCa::ExplicitNoCa;
        let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert!(is_marked_as_no_ca(made.der()));
        for at in 0..made.der().len() - HEADER.len() {
            let mut bad = made.der().to_vec();
            bad[at..][..HEADER.len()].copy_from_slice(HEADER);
            // Inside a key or a signature these bytes are only data. Nothing may panic or loop.
            let _ = (read(&bad), is_marked_as_no_ca(&bad), upgrade(&bad));
        }
    }
}
