//! What a certificate says of itself. Whether to believe it is decided in `trust`.

use rustls::pki_types::CertificateDer;
use synod_security::subject::{KEYWORDS, escaped};
use webpki::EndEntityCert;
use yasna::models::{ObjectIdentifier, TaggedDerValue};
use yasna::tags::{
    TAG_BMPSTRING, TAG_IA5STRING, TAG_PRINTABLESTRING, TAG_TELETEXSTRING, TAG_UTCTIME,
    TAG_UTF8STRING,
};
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag};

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
    let read = yasna::parse_ber(der, |all| {
        all.read_sequence(|parts| {
            let certificate = parts.next().read_sequence(signed_part)?;
            skip_rest(parts).map(|()| certificate)
        })
    });
    read.map_err(|_| "malformed certificate".into())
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
    let constraints = || {
        let last_field = elements(elements(der)?.first()?)?.pop()?;
        let tagged = |it: BERReader<'_, '_>| it.read_tagged(Tag::context(3), |it| it.read_der());
        let extensions = elements(&yasna::parse_der(&last_field, tagged).ok()?)?;
        let mut extensions = extensions.iter().filter_map(|it| elements(it));
        let found = extensions.find(|it| it.first().is_some_and(|id| id == BASIC_CONSTRAINTS))?;
        elements(&yasna::parse_der(found.last()?, |it| it.read_bytes()).ok()?)
    };
    constraints().is_some_and(|it| it.first().is_none_or(|is_ca| is_ca != TRUE))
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
    const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
    let [signed_part, algorithm, signature] = elements(der)?.try_into().ok()?;
    // Version 1 has neither a version field nor any after the key.
    let mut fields = elements(&signed_part).filter(|fields| fields.len() == 6)?;
    fields.insert(0, VERSION_3.into());
    let new_part = sequence(&fields);
    let certificate = sequence(&[new_part.clone(), algorithm, signature]).into();
    Some(Upgraded { certificate, new_part, signed_part })
}

fn elements(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |it| it.collect_sequence_of(|it| it.read_der())).ok()
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|all| elements.iter().for_each(|it| all.next().write_der(it)));
    })
}

fn signed_part(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Certificate> {
    let _version =
        fields.read_optional(|it| it.read_tagged(Tag::context(0), |it| it.read_der()))?;
    for _ in ["serial number", "algorithm", "issuer"] {
        fields.next().read_der()?;
    }
    let (not_before, not_after) =
        fields.next().read_sequence(|it| Ok((time(it.next())?, time(it.next())?)))?;
    let mut names = fields.next().collect_sequence_of(|name| {
        let attributes = name.collect_set_of(|it| {
            it.read_sequence(|it| Ok(attribute(&it.next().read_oid()?, &it.next().read_der()?)))
        });
        Ok(attributes?.join("+"))
    })?;
    names.reverse();
    skip_rest(fields)?;
    Ok(Certificate { subject: names.join(","), not_before, not_after })
}

fn skip_rest(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while fields.read_optional(|it| it.read_der())?.is_some() {}
    Ok(())
}

fn time(reader: BERReader<'_, '_>) -> ASN1Result<i64> {
    Ok(match reader.lookahead_tag()? {
        TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    })
}

fn attribute(oid: &ObjectIdentifier, der: &[u8]) -> String {
    let oid = oid.to_string();
    let keyword = KEYWORDS.iter().find(|known| known.0 == oid).map(|known| known.1);
    let value = keyword.and_then(|_| text(&yasna::parse_ber(der, |it| it.read_tagged_der()).ok()?));
    let hex = || der.iter().fold(String::from("#"), |all, byte| all + &format!("{byte:02x}"));
    format!("{}={}", keyword.unwrap_or(&oid), value.map_or_else(hex, |it| escaped(&it)))
}

fn text(value: &TaggedDerValue) -> Option<String> {
    let bytes = value.value();
    match (value.tag(), bytes.as_chunks()) {
        (TAG_UTF8STRING | TAG_PRINTABLESTRING | TAG_IA5STRING, _) => {
            String::from_utf8(bytes.into()).ok()
        }
        (TAG_TELETEXSTRING, _) => Some(bytes.iter().copied().map(char::from).collect()),
        (TAG_BMPSTRING, (pairs, [])) => {
            char::decode_utf16(pairs.iter().copied().map(u16::from_be_bytes))
                .map(Result::ok)
                .collect()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn a_subject_reads_as_java_writes_it() {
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
}
