//! Generates the authentication tokens that callers get when they log in, and keeps tokens from expiring while they are
//! in use. The store (the `kv` keyspace) knows only the hashes of the tokens.

use super::failure::Result;
use super::random::random_bytes;
use super::store::Store;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use margay_resources::kv::{Caller, KeepTokens, KeepTokensFor, TOKENS_AT_ONCE_MAX, TokenHash};
use ring::digest::{SHA256, digest};
use std::sync::Once;
use std::time::Duration;
use tokio::time::sleep;

/// How long `report_used` sleeps between two reports.
const REPORT_PAUSE: Duration = Duration::from_secs(4);

/// The margin that is added to a configured token TTL. The store learns of a token's use only with the next report, and
/// must not expire the token before then.
const TTL_MARGIN_SECONDS: u32 = 5;

/// Returns the hash by which the store knows a token: the first bytes of its SHA-256 digest.
pub(super) fn hash(token: &[u8]) -> TokenHash {
    *digest(&SHA256, token)
        .as_ref()
        .first_chunk()
        .expect("SHA-256 has 32 bytes")
}

/// Returns a new token: 24 random bytes in URL-safe Base64.
pub(super) fn generate() -> Result<String> {
    random_bytes::<24>().map(|it| URL_SAFE_NO_PAD.encode(it))
}

/// Restarts the idle timeout of these tokens in the store. A configured TTL needs version 4 of `kv`. Otherwise the
/// store's default timeout applies.
pub(super) async fn keep_alive(store: &Store, tokens: Vec<TokenHash>) -> Result<()> {
    let sessions = store.sessions();
    if let Some(seconds) = store.settings.token_ttl_seconds {
        if store.has_version_4().await? {
            let command = KeepTokensFor(seconds.saturating_add(TTL_MARGIN_SECONDS), tokens);
            return Ok(sessions.upkeep.call(&command).await?);
        }
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!("--auth-token-ttl has no effect before `upgrade finalize`")
        });
    }
    Ok(sessions.upkeep.call(&KeepTokens(tokens)).await?)
}

/// Periodically reports the used tokens to the store, so that they do not expire. After a failure, the tokens are kept
/// for the next report. Reports nothing while the store's version has no users (`takes_callers` is false). Never
/// returns.
pub(super) async fn report_used(store: &Store) {
    loop {
        sleep(REPORT_PAUSE).await;
        let used = store.used_tokens.take();
        for tokens in used
            .chunks(TOKENS_AT_ONCE_MAX)
            .filter(|_| store.takes_callers())
        {
            if keep_alive(store, tokens.to_vec()).await.is_err() {
                tokens
                    .iter()
                    .for_each(|it| store.used_tokens.note(Caller::Token(*it)));
            }
        }
    }
}
