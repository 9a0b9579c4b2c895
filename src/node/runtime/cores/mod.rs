//! The threads that run the shards of a node. Each such thread is called a *core*, and has its own event loop.
//!
//! * `executor` starts the threads and joins them. `driver` chooses io_uring or epoll for all of them, and
//!   `shutdown_watch` waits for a reason to stop.
//! * `core_loop` is the event loop. `tasks` runs it together with the shard's background tasks.
//! * `stage` takes a loop through the stages starting, running, leaving and draining.
//! * `accepting` accepts new connections.
//! * `messaging` sends and handles the messages between threads, which `mailbox_message` defines. `shards` is the
//!   handle through which other threads send them.
//! * `shard_core` adapts the engine's `Shard` to the interface that the loop calls.

pub(crate) mod accepting;
pub(crate) mod core_loop;
pub(crate) mod driver;
pub(crate) mod executor;
pub(crate) mod mailbox_message;
pub(crate) mod messaging;
pub(crate) mod shard_core;
pub(crate) mod shards;
mod shutdown_watch;
pub(crate) mod stage;
mod tasks;
