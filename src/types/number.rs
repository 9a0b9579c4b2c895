//! Defines newtypes over integers, so that an index cannot be mistaken for a term or a session id.
//!
//! Each type has the width that the disk and wire formats use. A type offers only the arithmetic that makes sense for
//! it. For example, `Index` and `Term` have a `next` method, but `NodeId` does not.
//!
//! The type `Rules` is the cluster version. Most of its constants are named after a feature, and hold the first version
//! that has that feature. "Thesis" refers to Ongaro's dissertation on Raft.

use core::fmt;

/// Defines a newtype over an integer, with the given documentation and name.
macro_rules! number {
    ($(#[$documentation:meta])* $name:ident: $inner:ty) => {
        $(#[$documentation])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        #[repr(transparent)]
        pub struct $name($inner);

        impl $name {
            /// Wraps a number, for example from an encoded message.
            #[must_use]
            pub const fn new(number: $inner) -> Self {
                Self(number)
            }

            /// Returns the raw number, for encoding, logging or local arithmetic.
            #[must_use]
            pub const fn number(self) -> $inner {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, formatter)
            }
        }
    };
}

number! {
    /// A Raft term (thesis 3.3). Term 0 precedes the first election.
    Term: u32
}
number! {
    /// The index of an entry in a group's log (thesis 3.5). The first entry has index 1, and 0 is the position before
    /// it.
    Index: u64
}
number! {
    /// The id of a Raft group: one replicated log and its state machine. Group 0 holds the cluster's metadata.
    GroupId: u32
}
number! {
    /// The id of a node (a server) of the cluster. Ids start at 1, and 0 means no node.
    NodeId: u16
}
number! {
    /// The id of a shard: one core of a node, with its own connections, replicas and log. Ids start at 0.
    ShardId: u16
}
number! {
    /// The number of a replica within its group, assigned by the configuration that added the replica. Numbers start at
    /// 1.
    ReplicaNumber: u16
}
number! {
    /// The id of a client session, which is the index of the log entry that opened the session.
    SessionId: u64
}
number! {
    /// The number of a command within its session, starting at 1. The client never reuses a number for a different
    /// command.
    SequenceNumber: u64
}
number! {
    /// The stable id that identifies an operation of a state machine on the wire.
    OperationId: u16
}
number! {
    /// A time on a group's replicated clock, in nanoseconds since the group was created. The clock stops while the
    /// group has no leader.
    LogTime: u64
}
number! {
    /// The cluster version: the version of the rules by which a group's entries are applied. Versions start at 1.
    ///
    /// The result of applying an entry may change only with a new version, because old logs are replayed under the
    /// version that was in force when they were written.
    Rules: u16
}

impl Rules {
    /// The first version.
    pub const FIRST: Self = Self::new(1);
    /// The first version in which the keys of a keyspace (a named set of groups that run the same state machine) can be
    /// spread over its groups.
    pub const SLOTS: Self = Self::new(3);
    /// The first version in which a replica that has lost data recovers it from other replicas.
    pub const HEALING: Self = Self::new(4);
    /// The first version in which state machines can publish events and set timers.
    pub const EVENTS: Self = Self::new(5);
    /// The first version in which nodes can join and leave, replicas can move, and forced recoveries are recorded.
    pub const MEMBERS: Self = Self::new(6);
    /// The first version in which sessions can be renewed, and can read from any replica. In addition, a session no
    /// longer expires when it has too many undelivered events.
    pub const READERS: Self = Self::new(7);
    /// The first version in which state machines can retain log entries as part of their state. The storage layer can
    /// also move such entries to another place in the log.
    pub const KEEPING: Self = Self::new(8);
    /// The first version in which groups can be restored from backups, and operators can end sessions.
    pub const RESTORING: Self = Self::new(9);
    /// The first version with access control. Principals (authenticated identities) have roles, and own their sessions.
    /// The metadata group keeps an audit trail.
    pub const ACCESS: Self = Self::new(10);
    /// The first version with these features, among others:
    ///
    /// * Network frames have checksums.
    /// * The cluster counts how often each node has changed its address.
    /// * Leaders can pause their appends for a consistent backup.
    pub const TRUST: Self = Self::new(11);
    /// The first version with these features:
    ///
    /// * A session stores a digest of each command next to the command's cached output.
    /// * The built-in state machine `lock` has its version 2.
    /// * The built-in state machine `kv` has its version 4, which gives leases a grace period.
    pub const GRACE: Self = Self::new(12);
    /// The first version in which the default number of replicas grows with the cluster, and the metadata group can
    /// name a group's preferred leader.
    pub const GROWTH: Self = Self::new(13);
    /// The oldest version under which a group serves. Older entries still apply under the version of their time, but a
    /// leader raises its group to this version before it appends anything else for the state machine.
    pub const FLOOR: Self = Self::GROWTH;
    /// The first version in which a group is sealed, so that it serves no more clients, before it is deleted.
    pub const SEALING: Self = Self::new(14);
    /// The first version in which the leader of the metadata group asks the nodes how much room they have.
    pub const ROOM: Self = Self::SEALING;
    /// The newest cluster version that this release supports.
    pub const NEWEST: Self = Self::SEALING;
}

number! {
    /// The id of a principal (an authenticated identity): the first eight bytes of the SHA-256 of its name.
    PrincipalId: u64
}

number! {
    /// A value that distinguishes groups with the same id. After a forced recovery of the metadata group (a restart
    /// without its quorum), a group id may be assigned a second time. The stamp is 0 for groups that were created
    /// before [`Rules::HEALING`].
    Stamp: u64
}

number! {
    /// The id of one run of a node's process (a boot id). The process chooses it at random when it starts.
    BootId: u64
}
number! {
    /// A duration in the Raft core, as a number of ticks. A server ticks every 10 ms.
    Ticks: u32
}

impl Term {
    /// The term before the first election.
    pub const ZERO: Self = Self(0);

    /// Returns the next term.
    ///
    /// # Panics
    /// Panics if the term is `u32::MAX`, which takes about four billion elections.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("terms are used up"))
    }
}

impl Index {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);

    /// Returns the next index.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the previous index, or `ZERO` if this index is `ZERO`.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns the index that is `count` entries after this one.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0 + count)
    }

    /// Returns the number of entries after `earlier`, up to and including this index. Returns 0 if `earlier` is not
    /// below this index.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl GroupId {
    /// The metadata group (group 0). It stores the cluster's nodes, its keyspaces (named sets of groups), and the
    /// desired state of every group.
    pub const SYSTEM: Self = Self(0);
    /// A reserved id, which no group may have. The groups of a shard share one log on disk, and this id marks the
    /// records in that log that belong to no group.
    pub const LOG: Self = Self(u32::MAX);
}

impl GroupId {
    /// Returns the shard (the core) that runs this group on a node with `shard_count` shards.
    #[must_use]
    pub fn shard(self, shard_count: u16) -> ShardId {
        let shard = self.0 % u32::from(shard_count.max(1));
        ShardId(u16::try_from(shard).expect("below the shard count, which has 16 bits"))
    }
}

impl ShardId {
    /// The first shard of a node. It runs the metadata group, and owns the manifest (the file with the node's
    /// identity).
    pub const FIRST: Self = Self(0);
    /// A wildcard. In a connection handshake, it lets the receiving node choose the shard.
    pub const ANY: Self = Self(u16::MAX);
}

impl LogTime {
    /// The time at which the group was created.
    pub const ZERO: Self = Self(0);

    /// Returns the time `duration_ns` nanoseconds later, saturating.
    #[must_use]
    pub const fn plus_ns(self, duration_ns: u64) -> Self {
        Self(self.0.saturating_add(duration_ns))
    }

    /// Returns the nanoseconds since `earlier`, or 0 if `earlier` is not before this time.
    #[must_use]
    pub const fn since_ns(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl SequenceNumber {
    /// Returns the next sequence number.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_counts_entries_and_saturates_at_zero() {
        assert_eq!(Index::new(7).since(Index::new(4)), 3);
        assert_eq!(Index::new(4).since(Index::new(7)), 0);
        assert_eq!(LogTime::new(4).since_ns(LogTime::new(7)), 0);
    }
}
