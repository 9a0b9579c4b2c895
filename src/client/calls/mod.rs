//! Tracks the open calls of a client and answers them. All drivers with callers share this code.
//!
//! ```text
//!   handles ──requests──> desk ──> ledger ──> Protocol       the driver moves bytes and calls the desk
//!      ▲                             │
//!      └───────── answers ───────────┘
//! ```
//!
//! Requests enter through the desk, completions of the protocol through `deliver`, and time through `on_time`. Results
//! go to the calls; results for dropped calls are discarded. `fate` defines what a result says.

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

/// The latest time at which a waiting call may still be sent. The last tenth of its time is left for the answer.
/// Otherwise, when too many calls wait, each would be sent just before its deadline, and its outcome would be unknown.
pub(crate) const fn send_deadline_ns(now_ns: u64, deadline_ns: u64) -> u64 {
    deadline_ns - deadline_ns.saturating_sub(now_ns) / 10
}
