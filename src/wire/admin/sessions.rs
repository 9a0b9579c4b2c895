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
    /// The rules (the cluster version) that are in force in the group.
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
    /// The time since the client was last heard, or since an operator expired the session. Time during which the group
    /// has no leader does not count.
    pub silent_ms: u64,
    /// The number of events that were published to the session, and that the log does not yet record as received.
    pub pending_events: u64,
    /// The number of command outputs that are retained, because the client may request them again.
    pub pending_outputs: u64,
    /// If an operator has expired the session, the time until the state machine is notified of its end.
    pub ends_in_ms: Option<u64>,
}

/// A request to end a session. The session accepts no more commands, and the state machine is notified of its end one
/// session timeout later. Until then, the request is safe to repeat.
///
/// A group whose rules (cluster version) are older than [`Rules::RESTORING`] refuses it as a bad request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionExpire {
    /// The group of the session.
    pub group: GroupId,
    /// The id of the session.
    pub session: SessionId,
    /// The client of the session. The id alone is ambiguous, because a group may reuse session ids after a forced
    /// recovery.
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
