//! Tracks the open calls of a client and answers them.
//!
//! `Protocol` is the client's I/O-free state machine. It reports results as *completions*, and does not know who waits
//! for them. A *driver* is the thread or task that runs the protocol and does its I/O. The blocking driver and the
//! Tokio driver both use this module to connect the protocol to the program's handles:
//!
//! ```text
//!   handles ──requests──> Dispatcher ──> CallTable ──> Protocol
//!      ▲                                     │
//!      └────────────── answers ──────────────┘
//! ```
//!
//! The driver calls three main methods of the `Dispatcher`:
//!
//! * `on_request` takes a request from a handle.
//! * `deliver` sends each completion to the call that waits for it, or discards it if that call was dropped.
//! * `on_time` advances the clock, and fails overdue calls.
//!
//! The module `fate` defines the outcomes of a call, which say whether a command was applied.

pub(crate) mod answer;
pub(crate) mod answered;
mod call_table;
mod dispatcher;
mod event_subscribers;
pub(crate) mod fate;
pub mod limits;
pub(crate) mod lookups;
pub(crate) mod mailbox;
mod map_call;
pub(crate) mod request;
mod session_calls;
pub(crate) mod status;
pub(crate) mod watch_cell;

pub(crate) use call_table::Progress;
pub(crate) use dispatcher::Dispatcher;

/// Returns the time until which a call may wait for capacity before it is sent. That is nine tenths of the way from
/// `now_ns` to `deadline_ns`, which leaves the last tenth for the response. Without that margin, an overloaded client
/// would send each call just before its deadline, and would get no response in time.
pub(crate) const fn send_deadline_ns(now_ns: u64, deadline_ns: u64) -> u64 {
    deadline_ns - deadline_ns.saturating_sub(now_ns) / 10
}
