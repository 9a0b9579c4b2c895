//! Programs use [`crate::Client`]; this is the driver below it.
//!
//! It has sessions without types, many concurrent calls as futures, and commands that can be cancelled.
//!
//! ```text
//!   Client, Session ──requests, bounded──▶ ┌──────────────────────────────┐
//!   (clones, in any task)                  │ driver: one task per client  │
//!                                          │   ledger ── open calls       │──▶ sockets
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
//! The guarantees are those of the protocol: the commands of a session are applied in the order of the calls to
//! [`Session::submit`], each once, even when connections break and leaders change.
//!
//! **Dropping a future** cancels nothing. `submit` and `query` act when they are called, not when they are polled. A
//! dropped [`Call`] loses only its reply: its command is sent, and resent after failures, until its outcome is decided,
//! once. Later commands keep their places. So you can use a `Call` in a `select!` or race it against a timeout, and
//! await it again afterwards through `&mut call`. Dropping the future of [`Client::open`] closes the session that it
//! would have returned.
//!
//! **The deadline** of a call is the timeout of the handle that was called; [`Session::within`] returns a handle with
//! another one. `TimedOut` means that the command was not sent and never will be. `OutcomeUnknown` means that it was
//! sent: it is still in flight, and is applied at most once, as long as its session lives. A query changes nothing and
//! is abandoned.
//!
//! **Every queue has a limit**, which is named in `limits`. A command beyond a limit is refused at once, before it has
//! a number, as [`SubmitError::QueueFull`](crate::SubmitError::QueueFull). It was not sent; continue after a
//! completion. [`Session::call_in_turn`] waits for room instead.
//!
//! **Events** of a session come from [`Session::events`], as a stream.
//!
//! **The end.** When the last handle of a session is dropped, the session is closed after its last command. When the
//! last handle of a client is dropped, the task waits until the sessions are closed, for at most the client's timeout,
//! and ends. [`Client::close`] does the same at once and waits for it. If the runtime ends first, the sessions end by
//! their own timeout.
//!
//! Files in this folder: `client`, `session`, `call`, `events` and `typed` are the handles; `driver` is the task, with
//! its `sockets`. The bookkeeping of open calls is in `calls`, for all drivers.
//!
//! Not done: the time is always the machine's, even when a test pauses the clock of the runtime.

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
