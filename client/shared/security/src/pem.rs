//! Certificates and keys from PEM text, however it was saved or pasted: with a byte-order mark, as
//! UTF-16, indented, or all on one line as Java's properties have it.
//!
//! Error messages are sentence fragments that follow the file name. They never quote the file.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::{env, fs};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls_native_certs::load_certs_from_paths;

/// All certificates of a file, in its order.
///
/// # Errors
/// There is none, or one is corrupt.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = text_of(file);
    let sections = sections(&text)?.into_iter().filter(|(label, _)| label == "CERTIFICATE");
    let found = sections.map(|(_, body)| decode(body).map(CertificateDer::from));
    let found = found.collect::<Result<Vec<_>, _>>()?;
    if found.is_empty() { Err(lack(file, "certificate", "x509")) } else { Ok(found) }
}

/// The first private key of a file.
///
/// # Errors
/// There is none, or it is corrupt or encrypted.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    for (label, body) in sections(&text_of(file))? {
        if label == "ENCRYPTED PRIVATE KEY" || body.contains(",ENCRYPTED") {
            return Err("the key is encrypted; decrypt it: openssl pkey -in FILE -out KEY".into());
        }
        match label.as_str() {
            "PRIVATE KEY" => return Ok(PrivateKeyDer::Pkcs8(decode(body)?.into())),
            "RSA PRIVATE KEY" => return Ok(PrivateKeyDer::Pkcs1(decode(body)?.into())),
            "EC PRIVATE KEY" => return Ok(PrivateKeyDer::Sec1(decode(body)?.into())),
            _ => {}
        }
    }
    Err(lack(file, "private key", "pkey"))
}

/// The certificates of a file, as those to trust.
///
/// # Errors
/// There is none, or one is corrupt.
pub fn authorities(file: &[u8]) -> Result<RootCertStore, String> {
    let mut store = RootCertStore::empty();
    for (number, certificate) in (1..).zip(certificates(file)?) {
        store.add(certificate).map_err(|_| format!("certificate {number} in it is corrupt"))?;
    }
    Ok(store)
}

/// The CAs that this system trusts, or those in the file that `SSL_CERT_FILE` names, and also
/// those in the directories that `SSL_CERT_DIR` lists.
///
/// # Errors
/// The file cannot be used, or there is no certificate at all.
pub fn system_authorities() -> Result<RootCertStore, String> {
    let named = env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty()).map(PathBuf::from);
    // `load_native_certs` would drop the system's CAs as soon as `SSL_CERT_DIR` is set.
    let of_macos = || Some(PathBuf::from("/etc/ssl/cert.pem")).filter(|path| path.exists());
    let file = named.or_else(|| openssl_probe::probe().cert_file).or_else(of_macos);
    authorities_in(file, &env::var_os("SSL_CERT_DIR").unwrap_or_default())
}

/// `directories` are separated by colons. Files in them that hold no certificate are skipped.
fn authorities_in(file: Option<PathBuf>, directories: &OsStr) -> Result<RootCertStore, String> {
    let read = |path: PathBuf| {
        let bytes = fs::read(&path).map_err(|error| error.to_string());
        bytes.and_then(|it| certificates(&it)).map_err(|why| format!("{}: {why}", path.display()))
    };
    let mut store = RootCertStore::empty();
    // One odd certificate among a system's hundreds is no reason to trust none.
    store.add_parsable_certificates(file.map(read).transpose()?.unwrap_or_default());
    for directory in env::split_paths(directories) {
        store.add_parsable_certificates(load_certs_from_paths(None, Some(&directory)).certs);
    }
    match store.is_empty() {
        true => {
            Err("no CA certificates found on this system or in SSL_CERT_DIR; specify the CA to \
                 trust"
                .into())
        }
        false => Ok(store),
    }
}

/// What stands between the sections may be in any encoding.
fn text_of(file: &[u8]) -> String {
    encoding_rs::UTF_8.decode(file).0.into_owned()
}

/// The label and the body of each section.
fn sections(text: &str) -> Result<Vec<(String, &str)>, String> {
    let sections = text.split("-----BEGIN").skip(1).map(|section| {
        let (label, rest) = section.split_once("-----")?;
        let label = label.split_whitespace().collect::<Vec<_>>().join(" ");
        Some((label, rest.split_once("-----END")?.0))
    });
    sections
        .collect::<Option<_>>()
        .ok_or_else(|| "it is truncated: a BEGIN line has no END line".into())
}

fn decode(body: &str) -> Result<Vec<u8>, String> {
    let letters: String = body.split_whitespace().collect();
    STANDARD.decode(letters).map_err(|_| "it is corrupt between BEGIN and END".into())
}

/// What a file is that does not have what is wanted, and how to get that out of it.
fn lack(file: &[u8], wanted: &str, tool: &str) -> String {
    match file {
        [] => "it is empty".into(),
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
            "it is a Java key store (JKS), not PEM; convert it: keytool -importkeystore \
             -srckeystore FILE -destkeystore store.p12 -deststoretype PKCS12 && \
             openssl pkcs12 -in store.p12 -nodes -out store.pem"
                .into()
        }
        // A sequence that begins with the version 3.
        [0x30, 0x82, _, _, 2, 1, 3, ..]
        | [0x30, 0x83, _, _, _, 2, 1, 3, ..]
        | [0x30, 0x80, 2, 1, 3, ..] => {
            "it is PKCS#12, not PEM; convert it: openssl pkcs12 -in FILE -nodes -out store.pem"
                .into()
        }
        [0x30, 0x81 | 0x82, ..] | [0x30, _, 2, 1, ..] => {
            format!("it is DER, not PEM; convert it: openssl {tool} -inform DER -in FILE -out PEM")
        }
        _ => format!("it has no {wanted} (-----BEGIN {}-----)", wanted.to_uppercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: &str = "Bag Attributes\n-----BEGIN PRIVATE KEY-----\na2V5\n\
        -----END PRIVATE KEY-----\n-----BEGIN CERTIFICATE-----\nY2Vy\ndA==\n\
        -----END CERTIFICATE-----\n";

    #[test]
    fn pem_is_parsed_with_any_encoding_and_line_ending() {
        let marked = format!("\u{feff}{BOTH}");
        let mut files = ["\n", "\r\n", "\r", "\n\t  ", " ", ""]
            .map(|end| BOTH.replace('\n', end).into_bytes())
            .to_vec();
        files.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        files.push(marked.into_bytes());
        files.push([b"Z\xfcrich\n", BOTH.as_bytes()].concat());
        for file in files {
            assert_eq!(certificates(&file).unwrap(), [CertificateDer::from(&b"cert"[..])]);
            assert_eq!(private_key(&file).unwrap().secret_der(), b"key");
        }
    }

    #[test]
    fn error_identifies_an_unsupported_file_format() {
        for (file, word) in [
            (&b""[..], "empty"),
            (b"\xfe\xed\xfe\xed\0\0\0\x02", "keytool"),
            (b"\x30\x82\x04\x00\x02\x01\x03\x30", "PKCS#12"),
            (b"\x30\x81\x87\x02\x01\x00", "openssl pkey -inform DER"),
            (BOTH.replace("PRIVATE", "ENCRYPTED PRIVATE").as_bytes(), "encrypted"),
            (BOTH.replace("PRIVATE", "PUBLIC").as_bytes(), "no private key"),
            (BOTH.replace("a2V5", "a2?5").as_bytes(), "corrupt"),
            (&BOTH.as_bytes()[..46], "truncated"),
        ] {
            let error = private_key(file).unwrap_err();
            assert!(error.contains(word), "{word}: {error}");
        }
        assert_eq!(authorities(BOTH.as_bytes()).unwrap_err(), "certificate 1 in it is corrupt");
    }
}
