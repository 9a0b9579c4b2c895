//! The steps of a snapshot export that are different while the etcd proxy finds no leader of the keyspace. The data
//! then comes from any replica, and may be stale.
//!
//! A normal export first sends a command that protects the history from compaction. Without a leader, that command
//! cannot run, but neither can a new compaction. The export can still fail if the replica applies a compaction
//! meanwhile, for example because a leader has returned.

use crate::etcd::failure::{Code, Failure, Result};
use crate::etcd::store_access::{ReadSource, StoreAccess};
use margay_resources::kv::{As, Authorize, Changes, Denial, Keys, Position, Refused, Salt, Status};

/// Checks that stale snapshots are allowed, and that the caller has root's rights. Returns the replica's revision, and
/// the position of the oldest change that its history still has.
pub(super) async fn begin_export(
    access: StoreAccess<'_>,
    replica: ReadSource<'_>,
) -> Result<(u64, Position)> {
    if !access.store.settings.allows_stale_snapshot {
        // Do not return `Unavailable`, because `etcdctl` would then retry forever.
        let why = "the store has no leader. A door with --allow-stale-snapshot saves what one replica has";
        return Err(Failure::new(Code::FailedPrecondition, why));
    }
    replica
        .ask(&As(access.caller, Authorize::Root))
        .await?
        .value()??;
    let status = replica.ask(&Status).await?.value()?;
    // Find out where the history starts. A compaction normally keeps the changes of the revision up to which it
    // compacts, but may drop them if there are many. So try to read them, and start after that revision if they are
    // gone.
    let mut changes = Changes::new(Keys::One(&[]), Position::new(status.compacted, 0));
    changes.through = status.compacted;
    let from = match replica.ask(&As(access.caller, changes)).await?.value()? {
        Err(Refused::Compacted(_)) => Position::after(status.compacted),
        page => page.map(|_| changes.from)?,
    };
    let revision = status.revision;
    tracing::warn!(
        revision,
        "a snapshot without a leader may lack acknowledged writes"
    );
    Ok((revision, from))
}

/// Stands in for reading a user's password hash. Returns `None` if the user has no password, and fails otherwise.
///
/// The hash itself is unavailable without a leader. The keyspace reveals it only through a command, so that clients
/// with read-only access cannot get it.
pub(super) async fn password_of(replica: ReadSource<'_>, user: &str) -> Result<Option<Vec<u8>>> {
    let why = "passwords cannot be read without a leader: first run `margay recover`, or save a stopped node with \
               `margay backup create --data`";
    match replica.ask(&Salt(user)).await?.value()? {
        Err(Refused::Denied(Denial::NoPassword)) => Ok(None),
        Ok(_) | Err(_) => Err(Failure::new(Code::FailedPrecondition, why)),
    }
}
