//! Defines the data types that a replica exchanges with its caller and with other replicas, and some of their
//! encodings.
//!
//! ```text
//!   caller           options, entry ──> Replica ──> effects ──> caller
//!   other replicas  message, lineage <──> Replica
//! ```
//!
//! `configuration` and `plan` describe the members of a group, which both the replica and its caller use. `lineage`
//! describes the terms of a log, and `recollection` what a replica remembers about the other members. Both serve to
//! detect data loss after a disk rollback.
//!
//! Invariants:
//! * These modules make no protocol decisions, and import nothing from the other layers of the crate.
//! * The `decode` functions report malformed bytes by their return value, and do not panic.

pub mod configuration;
pub(crate) mod effects;
pub(crate) mod entry;
pub(crate) mod lineage;
pub mod message;
pub mod options;
pub(crate) mod plan;
pub(crate) mod recollection;
