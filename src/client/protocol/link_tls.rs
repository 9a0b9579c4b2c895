//! Encrypts and decrypts the traffic of connections with TLS.
//!
//! TLS sits between the protocol's frames and the *driver* (the code that does the socket I/O), so no driver has to
//! implement it:
//!
//! ```text
//!   sending     frames ──> Link::out ── next_unsent ──> TLS records ── unsent ──> driver
//!   receiving   driver ── on_received ──> Protocol::plain ──> frames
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

    /// Chooses the TLS configuration if the protocol has none yet: `tls` if given, and otherwise the default of the
    /// process.
    pub(crate) fn choose_tls(&mut self, tls: Option<&Tls>) {
        let own = self.tls.take().or_else(|| tls.cloned());
        self.tls = own.or_else(Tls::default_of_process);
    }

    /// Begins the TLS handshake of a new connection, unless the connection uses plain text. Returns `false` if that
    /// failed and the connection was closed.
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

    /// Decrypts received bytes, and handles the frames in them. Closes the connection if TLS fails.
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
            // Send the TLS alert before closing the connection, so that the node can log the cause.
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

    /// Closes a connection whose TLS has failed, once the alert has been sent.
    pub(super) fn end_if_alerted(&mut self, connection: ConnectionId) {
        if let Some(reason) = self.link(connection).and_then(Link::tls_failure)
            && self.unsent(connection).is_empty()
        {
            self.hang_up(connection, &reason);
        }
    }

    /// Returns whether the link may be redialed without TLS, because TLS is optional and the node has sent nothing.
    pub(super) fn may_fall_back(&self, connection: ConnectionId) -> bool {
        let secure = self.link(connection).and_then(|it| it.tls.as_ref());
        secure.is_some_and(|it| it.channel.may_fall_back())
    }

    /// Redials the connection's link immediately, without TLS. The sessions that wait for the link keep waiting.
    pub(super) fn fall_back(&mut self, connection: ConnectionId) {
        if let Some(link) = self.link_mut(connection) {
            link.become_idle();
            link.plain_generation = link.generation + 1;
            self.ensure_dialed(connection.link);
        }
    }
}
