//! The tokens that callers get for their passwords. The store knows only their hashes.

use super::failure::{Code, Failure, Result};
use super::store::Store;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use margay_resources::kv::{Caller, KeepTokens, KeepTokensFor, TOKENS_AT_ONCE_MAX, TokenHash};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;
use tokio::time::sleep;

/// How often the store is told which tokens were used.
const REPORT_PAUSE: Duration = Duration::from_secs(4);

/// What a token gets beyond its time, because its last use may not be reported yet.
const UNREPORTED_SECONDS: u32 = 5;

/// Tokens that wait for a report. A store has no more valid ones.
const USED_MAX: usize = 65_536;

pub(super) fn hash(token: &[u8]) -> TokenHash {
    *digest(&SHA256, token)
        .as_ref()
        .first_chunk()
        .expect("SHA-256 has 32 bytes")
}

pub(super) fn generate() -> Result<String> {
    random_bytes::<24>().map(|it| URL_SAFE_NO_PAD.encode(it))
}

pub(super) fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled
        .map(|()| bytes)
        .map_err(|_| Failure::new(Code::Unknown, "the system gives no random bytes"))
}

/// Lets the idle time of these tokens begin now.
pub(super) async fn keep(store: &Store, tokens: Vec<TokenHash>) -> Result<()> {
    let sessions = store.sessions();
    if let Some(seconds) = store.settings.token_ttl_seconds {
        if store.has_version_4().await? {
            let keep = KeepTokensFor(seconds.saturating_add(UNREPORTED_SECONDS), tokens);
            return Ok(sessions.writes.call(&keep).await?);
        }
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!("--auth-token-ttl has no effect before `upgrade finalize`")
        });
    }
    Ok(sessions.writes.call(&KeepTokens(tokens)).await?)
}

/// The tokens that were used since the last report. Queries change nothing, so the store cannot see that by itself.
#[derive(Default)]
pub(super) struct UsedTokens(Mutex<BTreeSet<TokenHash>>);

impl UsedTokens {
    /// The store has known this caller.
    pub(super) fn note(&self, caller: Caller<'_>) {
        if let Caller::Token(token) = caller {
            let mut all = self.all();
            if all.len() < USED_MAX {
                all.insert(token);
            }
        }
    }

    /// Runs for ever.
    pub(super) async fn report(&self, store: &Store) {
        loop {
            sleep(REPORT_PAUSE).await;
            let used = Vec::from_iter(std::mem::take(&mut *self.all()));
            for tokens in used
                .chunks(TOKENS_AT_ONCE_MAX)
                .filter(|_| store.takes_callers())
            {
                if keep(store, tokens.to_vec()).await.is_err() {
                    tokens.iter().for_each(|it| self.note(Caller::Token(*it)));
                }
            }
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeSet<TokenHash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
