//! Applies `--quota-backend-bytes` when an etcd proxy (*door*) starts. The flag sets the size limit of the *store*,
//! which is the keyspace that the door serves.
//!
//! The flag may stay unchanged in a configuration file, while an operator raises the limit with `keyspace alter` as the
//! store grows. If each start reset the limit, a restart could leave the store over its limit. So the flag does not
//! lower the limit, except on a *new* store: one that is empty and still has the default limit.

use crate::terminal::{Console, Globals};
use crate::verbs::keyspace::alter_options;
use margay_doors::etcd::Door;
use margay_engine::codes::Failure;
use margay_json::Catalog;
use margay_resources::kv::Limits;

/// Sets the store's limit to `quota_bytes`, unless that would lower the limit of a store that is not new. If the door
/// does not know the store's size, logs a warning and changes nothing.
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
