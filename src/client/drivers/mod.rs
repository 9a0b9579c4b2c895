//! The drivers, and the code that they share. `Protocol`, the client's state machine, does no I/O. A *driver* connects
//! it to sockets and a clock.
//!
//! * `epoll` runs many sessions on the calling thread. The program drives the event loop, and polls for results.
//! * `blocking` has a thread for each client, and its calls block.
//! * `tokio` has a task for each client, and its calls are futures.
//!
//! The drivers use these helpers:
//!
//! * `start` creates the `Protocol` of a new client.
//! * `dialer` resolves host names without blocking.
//! * `socket_options` configures sockets.
//! * `alarm` ends an epoll wait at a precise time, on Linux.

#[cfg(target_os = "linux")]
mod alarm;
pub mod blocking;
mod dialer;
pub mod epoll;
mod socket_options;
pub(crate) mod start;
#[cfg(feature = "tokio")]
pub mod tokio;
