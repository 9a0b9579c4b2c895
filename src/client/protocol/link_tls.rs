//! TLS of the links. It lies between the frames and the driver, so no driver knows of it.
//!
//! ```text
//!   frames ──> out ── next_unsent ──> records ── unsent ──> driver ── on_received ──> plain ──> frames
//! ```

use super::Protocol;
use crate::protocol::ConnectionId;
use crate::protocol::state::link::{Link, LinkTls};
use crate::tls::Tls;

impl Protocol {
    /// Uses TLS for all connections that are made from now on.
    #[cfg(feature = "tls")]
    pub fn use_tls(&mut self, tls: &Tls) {
        self.tls = Some(tls.clone());
    }

    /// Uses this TLS, or else that of the process, unless it has one.
    pub(crate) fn complete_tls(&mut self, tls: Option<&Tls>) {
        let own = self.tls.take().or_else(|| tls.cloned());
        self.tls = own.or_else(Tls::default_of_process);
    }

    /// Begins the handshake of a new connection, if it is to have one. Returns whether the connection goes on.
    pub(super) fn begin_tls(&mut self, connection: ConnectionId) -> bool {
        let (Some(tls), Some(link)) = (self.tls.clone(), self.link_mut(connection)) else {
            return true;
        };
        if link.plain_generation == link.generation {
            return true;
        }
        let secure = tls.channel(&link.address).map(LinkTls::new).map(Box::new);
        if let Err(reason) = secure.map(|it| link.tls = Some(it)) {
            self.hang_up(connection, &reason);
        }
        self.link(connection).is_some()
    }

    pub(super) fn on_records(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let mut plain = core::mem::take(&mut self.plain);
        plain.clear();
        let secure = self.link_mut(connection).and_then(|it| it.tls.as_mut());
        let Some(secure) = secure.filter(|it| it.failure.is_none()) else {
            return;
        };
        secure.failure = secure.channel.receive(bytes, &mut plain).err();
        let (failure, wants_send) = (secure.failure.clone(), secure.channel.wants_send());
        match failure {
            None => {
                self.unsent.extend(wants_send.then_some(connection));
                self.on_plain(connection, &plain);
            }
            // The alert leaves first, so that the node can log the cause.
            Some(_) if wants_send && !self.may_fall_back(connection) => {
                self.unsent.push_back(connection);
            }
            Some(reason) => {
                self.hangups.push_back(connection);
                self.on_closed(connection, self.now_ns, &reason);
            }
        }
        self.plain = plain;
    }

    /// Ends a connection whose alert has left.
    pub(super) fn end_if_alerted(&mut self, connection: ConnectionId) {
        if let Some(reason) = self.link(connection).and_then(Link::tls_failure)
            && self.unsent(connection).is_empty()
        {
            self.hang_up(connection, &reason);
        }
    }

    pub(super) fn may_fall_back(&self, connection: ConnectionId) -> bool {
        let secure = self.link(connection).and_then(|it| it.tls.as_ref());
        secure.is_some_and(|it| it.channel.may_fall_back())
    }

    /// Dials again at once, in plain text. Whoever waits for the link goes on waiting.
    pub(super) fn fall_back(&mut self, connection: ConnectionId) {
        if let Some(link) = self.link_mut(connection) {
            link.become_idle();
            link.plain_generation = link.generation + 1;
            self.want_link(connection.link);
        }
    }
}
