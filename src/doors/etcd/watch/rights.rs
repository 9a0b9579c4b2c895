//! Checks whether an etcd user may watch a range of keys.

use super::hub::RETRY_PAUSE;
use crate::etcd::credential::Credential;
use crate::etcd::failure::{Code, Failure};
use crate::etcd::store_access::StoreAccess;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use margay_resources::kv::{Authorize, Keys};
use tokio::time::sleep;

/// The maximum number of checks that `find_denied` runs concurrently.
const CHECKS_AT_ONCE: usize = 256;

/// Asks the store (the `kv` keyspace) whether the caller may read the range from `key` to `end`. Retries while the
/// store is unavailable or overloaded.
///
/// Returns the caller's user name, if there is one. On failure, returns the reason with which to cancel the watcher, in
/// etcd's wording.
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
            }) => sleep(RETRY_PAUSE).await,
            Err(Failure { code, message, .. }) => {
                return Err(format!("rpc error: code = {code:?} desc = {message}"));
            }
        }
    }
}

/// Checks whether the caller may read the keys of each watcher in `watchers`. A watcher is given as
/// `(id, key, range_end)`. Returns the id and the cancel reason of each watcher that is denied.
pub(super) async fn find_denied(
    access: StoreAccess<'_>,
    watchers: Vec<(i64, Bytes, Bytes)>,
) -> Vec<(i64, String)> {
    let check = |(id, key, end): (i64, Bytes, Bytes)| async move {
        Some((id, authorize(access, &key, &end).await.err()?))
    };
    let denied = stream::iter(watchers)
        .map(check)
        .buffered(CHECKS_AT_ONCE)
        .filter_map(std::future::ready);
    denied.collect().await
}
