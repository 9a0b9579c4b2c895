//! The ids and numbers that all parts of Margay share, each with a type of its own.
//!
//! | types | meaning |
//! | --- | --- |
//! | [`Index`], [`Term`] | a position in a log, and the term of a leader |
//! | [`GroupId`], [`NodeId`], [`ShardId`], [`ReplicaNumber`], [`SessionId`] | numbers that identify something |
//! | [`Stamp`] | tells groups apart that have the same number |
//! | [`History`], [`Ballot`], [`Revision`] | the forced recoveries of a group, and an index in one history |
//! | [`SequenceNumber`], [`OperationId`], [`Rules`] | numbers of commands, operations and versions |
//! | [`LogTime`], [`Ticks`] | times |
//! | [`ClientId`], [`ClusterId`], [`Incarnation`], [`ReplicaId`] | 128-bit identities, random or hashed |
//! | [`Random`] | the seeded generator for everything random, from election timeouts to the faults of a test |
//!
//! The crate is `no_std` and has no other behaviour. `margay-raft` and `margay-machine` must not import each other, and
//! share these types through it. With the feature `mutants`, tests can break a rule on purpose.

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
