//! What differs for a snapshot without a leader. No command can pin the history then, and none can change it.

use crate::etcd::failure::{Code, Failure, Result};
use crate::etcd::store_access::{ReadSource, StoreAccess};
use margay_resources::kv::{As, Authorize, Changes, Denial, Keys, Position, Refused, Salt, Status};

/// Returns the revision of a replica, and the first change of its history.
pub(super) async fn begin(
    access: StoreAccess<'_>,
    replica: ReadSource<'_>,
) -> Result<(u64, Position)> {
    if !access.store.settings.allows_stale_snapshot {
        // With `Unavailable`, etcdctl would try again for ever.
        let why = "the store has no leader. A door with --allow-stale-snapshot saves what one replica has";
        return Err(Failure::new(Code::FailedPrecondition, why));
    }
    replica
        .ask(&As(access.caller, Authorize::Root))
        .await?
        .value()??;
    let standing = replica.ask(&Status).await?.value()?;
    // The changes of the compacted revision itself are gone if they were many.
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

/// Only a command reads the hash of a password, so that those who may just read the keyspace get none.
pub(super) async fn password_of(replica: ReadSource<'_>, user: &str) -> Result<Option<Vec<u8>>> {
    let why = "passwords cannot be read without a leader: first run `margay recover`, or save a stopped node with \
               `margay backup create --data`";
    match replica.ask(&Salt(user)).await?.value()? {
        Err(Refused::Denied(Denial::NoPassword)) => Ok(None),
        Ok(_) | Err(_) => Err(Failure::new(Code::FailedPrecondition, why)),
    }
}
