//! The effects that a replica asks its host to carry out.
//!
//! The host executes effects one after another, in the order of the list. Writes go into one log in that order. When a
//! write is durable, all earlier ones are too, so the host reports only the latest [`WriteId`] (`Replica::on_written`).
//! The core itself holds back messages that promise something that is not durable yet, so the host can send each
//! message at once.

use crate::interface::entry::{EntryKind, HardState, Position, Standing};
use crate::interface::lineage::LineageMessage;
use crate::interface::message::{AppendEntries, Message};
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// Identifies a write of this replica since the start of the process. Later writes have greater ids. If a write is
/// durable, all earlier ones are, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// Identifies a read that waits for its index. The host chooses the id and uses it only once per process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// The role of a replica in its group (thesis 3.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Takes entries from a leader. Learners are followers that do not vote.
    Follower,
    /// Asks whether an election could be won.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Orders the log.
    Leader,
}

/// Why a read gets no index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadRefusal {
    /// Nobody is known to lead.
    NoLeader,
    /// The leader stepped down, or the leader asked could not confirm.
    LeadershipLost,
}

/// An action for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Append the hard state to the log.
    SaveHardState {
        /// The id of the write.
        write: WriteId,
        /// The hard state to write.
        hard_state: HardState,
    },
    /// Store what this replica remembers of the others, instead of what it gave before. Nothing waits for this. Without
    /// room it may be dropped: an older memory proves less, but nothing wrong.
    SaveMemory {
        /// The bytes to give back as `Recovered::memory`.
        memory: Vec<u8>,
    },
    /// Record that the entries from `from` on are deleted.
    Truncate {
        /// The id of the write.
        write: WriteId,
        /// The first deleted entry.
        from: Index,
    },
    /// Store these entries of the append being stepped; those before `first` are here already.
    Store {
        /// The id of the write.
        write: WriteId,
        /// First entry to store.
        first: Index,
        /// Last entry to store.
        last: Index,
    },
    /// Store an entry that the core itself made as leader: a no-op or a configuration.
    StoreOwn {
        /// The id of the write.
        write: WriteId,
        /// Index and term of the entry.
        position: Position,
        /// The kind of the entry.
        kind: EntryKind,
        /// Its payload: empty, or an encoded configuration.
        payload: Vec<u8>,
    },
    /// Send a message.
    Send {
        /// The receiver.
        to: ReplicaNumber,
        /// The message.
        message: Message,
    },
    /// Send entries with their records. This may happen before the leader's own write of them is durable (thesis
    /// 10.2.1).
    SendAppend {
        /// The receiver.
        to: ReplicaNumber,
        /// The range of entries, and the fields that go with them.
        append: AppendEntries,
    },
    /// Send a message about the history of the log. It must not arrive later than what is sent after it.
    SendLineage {
        /// The receiver.
        to: ReplicaNumber,
        /// The message.
        message: LineageMessage,
    },
    /// Everything up to here is committed; apply at your own pace.
    Commit {
        /// The commit index, greater than any reported before.
        index: Index,
    },
    /// The role, the term or the known leader changed.
    RoleChanged {
        /// The role now.
        role: Role,
        /// The term now.
        term: Term,
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// Others may no longer count on this replica, or may again. [`crate::Replica::standing`] has more.
    StandingChanged {
        /// The standing now.
        standing: Standing,
    },
    /// Another configuration is in force: by append, or by the rollback of an entry.
    ConfigurationChanged {
        /// Index of the entry that contains the configuration.
        index: Index,
    },
    /// The read may be served once `index` is applied here.
    ReadReady {
        /// The id of the read.
        read: ReadId,
        /// The index it must see.
        index: Index,
    },
    /// The read will not be served by this request; it may be asked again.
    ReadRefused {
        /// The id of the read.
        read: ReadId,
        /// The reason.
        reason: ReadRefusal,
    },
}
