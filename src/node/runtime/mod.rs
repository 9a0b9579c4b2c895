//! Runs the shards of a node on Linux, with io_uring or with epoll and worker threads.
//!
//! The logic of a shard (the engine) does no I/O of its own, so that it can also run in a simulator. This module
//! provides its threads, sockets, files and clock. A *core* is the thread that runs one shard.
//!
//! ```text
//!     cores     a thread and an event loop for each shard
//!      │
//!      ├ sockets    connections to clients and other nodes
//!      ├ cold       the shard's disk, and background tasks that wait for files
//!      │   │
//!      └───┴ kernel    the I/O driver of a core, and the memory that the kernel accesses
//!
//!     security  the node's certificates, and the thread for TLS handshakes
//!     host      checks the host before the server starts, and watches it while the server runs
//! ```
//!
//! The runtime makes no decisions about replication. It sees a shard through the trait [`Core`]: it reports events to
//! the shard, and performs the sends and disk operations that the shard has queued.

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
pub use host::lock_marker::is_lock_marker;
pub use host::placement::{HostCores, avoid_shard_cores, physical_core};
pub use host::placement::{ShardPlacement, allowed_cores, parse_core_list};
pub use host::signal::Signals;
pub use host::{disk_probe, huge_pages, resource_limits};
pub use kernel::buffers::ReceiveBufferSizes;
pub(crate) use kernel::listener::bind;
pub use kernel::listener::{is_taken, listen};
pub use loop_counters::LoopCounters;
pub use security::Security;
pub use sockets::outbox::RingOutbox;
