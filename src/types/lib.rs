//! The ids and numbers that all parts of Margay share. Each has its own type, so that they cannot be mixed up.
//!
//! `margay-raft` and `margay-machine` must not depend on each other, and share these types through this crate.
//!
//! | types | meaning |
//! | --- | --- |
//! | [`Index`], [`Term`] | a position in a Raft log, and a Raft term |
//! | [`GroupId`], [`NodeId`], [`ShardId`] | the ids of Raft groups, servers, and the cores of a server |
//! | [`ReplicaNumber`], [`SessionId`] | the ids of replicas and client sessions within a group |
//! | [`Stamp`] | distinguishes groups that were given the same id |
//! | [`History`], [`Ballot`], [`Revision`] | a group's forced recoveries, a recovery's id, an index in a history |
//! | [`SequenceNumber`], [`OperationId`] | the number of a command in its session, and the id of an operation |
//! | [`Rules`] | the cluster version, which decides how entries are applied |
//! | [`LogTime`], [`Ticks`] | a group's replicated clock, and the unit of Raft's timeouts |
//! | [`ClientId`], [`ClusterId`], [`Incarnation`] | the 128-bit ids of clients, clusters and data directories |
//! | [`ReplicaId`] | the globally unique id of a replica |
//! | [`Random`] | the seeded generator for election timeouts, the faults of tests, and other random choices |
//!
//! The feature `checksum` adds CRC-32C. With the feature `mutants`, tests can inject deliberate bugs.
//!
//! Invariants:
//! * Without these two features, the crate is `no_std`, and so uses no clock and does no I/O.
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
    GroupId, Index, LogTime, NodeId, OperationId, PrincipalId, ProcessLife, ReplicaNumber, Rules,
    SequenceNumber, SessionId, ShardId, Stamp, Term, Ticks,
};
pub use overflow::Overflow;
pub use random::Random;
