//! Newtypes over integers, so that an index is never taken for a term or a session.
//!
//! Widths are those of the formats on disk and wire. There is no arithmetic that makes no sense: an
//! `Index` has a `next`, a `Term` has a `next`, a `NodeId` has neither.

use core::fmt;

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

            /// The bare number, for formats, logs and arithmetic that is local.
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
    /// A leader's reign (thesis 3.3). Term 0 comes before the first election.
    Term: u32
}
number! {
    /// Position of an entry in the log of a group (thesis 3.5), from 1; 0 is before the first entry.
    Index: u64
}
number! {
    /// One replicated log and its machine, across nodes. Group 0 is the system group.
    GroupId: u32
}
number! {
    /// A node of the cluster, counted from 1; 0 means none.
    NodeId: u16
}
number! {
    /// One core of a node with everything it owns, counted from 0.
    ShardId: u16
}
number! {
    /// A replica's number inside its group, given by the configuration entry that added it, from 1.
    ReplicaNumber: u16
}
number! {
    /// A session, named by the index of the entry that opened it.
    SessionId: u64
}
number! {
    /// A client's count of its commands in one session, from 1. It belongs to one command for ever.
    SequenceNumber: u64
}
number! {
    /// The stable wire id of an operation of a machine.
    OperationId: u16
}
number! {
    /// Log time of a group in nanoseconds since its creation. It stops while the group has no leader.
    LogTime: u64
}
number! {
    /// The version of the rules by which a group's entries are applied, from 1. What apply makes of an entry changes
    /// with a greater one only, because old logs are replayed by the rules of their time.
    Rules: u16
}

impl Rules {
    /// The rules of groups that were never raised.
    pub const FIRST: Self = Self::new(1);
    /// The first rules by which the keys of a keyspace can be spread over its groups.
    pub const SLOTS: Self = Self::new(3);
    /// The first rules by which replicas that lost something get it back from others.
    pub const HEALING: Self = Self::new(4);
    /// The first rules by which machines publish events and set timers.
    pub const EVENTS: Self = Self::new(5);
    /// The first rules by which nodes join and leave, replicas move, and recoveries are recorded.
    pub const MEMBERS: Self = Self::new(6);
    /// The first rules by which sessions are renewed, read at any replica, and never end by a bound on their events.
    pub const READERS: Self = Self::new(7);
    /// The first rules by which machines keep entries, and logs copy them.
    pub const KEEPING: Self = Self::new(8);
    /// The first rules by which groups are restored from backups, and operators end sessions.
    pub const RESTORING: Self = Self::new(9);
    /// The first rules by which principals have roles and own sessions, and group 0 keeps an audit.
    pub const ACCESS: Self = Self::new(10);
    /// The first rules by which frames have checksums, moves of nodes are counted, and leaders hold for a backup.
    pub const TRUST: Self = Self::new(11);
    /// Version 4 of the machine `kv`, with a grace for leases, version 2 of `lock`, and digests of commands.
    pub const GRACE: Self = Self::new(12);
    /// The first rules by which a default number of replicas grows with the cluster, and group 0 can name the
    /// preferred leader of a group.
    pub const GROWTH: Self = Self::new(13);
    /// The newest rules that this version knows.
    pub const NEWEST: Self = Self::GROWTH;
}

number! {
    /// Stands for the name of a principal: the first bytes of its SHA-256.
    PrincipalId: u64
}

number! {
    /// Tells groups apart that two histories of group 0 gave the same number. 0 for groups that were created before
    /// [`Rules::HEALING`].
    Stamp: u64
}

number! {
    /// Drawn at the start of a process; tells one life of a node from the next.
    ProcessLife: u64
}
number! {
    /// Time inside `raft`: a count of ticks of the shard's clock.
    Ticks: u32
}

impl Term {
    /// Before the first election.
    pub const ZERO: Self = Self(0);

    /// The term that an election started now would be for.
    ///
    /// # Panics
    /// After four thousand million elections.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("terms are used up"))
    }
}

impl Index {
    /// Before the first entry.
    pub const ZERO: Self = Self(0);

    /// The next index.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The index before this one; `ZERO` stays where it is.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// The index `count` entries after this one.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0 + count)
    }

    /// The number of entries after `earlier`, up to this one; 0 if `earlier` is not earlier.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl GroupId {
    /// The system group: nodes, keyspaces and the wanted state of every group.
    pub const SYSTEM: Self = Self(0);
    /// Stands where a record belongs to the log itself; no group may have it.
    pub const LOG: Self = Self(u32::MAX);
}

impl GroupId {
    /// The shard of this group on a node with `shard_count` shards.
    #[must_use]
    pub fn shard(self, shard_count: u16) -> ShardId {
        let shard = self.0 % u32::from(shard_count.max(1));
        ShardId(u16::try_from(shard).expect("below the shard count, which has 16 bits"))
    }
}

impl ShardId {
    /// The first: it has group 0, and the node's manifest.
    pub const FIRST: Self = Self(0);
    /// In a hello: whichever shard the receiver likes.
    pub const ANY: Self = Self(u16::MAX);
}

impl LogTime {
    /// The creation of the group.
    pub const ZERO: Self = Self(0);

    /// Log time `duration_ns` later.
    #[must_use]
    pub const fn plus_ns(self, duration_ns: u64) -> Self {
        Self(self.0.saturating_add(duration_ns))
    }

    /// Nanoseconds since `earlier`; 0 when `earlier` is not earlier.
    #[must_use]
    pub const fn since_ns(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl SequenceNumber {
    /// The next number.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_counts_the_entries_between_and_never_wraps() {
        assert_eq!(Index::new(7).since(Index::new(4)), 3);
        assert_eq!(Index::new(4).since(Index::new(7)), 0);
        assert_eq!(LogTime::new(4).since_ns(LogTime::new(7)), 0);
    }
}
