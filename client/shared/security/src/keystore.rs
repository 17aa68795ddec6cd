//! Converts JKS and PKCS#12 stores to PEM, in memory. Any other file is returned as it is.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rustls::sign::CertifiedKey;

use crate::encoding::read_secret;
use crate::{certified_key, jks_certificates};

const JKS: &[u8] = &[0xfe, 0xed, 0xfe, 0xed];
const UNREADABLE: &str = "the store's password is missing or wrong, or the store is corrupt";
const NO_KEY: &str = "the store has no private key";

/// The password of a setting, which is either the password or `file:PATH`.
pub fn password(setting: Option<&str>) -> Result<String, String> {
    let text = setting.unwrap_or_default();
    text.strip_prefix("file:").map_or(Ok(text.into()), |path| read_secret(path.as_ref()))
}

/// The key with the first alias, and its chain. Only JKS has a separate password for keys.
pub fn identity(file: &[u8], password: &str, key_password: &str) -> Result<Vec<u8>, String> {
    if !is_store(file) {
        return Ok(file.into());
    }
    key_entries(file, password, key_password)?.into_values().next().ok_or(NO_KEY)?
}

/// Whether the file is a JKS or PKCS#12 store.
pub fn is_store(file: &[u8]) -> bool {
    file.starts_with(JKS) || is_pkcs12(file)
}

/// The usable keys of a store by their aliases, and at least one. Other programs' keys in the same
/// store may have other passwords or algorithms.
pub fn keys(
    file: &[u8],
    password: &str,
    key_password: &str,
) -> Result<BTreeMap<String, CertifiedKey>, String> {
    let parse = |text: Vec<u8>| {
        certified_key(crate::pem::certificates(&text)?, crate::pem::private_key(&text)?)
    };
    let mut usable = BTreeMap::new();
    let mut last_error = NO_KEY.to_owned();
    for (alias, entry) in key_entries(file, password, key_password)? {
        match entry.and_then(parse) {
            Ok(key) => _ = usable.insert(alias, key),
            Err(error) => last_error = error,
        }
    }
    if usable.is_empty() { Err(last_error) } else { Ok(usable) }
}

/// For each alias, its chain and key as PEM, or why they cannot be read.
type KeyEntries = BTreeMap<String, Result<Vec<u8>, String>>;

fn key_entries(file: &[u8], password: &str, key_password: &str) -> Result<KeyEntries, String> {
    let text =
        |key, chain: Vec<_>| [pem("CERTIFICATE", &chain), pem("PRIVATE KEY", &[key])].concat();
    let mut entries = KeyEntries::new();
    if file.starts_with(JKS) {
        let store = open_jks(file, password)?;
        let password = latin1(if key_password.is_empty() { password } else { key_password })?;
        for alias in store.aliases().into_iter().filter(|it| store.is_private_key_entry(it)) {
            let entry = store.get_private_key_entry(&alias, &password).map(|entry| {
                let chain = entry.certificate_chain.into_iter().map(|it| it.content);
                text(entry.private_key, chain.collect())
            });
            entries.insert(alias, entry.or(Err("the key's password is missing or wrong".into())));
        }
    } else {
        for (alias, entry) in open_pkcs12(file, password, Pkcs12ImportPolicy::Strict)?.entries() {
            if let KeyStoreEntry::PrivateKeyChain(entry) = entry {
                let chain = entry.certs().iter().map(|it| it.as_der().into()).collect();
                entries.insert(alias.clone(), Ok(text(entry.key().as_der().into(), chain)));
            }
        }
    }
    Ok(entries)
}

/// The certificates that Java would trust: of a key's chain, only the first. As in Java, a JKS
/// store needs its password only to verify its checksum.
pub fn authorities(file: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let mut all = Vec::new();
    if file.starts_with(JKS) {
        if !password.is_empty() {
            open_jks(file, password)?;
        }
        all = jks_certificates::read(file).ok_or("the JKS store is corrupt")?;
    } else if is_pkcs12(file) {
        let mut store = open_pkcs12(file, password, Pkcs12ImportPolicy::Strict)?;
        if store.entries_len() == 0 {
            // OpenSSL does not mark certificates as trusted.
            store = open_pkcs12(file, password, Pkcs12ImportPolicy::Raw)?;
        }
        let found = store.entries().filter_map(|(_, entry)| match entry {
            KeyStoreEntry::Certificate(it) => Some(it),
            KeyStoreEntry::PrivateKeyChain(it) => it.certs().first(),
            KeyStoreEntry::Secret(_) => None,
        });
        all.extend(found.map(|it| it.as_der().to_vec()));
    } else {
        return Ok(file.into());
    }
    Ok(pem("CERTIFICATE", &all))
}

/// A sequence that begins with the version 3.
fn is_pkcs12(file: &[u8]) -> bool {
    matches!(file, [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x83, _, _, _, 2, 1, 3, ..])
}

fn open_pkcs12(
    file: &[u8],
    password: &str,
    policy: Pkcs12ImportPolicy,
) -> Result<KeyStore, String> {
    KeyStore::from_pkcs12(file, password, policy).map_err(|error| format!("{UNREADABLE} ({error})"))
}

fn open_jks(file: &[u8], password: &str) -> Result<jks::KeyStore, String> {
    let (password, (content, sum)) =
        (latin1(password)?, file.split_last_chunk::<20>().ok_or(UNREADABLE)?);
    // The library checks this last, after it has allocated whatever a corrupt length says.
    let summed =
        [&jks::common::password_bytes(&password), jks::common::WHITENER_MESSAGE, content].concat();
    if digest(&SHA1_FOR_LEGACY_USE_ONLY, &summed).as_ref() != sum {
        return Err(UNREADABLE.into());
    }
    let mut store = jks::KeyStore::new();
    store.load(file, &password).map(|()| store).map_err(|error| error.to_string())
}

fn latin1(password: &str) -> Result<Vec<u8>, &'static str> {
    password.chars().map(|it| it.try_into().or(Err("a JKS password must be in Latin-1"))).collect()
}

fn pem(label: &str, items: &[Vec<u8>]) -> Vec<u8> {
    let bodies = items.iter().map(|it| BASE64_STANDARD.encode(it));
    String::from_iter(
        bodies.map(|it| format!("-----BEGIN {label}-----\n{it}\n-----END {label}-----\n")),
    )
    .into()
}
