//! Hashes passwords with bcrypt, as etcd does. bcrypt is slow by design, so the hashes are computed on separate
//! threads, and only a few at a time.

use super::failure::{Code, Failure, GONE, Result, TOO_MANY, WRONG_PASSWORD};
use super::limits::HASHES_WAITING_MAX;
use super::random::random_bytes;
use base64::Engine;
use base64::alphabet::BCRYPT;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// The bcrypt cost of new hashes, which is etcd's default.
const COST: u32 = 10;

/// The highest bcrypt cost that a stored hash may have in a login. Adding 1 to the cost doubles the time, and a hash of
/// this cost takes several seconds.
const COST_MAX: u32 = 16;

/// The number of password bytes that bcrypt uses. As in etcd, a longer new password is refused, and a longer password
/// in a login is truncated.
const PASSWORD_BYTES_MAX: usize = 72;

/// The number of characters that follow the salt in a bcrypt hash.
const DIGEST_BYTES: usize = 31;

/// Computes password hashes, and limits the load that they cause. A caller needs three permits:
///
/// 1. It takes a permit from `callers`, or is refused.
/// 2. It takes a permit from `bypass` if one is free. Otherwise it waits for a permit from `queue`.
/// 3. It waits for a permit from `hashing`.
pub(super) struct Passwords {
    /// Limits the number of hashes that are computed at once.
    hashing: Arc<Semaphore>,
    /// Limits the number of callers that are waiting or hashing. Further callers are refused.
    callers: Semaphore,
    /// Lets waiting callers proceed to `hashing` in FIFO order, a few at a time.
    queue: Semaphore,
    /// Lets a few new callers overtake those in `queue`. Under overload, the callers at the front of `queue` are about
    /// to time out. Without this shortcut, all hashing would be wasted on them, and no login would succeed.
    bypass: Semaphore,
    /// The number of logins with a wrong name or password so far.
    failures: AtomicU64,
}

impl Passwords {
    pub(super) fn new(threads: usize) -> Self {
        Self {
            hashing: Arc::new(Semaphore::new(threads.max(1))),
            callers: Semaphore::new(HASHES_WAITING_MAX),
            queue: Semaphore::new(threads.max(1)),
            bypass: Semaphore::new(threads.max(1)),
            failures: AtomicU64::new(0),
        }
    }

    /// Counts a login with a wrong name or password. To avoid flooding the log, writes a warning only if the count is a
    /// power of two.
    pub(super) fn note_failure(&self, name: &str) {
        let count = self.failures.fetch_add(1, Relaxed) + 1;
        if count.is_power_of_two() {
            let user = &name[..name.floor_char_boundary(64)];
            tracing::warn!(user, count, "a login has failed");
        }
    }

    /// Hashes a new password with a random salt.
    pub(super) async fn hash_new(&self, password: &str) -> Result<Vec<u8>> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(Failure::new(
                Code::Unknown,
                "bcrypt: password length exceeds 72 bytes",
            ));
        }
        self.hash(password, COST, random_bytes()?)
            .await
            .map(String::into_bytes)
    }

    /// Hashes `password` with the cost and the salt of a stored hash, so that the two hashes can be compared.
    /// `hash_prefix` is the stored hash without its digest: the version and the cost, such as `$2a$10$`, and then the
    /// salt.
    pub(super) async fn hash_with_prefix(
        &self,
        password: &str,
        hash_prefix: &[u8],
    ) -> Result<Vec<u8>> {
        let (cost, salt) = parse_cost_and_salt(hash_prefix).ok_or(WRONG_PASSWORD)?;
        if cost > COST_MAX {
            let text = format!(
                "the password has the bcrypt cost {cost}, and a door takes up to {COST_MAX}: set it anew"
            );
            return Err(Failure::new(Code::FailedPrecondition, text));
        }
        let hash = self.hash(password, cost, salt).await?;
        Ok([hash_prefix, &hash.as_bytes()[hash.len() - DIGEST_BYTES..]].concat())
    }

    async fn hash(&self, password: &str, cost: u32, salt: [u8; 16]) -> Result<String> {
        let _slot = self.callers.try_acquire().map_err(|_| TOO_MANY)?;
        let _admission = match self.bypass.try_acquire() {
            Ok(admission) => admission,
            Err(_) => self.queue.acquire().await.map_err(|_| GONE)?,
        };
        let permit = Arc::clone(&self.hashing)
            .acquire_owned()
            .await
            .map_err(|_| GONE)?;
        let password = password.as_bytes()[..password.len().min(PASSWORD_BYTES_MAX)].to_vec();
        // The blocking task owns the permit, because the hashing continues even if the caller gives up.
        let hashed =
            spawn_blocking(move || (bcrypt::hash_with_salt(password, cost, salt), permit).0);
        let parts = hashed
            .await
            .map_err(|_| GONE)?
            .map_err(|_| WRONG_PASSWORD)?;
        Ok(parts.format_for_version(bcrypt::Version::TwoA))
    }
}

/// Parses the cost and the salt from the beginning of a bcrypt hash.
fn parse_cost_and_salt(hash_prefix: &[u8]) -> Option<(u32, [u8; 16])> {
    let ["", _, cost, salt] = str::from_utf8(hash_prefix)
        .ok()?
        .split('$')
        .collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let salt =
        GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true)).decode(salt);
    Some((cost.parse().ok()?, salt.ok()?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_right_password_reproduces_the_hash() {
        let passwords = Passwords::new(1);
        let hash = passwords.hash_new("secret").await.unwrap();
        assert_eq!(
            passwords.hash_with_prefix("secret", &hash[..29]).await,
            Ok(hash.clone())
        );
        assert_ne!(
            passwords.hash_with_prefix("Secret", &hash[..29]).await,
            Ok(hash.clone())
        );
        assert_eq!(
            passwords.hash_with_prefix("secret", b"$2a$10$short").await,
            Err(WRONG_PASSWORD)
        );
        let costly = [b"$2a$31", &hash[6..29]].concat();
        assert_eq!(
            passwords
                .hash_with_prefix("secret", &costly)
                .await
                .unwrap_err()
                .code,
            Code::FailedPrecondition
        );
    }

    #[tokio::test]
    async fn a_new_arrival_does_not_wait_for_a_long_queue() {
        let (passwords, finished) = (Passwords::new(1), std::cell::Cell::new(0));
        let hash = async || {
            passwords.hash("secret", 4, [0; 16]).await.unwrap();
            finished.replace(finished.get() + 1)
        };
        let two_hashes = async {
            hash().await;
            hash().await
        };
        let crowd = futures_util::future::join_all((0..50).map(|_| hash()));
        let (finish_position, _) = tokio::join!(biased; two_hashes, crowd);
        assert!(finish_position < 25, "{finish_position}");
    }

    #[tokio::test]
    async fn logins_beyond_the_waiting_limit_are_refused() {
        let passwords = Passwords::new(1);
        let all = (0..=HASHES_WAITING_MAX).map(|_| passwords.hash("wrong", 4, [0; 16]));
        let results = futures_util::future::join_all(all).await;
        assert_eq!(
            results.iter().position(Result::is_err),
            Some(HASHES_WAITING_MAX)
        );
    }
}
