//! The drivers, which move the protocol's bytes, and the code that they share.
//!
//! * `epoll` runs many sessions on the thread of the program, which polls for completions.
//! * `blocking` has a thread for each client, and its calls block.
//! * `tokio` has a task for each client, and its calls are futures.
//! * `start` creates a client, `dialer` resolves addresses without waiting, and `socket_options` configures sockets.
//! * `alarm` ends a wait on Linux.

#[cfg(target_os = "linux")]
mod alarm;
pub mod blocking;
mod dialer;
pub mod epoll;
mod socket_options;
pub(crate) mod start;
#[cfg(feature = "tokio")]
pub mod tokio;
