//! The access keys in a backup. Their secrets are enough to sign requests, so they are sealed with
//! a key that is not in the store, or left out.

use std::str::FromStr;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use serde::{Deserialize, Serialize};
use synod_cluster::security::{Change, SecurityImage};

use crate::fault::{Fault, Result};

/// Fewest characters of a key. It is not stretched, so it must be random.
const KEY_LENGTH: usize = 22;

/// The lines of `backup.key_file`. The first seals, and each can open.
#[derive(Clone, Debug, Default)]
pub struct BackupKeys(Vec<hmac::Key>);

impl FromStr for BackupKeys {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<BackupKeys, String> {
        let lines =
            Vec::from_iter(text.split(['\r', '\n']).map(str::trim).filter(|it| !it.is_empty()));
        if lines.is_empty() || lines.iter().any(|line| line.len() < KEY_LENGTH) {
            return Err(format!(
                "expected a random key of at least {KEY_LENGTH} characters on each line; create \
                 one with `head -c 32 /dev/urandom | base64`"
            ));
        }
        Ok(BackupKeys(
            lines.iter().map(|line| hmac::Key::new(HMAC_SHA256, line.as_bytes())).collect(),
        ))
    }
}

/// The access keys of a cluster. Release 0.4.0 saved them among the other records.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AccessKeys {
    /// How many the cluster had.
    pub count: usize,
    /// A nonce, and their changes as JSON under ChaCha20-Poly1305. `None`: they are left out.
    pub sealed: Option<Vec<u8>>,
}

impl AccessKeys {
    pub(crate) fn seal(security: &SecurityImage, keys: &BackupKeys) -> AccessKeys {
        let mut changes = security.changes();
        changes.retain(|change| matches!(change, Change::AccessKeySet { .. }));
        let seal = |key: &hmac::Key| {
            let mut bytes = serde_json::to_vec(&changes).ok()?;
            // It follows from the text, so it repeats only with the same text.
            let nonce = *hmac::sign(key, &bytes).as_ref().first_chunk::<NONCE_LEN>()?;
            let unique = Nonce::assume_unique_for_key(nonce);
            cipher(key)?.seal_in_place_append_tag(unique, Aad::empty(), &mut bytes).ok()?;
            Some([&nonce[..], &bytes].concat())
        };
        let sealed = keys.0.first().filter(|_| !changes.is_empty()).and_then(seal);
        AccessKeys { count: changes.len(), sealed }
    }

    /// The changes that restore them; none if they are left out, or if there is no key.
    ///
    /// # Errors
    /// There are keys, but none of them fits.
    pub(crate) fn open(&self, keys: &BackupKeys) -> Result<Vec<Change>> {
        let Some(sealed) = self.sealed.as_ref().filter(|_| !keys.0.is_empty()) else {
            return Ok(Vec::new());
        };
        let open = |key: &hmac::Key| {
            let (nonce, bytes) = sealed.split_first_chunk::<NONCE_LEN>()?;
            let mut bytes = bytes.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            serde_json::from_slice(
                cipher(key)?.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?,
            )
            .ok()
        };
        let reason = "backup.key_file lacks the key that sealed its access keys; add that as a \
                      line, or unset backup.key_file to restore without them";
        keys.0.iter().find_map(open).ok_or_else(|| Fault::Rejected(reason.into()))
    }

    /// What the operator has to know about a backup that leaves them out.
    pub(crate) fn omission(&self) -> Option<String> {
        (self.count > 0 && self.sealed.is_none()).then(|| {
            format!(
                "the backup leaves out {} access key(s) of the SQS API, because backup.key_file was \
                 not set; after a restore, replace them with `synod access-key create`",
                self.count
            )
        })
    }
}

/// No JSON text equals the label, so no nonce reveals a part of this key.
fn cipher(key: &hmac::Key) -> Option<LessSafeKey> {
    let derived = hmac::sign(key, b"synod access keys");
    UnboundKey::new(&CHACHA20_POLY1305, derived.as_ref()).ok().map(LessSafeKey::new)
}

#[cfg(test)]
mod tests {
    use synod_cluster::security::{AccessKey, Secret};

    use super::*;

    const OLD: &str = "an-old-key-of-enough-characters";
    const NEW: &str = "a-new-key-of-enough-characters";

    #[test]
    fn access_keys_open_only_with_the_key_that_sealed_them() {
        let key = AccessKey { user: "mailer".into(), secret: Secret([7; 16]), created_ms: 1 };
        let change = Change::AccessKeySet { id: "ID".into(), key: Some(key) };
        let mut security = SecurityImage::default();
        assert_eq!(AccessKeys::seal(&security, &BackupKeys::default()).omission(), None);
        security.apply(&change);
        assert!(AccessKeys::seal(&security, &BackupKeys::default()).omission().is_some());

        let mut saved = AccessKeys::seal(&security, &OLD.parse().unwrap());
        let rotated = format!("{NEW}\r\n\r\n{OLD} \n").parse().unwrap();
        assert_eq!(saved.omission(), None);
        assert_eq!(saved.open(&rotated).unwrap(), [change]);
        assert_eq!(saved.open(&BackupKeys::default()).unwrap(), []);
        assert!(saved.open(&NEW.parse().unwrap()).is_err());
        saved.sealed.as_mut().unwrap()[NONCE_LEN] ^= 1;
        assert!(saved.open(&rotated).is_err());
    }

    #[test]
    fn empty_or_short_key_is_rejected() {
        for text in ["", "\n", "sesame", &format!("{OLD}\nsesame")] {
            assert!(text.parse::<BackupKeys>().is_err(), "{text}");
        }
    }
}
