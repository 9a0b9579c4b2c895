//! Everything that a client sends about sessions and groups, in one type.

use super::event::{Listen, listen};
use super::reading::{Identify, LaterQuery, Receipt, RecentQuery, Renew};
use super::request::{
    Attach, Attachment, Close, Command, LooseCommand, Open, Query, attach, close, command,
    loose_command, open_with_overflow, query,
};
use crate::error::WireError;
use crate::frame::{AnyFrame, AnyKind};
use margay_types::{GroupId, Overflow};

/// A decoded frame of a client. It borrows its payload from the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientRequest<'a> {
    /// Opens a session, with its policy for events.
    Open(Open, Overflow),
    /// Binds a session to this connection.
    Attach(Attach),
    /// A command of an attached session.
    Command(Command<'a>),
    /// A command without a session.
    LooseCommand(LooseCommand<'a>),
    /// A query, with or without a session.
    Query(Query<'a>),
    /// Asks for events, or acknowledges them.
    Listen(Listen),
    /// The items of many sessions, which `keep_alive` reads one by one: those before a malformed one count.
    KeepAlive(&'a [u8]),
    /// Closes a session.
    Close(Close),
    /// Asks to be told when the log has refreshed a session.
    Renew(Renew),
    /// Binds a session to this connection for queries and events, at any replica.
    ReaderAttach(Attach),
    /// Asks such a replica for events, or acknowledges them.
    ReaderListen(Listen),
    /// Acknowledges events that came from another replica.
    Receipt(Receipt),
    /// A query with a bound on the age of the state.
    RecentQuery(RecentQuery<'a>),
    /// Asks to which history a replica belongs.
    Identify(Identify),
    /// A query that waits briefly for a later entry.
    LaterQuery(LaterQuery<'a>),
}

impl<'a> ClientRequest<'a> {
    /// Decodes a frame.
    ///
    /// # Errors
    /// If the body is malformed, or the kind is not one that only clients send.
    #[inline]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`each_kind_has_the_decoder_of_its_sender` finds a forgotten kind"
    )]
    pub fn decode(frame: &AnyFrame<'a>) -> Result<Self, WireError> {
        let body = frame.body;
        match frame.kind {
            AnyKind::Open => {
                open_with_overflow(body).map(|(open, policy)| Self::Open(open, policy))
            }
            AnyKind::Attach => attach(body).map(Self::Attach),
            AnyKind::Command => command(body).map(Self::Command),
            AnyKind::LooseCommand => loose_command(body).map(Self::LooseCommand),
            AnyKind::Query => query(body).map(Self::Query),
            AnyKind::Listen => listen(body).map(Self::Listen),
            AnyKind::KeepAlive => Ok(Self::KeepAlive(body)),
            AnyKind::Close => close(body).map(Self::Close),
            AnyKind::Renew => Renew::read(body).map(Self::Renew),
            AnyKind::ReaderAttach => attach(body).map(Self::ReaderAttach),
            AnyKind::ReaderListen => listen(body).map(Self::ReaderListen),
            AnyKind::Receipt => Receipt::read(body).map(Self::Receipt),
            AnyKind::RecentQuery => RecentQuery::read(body).map(Self::RecentQuery),
            AnyKind::Identify => Identify::read(body).map(Self::Identify),
            AnyKind::LaterQuery => LaterQuery::read(body).map(Self::LaterQuery),
            other => Err(other.unexpected()),
        }
    }

    /// The group that it is for, if it names one. Otherwise its attachments stand for groups.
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

    /// The attachment that it names instead of a group. A keep-alive has one in each item.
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
