//! Runs the state machine of a Raft group, and provides it with sessions, exactly-once commands, timers, events and
//! checkpoints (snapshots).
//!
//! `host` defines the type `Host`, which holds the state and applies committed entries. Most other modules add one
//! feature to that type.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `registry`, `any_machine` | look up state machines by name, and erase their types |
//! | `command_apply`, `session_apply` | apply commands and session entries |
//! | `raising` | upgrade a group, or change its other settings |
//! | `callbacks`, `skips` | call the machine, and omit the calls that an operator has chosen to skip |
//! | `pause`, `resuming` | let the machine split a long call into several short ones |
//! | `reading` | answer queries, check commands before they are appended, and describe sessions |
//! | `checkpoint`, `supplement` | define the format of checkpoints, and write them |
//! | `thawed` | decode a checkpoint, and restore a host from it |
//! | `keeping`, `handles` | track the log entries that a machine keeps as part of its state |
//! | `keep_alives` | decide when a leader logs the keep-alives of clients |
//! | `expiry` | decide when a leader must log an entry to expire sessions or to fire timers |
//! | `revoking` | end a session at an operator's request |
//! | `owning` | record the authenticated identity that owns a session |
//! | `keyed_sessions` | implement idempotency keys as sessions |
//! | `types`, `type_state` | check that the machine's Rust types can decode the stored data |
//! | `type_reports` | report the results of those checks, and the machine's metrics |
//! | `outline`, `restoring` | read checkpoints for backups, and start a group from a backup |
//! | `chains` | expose the running hash of results that replicas compare |
//! | `prefetching` | load a host into the CPU cache before a command needs it |
//! | `stopped`, `host_error` | describe why a host has stopped, or cannot be created |
//! | `invariants` | check a host in tests |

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
