//! Runs Margay's engine on Linux.
//!
//! The engine (the crate `margay-engine`) contains the server's logic, but does not access the disk, the network or the
//! clock itself, so that it can also run in a simulator. This crate provides that access for a *node*, a real server
//! process.
//!
//! * `config` reads and validates the settings of a node.
//! * `runtime` provides the per-core threads, the I/O through io_uring or epoll, and the sockets.
//! * `monitor` serves the HTTP port with metrics, health probes and a status page.
//!
//! The crate keeps these invariants:
//!
//! * No setting weakens durability.
//! * The HTTP port is read-only.
//! * The HTTP port has its own thread, so it answers even while a per-core thread hangs.
//!
//! This crate is internal to the server. Applications use the crate `margay` instead.

pub mod config;
#[doc(hidden)]
pub mod monitor;
pub mod runtime;

/// Whether this build has no debug assertions, like a release build. Other builds are for experiments and tests, and
/// their speed is not representative.
pub const IS_OPTIMISED: bool = !cfg!(debug_assertions);

/// The version that a node reports to `margay status`. An unoptimised build has the suffix `+unoptimised`, so that the
/// load generator can warn about it.
pub const VERSION: &str = match IS_OPTIMISED {
    true => env!("CARGO_PKG_VERSION"),
    false => concat!(env!("CARGO_PKG_VERSION"), "+unoptimised"),
};
