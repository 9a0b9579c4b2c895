//! The updates and errors that a watch of a `map` yields. Watches of `kv` also use `Interruption` and `WatchError`.

use crate::error::ClientError;
use margay_resources::map::NotWatched;
use margay_types::GroupId;
use margay_wire::Refusal;
use thiserror::Error;

/// A change of a watched key, or a notice about the state of the watch. Each change has a *version*, a number that
/// grows within its group. The changes of one group arrive in the order of their versions. That order starts over after
/// a `Reset`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// The key was set to this value.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The version of the value.
        version: u64,
        /// The complete value, however large it is.
        value: Vec<u8>,
    },
    /// The key was deleted. After an interruption, the watch may report the deletion of a key that it has never
    /// reported as set.
    Deleted {
        /// The key.
        key: Vec<u8>,
        /// The version of the deletion.
        version: u64,
    },
    /// The key was set, but the value is not delivered. The value was too large for the group's notification (an
    /// *event*), and the key changed again before the watch could fetch it. An update for a later change follows.
    Superseded {
        /// The key.
        key: Vec<u8>,
        /// The version of the value that is not delivered.
        version: u64,
    },
    /// A key of about 64 KiB or more was deleted. The map remembers only the beginning of such a deleted key.
    DeletedLongKey {
        /// The bytes with which the key began.
        beginning: Vec<u8>,
        /// The version of the deletion.
        version: u64,
    },
    /// The watch is in contact with all its groups, and has delivered the initial or missed changes.
    CaughtUp,
    /// The watch is interrupted, and recovers by itself. Changes may be delayed until the next `CaughtUp`. If a key
    /// changes several times meanwhile, the watch may skip its intermediate values. It delivers the deletions and the
    /// latest values, or else a `Reset`.
    Interrupted(Interruption),
    /// The watch cannot determine what has changed. **Discard your copy of the keys.** The current values of all
    /// watched keys follow.
    Reset(ResetReason),
}

/// The reason why a watch is interrupted, and may lag behind its group.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Interruption {
    /// The group has not confirmed the watch's session for almost the whole session timeout.
    #[error("the cluster does not answer")]
    Suspended,
    /// Events were dropped because they were not read in time, or could not be decoded.
    #[error("events are lost")]
    EventsLost,
    /// A changed key is too long to fit into an event.
    #[error("a key is too large for an event")]
    LongKey,
    /// The watch's session has ended. The watch opens a new one.
    #[error("its session has ended: {0}")]
    SessionEnded(Refusal),
    /// A call has failed, and will be retried.
    #[error(transparent)]
    Call(ClientError),
    /// The watch could not register again after it had opened a new session, because the group has too many watches.
    /// The watch retries.
    #[error("there are too many watches")]
    Crowded,
}

/// The reason why a watch starts over with the current values of all its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ResetReason {
    /// The watch is so far behind that the map no longer remembers all deletions that the watch has missed. Or the
    /// watch starts before the map's first change, with which its record of deletions begins.
    #[error("the map's record of deletions does not reach back to version {version}")]
    Forgotten {
        /// The last version that the watch knew.
        version: u64,
    },
    /// An operator has forced the group to continue without its quorum (a *forced recovery*). That may have undone
    /// changes that were delivered, and their versions may be reused for other changes.
    #[error("group {group} was recovered, and may have lost changes that were delivered")]
    Recovered {
        /// The group that was recovered.
        group: GroupId,
    },
    /// The starting point does not belong to this watch.
    ///
    /// * A `Position` may come from a watch of other keys, from another cluster, or from a deleted keyspace of the same
    ///   name.
    /// * A version given to `after_version` may come from such a deleted keyspace, or predate a forced recovery.
    #[error("the position belongs to other keys, or to another keyspace")]
    OtherPosition,
    /// The group has not reached the version after which the watch should start.
    #[error("version {version} lies ahead: the newest is {newest}")]
    Ahead {
        /// The version that was requested.
        version: u64,
        /// The version that the group has reached.
        newest: u64,
    },
}

/// The reason why a watch cannot start, or has ended permanently.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The state machine `map` has refused the watch.
    #[error(transparent)]
    Refused(#[from] NotWatched),
    /// The watch was asked to start after a version, but its keys are spread over several groups, each with its own
    /// versions. Use a `Position` instead.
    #[error("these keys are in several groups, each with its own versions")]
    SeveralGroups,
    /// The keyspace was deleted.
    #[error("the keyspace was deleted")]
    KeyspaceDeleted,
    /// A call has failed, and the watch does not retry it. This happens if:
    ///
    /// * a call fails while the watch starts, for example because the cluster is not reached,
    /// * the call cannot succeed, for example because the cluster refuses it permanently, or
    /// * the client was closed.
    #[error(transparent)]
    Call(#[from] ClientError),
    /// A watch of `kv` needs changes from before this revision, but a compaction has removed them. A restore from a
    /// backup or a forced recovery causes this error too. Discard your copy of the keys, and start a new watch with
    /// their current values.
    #[error("the history before revision {0} was compacted: begin again with the present values")]
    Compacted(u64),
    /// A watch of `kv` was asked to start after a revision that the store has not reached, for example a revision from
    /// another store.
    #[error("the store has not reached the revision after which the watch should begin")]
    FutureRevision,
}
