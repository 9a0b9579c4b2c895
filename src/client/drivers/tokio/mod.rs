//! The low-level Tokio driver. Most programs should use [`crate::Client`], which is built on it.
//!
//! This driver has untyped sessions, many concurrent calls as futures, and commands that can be cancelled.
//!
//! Each client has one background task that does the I/O. `Client` and `Session` are handles that send requests to this
//! task through a bounded queue. The task runs the `Protocol` (the client's I/O-free state machine), and delivers each
//! reply to a future, the `Call`.
//!
//! ```text
//!   let client = Client::connect(&endpoints, Options::default(), timeout).await?;
//!   let session = client.open(group).await?;
//!   let first = session.submit(operation, bytes);     // in flight
//!   let second = session.submit(operation, bytes);    // applied after `first`, even if awaited earlier
//!   let (second, first) = (second.await?, first.await?);
//! ```
//!
//! The commands of a session are applied at most once each, in the order of the calls to [`Session::submit`], even when
//! connections break and leaders change.
//!
//! **Dropping a [`Call`]** cancels nothing. `submit` and `query` act when they are called, not when they are polled. If
//! a `Call` is dropped, only its reply is lost. Its command is sent and retried just as if the call were awaited. Later
//! commands keep their order. You can also use `&mut call` in a `select!` or race it against a timeout, and await the
//! call again afterwards.
//!
//! **Dropping the future of [`Client::open`]** closes the session that it would have returned.
//!
//! **The deadline** of a call follows from the timeout of the handle that made the call. [`Session::within`] returns a
//! handle with another timeout. A command that misses its deadline usually fails with one of these errors:
//!
//! * `TimedOut`: the command was not sent, and never will be.
//! * `OutcomeUnknown`: the command was sent. It stays in flight as long as its session is open, and is applied at most
//!   once.
//! * `Refused` with `NoSpace`: the group lacked disk space or memory, and the command will not be applied.
//!
//! A query that times out is abandoned, and has changed nothing.
//!
//! **Every queue has a limit**, which is defined in `limits`. A command that would exceed a limit fails at once with
//! [`SubmitError::QueueFull`](crate::SubmitError::QueueFull), before it gets a sequence number. It was not sent, so you
//! can submit it again after another call has completed. [`Session::call_in_turn`] waits for free capacity instead.
//!
//! **Events** that the state machine publishes to a session are available as a stream from [`Session::events`].
//!
//! **Shutdown.** When the last handle of a session is dropped, the session is closed after its last command. When the
//! last handle of a client is dropped, the task closes the sessions and ends. It waits for that for at most the timeout
//! that was passed to `connect`. [`Client::close`] starts the shutdown at once, and waits for it. If the runtime ends
//! first, sessions that could not be closed expire after their session timeout.
//!
//! **Time.** Deadlines are measured on the host's clock, so `tokio::time::pause` does not affect them. Waits for free
//! capacity and for events use the timers of the runtime.
//!
//! The files in this folder:
//!
//! * `client`, `session`, `call`, `events` and `typed` define the public types.
//! * `call_semaphore` makes calls wait for free capacity.
//! * `driver` is the background task, and `sockets` does its I/O.
//!
//! The calls in progress are tracked by the crate's module `calls`, which the blocking driver uses too.

mod call;
mod call_semaphore;
mod client;
mod driver;
mod events;
mod ready_sockets;
mod session;
mod sockets;
pub mod typed;

pub use crate::calls::limits;
pub use call::Call;
pub use client::Client;
pub use events::Events;
pub use session::Session;

#[cfg(test)]
mod driver_tests;

#[cfg(test)]
mod fate_tests;
