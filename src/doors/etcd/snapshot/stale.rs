//! The steps of a snapshot export that differ when the keyspace has no leader, and the data comes from an arbitrary
//! replica.
//!
//! Without a leader, no command can pin the history against compaction, and no new command can compact it. If a leader
//! returns during the export, a compaction can make the export fail.

use crate::etcd::failure::{Code, Failure, Result};
use crate::etcd::store_access::{ReadSource, StoreAccess};
use margay_resources::kv::{As, Authorize, Changes, Denial, Keys, Position, Refused, Salt, Status};

/// Checks that the caller may take a stale snapshot. Returns the replica's revision, and the position of the first
/// change in its history.
pub(super) async fn begin(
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
    let standing = replica.ask(&Status).await?.value()?;
    // The changes of the compacted revision itself may be gone, if there were many. Check whether they can still be
    // read.
    let mut changes = Changes::new(Keys::One(&[]), Position::new(standing.compacted, 0));
    changes.through = standing.compacted;
    let from = match replica.ask(&As(access.caller, changes)).await?.value()? {
        Err(Refused::Compacted(_)) => Position::after(standing.compacted),
        page => page.map(|_| changes.from)?,
    };
    let revision = standing.revision;
    tracing::warn!(
        revision,
        "a snapshot without a leader may lack acknowledged writes"
    );
    Ok((revision, from))
}

/// Returns `None` if the user has no password, and fails otherwise. `kv` reveals a password hash only through a
/// command, to hide it from clients that may only read. Without a leader, no command can run.
pub(super) async fn password_of(replica: ReadSource<'_>, user: &str) -> Result<Option<Vec<u8>>> {
    let why = "passwords cannot be read without a leader: first run `margay recover`, or save a stopped node with \
               `margay backup create --data`";
    match replica.ask(&Salt(user)).await?.value()? {
        Err(Refused::Denied(Denial::NoPassword)) => Ok(None),
        Ok(_) | Err(_) => Err(Failure::new(Code::FailedPrecondition, why)),
    }
}
