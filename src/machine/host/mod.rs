//! Runs the state machine of a Raft group, and provides it with sessions, exactly-once commands, timers, events and
//! checkpoints (snapshots).
//!
//! `host` defines the type `Host`, which holds the state and applies committed entries. Most other modules add one
//! feature to that type.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `registry`, `any_machine` | look up state machines by name, and erase their types |
//! | `command_apply`, `session_apply`, `raising` | apply commands, session entries, and changes of settings |
//! | `callbacks`, `skips` | call the machine, and omit the calls that an operator has skipped |
//! | `pause`, `resuming` | let the machine split a long call into several short ones |
//! | `reading` | answer queries, check commands before they are appended, and describe sessions |
//! | `checkpoint`, `supplement`, `thawed` | write and read checkpoints |
//! | `keeping`, `handles` | track the log entries that a machine keeps as part of its state |
//! | `keep_alives`, `expiry` | show a leader when to log keep-alives, expire sessions and fire timers |
//! | `revoking`, `owning` | end a session for an operator, and record the identity that owns a session |
//! | `keyed_sessions` | implement idempotency keys as sessions |
//! | `types`, `type_state`, `type_reports` | compare the machine's types with the stored data, and report gauges |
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
