//! The low-level Tokio driver below [`crate::Client`], which most programs should use instead.
//!
//! This driver has untyped sessions, many concurrent calls as futures, and commands that can be cancelled. Each client
//! has a background task that does the I/O:
//!
//! ```text
//!   Client, Session ──requests, bounded──▶ ┌──────────────────────────────┐
//!   (clones, in any task)                  │ driver: one task per client  │
//!                                          │   Dispatcher: open calls     │──▶ sockets
//!   Call: a future   ◀──────── reply ───── │   Protocol                   │◀──
//!                                          └──────────────────────────────┘
//! ```
//!
//! ```text
//!   let client = Client::connect(&endpoints, Options::default(), timeout).await?;
//!   let session = client.open(group).await?;
//!   let first = session.submit(operation, bytes);     // in flight
//!   let second = session.submit(operation, bytes);    // applied after the first, whichever is awaited first
//!   let (second, first) = (second.await?, first.await?);
//! ```
//!
//! The commands of a session are applied once each, in the order of the calls to [`Session::submit`], even when
//! connections break and leaders change.
//!
//! **Dropping a future** cancels nothing. `submit` and `query` act when they are called, not when they are polled. If a
//! [`Call`] is dropped, only its reply is lost. Its command is still sent, and is resent after failures until its
//! outcome is decided. Later commands keep their order. So you can use a `Call` in a `select!` or race it against a
//! timeout, and await it again afterwards through `&mut call`. Dropping the future of [`Client::open`] closes the
//! session that it would have returned.
//!
//! **The deadline** of a call follows from the timeout of the handle that made the call. [`Session::within`] returns a
//! handle with another timeout. `TimedOut` means that the command was not sent and never will be. `OutcomeUnknown`
//! means that the command was sent. It stays in flight as long as its session is open, and is applied at most once. A
//! query that times out is abandoned, and has changed nothing.
//!
//! **Every queue has a limit**, which is defined in `limits`. A command that would exceed a limit fails at once with
//! [`SubmitError::QueueFull`](crate::SubmitError::QueueFull), before it gets a sequence number. It was not sent, so you
//! can submit it again after another call has completed. [`Session::call_in_turn`] waits for free capacity instead.
//!
//! **Events** that the state machine publishes to a session are available as a stream from [`Session::events`].
//!
//! **Shutdown.** When the last handle of a session is dropped, the session is closed after its last command. When the
//! last handle of a client is dropped, the task waits until the sessions are closed, for at most the client's timeout,
//! and ends. [`Client::close`] starts that shutdown at once and waits for it. If the runtime ends first, sessions that
//! could not be closed expire after their session timeout.
//!
//! **Time.** Deadlines are measured on the host's clock, even when a test pauses the clock of the runtime. Waits for
//! free capacity and for events use the timers of the runtime.
//!
//! In this folder, `client`, `session`, `call`, `events` and `typed` define the handles, and `call_semaphore` makes
//! their calls wait for capacity. `driver` is the task, and `sockets` does its I/O. The crate's module `calls` tracks
//! the open calls, for this driver and for the blocking driver.

mod call;
mod call_semaphore;
mod client;
mod driver;
mod events;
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
