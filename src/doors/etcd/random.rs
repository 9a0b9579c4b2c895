//! Random bytes from the operating system, for tokens and for the salts of passwords.

use super::failure::{Code, Failure, Result};
use ring::rand::{SecureRandom, SystemRandom};

pub(super) fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled
        .map(|()| bytes)
        .map_err(|_| Failure::new(Code::Unknown, "the system gives no random bytes"))
}
