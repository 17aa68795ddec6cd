//! Passwords: the server's side of SCRAM (RFC 5802), and PLAIN against the same credentials.
//!
//! An unknown user gets a fake credential, and fails at the same step as a wrong password. So
//! neither the responses nor their timing reveal which users exist.

use base64::prelude::{BASE64_STANDARD, Engine};
use subtle::ConstantTimeEq;
use synod_cluster::security::SecurityImage;
use synod_security::scram::{credential, hash, hmac, salted};
use synod_wire::security::{ScramCredential, ScramMechanism};

use super::Failure;

const MALFORMED: &str = "malformed SCRAM message";

/// Compares in a time that tells nothing of the content.
pub(super) fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}

/// Whom a client claims to be, and what would prove it.
#[derive(Debug)]
pub(crate) struct Account {
    user: String,
    credential: ScramCredential,
    exists: bool,
}

impl Account {
    /// With the first of these mechanisms for which the user has a password.
    pub(super) fn find(
        security: &SecurityImage,
        user: &str,
        mechanisms: &[ScramMechanism],
    ) -> Account {
        let of = |user: &str| mechanisms.iter().find_map(|it| security.credential(user, *it));
        // Made up after the likeness of a real one, the same each time and on each broker.
        let secret = security.secret.map(|it| it.0).unwrap_or_default();
        let random = hmac(mechanisms[0], &secret, user.as_bytes());
        let pick = hmac(ScramMechanism::Sha256, user.as_bytes(), &secret);
        let pick =
            usize::from(u16::from_be_bytes([pick[0], pick[1]])) % security.users.len().max(1);
        let names = security.users.keys();
        // A salt may be longer than one hash. Its rest must not follow from its beginning.
        let key = [&secret[..], b"salt"].concat();
        let next = |block: &Vec<u8>| Some(hmac(ScramMechanism::Sha512, &key, block));
        let random = std::iter::successors(Some(random), next).flatten();
        let made_up = match names.clone().skip(pick).chain(names).find_map(|name| of(name)) {
            Some(like) => {
                credential(like.mechanism, &[], &salt_like(&like.salt, random), like.iterations)
            }
            None => credential(mechanisms[0], &[], &Vec::from_iter(random.take(16)), 4096),
        };
        let real = of(user).map(|it| ScramCredential::clone(it));
        Account { user: user.into(), exists: real.is_some(), credential: real.unwrap_or(made_up) }
    }

    /// The user, if this is their password. Takes milliseconds.
    pub(super) fn check_password(&self, password: &str) -> Result<String, Failure> {
        let ScramCredential { mechanism, iterations, ref salt, .. } = self.credential;
        let salted = salted(mechanism, password.as_bytes(), salt, iterations);
        self.check_key(&credential(mechanism, &salted, salt, iterations).stored_key)
    }

    fn check_key(&self, stored_key: &[u8]) -> Result<String, Failure> {
        match (is_same(stored_key, &self.credential.stored_key), self.exists) {
            (true, true) => Ok(self.user.clone()),
            (false, true) => Err(Failure::new(&self.user, "wrong password")),
            (_, false) => Err(Failure::new(&self.user, "no such user")),
        }
    }
}

/// A salt of the same length and alphabet: Kafka's tools make numbers in base 36, other clients
/// make other text, or any bytes.
fn salt_like(real: &[u8], random: impl Iterator<Item = u8>) -> Vec<u8> {
    const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let is_text = real.iter().all(u8::is_ascii_graphic);
    let fits = |all: &&[u8]| real.iter().all(|it| it.is_ascii_punctuation() || all.contains(it));
    let digits = [&DIGITS[..16], &DIGITS[..36]].into_iter().find(fits).unwrap_or(DIGITS);
    let like = |(at, (real, random)): (usize, (&u8, u8))| match is_text {
        // The first digit of a number is not uniform, and dashes or padding have their places.
        true if at == 0 || real.is_ascii_punctuation() => *real,
        true => digits[usize::from(random) % digits.len()],
        false => random,
    };
    real.iter().zip(random).enumerate().map(like).collect()
}

/// An exchange after the first message of each side.
#[derive(Debug)]
pub(crate) struct Challenge {
    account: Account,
    /// What the client has to repeat: how its first message began, and the nonce.
    binding: String,
    nonce: String,
    /// Both first messages.
    said: String,
}

impl Challenge {
    /// Reads the client's first message, and says what it is answered.
    pub(super) fn new(
        first: &str,
        own_nonce: &str,
        find: impl FnOnce(&str) -> Account,
    ) -> Result<(Challenge, String), Failure> {
        let parts = || {
            let (acts_as, bare) = first.strip_prefix("n,")?.split_once(',')?;
            let (user, rest) = bare.strip_prefix("n=")?.split_once(",r=")?;
            let nonce = rest.split(',').next().filter(|it| (1..=1024).contains(&it.len()))?;
            let is_own = acts_as.is_empty() || acts_as.strip_prefix("a=") == Some(user);
            is_own.then_some((bare, user, nonce))
        };
        let (bare, user, nonce) = parts().ok_or_else(|| Failure::new("", MALFORMED))?;
        let account = find(&user.replace("=2C", ",").replace("=3D", "="));
        let ScramCredential { salt, iterations, .. } = &account.credential;
        let nonce = format!("{nonce}{own_nonce}");
        let answer = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        let binding = BASE64_STANDARD.encode(&first[..first.len() - bare.len()]);
        Ok((Challenge { account, binding, nonce, said: format!("{bare},{answer}") }, answer))
    }

    /// Reads the client's last message: the user, and what proves this side to the client.
    pub(super) fn finish(self, last: &str) -> Result<(String, String), Failure> {
        let ScramCredential { mechanism, stored_key, server_key, .. } = &self.account.credential;
        let parts = || {
            let (signed, proof) = last.rsplit_once(",p=")?;
            let (binding, rest) = signed.strip_prefix("c=")?.split_once(",r=")?;
            // Before 2.6.1 librdkafka puts its own nonce in front once more.
            let is_ours = binding == self.binding && rest.split(',').next()?.ends_with(&self.nonce);
            let proof = BASE64_STANDARD.decode(proof).ok()?;
            (is_ours && proof.len() == stored_key.len()).then_some((signed, proof))
        };
        let (signed, proof) = parts().ok_or_else(|| Failure::new(&self.account.user, MALFORMED))?;
        let sign = |key| hmac(*mechanism, key, format!("{},{signed}", self.said).as_bytes());
        let key: Vec<u8> = proof.iter().zip(sign(stored_key)).map(|(a, b)| a ^ b).collect();
        let user = self.account.check_key(&hash(*mechanism, &key))?;
        Ok((user, format!("v={}", BASE64_STANDARD.encode(sign(server_key)))))
    }
}

#[cfg(test)]
mod tests {
    use synod_cluster::security::{Change, Secret};
    use synod_wire::security::ScramMechanism::Sha256;

    use super::*;

    /// With the user of RFC 7677's example.
    fn security(iterations: u32) -> SecurityImage {
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = salted(Sha256, b"pencil", &salt, iterations);
        let credential = credential(Sha256, &salted, &salt, iterations).into();
        let mut security = SecurityImage::default();
        security.apply(&Change::CredentialSet { user: "user".into(), credential });
        security
    }

    #[test]
    fn rfc_7677_exchange_succeeds_and_fails_if_modified_or_replayed() {
        let (security, nonce) = (security(4096), "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let exchange = |first: &str, nonce, last: &str| {
            let find = |user: &str| Account::find(&security, user, &[Sha256]);
            Challenge::new(first, nonce, find)?.0.finish(last)
        };
        let first = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let last = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{nonce},p={proof}");
        let (user, answer) = exchange(first, nonce, &last).unwrap();
        assert_eq!((&*user, &*answer), ("user", "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
        assert!(exchange(first, "another", &last).is_err(), "played back");
        let changed = |text: &str, at: usize| format!("{}0{}", &text[..at], &text[at + 1..]);
        assert!((0..first.len()).all(|at| exchange(&changed(first, at), nonce, &last).is_err()));
        for other in (0..last.len()).map(|at| changed(&last, at)).filter(|it| *it != last) {
            assert!(exchange(first, nonce, &other).is_err(), "{other}");
        }
    }

    #[test]
    fn unknown_user_gets_a_stable_fake_credential_with_the_same_hashing_cost() {
        let mut security = security(5000);
        let find = |security: &_, user| Account::find(security, user, &ScramMechanism::ALL);
        let nobody = find(&security, "nobody");
        let ScramCredential { mechanism, iterations, salt, stored_key, .. } = &nobody.credential;
        assert_eq!((*mechanism, *iterations, salt.len()), (Sha256, 5000, 16));
        assert_eq!(nobody.check_key(stored_key).unwrap_err().reason, "no such user");
        assert_eq!(&find(&security, "nobody").credential.salt, salt);
        assert_ne!(&find(&security, "other").credential.salt, salt);
        security.apply(&Change::SecretSet(Secret([1; 16])));
        assert_ne!(&find(&security, "nobody").credential.salt, salt);
    }

    #[test]
    fn salt_of_an_unknown_user_has_the_length_and_alphabet_of_a_real_one() {
        let made_up = |mechanism, real: &[u8]| {
            let mut security = SecurityImage::default();
            let credential = credential(mechanism, &[], real, 4096).into();
            security.apply(&Change::CredentialSet { user: "user".into(), credential });
            Account::find(&security, "nobody", &[mechanism]).credential.salt.to_vec()
        };
        for mechanism in ScramMechanism::ALL {
            for length in [0, 24, 33, 64, 65, 1024] {
                assert_eq!(made_up(mechanism, &vec![200; length]).len(), length);
            }
        }
        let long = made_up(Sha256, &[200; 160]);
        assert_ne!(long[32..96], long[96..]);
        let kafkas = made_up(Sha256, b"1bq7zy0n3k5m8w2c4x6v9d1fgh");
        assert!(
            kafkas[0] == b'1' && kafkas.iter().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'z'))
        );
        let uuid = made_up(Sha256, b"6f1c0e5a-93b7-4d28-a1f4-0c5d7e9b3a62");
        assert!(uuid.split(|it| *it == b'-').map(<[u8]>::len).eq([8, 4, 4, 4, 12]));
        assert!(uuid.iter().all(|it| *it == b'-' || it.is_ascii_hexdigit()));
        assert!(made_up(Sha256, b"W22ZaJ0SNY7soEsUEjb6gQ").iter().any(u8::is_ascii_uppercase));
    }
}
