//! Converts JKS and PKCS#12 stores to PEM, in memory. Any other file is returned as it is.

use base64::prelude::{BASE64_STANDARD, Engine};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::encoding::read_secret;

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
    let (key, chain) = if file.starts_with(JKS) {
        let store = open_jks(file, password)?;
        let alias = store.aliases().into_iter().filter(|it| store.is_private_key_entry(it)).min();
        let password = latin1(if key_password.is_empty() { password } else { key_password })?;
        let entry = store.get_private_key_entry(&alias.ok_or(NO_KEY)?, &password);
        let entry = entry.or(Err("the key's password is missing or wrong"))?;
        (
            entry.private_key,
            Vec::from_iter(entry.certificate_chain.into_iter().map(|it| it.content)),
        )
    } else if is_pkcs12(file) {
        let store = open_pkcs12(file, password, Pkcs12ImportPolicy::Strict)?;
        let (_, entry) = store.private_key_chain().ok_or(NO_KEY)?;
        (entry.key().as_der().into(), entry.certs().iter().map(|it| it.as_der().into()).collect())
    } else {
        return Ok(file.into());
    };
    Ok([pem("CERTIFICATE", &chain), pem("PRIVATE KEY", &[key])].concat())
}

/// The certificates that Java would trust: of a key's chain, only the first.
pub fn authorities(file: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let mut all = Vec::new();
    if file.starts_with(JKS) {
        let store = open_jks(file, password)?;
        for alias in store.aliases() {
            let chain = store.get_private_key_entry_certificate_chain(&alias).unwrap_or_default();
            all.extend(chain.first().map(|it| it.content.clone()));
            all.extend(
                store.get_trusted_certificate_entry(&alias).map(|it| it.certificate.content),
            );
        }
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
