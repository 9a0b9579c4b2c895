//! Defines the states of a client and of a session, which a program can read and wait on.
//!
//! A Raft group expires a session that it has not heard from for the session timeout, and frees the session's locks. A
//! client that is cut off is not notified of that. So the client sends requests that renew the session, and the group
//! *confirms* them. The client derives the session's state from the time of the last confirmed request.

use crate::calls::watch_cell::WatchCell;
use crate::clock::now_ns;
use crate::protocol::suspension_ns;
use margay_types::SessionId;
use margay_wire::Refusal;

/// Whether a client is connected to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientState {
    /// The client has a connection to at least one node of its cluster. To learn whether a particular group is
    /// available, check the `SessionState` of a session in that group.
    Connected,
    /// The client has no connection to any node, and keeps trying to connect.
    Suspended,
    /// The client was closed, or its background thread or task has ended, for example with the Tokio runtime.
    Closed,
}

/// The state of a session. A session can switch between `Open` and `Suspended` any number of times. `Ended` is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionState {
    /// The session cannot have expired. The group has confirmed a request that was sent less than five sixths of the
    /// session timeout ago. The last sixth is a margin for clocks that run at different rates.
    Open,
    /// The group has not confirmed the session for too long, and may expire it at any moment. Do not rely on the
    /// session's locks, or on receiving its events. The session cannot become `Open` again until the client reaches a
    /// leader.
    Suspended,
    /// The session has ended. The usual reasons are:
    ///
    /// * `SessionExpired`: the group has expired the session, or an operator has ended it.
    /// * `SessionClosed`: this program has closed the session.
    /// * `UnknownSession`: the group went through a forced recovery, or the session ended long ago.
    /// * `NotFound`: the session's keyspace was deleted.
    /// * `OtherCluster`: the client's addresses lead to another cluster.
    Ended(Refusal),
}

/// The data about an opened session from which its `SessionState` is computed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionFacts {
    pub(crate) id: SessionId,
    /// The recovery number of the group when the session opened. It is an identifier rather than a count, and changes
    /// whenever an operator recovers the group by force.
    pub(crate) recovery_number: u32,
    pub(crate) timeout_ms: u32,
    /// When the client sent the last request that the group has confirmed. The session timeout counts from this time.
    pub(crate) confirmed_ns: u64,
    /// Why the session has ended, once it has.
    pub(crate) end: Option<Refusal>,
    /// A time after which the client closes the session, or `u64::MAX`. It is checked whenever the session is confirmed
    /// or becomes suspended. A lock guard sets it when it gives its lock up as lost, so that the lock is freed even if
    /// the group has not expired the session.
    pub(crate) close_after_ns: u64,
}

/// The shared `SessionFacts` of an `OwnSession`, a session whose state the program can observe. The client's driver
/// (the thread or task that does its I/O) keeps them up to date.
pub(crate) type SessionStatus = WatchCell<SessionFacts>;

impl SessionFacts {
    /// Returns the current state. This reads the clock instead of relying on the driver, because after a pause of the
    /// process, the program may run before the driver does.
    pub(crate) fn state(self) -> SessionState {
        match self.end {
            Some(why) => SessionState::Ended(why),
            None if now_ns() < suspension_ns(self.confirmed_ns, self.timeout_ms) => {
                SessionState::Open
            }
            None => SessionState::Suspended,
        }
    }
}

impl SessionStatus {
    /// Records that the session has ended. If this is called more than once, the first reason is kept.
    pub(crate) fn end(&self, why: Refusal) {
        self.change(|facts| facts.end = facts.end.or(Some(why)));
    }

    /// Waits until the state differs from `from`, and returns the new state.
    pub(crate) async fn changed(&self, from: SessionState) -> SessionState {
        let if_changed = |facts: SessionFacts| Some(facts.state()).filter(|state| *state != from);
        self.until(if_changed).await
    }

    /// Waits until the session has ended, and returns the reason.
    pub(crate) async fn ended(&self) -> Refusal {
        self.until(|facts| facts.end).await
    }
}
