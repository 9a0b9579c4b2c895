//! How a client and a session stand.

use crate::calls::watch_cell::WatchCell;
use crate::clock::now_ns;
use crate::protocol::suspension_ns;
use margay_types::SessionId;
use margay_wire::Refusal;

/// The state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientState {
    /// It has a connection to some node of its cluster. Whether a group works is told by the state of a session.
    Connected,
    /// It has none, and keeps trying.
    Suspended,
    /// It was closed, or the runtime of its task has ended.
    Closed,
}

/// The state of a session.
///
/// ```text
///   Open <──> Suspended
///     └──> Ended <──┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionState {
    /// The group has confirmed the session within nine tenths of its timeout, so it cannot have expired it.
    Open,
    /// The group has not confirmed it for too long, and may expire it at any moment. Do not rely on its locks, or on
    /// hearing of changes. It stays so until the client reaches a leader.
    Suspended,
    /// It is over: `SessionExpired`, `SessionClosed` by this program, `UnknownSession` after a recovery or long after
    /// its end, `NotFound` if its keyspace was deleted, or `OtherCluster`.
    Ended(Refusal),
}

/// What is known of a session that has opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionFacts {
    pub(crate) id: SessionId,
    pub(crate) recoveries: u32,
    pub(crate) timeout_ms: u32,
    pub(crate) confirmed_ns: u64,
    pub(crate) end: Option<Refusal>,
    /// The program has given the session up. If it is confirmed after this time, it is closed.
    pub(crate) close_after_ns: u64,
}

/// The driver of a client keeps this up to date for a session of the program's own.
pub(crate) type SessionStatus = WatchCell<SessionFacts>;

impl SessionFacts {
    /// The state now. After a pause of the process, the program may run before the driver does. So this reads the
    /// clock itself.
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
    /// The first reason counts.
    pub(crate) fn end(&self, why: Refusal) {
        self.change(|facts| facts.end = facts.end.or(Some(why)));
    }

    /// Waits until the state is another than `from`.
    pub(crate) async fn changed(&self, from: SessionState) -> SessionState {
        let other = |facts: SessionFacts| Some(facts.state()).filter(|state| *state != from);
        self.until(other).await
    }

    /// Waits until the session has ended.
    pub(crate) async fn ended(&self) -> Refusal {
        self.until(|facts| facts.end).await
    }
}
