//! Performs the asynchronous socket, file and timer operations of a shard (an event loop thread) on Linux.
//!
//! The event loop passes each `Operation` to its `Ring`. Despite its name, `Ring` is a front end for three drivers:
//! io_uring (`uring`), epoll (`epoll`) and worker threads (`files`). An operation owns its memory, and is returned to
//! the event loop with its final completion.
//!
//! ```text
//!     Operation ──> Ring ──> uring, epoll or files ──> Linux ──> Completion
//! ```
//!
//! `request` and `address` encode operations for io_uring, and `buffers` holds the receive buffers. `listener` creates
//! and configures sockets, and `priority` sets the scheduling policy of threads that compute in the background.

pub(crate) mod address;
pub(crate) mod buffers;
mod epoll;
pub(crate) mod files;
pub(crate) mod listener;
pub(crate) mod operation;
pub(crate) mod priority;
pub(crate) mod request;
pub(crate) mod ring;
mod uring;
