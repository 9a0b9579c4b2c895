//! Asks whether a caller may watch.

use super::hub::RETRY;
use crate::etcd::credential::Credential;
use crate::etcd::failure::{Code, Failure};
use crate::etcd::store_access::StoreAccess;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use margay_resources::kv::{Authorize, Keys};
use tokio::time::sleep;

const CHECKS_AT_ONCE: usize = 256;

/// Waits until the store says whether the caller may watch these keys. Returns the user, or the reason as etcd has it.
pub(super) async fn authorize(
    access: StoreAccess<'_>,
    key: &[u8],
    end: &[u8],
) -> Result<Option<Credential>, String> {
    loop {
        match access
            .authorize(Authorize::Read(Keys::of_range(key, end)))
            .await
        {
            Ok(user) => {
                access.store.used_tokens.note(access.caller);
                return Ok(user);
            }
            Err(Failure {
                code: Code::Unavailable | Code::ResourceExhausted,
                ..
            }) => sleep(RETRY).await,
            Err(Failure { code, message, .. }) => {
                return Err(format!("rpc error: code = {code:?} desc = {message}"));
            }
        }
    }
}

/// Of these watchers with their ranges, those that are not allowed, with the reason.
pub(super) async fn denied(
    access: StoreAccess<'_>,
    all: Vec<(i64, Bytes, Bytes)>,
) -> Vec<(i64, String)> {
    let check = |(id, key, end): (i64, Bytes, Bytes)| async move {
        Some((id, authorize(access, &key, &end).await.err()?))
    };
    let denied = stream::iter(all)
        .map(check)
        .buffered(CHECKS_AT_ONCE)
        .filter_map(std::future::ready);
    denied.collect().await
}
