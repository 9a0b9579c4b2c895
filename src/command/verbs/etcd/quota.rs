//! Applies `--quota-backend-bytes` to the limit of the store when a door starts.
//!
//! The flag stays in a file for years, while an operator raises the limit with `keyspace alter` when the store fills
//! up. If each start of a door set the limit back, a crash could make the store full again. So the flag only raises the
//! limit. The one exception is an empty store that still has the default limit, which nobody has chosen yet.

use crate::terminal::{Console, Globals};
use crate::verbs::keyspace::alter_options;
use margay_doors::etcd::Door;
use margay_engine::codes::Failure;
use margay_json::Catalog;
use margay_resources::kv::Limits;

/// Sets the limit of the door's keyspace to `quota_bytes`, if the rule of this module allows it.
///
/// # Errors
/// The cluster refuses the change.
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
