//! What a core asks of Linux: operations, the memory and sockets that they use, and their results.
//!
//! ```text
//!     Operation ──> ring ──> uring, or epoll and files ──> Linux ──> completion, with the operation and its memory
//! ```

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
