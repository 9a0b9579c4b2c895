//! Defines the data types that a replica exchanges with other replicas and with its caller (the code that drives it),
//! and some of their encodings.
//!
//! * `options`: the timeouts and limits that the caller sets.
//! * `entry`: log entries and the hard state.
//! * `effects`: the actions that the replica asks its caller to carry out.
//! * `message`: the messages between replicas.
//! * `configuration`: the members of a group.
//! * `plan`: the state of membership changes that take several steps.
//! * `lineage`: the sequence of terms in a log, which reveals that two logs have diverged.
//! * `recollection`: a record of the other members' acknowledgements, which reveals that a member has lost data.
//!
//! Invariants:
//! * These modules make no protocol decisions, and import nothing from the rest of the crate, except in tests.
//! * The `decode` functions report malformed bytes by their return value, and do not panic.

pub mod configuration;
pub(crate) mod effects;
pub(crate) mod entry;
pub(crate) mod lineage;
pub mod message;
pub mod options;
pub(crate) mod plan;
pub(crate) mod recollection;
