//! What a core asks of Linux: operations of its one io_uring, the memory and sockets that they use, and their results.
//!
//! ```text
//!     Operation ──request──> ring ──> Linux ──> completion, with the operation and its memory
//! ```

pub(crate) mod address;
pub(crate) mod buffers;
pub(crate) mod listener;
pub(crate) mod operation;
pub(crate) mod priority;
pub(crate) mod request;
pub(crate) mod ring;
