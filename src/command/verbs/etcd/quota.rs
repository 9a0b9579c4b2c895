//! Applies `--quota-backend-bytes` when an etcd proxy (*door*) starts. The flag sets the size limit of the *store*,
//! which is the keyspace that the door serves.
//!
//! The flag may stay in a configuration file for years, while an operator raises the limit with `keyspace alter` as the
//! store fills up. If each start of a door reset the limit, a restart after a crash could make the store full again. So
//! the flag only raises the limit. The one exception is an empty store that still has the default limit, because no
//! operator has chosen that limit.

use crate::terminal::{Console, Globals};
use crate::verbs::keyspace::alter_options;
use margay_doors::etcd::Door;
use margay_engine::codes::Failure;
use margay_json::Catalog;
use margay_resources::kv::Limits;

/// Sets the limit of the door's keyspace to `quota_bytes`, unless that would lower the limit of a store in use. Only
/// logs a warning if the door does not know the store's size.
///
/// # Errors
/// Fails if the cluster does not answer, or refuses the change.
pub(super) fn apply(
    console: &Console,
    globals: &Globals,
    catalog: &Catalog,
    (door, keyspace): (&Door, &str),
    quota_bytes: u64,
) -> Result<(), Failure> {
    let Some((store_bytes, limit_bytes)) = door.size_and_limit_bytes() else {
        tracing::warn!("--quota-backend-bytes needs a leader, so the limit stays");
        return Ok(());
    };
    let is_new = store_bytes == 0 && limit_bytes == Limits::default().bytes_max;
    if quota_bytes < limit_bytes && !is_new {
        tracing::info!(
            quota_bytes,
            limit_bytes,
            "--quota-backend-bytes does not lower the limit of a store in use"
        );
        return Ok(());
    }
    let options = [format!("bytes_max={quota_bytes}").into()];
    let changes = alter_options(console, globals, catalog, keyspace, &options).map_err(|it| {
        it.remedy(format!(
            "or drop the flag, and run: margay keyspace alter {keyspace} --options bytes_max={quota_bytes}"
        ))
    })?;
    if changes > 0 {
        tracing::info!(
            keyspace,
            bytes = quota_bytes,
            "the keyspace has the limit of --quota-backend-bytes now"
        );
    }
    Ok(())
}
