//! What a watch tells its program.

use crate::error::ClientError;
use margay_resources::map::NotWatched;
use margay_types::GroupId;
use margay_wire::Refusal;
use thiserror::Error;

/// A change of a watched key, or news about the watch. The changes of one group come in the order of their versions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// The key has this value.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The version of the value.
        version: u64,
        /// The whole value, however large it is.
        value: Vec<u8>,
    },
    /// The key was deleted. After an interruption this may name a key whose value was never delivered.
    Deleted {
        /// The key.
        key: Vec<u8>,
        /// The version of the deletion.
        version: u64,
    },
    /// The key got a value that was too large for an event, and has changed again before it could be fetched. That
    /// change follows.
    Superseded {
        /// The key.
        key: Vec<u8>,
        /// The version of the value that is not delivered.
        version: u64,
    },
    /// A key of about 64 KiB or more was deleted. A map remembers only the beginning of such a key.
    DeletedLongKey {
        /// The bytes with which the key began.
        beginning: Vec<u8>,
        /// The version of the deletion.
        version: u64,
    },
    /// The watch is in touch with all its groups, and has delivered what it had to catch up with.
    CaughtUp,
    /// Changes may be late from now on, until `CaughtUp`. The watch goes on by itself. Of the changes that it misses
    /// meanwhile, it may deliver only the deletions and the last value of each key.
    Interrupted(Interruption),
    /// The watch cannot tell what has changed. **Discard your copy of the keys.** All present values follow.
    Reset(ResetReason),
}

/// Why a watch is behind.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Interruption {
    /// The group has not confirmed the session for almost its whole timeout.
    #[error("the cluster does not answer")]
    Suspended,
    /// Events were not read in time, or did not decode.
    #[error("events are lost")]
    EventsLost,
    /// A key that fits into no event has changed.
    #[error("a key is too large for an event")]
    LongKey,
    /// The session has ended. The watch opens another.
    #[error("its session has ended: {0}")]
    SessionEnded(Refusal),
    /// A call has failed, and will be repeated.
    #[error(transparent)]
    Call(ClientError),
    /// The group has no room for the watch of a new session. The watch asks again.
    #[error("there are too many watches")]
    Crowded,
}

/// Why a watch begins again with all present values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ResetReason {
    /// The watch was away for longer than the map remembers its deletions.
    #[error("the map has forgotten what was deleted after version {version}")]
    Forgotten {
        /// The last version that the watch knew.
        version: u64,
    },
    /// A recovery may take back changes that were delivered, and give their versions to others.
    #[error("group {group} was recovered, and may have lost changes that were delivered")]
    Recovered {
        /// The group.
        group: GroupId,
    },
    /// The position is from a watch of other keys, from another cluster, or from an earlier keyspace of this name. Or
    /// the version after which the watch should begin is from such a keyspace, or from before a recovery.
    #[error("the position belongs to other keys, or to another keyspace")]
    OtherPosition,
    /// The group has not come as far as the version after which the watch should begin.
    #[error("version {version} lies ahead: the newest is {newest}")]
    Ahead {
        /// The version that was asked for.
        version: u64,
        /// The version of the group.
        newest: u64,
    },
}

/// Why a watch cannot begin, or has ended for good.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The map refuses the watch.
    #[error(transparent)]
    Refused(#[from] NotWatched),
    /// The watch should begin after a version, but its keys are in several groups. Use a position.
    #[error("these keys are in several groups, each with its own versions")]
    SeveralGroups,
    /// The keyspace was deleted.
    #[error("the keyspace was deleted")]
    KeyspaceDeleted,
    /// The cluster was not reached at the beginning, refuses for good, or the client was closed.
    #[error(transparent)]
    Call(#[from] ClientError),
    /// A watch of `kv` needs changes from before this revision, which are gone. A restore and a recovery have the same
    /// effect. Discard your copy of the keys, and begin again with their present values.
    #[error("the history before revision {0} was compacted: begin again with the present values")]
    Compacted(u64),
    /// A watch of `kv` should begin after a revision that the store has not reached, so it belongs to another store.
    #[error("the store has not reached the revision after which the watch should begin")]
    FutureRevision,
}
