//! Log replication, membership changes and linearizable reads: the parts of Raft that run while a group has a leader.
//!
//! * `replication` sends the leader's entries to the other members, and commits entries that a quorum has.
//! * `following` handles the leader's appends and heartbeats on a follower.
//! * `membership` changes the voters and learners.
//! * `reads` finds the log index at which a linearizable read may be served (the read index).
//! * `refill` installs a snapshot on a replica that cannot catch up from the log.
//!
//! Raft assumes that a member never forgets its *promises*: its term, its vote, and the entries that it acknowledged. A
//! disk that was rolled back, for example to a VM snapshot, breaks this assumption. Four modules deal with rollbacks:
//!
//! * `recollection` detects that a member has forgotten promises.
//! * `fence` keeps such a member out of all quorums until it has caught up.
//! * `lineage` detects logs that diverged before the rollback was noticed.
//! * `sole_voter` handles a rollback to a time when the replica was its group's only voter.
//!
//! Invariants:
//! * A follower acknowledges entries only when they are durable, and never truncates an entry that it knows to be
//!   committed.
//! * A follower commits only entries that it knows to match the leader's log.
//! * At most one membership change is in progress, and a leader changes the voters only through a joint configuration.
//! * A read index is returned only after a quorum has answered messages that the leader sent after the read arrived.
//! * A member that is known to have forgotten promises counts towards no quorum until a leader readmits it, or an
//!   operator forces a recovery.

pub(crate) mod membership;
pub(crate) mod refill;

mod fence;
mod following;
mod lineage;
mod reads;
mod recollection;
mod replication;
mod sole_voter;
