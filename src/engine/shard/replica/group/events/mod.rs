//! Delivers *events*, the notifications that a state machine publishes to client sessions.
//!
//! A client must not miss events unknowingly when it reconnects, or when the leader changes. So every replica computes
//! the same events as it applies entries, and keeps them pending in the machine's `Host`. The replica at which a
//! session listens sends them, and the client acknowledges them.
//!
//! ```text
//!   apply ──> pending events ── sending ──> client ── acknowledgement ──> receipts ──> responses that waited
//!                   ▲                                       │
//!                   └── dropped once a log entry records it ┘
//! ```
//!
//! `sending` sends the events. `receipts` handles acknowledgements on the leader, and answers the commands that waited
//! for them. `listeners` holds the state of both. An acknowledgement reaches the log with the session's next command,
//! or with a refresh entry, in which the leader logs keep-alives.
//!
//! Invariants:
//!
//! * The state in this folder is not replicated, and applying an entry does not depend on it.
//! * Each replica has at most one listener for a session, which gets its events in order. If events were dropped before
//!   they could be sent, the client is notified of the gap, or its session ends.

pub(crate) mod listeners;
pub(crate) mod receipts;
pub(crate) mod sending;
