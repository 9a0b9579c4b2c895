//! Defines the effects: the writes, sends and notifications that a replica asks its caller to carry out.
//!
//! The Raft core does no I/O itself. The caller executes the effects in the order in which they were emitted, and
//! appends all writes to one write-ahead log. When a write is durable, all earlier writes are therefore durable too.
//! The caller reports only the latest durable [`WriteId`], by calling `Replica::on_written`.
//!
//! The caller never has to delay a message. If a message depends on a write, the replica emits the message only after
//! that write is durable.

use crate::interface::entry::{EntryKind, HardState, Position, Standing};
use crate::interface::lineage::LineageMessage;
use crate::interface::message::{AppendEntries, Message};
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// Identifies a write of a replica within one run of the process. Later writes have greater ids. If a write is durable,
/// all earlier writes are durable too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// Identifies a linearizable read that is waiting for its read index. The caller chooses the id, and must not reuse it
/// within one run of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// The role of a replica in its group (thesis 3.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The replica receives entries from a leader. Learners are followers that do not vote.
    Follower,
    /// The replica requests pre-votes, to find out whether it could win an election.
    PreCandidate,
    /// The replica requests votes.
    Candidate,
    /// The replica appends new entries to the log and replicates them.
    Leader,
}

/// The reason why a linearizable read got no read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadRefusal {
    /// No leader is known, or the replica is excluded from quorums and therefore serves no reads.
    NoLeader,
    /// The leader stepped down, or did not confirm the read. This reason is also used if too many reads are waiting.
    LeadershipLost,
}

/// An action that a replica asks its caller to carry out, or a change of which it notifies the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Store the hard state, which includes the term and the vote.
    SaveHardState {
        /// The id of the write.
        write: WriteId,
        /// The hard state to write.
        hard_state: HardState,
    },
    /// Store the replica's *memory*: its record of the terms and entries that the other members have acknowledged. The
    /// record can later prove that a member's disk was rolled back. It replaces the previously stored version.
    ///
    /// Nothing waits for this write, and the caller may drop it if the disk is full. With an outdated record, a
    /// rollback may go unnoticed, but none is reported by mistake.
    SaveMemory {
        /// The encoded memory. After a restart, pass these bytes back as `RecoveredState::memory`.
        memory: Vec<u8>,
    },
    /// Record that the entries from index `from` on are deleted.
    Truncate {
        /// The id of the write.
        write: WriteId,
        /// The first deleted entry.
        from: Index,
    },
    /// Store the entries from `first` to `last`, taking them from the append request that the caller has just passed
    /// in. The log already has the request's entries before `first`.
    Store {
        /// The id of the write.
        write: WriteId,
        /// The index of the first entry to store.
        first: Index,
        /// The index of the last entry to store.
        last: Index,
    },
    /// Store an entry that Raft itself created on the leader: a no-op or a configuration.
    StoreInternal {
        /// The id of the write.
        write: WriteId,
        /// Index and term of the entry.
        position: Position,
        /// The kind of the entry.
        kind: EntryKind,
        /// The entry's payload: empty for a no-op, otherwise the encoded configuration.
        payload: Vec<u8>,
    },
    /// Send a message.
    Send {
        /// The receiver.
        to: ReplicaNumber,
        /// The message.
        message: Message,
    },
    /// Send an append request. The caller attaches the entries in the request's range. The request may be sent before
    /// these entries are durable on the leader (thesis 10.2.1).
    SendAppend {
        /// The receiver.
        to: ReplicaNumber,
        /// The append request, without the entries themselves.
        append: AppendEntries,
    },
    /// Send a message with which replicas compare their *lineages* (the sequences of terms in their logs). Messages
    /// that are sent later must not overtake this one.
    SendLineage {
        /// The receiver.
        to: ReplicaNumber,
        /// The message.
        message: LineageMessage,
    },
    /// All entries up to `index` are committed. The caller may apply them at its own pace.
    Commit {
        /// The commit index, greater than any reported before.
        index: Index,
    },
    /// The role, the term or the known leader changed.
    RoleChanged {
        /// The current role.
        role: Role,
        /// The current term.
        term: Term,
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// The replica's *standing*, which decides whether it counts towards quorums, has changed. For example, a replica
    /// that has lost data stops counting. See [`crate::Replica::standing`].
    StandingChanged {
        /// The new standing.
        standing: Standing,
    },
    /// A different configuration is in force, for example because a configuration entry was appended or truncated.
    ConfigurationChanged {
        /// The index of the configuration that is now in force, as returned by `Replica::configuration_index`.
        index: Index,
    },
    /// The read may be served once the local state machine has applied the entry at `index`.
    ReadReady {
        /// The id of the read.
        read: ReadId,
        /// The read index: the last entry that the read must see.
        index: Index,
    },
    /// The read got no read index. The caller may retry it.
    ReadRefused {
        /// The id of the read.
        read: ReadId,
        /// The reason for the refusal.
        reason: ReadRefusal,
    },
}
