//! The threads of a server: each runs one shard in a loop of its own.
//!
//! ```text
//!     executor ──> core_loop ──turn──> shard_core ──> the shard
//!                   ^      └──stage──> starting, running, leaving, draining
//!                   └── letters of other threads
//! ```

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
