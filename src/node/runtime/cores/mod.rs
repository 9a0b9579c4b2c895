//! The threads that run the shards of a node. A *shard* is a part of the node with its own log. Its thread is called a
//! *core*, and has its own event loop.
//!
//! * `executor` starts the threads and joins them.
//! * `driver` chooses io_uring or epoll for all threads.
//! * `shutdown_watch` waits for a stop signal or for the end of a shard.
//! * `core_loop` is the event loop.
//! * `busy_meter` measures how much of its time the loop has work.
//! * `tasks` runs the loop together with the shard's background tasks.
//! * `stage` takes a loop through its stages, from startup to shutdown.
//! * `accepting` accepts new connections.
//! * `mailbox_message` defines the messages between threads, and `messaging` sends and handles them.
//! * `shards` is the handle through which any thread sends such messages.
//! * `shard_core` adapts the engine's `Shard` to the interface that the loop calls.

pub(crate) mod accepting;
mod busy_meter;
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
