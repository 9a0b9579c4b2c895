//! The only part of the server that touches Linux: it drives the shards with io_uring, or with epoll and threads.
//!
//! ```text
//!     cores     a thread for each shard, and its loop: completions -> shard -> sends and writes; then cold tasks
//!      │
//!      ├ sockets   connections to clients and other nodes, from the hello to the last byte
//!      ├ cold      tasks that wait for files, and the disk of a shard
//!      │   │
//!      └───┴ kernel    the I/O driver of a core, and what it lends to Linux
//!
//!     security  the certificates of the node, and the thread of its handshakes
//!     host      what this machine offers: checked before a server starts, and watched while it runs
//! ```
//!
//! The runtime makes no protocol decisions. It reports events to a [`Core`], and carries out what the core puts into
//! its outbox and its disk.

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
