//! Delivers *events*, the notifications that a state machine publishes to client sessions.
//!
//! A client must not miss events unknowingly when it reconnects, or when the leader changes. So an event goes through
//! these steps:
//!
//! 1. Every replica computes the event when it applies the entry, and keeps it pending in the `Host` that runs the
//!    state machine.
//! 2. The replica at which the session listens sends the event to the client (`sending`).
//! 3. The client acknowledges the event to the leader. The leader answers the commands that waited for this
//!    acknowledgement (`receipts`).
//! 4. The acknowledgement is logged, with the session's next command or with the leader's next batch of keep-alives.
//!    Each replica drops the event when it applies that entry.
//!
//! `listeners` holds the state that `sending` and `receipts` share.
//!
//! Invariants:
//!
//! * The state in this folder is not replicated, and applying an entry does not depend on it.
//! * Each replica has at most one listener for a session, and sends it the events in order.
//! * If events were dropped before they could be sent, the client is notified of the gap, or its session ends.

pub(crate) mod listeners;
pub(crate) mod receipts;
pub(crate) mod sending;
