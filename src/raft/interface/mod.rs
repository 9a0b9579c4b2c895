//! What a replica exchanges with its host and, as messages, with other replicas. It makes no decisions.
//!
//! ```text
//!   host     options, entries ──> Replica ──> effects         both know the configuration: who is a member
//!   others          messages <──> Replica
//! ```

pub mod configuration;
pub(crate) mod effects;
pub(crate) mod entry;
pub(crate) mod lineage;
pub mod message;
pub mod options;
pub(crate) mod plan;
pub(crate) mod recollection;
