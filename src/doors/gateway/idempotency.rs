//! Handles POSTs with the header `Idempotency-Key`. If the client repeats such a command, even at another gateway, it
//! is not applied again. The repetition must come within `--idempotency-time` of the key's last use. After that, the
//! key is forgotten.
//!
//! The gateway stores nothing about these requests. Instead, each key gets its own client session in the Raft group,
//! identified by a hash of the key. The session stores the command's output, and the request's *fingerprint*, a hash
//! that reveals when the key is reused for a different request. Gateways of all versions must compute both hashes in
//! the same way.

use super::limits::{KEY_BYTES_MAX, KEYED_POSTS_MAX};
use super::outcome::{Cause, Failure};
use hyper::HeaderMap;
use margay_client::encoded::{AnyMachine, Until};
use margay_client::protocol::IdempotencyKey;
use margay_client::{ClientError, Delivered, Fate, Refusal, Reply, Session};
use margay_json::{Mistake, Operation};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

pub(super) const HEADER: &str = "Idempotency-Key";

/// The hash of an idempotency key, and a fingerprint of the request that carried the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHashes {
    /// The hash of the idempotency key, which identifies the key's session.
    name: u128,
    /// The hash of the command's name and the request's body.
    fingerprint: u64,
}

impl KeyHashes {
    /// Reads the header `Idempotency-Key`, and computes both hashes. Returns `None` if the header is absent.
    ///
    /// The fingerprint covers the JSON body as it was sent, and not the encoded command, because two gateways may
    /// encode the same body differently. That happens if the command contains an unordered map, or if a newer version
    /// of the state machine has added a field.
    pub(super) fn of(
        headers: &HeaderMap,
        command: &str,
        body: &[u8],
    ) -> Result<Option<Self>, Mistake> {
        let mut values = headers.get_all(HEADER).iter();
        let key = match (values.next(), values.next()) {
            (None, _) => return Ok(None),
            (Some(value), None) => parse_key(value.as_bytes()),
            (Some(_), Some(_)) => Err(Mistake::new("it is given twice")),
        };
        Ok(Some(Self {
            name: xxh3_128(&key.map_err(|it| it.in_field(HEADER))?),
            fingerprint: xxh3_64_with_seed(body, xxh3_64(command.as_bytes())),
        }))
    }
}

/// Sends the commands that have idempotency keys, and limits how many are in flight.
pub(super) struct KeyedPosts {
    /// How long the group remembers a key after its last use (`--idempotency-time`).
    lifetime: Duration,
    permits: Semaphore,
}

impl KeyedPosts {
    pub(super) const fn new(lifetime: Duration) -> Self {
        Self {
            lifetime,
            permits: Semaphore::const_new(KEYED_POSTS_MAX),
        }
    }

    /// Runs a command in the key's own session. If the group remembers the key with the same request, returns the
    /// earlier output instead.
    ///
    /// `shared` is the session for POSTs without a key. The command is not sent in it, but goes to the same Raft group.
    /// `until` is what the client wants to wait for. Only `Until::Applied` (the level `sequential`) is supported.
    pub(super) async fn call(
        &self,
        shared: &Session<AnyMachine>,
        key: KeyHashes,
        (operation, bytes): (&Operation, Vec<u8>),
        until: Until,
    ) -> Result<Fate<Delivered<Reply>>, Failure> {
        if until != Until::Applied {
            let reason = format!("a command with an {HEADER} has the level `sequential`");
            return Err(Mistake::new(reason).in_field("level").into());
        }
        let _permit = self.acquire_permit()?;
        let key = IdempotencyKey::new(key.name, key.fingerprint, self.lifetime);
        let call_result = shared.call_encoded_once(key, operation.id(), bytes).await;
        if let Fate::NotSent(ClientError::Refused(why)) | Fate::Refused(ClientError::Refused(why)) =
            &call_result
            && let Some(failure) = translate_refusal(*why)
        {
            return Err(failure);
        }
        Ok(call_result)
    }

    fn acquire_permit(&self) -> Result<SemaphorePermit<'_>, Failure> {
        self.permits.try_acquire().map_err(|_| {
            Cause::Unavailable.because(format!("{KEYED_POSTS_MAX} POSTs with keys are under way"))
        })
    }
}

/// Translates the refusals that have a special meaning for a command with an idempotency key. Returns `None` for other
/// refusals.
fn translate_refusal(refusal: Refusal) -> Option<Failure> {
    let meanings = [
        (
            Refusal::AttemptTooLow,
            Cause::KeyReused,
            "this key was used with another command or body",
        ),
        (
            Refusal::TooManySessions,
            Cause::Unavailable,
            "the group has no room for more keys until some expire: see --idempotency-time",
        ),
        (
            Refusal::DENIED,
            Cause::Forbidden,
            "the gateway's principal lacks the role for this, or another principal uses the key",
        ),
    ];
    let (_, cause, reason) = meanings.into_iter().find(|it| it.0 == refusal)?;
    Some(cause.because(reason))
}

/// Parses the header's value. The key may be unquoted, or a quoted string as defined by RFC 8941.
fn parse_key(value: &[u8]) -> Result<Vec<u8>, Mistake> {
    let text = match value.strip_prefix(b"\"") {
        Some(rest) => unquote(rest).ok_or_else(|| {
            Mistake::new(r#"a quoted key ends with its quote, and has no escapes but \" and \\"#)
        })?,
        None => value.to_vec(),
    };
    let is_printable = text.iter().all(|it| (b' '..=b'~').contains(it));
    if !is_printable || !(1..=KEY_BYTES_MAX).contains(&text.len()) {
        let reason = format!("a key has 1 to {KEY_BYTES_MAX} printable characters of ASCII");
        return Err(Mistake::new(reason));
    }
    Ok(text)
}

/// Unescapes a quoted string. `rest` is the text after the opening quote. Returns `None` if it is malformed.
fn unquote(rest: &[u8]) -> Option<Vec<u8>> {
    let (mut bytes, mut text) = (rest.iter().copied(), Vec::new());
    loop {
        match bytes.next()? {
            b'"' => return bytes.next().is_none().then_some(text),
            b'\\' => text.push(bytes.next().filter(|it| matches!(it, b'"' | b'\\'))?),
            byte => text.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_bare_or_quoted() {
        assert_eq!(parse_key(br#""a \"b\\""#).unwrap(), br#"a "b\"#);
        assert_eq!(parse_key(br#"a "b\"#).unwrap(), br#"a "b\"#);
        for bad in ["", "\"\"", "\"a", "\"a\"b", r#""\a""#, "a\tb", "\u{e9}"] {
            assert!(parse_key(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn posts_with_keys_beyond_the_limit_are_refused() {
        let posts = KeyedPosts::new(Duration::ZERO);
        let mut permits_held =
            Vec::from_iter((0..KEYED_POSTS_MAX).map(|_| posts.acquire_permit().unwrap()));
        assert_eq!(
            posts.acquire_permit().unwrap_err().cause,
            Cause::Unavailable
        );
        permits_held.pop();
        assert!(posts.acquire_permit().is_ok());
    }
}
