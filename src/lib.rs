//! Margay is a server for replicated state machines on bare-metal Linux.
//!
//! Use this crate to build a server with your own machines: see [`Server`]. The crate `margay-machine` explains how to
//! write a machine, and `margay-client` connects programs to a cluster.
//!
//! # How it works
//!
//! A *group* is one replicated log with its machine. A *shard* is one core of a node with all its groups. Each part of
//! a shard has one task:
//!
//! | part | task |
//! | --- | --- |
//! | `margay-raft` | decides which entries are committed |
//! | `margay-machine` | applies them |
//! | [`storage`] | makes them durable: one log per shard |
//! | [`shard`] | connects the three for one core |
//! | [`runtime`] | talks to Linux: I/O drivers, sockets, cores |
//!
//! The simulator replaces only [`runtime`]. The modules of this crate are public for Margay's own tests and simulator;
//! programs should use [`Server`] only.

mod server;
mod service;
pub mod testing;

#[doc(hidden)]
pub use margay_engine::admin::recovery::decisions as recovery;
pub use margay_engine::{admin, codes, limits, shard, storage};
pub use margay_node::{config, runtime};
/// The allocator of the `margay` binary. Many small buffers are made on one core and freed on it again, which is what
/// it is best at. A library cannot choose the allocator of a program, so name it in your server:
///
/// ```no_run
/// #[global_allocator]
/// static ALLOCATOR: margay::Allocator = margay::Allocator;
///
/// fn main() -> std::process::ExitCode {
///     margay::Server::new().ready_machines().main()
/// }
/// ```
pub use runtime::host::allocator::Allocator;
pub use server::Server;

/// The examples of the README compile.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// The machines of the manual run. Its clients need a server: see `tests/cluster/manual.rs`.
#[cfg(doctest)]
#[doc = include_str!("manual/machines.md")]
struct MachinesChapter;

/// The manual's map with expiry runs.
#[cfg(doctest)]
#[doc = include_str!("manual/keeping.md")]
struct KeepingChapter;

/// The manual's machine with two versions runs.
#[cfg(doctest)]
#[doc = include_str!("manual/changing.md")]
struct ChangingChapter;
