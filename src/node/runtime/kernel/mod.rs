//! Performs the asynchronous socket, file and timer operations of a shard on Linux.
//!
//! The event loop starts an `Operation` in its `Ring`. The ring passes the operation to io_uring (`uring`), to epoll
//! (`epoll`) or to worker threads (`files`). The final completion returns the operation, including the memory that it
//! owns.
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
