//! The host of a group's machine. `host` has the state and takes the entries; the other files each add one ability.
//!
//! ```text
//!   registry ── machine ──> host <── entries: command_apply, session_apply, raising ──> callbacks
//!                            │
//!                            ├──> reading               queries, checks of commands, facts about sessions
//!                            ├──> checkpoint            the state as bytes, with its `supplement`
//!                            ├──> keeping, handles      kept entries, and the rebuild from them
//!                            ├──> revoking, owning      sessions that an operator ends, and their principals
//!                            ├──> prefetching           its memory, before a command needs it
//!                            ├──> thawed                the state of bytes
//!                            ├──> typed, types, typing  the types of its machine, and its gauges
//!                            ├──> outline, restoring    backups, and groups that go on from one
//!                            └──> keep_alives, expiry   what a leader proposes about silent sessions
//! ```

pub(crate) mod any_machine;
pub(crate) mod callbacks;
mod chains;
pub(crate) mod checkpoint;
pub(crate) mod command_apply;
pub(crate) mod expiry;
pub(crate) mod handles;
#[expect(
    clippy::module_inception,
    reason = "the folder and its main type have the same name"
)]
pub(crate) mod host;
pub(crate) mod host_error;
pub(crate) mod invariants;
pub(crate) mod keep_alives;
pub(crate) mod keeping;
mod keyed_sessions;
pub(crate) mod outline;
pub(crate) mod owning;
mod pause;
mod prefetching;
pub(crate) mod raising;
pub(crate) mod reading;
pub(crate) mod registry;
pub(crate) mod restoring;
mod resuming;
pub(crate) mod revoking;
pub(crate) mod session_apply;
pub(crate) mod skips;
pub(crate) mod stopped;
pub(crate) mod supplement;
pub(crate) mod thawed;
mod type_reports;
pub(crate) mod type_state;
pub(crate) mod types;
