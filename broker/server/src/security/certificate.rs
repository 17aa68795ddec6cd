//! Parses the fields of an X.509 certificate. `trust` validates certificates.

use encoding_rs::UTF_16BE;
use rustls::pki_types::CertificateDer;
use synod_security::subject::{KEYWORDS, escaped};
use webpki::EndEntityCert;
use x509_parser::asn1_rs::{Any, FromDer, Oid, Sequence, Tag, ToDer};
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::nom::Parser;
use x509_parser::x509::{AttributeTypeAndValue, X509Version};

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

/// Clients send these bytes before they authenticate, so the extensions stay unparsed.
fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    let (rest, certificate) = parser.parse(der).ok()?;
    rest.is_empty().then_some(certificate)
}

pub(super) fn read(der: &[u8]) -> Result<Certificate, String> {
    const MALFORMED: &str = "malformed certificate";
    let certificate = parse(der).ok_or(MALFORMED)?;
    let mut names = Vec::new();
    for name in certificate.subject().iter() {
        let attributes: Option<Vec<String>> = name.iter().map(attribute).collect();
        names.push(attributes.ok_or(MALFORMED)?.join("+"));
    }
    names.reverse();
    Ok(Certificate {
        subject: names.join(","),
        not_before: certificate.validity().not_before.timestamp(),
        not_after: certificate.validity().not_after.timestamp(),
    })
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
    let Ok((_, certificate)) = X509Certificate::from_der(der) else { return false };
    matches!(certificate.basic_constraints(), Ok(Some(constraints)) if !constraints.value.ca)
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
    parse(der).filter(|certificate| certificate.version() == X509Version::V1)?;
    let (_, whole) = Any::from_der(der).ok()?;
    let (signature, signed) = Any::from_der(whole.data).ok()?;
    let new_part = sequence(&[VERSION_3, signed.data])?;
    Some(Upgraded {
        certificate: sequence(&[&new_part, signature])?.into(),
        new_part,
        signed_part: whole.data.strip_suffix(signature)?.into(),
    })
}

fn sequence(elements: &[&[u8]]) -> Option<Vec<u8>> {
    Sequence::new(elements.concat().into()).to_der_vec().ok()
}

/// Java writes the encoded value of an attribute that has no keyword, or that is not text.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = dotted(attribute.attr_type())?;
    let keyword = KEYWORDS.iter().find(|known| known.0 == oid).map(|known| known.1);
    let value = match keyword.and_then(|_| text(attribute.attr_value())) {
        Some(text) => escaped(&text),
        None => format!("#{}", hex::encode(attribute.attr_value().to_der_vec().ok()?)),
    };
    Some(format!("{}={value}", keyword.unwrap_or(&oid)))
}

/// Such as `2.5.4.3`. The library's own text is wrong from `2.40` on, and takes quadratic time.
fn dotted(oid: &Oid<'_>) -> Option<String> {
    let encoded = Oid::new_relative(oid.as_bytes().into());
    let mut numbers = encoded.iter()?;
    let first = numbers.next()?;
    let root = (first / 40).min(2);
    let arcs = [root, first - 40 * root].into_iter().chain(numbers);
    Some(Vec::from_iter(arcs.map(|arc| arc.to_string())).join("."))
}

fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(value.data.into()).ok()
        }
        Tag::TeletexString => Some(encoding_rs::mem::decode_latin1(value.data).into_owned()),
        Tag::BmpString => {
            Some(UTF_16BE.decode_without_bom_handling_and_without_replacement(value.data)?.into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair, date_time_ymd};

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

    #[test]
    fn every_kind_of_string_and_of_identifier_keeps_its_spelling() {
        let long = "x".repeat(200);
        let custom = |arcs: &[u64]| DnType::CustomDnType(arcs.into());
        for (kind, value, expected) in [
            (DnType::CommonName, DnValue::BmpString("Zoë€".try_into().unwrap()), "CN=Zoë€".into()),
            (DnType::CommonName, DnValue::TeletexString("a".try_into().unwrap()), "CN=a".into()),
            (DnType::CommonName, DnValue::Ia5String("a@b".try_into().unwrap()), "CN=a@b".into()),
            (
                DnType::CommonName,
                DnValue::UniversalString("a".try_into().unwrap()),
                "CN=#1c0400000061".into(),
            ),
            (custom(&[0, 9, 2342, 19_200_300, 100, 1, 25]), "org".into(), "DC=org".into()),
            (custom(&[2, 999, 1]), "a".into(), "2.999.1=#0c0161".into()),
            (custom(&[1, 2, 3]), long.into(), format!("1.2.3=#0c81c8{}", "78".repeat(200))),
        ] {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(kind, value);
            let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(read(made.der()).unwrap().subject, expected);
        }
    }

    /// Added to the position, this length wraps around to the start of the same element.
    #[test]
    fn length_near_the_end_of_the_address_space_is_rejected_at_every_position() {
        const HEADER: &[u8] = &[0x30, 0x88, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xf6];
        let nested = sequence(&[HEADER]).unwrap();
        for bad in [HEADER, &nested, &sequence(&[&nested]).unwrap()] {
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
