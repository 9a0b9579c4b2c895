//! Encrypts and decrypts the traffic of connections with TLS.
//!
//! The *driver*, the code that does the socket I/O, only handles the encrypted bytes. So no driver has to implement
//! TLS. Outgoing frames are encrypted when the driver calls `next_unsent`. Incoming bytes are decrypted when it calls
//! `on_received`.
//!
//! A *link* holds the connection to one destination, and persists across reconnects. Its `generation` counts its dials.

use super::Protocol;
use crate::protocol::ConnectionId;
use crate::protocol::state::link::{Link, LinkTls};
use crate::tls::Tls;

impl Protocol {
    /// Uses this TLS configuration for all connections that are made from now on.
    #[cfg(feature = "tls")]
    pub fn use_tls(&mut self, tls: &Tls) {
        self.tls = Some(tls.clone());
    }

    /// Sets the TLS configuration unless one is already set. Uses `tls` if given, and otherwise the default of the
    /// process.
    pub(crate) fn choose_tls(&mut self, tls: Option<&Tls>) {
        let configured = self.tls.take().or_else(|| tls.cloned());
        self.tls = configured.or_else(Tls::default_of_process);
    }

    /// Begins the TLS handshake of a new connection, unless the connection uses plain text. If TLS cannot be set up,
    /// closes the connection and returns `false`.
    pub(super) fn begin_tls(&mut self, connection: ConnectionId) -> bool {
        let (Some(tls), Some(link)) = (self.tls.clone(), self.link_mut(connection)) else {
            return true;
        };
        // `fall_back` has chosen plain text for this dial.
        if link.no_tls_generation == link.generation {
            return true;
        }
        let tls_state = tls.channel(&link.address).map(LinkTls::new).map(Box::new);
        if let Err(reason) = tls_state.map(|it| link.tls = Some(it)) {
            self.hang_up(connection, &reason);
        }
        self.link(connection).is_some()
    }

    /// Decrypts received TLS records, and handles the frames in them. If TLS fails, closes the connection, possibly
    /// after sending an alert.
    pub(super) fn on_tls_records(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let mut plain = core::mem::take(&mut self.plain);
        plain.clear();
        let tls_state = self.link_mut(connection).and_then(|it| it.tls.as_mut());
        let Some(tls_state) = tls_state.filter(|it| it.failure.is_none()) else {
            return;
        };
        tls_state.failure = tls_state.channel.receive(bytes, &mut plain).err();
        let (failure, wants_send) = (tls_state.failure.clone(), tls_state.channel.wants_send());
        match failure {
            None => {
                self.unsent.extend(wants_send.then_some(connection));
                self.on_plaintext(connection, &plain);
            }
            // Queue the TLS alert, so that the node can log the cause. `close_if_alert_sent` closes the connection once
            // the alert is sent.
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

    /// Closes the connection if its TLS has failed and the alert has been sent.
    pub(super) fn close_if_alert_sent(&mut self, connection: ConnectionId) {
        if let Some(reason) = self.link(connection).and_then(Link::tls_failure)
            && self.unsent(connection).is_empty()
        {
            self.hang_up(connection, &reason);
        }
    }

    /// Returns whether the link may be redialed without TLS, because TLS is optional and the node has sent nothing.
    pub(super) fn may_fall_back(&self, connection: ConnectionId) -> bool {
        let tls_state = self.link(connection).and_then(|it| it.tls.as_ref());
        tls_state.is_some_and(|it| it.channel.may_fall_back())
    }

    /// Redials the connection's link immediately, without TLS for that one dial. Sessions that wait for the link keep
    /// waiting.
    pub(super) fn fall_back(&mut self, connection: ConnectionId) {
        if let Some(link) = self.link_mut(connection) {
            link.become_idle();
            link.no_tls_generation = link.generation + 1;
            self.ensure_dialed(connection.link);
        }
    }
}
