//! The sessions of a group, and how an operator ends one. The leader of the group answers.

use margay_types::{ClientId, GroupId, Rules, SessionId};
use serde::{Deserialize, Serialize};

/// Asks for one page of the open sessions of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionListRequest {
    /// The group of the sessions.
    pub group: GroupId,
    /// The lowest id that is wanted.
    pub from: SessionId,
    /// Most sessions that are wanted. The leader may send fewer, and sends at least one if there is one.
    pub count_max: u32,
}

impl SessionListRequest {
    /// The request for at most so many sessions from this id on.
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
    /// The rules in force in the group.
    pub rules: Rules,
    /// The sessions, by ascending id.
    pub sessions: Vec<SessionRow>,
    /// Where the next page begins; `None` if this is the last.
    pub next: Option<SessionId>,
}

impl SessionPage {
    /// A page with these fields.
    #[must_use]
    pub const fn new(rules: Rules, sessions: Vec<SessionRow>, next: Option<SessionId>) -> Self {
        Self {
            rules,
            sessions,
            next,
        }
    }
}

/// An open session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionRow {
    /// Its id in the group.
    pub session: SessionId,
    /// The client that opened it.
    pub client: ClientId,
    /// The address of its connection to the leader, if it has one.
    pub address: Option<String>,
    /// How long it lives without a sign of its client.
    pub timeout_ms: u64,
    /// The time since that sign, or since an operator expired it. Time without a leader does not count.
    pub silent_ms: u64,
    /// Events that its client has not acknowledged in the log.
    pub pending_events: u64,
    /// Outputs that are kept, because its client may ask for them again.
    pub pending_outputs: u64,
    /// If an operator has expired it: the time until the machine sees its end.
    pub ends_in_ms: Option<u64>,
}

/// Ends a session: it takes no more commands, and the machine sees its end one timeout later. Safe to repeat until
/// then. A group with older rules than [`Rules::RESTORING`] refuses it as a bad request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionExpire {
    /// The group of the session.
    pub group: GroupId,
    /// Its id.
    pub session: SessionId,
    /// Its client, because a recovered group may give an id again.
    pub client: ClientId,
}

impl SessionExpire {
    /// The request for this session.
    #[must_use]
    pub const fn new(group: GroupId, session: SessionId, client: ClientId) -> Self {
        Self {
            group,
            session,
            client,
        }
    }
}
