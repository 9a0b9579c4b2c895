//! Defines the requests with which an operator lists the client sessions of a group, and ends a session. The leader of
//! the group answers them.

use margay_types::{ClientId, GroupId, Rules, SessionId};
use serde::{Deserialize, Serialize};

/// Asks for one page of the open sessions of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionListRequest {
    /// The group of the sessions.
    pub group: GroupId,
    /// The lowest session id to include.
    pub from: SessionId,
    /// The maximum number of sessions in the page. The leader may send fewer, but sends at least one if there is any.
    pub count_max: u32,
}

impl SessionListRequest {
    /// Creates a request for at most `count_max` sessions, starting at the id `from`.
    #[must_use]
    pub const fn new(group: GroupId, from: SessionId, count_max: u32) -> Self {
        Self {
            group,
            from,
            count_max,
        }
    }
}

/// One page of sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionPage {
    /// The cluster version that the group runs. Margay calls this version the *rules*.
    pub rules: Rules,
    /// The sessions, by ascending id.
    pub sessions: Vec<SessionRow>,
    /// The `from` of the next page, or `None` if this is the last page.
    pub next: Option<SessionId>,
}

impl SessionPage {
    /// Creates a page from its fields.
    #[must_use]
    pub const fn new(rules: Rules, sessions: Vec<SessionRow>, next: Option<SessionId>) -> Self {
        Self {
            rules,
            sessions,
            next,
        }
    }
}

/// The description of an open session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionRow {
    /// The id of the session in its group.
    pub session: SessionId,
    /// The client that opened the session.
    pub client: ClientId,
    /// The address from which the client is connected to the leader, or `None` if it is not connected.
    pub address: Option<String>,
    /// The session timeout: how long the session stays open without hearing from its client.
    pub timeout_ms: u64,
    /// The time since the client was last heard. If an operator has expired the session, the time counts from that
    /// moment instead. Time during which the group has no leader does not count.
    pub silent_ms: u64,
    /// The number of events that the state machine has published to the session, and whose receipt is not yet recorded
    /// in the log.
    pub pending_events: u64,
    /// The number of command outputs that are retained, because the client may request them again.
    pub pending_outputs: u64,
    /// The time that remains until the state machine is notified of the session's end. `None` unless an operator has
    /// expired the session.
    pub ends_in_ms: Option<u64>,
}

/// A request to expire a session. The session accepts no more commands. One session timeout later, the state machine is
/// notified that the session has ended. Until then, the request is safe to repeat.
///
/// A group whose cluster version is older than [`Rules::RESTORING`] refuses the request as a bad request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionExpire {
    /// The group of the session.
    pub group: GroupId,
    /// The id of the session.
    pub session: SessionId,
    /// The client that opened the session. The session id alone is ambiguous: a group may reuse ids after an operator
    /// has forced it to continue without its quorum.
    pub client: ClientId,
}

impl SessionExpire {
    /// Creates a request from its fields.
    #[must_use]
    pub const fn new(group: GroupId, session: SessionId, client: ClientId) -> Self {
        Self {
            group,
            session,
            client,
        }
    }
}
