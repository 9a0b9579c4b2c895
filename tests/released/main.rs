//! What was written with a release, and stored by it, stays usable.
//!
//! * `program`, `0c491be`, `3f5461bd`, `12bf19bc`, `83177fde` — a program for each release, which is edited only for an
//!   allowed break.
//! * `harness` — nodes and programs of both versions.
//! * `programs` — their clients, built today.
//! * `directories` — files that older versions wrote, and what they had answered.
//! * `pending` — the same with events and timers.
//! * `grown` — the same with queues, leases, grants, a node that joined, and a backup.
//! * `doors` — the same with users of a door, altered options, idempotency keys, and a streamed backup.
//! * `grace` — the same with leases that have a grace, in a cluster of one node that grows later.
//! * `unusual` — the same after a replacement, a forced recovery or half a `finalize`, and with a lag or a full log.
//! * `both` — what takes programs that were built then: both versions meet.
//! * `machine_versions` — the version that a keyspace begins with.
//! * `workload`, `conversation`, `recorded`, `packed` — what it was asked, by whom, and how both are kept.

#[path = "0c491be/alarms.rs"]
#[allow(warnings, unreachable_pub, reason = "it is never edited")]
mod alarms;
mod harness;
#[path = "3f5461bd/notes.rs"]
#[allow(warnings, unreachable_pub, reason = "it is never edited")]
mod notes;

mod programs;

mod both;

mod conversation;
mod directories;
#[cfg(test)]
mod doors;
#[cfg(test)]
mod grace;
#[cfg(test)]
mod grown;
mod machine_versions;
mod packed;
mod pending;
mod recorded;
#[cfg(test)]
mod unusual;
mod workload;
