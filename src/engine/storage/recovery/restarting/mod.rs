//! Continues the log after a restart. This is the only part of recovery that writes.
//!
//! ```text
//!   order ──> restart ──roles of the segments, files──> restart batch durable        group: what the log gets
//!   mending: while the log runs, entries of others repair what was damaged
//! ```

pub(crate) mod buffered;
pub(crate) mod files;
pub(crate) mod group;
pub(crate) mod options;
mod repair;
pub(crate) mod restart;
pub(crate) mod roles;
