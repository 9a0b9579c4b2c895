//! Runs the shards of a node on Linux, with io_uring or with epoll and worker threads.
//!
//! A *shard* is a part of a node with its own log and connections. Its logic does no I/O itself, so that it can also
//! run in a simulator. This module provides the real threads, sockets, files and clock. The main submodules are:
//!
//! * `cores`: one thread with an event loop for each shard. Such a thread is called a *core*.
//! * `sockets`: the connections to clients and other nodes.
//! * `cold`: the shard's disk, and the background tasks that wait for files.
//! * `kernel`: the I/O driver (io_uring or epoll) on which `sockets` and `cold` build.
//! * `security`: the node's certificates, and the thread for TLS handshakes.
//! * `host`: checks of the host, before the server starts and while it runs.
//!
//! The runtime makes no decisions about replication. It reports events to a shard, and performs the sends and disk
//! operations that the shard has queued. The trait [`Core`] is the interface that a shard offers to its thread.

mod clock;
mod cold;
mod core_trait;
mod cores;
mod error;
pub mod host;
mod kernel;
pub mod limits;
mod loop_counters;
mod mailbox;
#[doc(hidden)]
pub mod security;
pub mod service_state;
mod slots;
mod sockets;
mod uring_refusal;

pub use clock::BootClock;
pub use cold::disk::{RingDisk, RingFile};
pub use core_trait::{Core, Identity};
pub use cores::driver::try_io_uring;
pub use cores::executor::{CoreEnvironment, Executor, ExecutorConfig, Exit};
pub use cores::shard_core::{RingEnvironment, ShardCore};
pub use cores::shards::Shards;
pub use error::RuntimeError;
pub use host::directory_lock::DirectoryLock;
pub use host::directory_watch::DirectoryWatch;
pub use host::helper_cores::{HelperCores, avoid_shard_cores};
pub use host::lock_marker::is_lock_marker;
pub use host::placement::{HostCores, physical_core};
pub use host::placement::{ShardPlacement, allowed_cores, parse_core_list};
pub use host::signal::{Signals, is_signal_ignored};
pub use host::{disk_probe, huge_pages, resource_limits};
pub use kernel::buffers::ReceiveBufferSizes;
pub(crate) use kernel::listener::bind;
pub use kernel::listener::{is_address_in_use, listen};
pub use loop_counters::LoopCounters;
pub use security::Security;
pub use sockets::outbox::RingOutbox;
pub use sockets::tcp_state::undelivered_bytes;
