//! Described machines on real nodes, from the shell, through the gateway, and from other languages.

#![expect(
    clippy::disallowed_methods,
    reason = "real processes run by the real clock"
)]

mod guards;
mod harness;
mod idempotency;
mod languages;
mod options;
mod requests;
mod shell;
#[path = "../cluster/harness/skips.rs"]
mod skips;
mod sockets;
mod tools;
#[path = "../cluster/harness/turns.rs"]
mod turns;
mod tutorial;
