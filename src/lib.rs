//! Margay is a server for replicated state machines on bare-metal Linux.
//!
//! Use this crate to build a server with your own state machines: see [`Server`]. The crate `margay-machine` explains
//! how to write a machine, and `margay-client` connects programs to a cluster.
//!
//! # How it works
//!
//! A *node* is one server process. A *group* is one Raft log together with its state machine. A *shard* is one core of
//! a node, with the replicas of groups that run on that core. Each part of a shard has one task:
//!
//! | part | task |
//! | --- | --- |
//! | `margay-raft` | decides which log entries are committed |
//! | `margay-machine` | applies the committed entries |
//! | `storage` | makes entries durable, in one log per shard |
//! | `shard` | connects Raft, the machines and the storage on one core |
//! | `runtime` | interfaces with Linux: I/O drivers, sockets, cores |
//!
//! These invariants hold:
//!
//! * Each shard has its own connections, replicas and log, and shares them with no other shard.
//! * The deterministic simulator runs the same shard code as a real node, with a simulation in place of `runtime`.
//!
//! The modules `admin`, `codes`, `config`, `limits`, `runtime`, `shard` and `storage` are public for Margay's own tests
//! and simulator. Programs should use only [`Server`], the allocator, and `testing` in their tests.

mod server;
mod service;
pub mod testing;

#[doc(hidden)]
pub use margay_engine::admin::recovery::decisions as recovery;
#[doc(hidden)]
pub use margay_engine::{admin, codes, limits, shard, storage};
#[doc(hidden)]
pub use margay_node::{config, runtime};
/// The memory allocator of the `margay` binary. It is fastest for small buffers that are allocated and freed on the
/// same core, and Margay uses many of those. A library cannot choose a program's allocator, so declare it in your
/// server:
///
/// ```no_run
/// #[global_allocator]
/// static ALLOCATOR: margay::Allocator = margay::Allocator;
///
/// fn main() -> std::process::ExitCode {
///     margay::Server::new().ready_machines().main()
/// }
/// ```
#[doc(inline)]
pub use runtime::host::allocator::Allocator;
pub use server::Server;

/// Compiles the examples in the README as doc tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Runs the example machines of the manual as doc tests. The manual's example clients need a server, so
/// `tests/cluster/manual.rs` tests them.
#[cfg(doctest)]
#[doc = include_str!("manual/machines.md")]
struct MachinesChapter;

/// Runs the manual's example of a map with expiry as a doc test.
#[cfg(doctest)]
#[doc = include_str!("manual/keeping.md")]
struct KeepingChapter;

/// Runs the manual's example of a machine with two versions as a doc test.
#[cfg(doctest)]
#[doc = include_str!("manual/changing.md")]
struct ChangingChapter;
