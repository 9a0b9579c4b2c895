//! Tracks which client sessions are attached to which connections.
//!
//! A session outlives its connections. An *attachment* binds a session to one connection, and has a number that is
//! valid on that connection. Later frames then identify the session by this number alone.
//!
//! When a connection closes, its attachments end, but the sessions stay open.
//!
//! When a session ends, all its attachments are removed, including those on connections that its client no longer uses
//! for it. Otherwise a long-lived connection would fill up with the attachments of ended sessions. If the client still
//! uses the session, it must attach the session again. The answer then says how the session ended.

use crate::limits::{ATTACHMENTS_MAX, SESSIONS_PER_CONNECTION_MAX};
use crate::shard::parts::links::address::ConnectionId;
use margay_types::{ClientId, GroupId, SessionId, ShardId};
use margay_wire::client::Attachment as AttachmentNumber;
use std::collections::BTreeMap;

/// A session that is attached to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attachment {
    /// The session's group.
    pub(crate) group: GroupId,
    /// The attached session.
    pub(crate) session: SessionId,
    /// The client that owns the session.
    pub(crate) client: ClientId,
}

/// Why a session could not be attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttachError {
    /// The connection or the shard has reached its limit of attachments, or the connection has no attachment numbers
    /// left.
    TooMany,
    /// The connection was closed in the meantime.
    ConnectionClosed,
}

/// The attachments of one connection, by number. Numbers are never reused. Otherwise a delayed frame for an ended
/// session could reach another session.
#[derive(Debug, Default)]
struct ConnectionTable {
    attachments: BTreeMap<u32, Attachment>,
    next_number: u32,
}

/// The attachments of all client connections that a shard serves.
///
/// A connection's socket belongs to one shard, but its sessions may be on other shards. The number of an attachment
/// therefore identifies the shard that assigned it, so that frames can be forwarded there. For example, shard 1 of 4
/// assigns the numbers 1, 5, 9, and so on.
#[derive(Debug)]
pub(crate) struct Attachments {
    connections: BTreeMap<ConnectionId, ConnectionTable>,
    /// The attachment number of each session on each of its connections.
    numbers: BTreeMap<(GroupId, SessionId, ConnectionId), u32>,
    shard: ShardId,
    shard_count: u16,
}

impl Attachments {
    /// Creates an empty table for `shard`, on a node with `shard_count` shards.
    pub(crate) const fn new(shard: ShardId, shard_count: u16) -> Self {
        Self {
            connections: BTreeMap::new(),
            numbers: BTreeMap::new(),
            shard,
            shard_count,
        }
    }

    /// Registers a new connection.
    pub(crate) fn on_open(&mut self, connection: ConnectionId) {
        let table = ConnectionTable {
            next_number: u32::from(self.shard.number()),
            ..ConnectionTable::default()
        };
        self.connections.insert(connection, table);
    }

    /// Returns whether the connection is registered and still open.
    pub(crate) fn is_open(&self, connection: ConnectionId) -> bool {
        self.connections.contains_key(&connection)
    }

    /// Attaches a session to a connection, and returns the number of the attachment. A session that is already attached
    /// to this connection keeps its number.
    pub(crate) fn attach(
        &mut self,
        connection: ConnectionId,
        attachment: Attachment,
    ) -> Result<u32, AttachError> {
        let table = self
            .connections
            .get_mut(&connection)
            .ok_or(AttachError::ConnectionClosed)?;
        let key = (attachment.group, attachment.session, connection);
        if let Some(number) = self.numbers.get(&key) {
            return Ok(*number);
        }
        let step = u32::from(self.shard_count);
        let is_used_up = table.next_number >= AttachmentNumber::NONE.0 - step;
        let is_full = table.attachments.len() >= SESSIONS_PER_CONNECTION_MAX;
        if is_used_up || is_full || self.numbers.len() >= ATTACHMENTS_MAX {
            return Err(AttachError::TooMany);
        }
        let number = table.next_number;
        table.next_number += step;
        table.attachments.insert(number, attachment);
        self.numbers.insert(key, number);
        Ok(number)
    }

    /// Detaches a session from one connection. The session stays open.
    pub(crate) fn detach(&mut self, connection: ConnectionId, attachment: &Attachment) {
        let key = (attachment.group, attachment.session, connection);
        if let Some(number) = self.numbers.remove(&key)
            && let Some(table) = self.connections.get_mut(&connection)
        {
            table.attachments.remove(&number);
        }
    }

    /// Removes a session that has ended from all connections.
    pub(crate) fn on_session_ended(&mut self, group: GroupId, session: SessionId) {
        let connection = |shard, number| ConnectionId { shard, number };
        let first = (group, session, connection(ShardId::FIRST, 0));
        let last = (group, session, connection(ShardId::ANY, u64::MAX));
        for ((.., connection), number) in self.numbers.extract_if(first..=last, |_, _| true) {
            let table = self.connections.get_mut(&connection);
            let table = table.expect("a connection takes its attachments with it");
            table.attachments.remove(&number);
        }
    }

    /// Removes all attachments of a group. Called when this shard stops running the group's replica, or when an
    /// operator forces the group to recover. The clients must attach their sessions again.
    pub(crate) fn on_replica_ended(&mut self, group: GroupId) {
        self.retain_sessions(group, |_| false);
    }

    /// Keeps only those attachments of `group` whose session passes `is_open`. The attachments of other groups are not
    /// affected.
    pub(crate) fn retain_sessions(&mut self, group: GroupId, is_open: impl Fn(SessionId) -> bool) {
        let connection = |shard, number| ConnectionId { shard, number };
        let first = (group, SessionId::new(0), connection(ShardId::FIRST, 0));
        let last = (
            group,
            SessionId::new(u64::MAX),
            connection(ShardId::ANY, u64::MAX),
        );
        let sessions = self.numbers.range(first..=last);
        let sessions = sessions.map(|((_, session, _), _)| *session);
        let sessions: Vec<SessionId> = sessions.filter(|session| !is_open(*session)).collect();
        for session in sessions {
            self.on_session_ended(group, session);
        }
    }

    /// Returns the attachment that has this number on the connection.
    pub(crate) fn find(&self, connection: ConnectionId, number: u32) -> Option<Attachment> {
        let table = self.connections.get(&connection)?;
        table.attachments.get(&number).copied()
    }

    /// Removes a closed connection and its attachments.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        let table = self.connections.remove(&connection).unwrap_or_default();
        for attachment in table.attachments.into_values() {
            let key = (attachment.group, attachment.session, connection);
            self.numbers.remove(&key);
        }
    }

    /// Returns the connections to which a session is attached.
    pub(crate) fn connections_of(
        &self,
        group: GroupId,
        session: SessionId,
    ) -> impl Iterator<Item = ConnectionId> {
        let at = |shard, number| (group, session, ConnectionId { shard, number });
        let all = self
            .numbers
            .range(at(ShardId::FIRST, 0)..=at(ShardId::ANY, u64::MAX));
        all.rev().map(|((.., connection), _)| *connection)
    }

    /// Returns the group and the session of every attachment.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (GroupId, SessionId)> {
        self.numbers
            .keys()
            .map(|(group, session, _)| (*group, *session))
    }

    /// Returns the number of connections of clients and operators whose sockets belong to this shard.
    pub(crate) fn connection_count(&self) -> usize {
        let own = self.shard;
        let open = self.connections.keys();
        open.filter(|connection| connection.shard == own).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(number: u64) -> ConnectionId {
        let shard = ShardId::FIRST;
        ConnectionId { shard, number }
    }

    /// A frame that names only an attachment must reach the right shard.
    #[test]
    fn an_attachment_number_identifies_its_shard() {
        let mut attachments = Attachments::new(ShardId::new(2), 3);
        attachments.on_open(connection(1));
        for session in 1..10 {
            let attachment = Attachment {
                group: GroupId::new(5),
                session: SessionId::new(session),
                client: ClientId::ZERO,
            };
            let number = attachments.attach(connection(1), attachment).unwrap();
            assert_eq!(number % 3, 2);
        }
    }

    #[test]
    fn attachment_numbers_are_local_to_a_connection() {
        let mut attachments = Attachments::new(ShardId::FIRST, 1);
        let attachment = Attachment {
            group: GroupId::new(3),
            session: SessionId::new(12),
            client: ClientId::ZERO,
        };
        let (one, two) = (connection(1), connection(2));
        attachments.on_open(one);
        attachments.on_open(two);
        assert_eq!(attachments.attach(one, attachment), Ok(0));
        assert_eq!(attachments.attach(one, attachment), Ok(0));
        assert_eq!(attachments.attach(two, attachment), Ok(0));
        attachments.on_closed(one);
        assert_eq!(attachments.find(one, 0), None);
        assert_eq!(
            attachments.attach(one, attachment),
            Err(AttachError::ConnectionClosed)
        );
        assert_eq!(attachments.find(two, 0), Some(attachment));
    }

    #[test]
    fn attachments_per_connection_are_limited() {
        let mut attachments = Attachments::new(ShardId::FIRST, 1);
        let connection = connection(1);
        attachments.on_open(connection);
        let attachment = |number| Attachment {
            group: GroupId::new(3),
            session: SessionId::new(number),
            client: ClientId::ZERO,
        };
        let most = SESSIONS_PER_CONNECTION_MAX as u64;
        for number in 1..=most {
            assert!(attachments.attach(connection, attachment(number)).is_ok());
        }
        let beyond = attachments.attach(connection, attachment(most + 1));
        assert_eq!(beyond, Err(AttachError::TooMany));
        attachments.on_session_ended(GroupId::new(3), SessionId::new(1));
        assert!(attachments.attach(connection, attachment(most + 1)).is_ok());
    }

    /// Sixteen connections with the maximum number of sessions fill a shard.
    #[test]
    fn attachments_per_shard_are_limited() {
        let mut attachments = Attachments::new(ShardId::FIRST, 1);
        let attachment = |number| Attachment {
            group: GroupId::new(3),
            session: SessionId::new(number),
            client: ClientId::ZERO,
        };
        let most = (ATTACHMENTS_MAX / SESSIONS_PER_CONNECTION_MAX) as u64;
        for number in 1..=most + 1 {
            attachments.on_open(connection(number));
        }
        for number in 1..=most {
            for session in 1..=SESSIONS_PER_CONNECTION_MAX as u64 {
                let attached = attachments.attach(connection(number), attachment(session));
                assert!(attached.is_ok());
            }
        }
        let beyond = connection(most + 1);
        let refused = attachments.attach(beyond, attachment(1));
        assert_eq!(refused, Err(AttachError::TooMany));
        attachments.on_session_ended(GroupId::new(3), SessionId::new(1));
        for session in 2..2 + most {
            assert!(attachments.attach(beyond, attachment(session)).is_ok());
        }
        assert!(attachments.attach(beyond, attachment(1_000)).is_err());
        attachments.on_closed(connection(2));
        assert!(attachments.attach(beyond, attachment(1_000)).is_ok());
    }

    #[test]
    fn ended_sessions_do_not_count_against_the_limit() {
        let mut attachments = Attachments::new(ShardId::FIRST, 1);
        let connection = connection(1);
        attachments.on_open(connection);
        let group = GroupId::new(3);
        for number in 1..=2 * SESSIONS_PER_CONNECTION_MAX as u64 {
            let session = SessionId::new(number);
            let attachment = Attachment {
                group,
                session,
                client: ClientId::ZERO,
            };
            let attached = attachments.attach(connection, attachment).unwrap();
            attachments.on_session_ended(group, session);
            assert_eq!(attachments.find(connection, attached), None);
        }
    }
}
