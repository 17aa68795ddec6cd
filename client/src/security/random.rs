//! Random bytes from the operating system.

use ring::rand::{SecureRandom, SystemRandom};

use crate::Error;

/// A new salt or nonce.
pub fn random() -> Result<[u8; 24], Error> {
    let mut bytes = [0; 24];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled
        .map(|()| bytes)
        .map_err(|_| Error::config("cannot get random numbers from the operating system"))
}
