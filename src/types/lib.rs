//! The ids and numbers that all parts of Margay share. Each has its own type, so that they cannot be mixed up.
//!
//! The crates `margay-raft` and `margay-machine` both need these types, but must not depend on each other.
//!
//! | types | meaning |
//! | --- | --- |
//! | [`Index`], [`Term`] | a position in a Raft log, and a Raft term |
//! | [`GroupId`], [`NodeId`], [`ShardId`] | the ids of a Raft group, a server, and one core of a server |
//! | [`ReplicaNumber`], [`SessionId`] | the ids of a replica and of a client session within a group |
//! | [`ReplicaId`] | the globally unique id of a replica |
//! | [`Stamp`] | a value that distinguishes two groups that were given the same id |
//! | [`History`] | a group's forced recoveries, in which an operator let it continue without a quorum |
//! | [`Ballot`] | the id of a forced recovery |
//! | [`Revision`] | a log index, together with the `History` in which it is valid |
//! | [`SequenceNumber`] | the number of a command in its client session |
//! | [`OperationId`] | the id of an operation of a state machine |
//! | [`Rules`] | the cluster version, which decides how log entries are applied |
//! | [`LogTime`] | a time on a group's replicated clock |
//! | [`Ticks`] | a duration in the unit of Raft's timeouts |
//! | [`ClientId`], [`ClusterId`], [`Incarnation`] | the 128-bit ids of a client, a cluster and a data directory |
//! | [`Random`] | a seeded random number generator, for example for election timeouts |
//!
//! The feature `checksum` adds CRC-32C. With the feature `mutants`, tests can inject deliberate bugs.
//!
//! Invariants:
//! * Without `checksum` and `mutants`, the crate is `no_std`, and so uses no clock and does no I/O.
//! * The crate depends on no other crate of Margay.

#![no_std]

extern crate alloc;
#[cfg(any(feature = "checksum", feature = "mutants"))]
extern crate std;

#[cfg(feature = "checksum")]
pub mod checksum;
mod history;
mod identity;
#[doc(hidden)]
pub mod mutant;
mod number;
mod overflow;
mod random;

pub use history::{Ballot, History, RECOVERIES_MAX, Recovery, Revision};
pub use identity::{ClientId, ClusterId, Incarnation, ReplicaId};
pub use number::{
    BootId, GroupId, Index, LogTime, NodeId, OperationId, PrincipalId, ReplicaNumber, Rules,
    SequenceNumber, SessionId, ShardId, Stamp, Term, Ticks,
};
pub use overflow::Overflow;
pub use random::Random;
