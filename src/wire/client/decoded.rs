//! Decodes a client's frames about sessions, commands, queries and events into one enum, `ClientRequest`.
//!
//! A request names its Raft group, an *attachment*, or both. An attachment is the number that identifies a session on
//! one connection. An *event* is a notification from the group's state machine to a session.

use super::event::{Listen, listen};
use super::reading::{Identify, LaterQuery, Receipt, RecentQuery, Renew};
use super::request::{
    Attach, Attachment, Close, Command, LooseCommand, Open, Query, attach, close, command,
    loose_command, open_with_overflow, query,
};
use crate::error::WireError;
use crate::frame::{Frame, FrameKind};
use margay_types::{GroupId, Overflow};

/// A decoded request from a client. It borrows its payload from the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientRequest<'a> {
    /// Opens a session, with the policy that applies if the client cannot keep up with the session's events.
    Open(Open, Overflow),
    /// Binds a session to this connection.
    Attach(Attach),
    /// A command of a session that is bound to this connection.
    Command(Command<'a>),
    /// A command without a session.
    LooseCommand(LooseCommand<'a>),
    /// A query, with or without a session.
    Query(Query<'a>),
    /// Asks the leader for a session's events, or acknowledges them.
    Listen(Listen),
    /// A keep-alive, which has one item for each session. The body is left undecoded, so that the items before a
    /// malformed item can still take effect. The function `keep_alive` decodes the items one by one.
    KeepAlive(&'a [u8]),
    /// Closes a session.
    Close(Close),
    /// A keep-alive for one session. The leader logs an entry that restarts the session's timeout, and answers only
    /// after applying it.
    Renew(Renew),
    /// Like `Attach`, but only for queries and events. Followers accept this request too.
    ReaderAttach(Attach),
    /// Like `Listen`, but for a session that was bound with `ReaderAttach`.
    ReaderListen(Listen),
    /// Tells the leader which events a session has received. Used mainly when the session gets its events from a
    /// replica other than the leader.
    Receipt(Receipt),
    /// A query that limits how stale its answer may be.
    RecentQuery(RecentQuery<'a>),
    /// Asks a replica for its `Identity`. The answer shows whether the group was recreated, or was forced to continue
    /// without its quorum.
    Identify(Identify),
    /// A long poll: a query that waits briefly until a log entry after a given index is applied.
    LaterQuery(LaterQuery<'a>),
}

impl<'a> ClientRequest<'a> {
    /// Decodes a client's frame.
    ///
    /// # Errors
    /// Fails if the body is malformed, or if this enum has no variant for the kind of the frame.
    #[inline]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`each_kind_has_the_decoder_of_its_sender` finds a forgotten kind"
    )]
    pub fn decode(frame: &Frame<'a>) -> Result<Self, WireError> {
        let body = frame.body;
        match frame.kind {
            FrameKind::Open => {
                open_with_overflow(body).map(|(open, policy)| Self::Open(open, policy))
            }
            FrameKind::Attach => attach(body).map(Self::Attach),
            FrameKind::Command => command(body).map(Self::Command),
            FrameKind::LooseCommand => loose_command(body).map(Self::LooseCommand),
            FrameKind::Query => query(body).map(Self::Query),
            FrameKind::Listen => listen(body).map(Self::Listen),
            FrameKind::KeepAlive => Ok(Self::KeepAlive(body)),
            FrameKind::Close => close(body).map(Self::Close),
            FrameKind::Renew => Renew::read(body).map(Self::Renew),
            FrameKind::ReaderAttach => attach(body).map(Self::ReaderAttach),
            FrameKind::ReaderListen => listen(body).map(Self::ReaderListen),
            FrameKind::Receipt => Receipt::read(body).map(Self::Receipt),
            FrameKind::RecentQuery => RecentQuery::read(body).map(Self::RecentQuery),
            FrameKind::Identify => Identify::read(body).map(Self::Identify),
            FrameKind::LaterQuery => LaterQuery::read(body).map(Self::LaterQuery),
            other => Err(other.unexpected()),
        }
    }

    /// Returns the group that the request names. Returns `None` if the request names only attachments. The server then
    /// looks up the group of each attachment.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Open(Open { group, .. }, _)
            | Self::Attach(Attach { group, .. })
            | Self::LooseCommand(LooseCommand { group, .. })
            | Self::ReaderAttach(Attach { group, .. })
            | Self::Identify(Identify { group, .. })
            | Self::Query(Query { group, .. }) => Some(*group),
            Self::RecentQuery(recent) => Some(recent.query.group),
            Self::LaterQuery(later) => Some(later.query.group),
            Self::Command(_)
            | Self::Listen(_)
            | Self::KeepAlive(_)
            | Self::Close(_)
            | Self::Renew(_)
            | Self::ReaderListen(_)
            | Self::Receipt(_) => None,
        }
    }

    /// Returns the attachment that the request names instead of a group. Returns `None` for requests that name a group,
    /// and for a keep-alive, which has an attachment in each item.
    #[must_use]
    pub const fn attachment(&self) -> Option<Attachment> {
        match self {
            Self::Command(Command { attachment, .. })
            | Self::Listen(Listen { attachment, .. })
            | Self::ReaderListen(Listen { attachment, .. })
            | Self::Renew(Renew { attachment, .. })
            | Self::Close(Close { attachment }) => Some(*attachment),
            Self::Receipt(receipt) => Some(receipt.listen.attachment),
            Self::Open(..)
            | Self::Attach(_)
            | Self::LooseCommand(_)
            | Self::Query(_)
            | Self::ReaderAttach(_)
            | Self::RecentQuery(_)
            | Self::LaterQuery(_)
            | Self::Identify(_)
            | Self::KeepAlive(_) => None,
        }
    }
}
