//! The etcd door as a process, asked by clients that need nothing installed. `tests/etcd` has the real ones.
//!
//! * `door` — the process, and a client of its JSON.
//! * `grpc` — a client of its gRPC, which shares no code with the door.
//! * `ambiguity` — requests that could be read in two ways.
//! * `bounds` — callers that take too much, or go away, and nodes that are full.
//! * `bursts` — thousands of small messages at once, and connections that the door ends.
//! * `calls` — keys, leases and refusals, and the door of `dev`.
//! * `elections` — the services for locks and elections.
//! * `grace` — leases while no door serves.
//! * `hosted` — doors that their nodes run: members, health, and their processes.
//! * `watches` — watchers that are behind, idle, or do not read.
//! * `large` — requests and answers at etcd's limits, and a full store.
//! * `users` — logins and rights, at several doors.
//! * `snapshots` — the files of real etcds go in, and come out again.
//! * `loadgen` — the load generator as their client.
//! * `outages` — killed leaders and doors, a lost quorum, and a restore.

pub(crate) mod door;
mod grpc;

mod ambiguity;
mod bounds;
mod bursts;
mod calls;
mod elections;
mod grace;
mod hosted;
mod hosts;
mod large;
mod loadgen;
mod outages;
mod puts;
mod snapshots;
mod users;
mod watches;
