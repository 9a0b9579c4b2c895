//! Closes the connections of a shard (an event loop thread), either immediately or gracefully.
//!
//! A graceful close sends the queued bytes, and shuts down the sending direction. It then waits until the other side
//! closes or a deadline passes.
//!
//! After either kind of close, the connection stays in the table `connections` until the kernel has completed all
//! operations on its socket.

use super::connection::{Connection, PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::peer_link::PeerLinks;
use super::splitter_memory::SplitterMemory;
use super::tcp_state;
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::listener;
use crate::runtime::limits::HALF_CLOSE_TIMEOUT;
use crate::runtime::slots::Key;

impl Network {
    /// Handles the end of a connection's input. The other side may still be reading. So if bytes are queued for a
    /// client or for a closing connection, they get `HALF_CLOSE_TIMEOUT` to be sent. In all other cases, and if the TCP
    /// connection has already ended, the connection is closed immediately.
    pub(crate) fn on_half_close<C: Core>(&mut self, key: Key, context: &mut CoreContext<'_, C>) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        let remote_may_read = matches!(connection.phase, Phase::Client | Phase::Closing);
        let has_backlog = self.outgoing.borrow().has_backlog(key);
        if !remote_may_read || !has_backlog || tcp_state::has_ended(&connection.socket) {
            self.close(key, context);
            return;
        }
        connection.half_close_deadline_ns = Some(context.now_ns + nanoseconds(HALF_CLOSE_TIMEOUT));
        self.notify_closed(key, context);
        self.outgoing.borrow_mut().close_when_sent(key);
        self.add_deadline(key, context.now_ns);
    }

    /// Closes each connection once its queued bytes have been sent. Called when the shard stops.
    ///
    /// Also stops dialing, by replacing `links` with an empty list of peers. The random seed of that list does not
    /// matter.
    pub(crate) fn close_all_gracefully<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        self.links = PeerLinks::new(1);
        self.probes.stop_refreshing();
        for key in self.keys() {
            self.notify_closed(key, context);
            if let Some(connection) = self.connections.find_mut(key) {
                connection.phase = Phase::Closing;
            }
            self.outgoing.borrow_mut().close_when_sent(key);
        }
    }

    /// Closes all connections immediately.
    pub(crate) fn close_all<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        for key in self.keys() {
            self.close(key, context);
        }
    }

    /// Continues a graceful close after the last queued bytes have been sent. Shuts down only the sending direction,
    /// and waits for the other side to close. A full close could cause a TCP reset, and the other side could then lose
    /// the last bytes.
    pub(crate) fn shut_down_sending<C: Core>(
        &mut self,
        key: Key,
        context: &mut CoreContext<'_, C>,
    ) {
        self.notify_closed(key, context);
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        if matches!(connection.phase, Phase::Closed) {
            return;
        }
        if connection.half_close_deadline_ns.is_some() {
            // The other side has already shut down its sending direction, so there is nothing to wait for.
            self.close(key, context);
            return;
        }
        connection.phase = Phase::Closing;
        listener::shut_down_sending(&connection.socket);
        self.add_deadline(key, context.now_ns);
    }

    /// Closes a connection immediately, and discards the bytes that are queued for it.
    pub(crate) fn close<C: Core>(&mut self, key: Key, context: &mut CoreContext<'_, C>) {
        self.notify_closed(key, context);
        if let Some(connection) = self.connections.find_mut(key) {
            connection.phase = Phase::Closed;
            listener::shut_down(&connection.socket);
            self.outgoing.borrow_mut().discard_queued(key);
            self.free_if_closed(key);
        }
    }

    /// Reports the end of a connection, without touching its socket.
    ///
    /// * If the connection was established, notifies the shard's logic (`context.core`).
    /// * If it was dialed, or established with a peer (a shard of another node), notifies `links`, which schedules the
    ///   next dial.
    ///
    /// Moves the connection to `Closing` unless it is `Closed`, so a repeated call reports nothing.
    pub(crate) fn notify_closed<C: Core>(&mut self, key: Key, context: &mut CoreContext<'_, C>) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        match std::mem::replace(&mut connection.phase, Phase::Closing) {
            Phase::Client => {
                self.clients -= 1;
                let splitter = std::mem::take(&mut connection.splitter);
                self.splitter_totals
                    .replace(SplitterMemory::of(&splitter), SplitterMemory::default());
                context.core.on_client_closed(self.connection_id(key));
            }
            Phase::Peer(peer) => {
                self.outgoing.borrow_mut().unbind_peer(peer);
                self.links.on_down(peer, key, context.now_ns);
                context.core.on_peer_down(peer);
            }
            Phase::Dialing(peer)
            | Phase::AwaitingHello(PartialHello {
                dialed: Some(peer), ..
            }) => {
                self.links.on_down(peer, key, context.now_ns);
                self.probes.on_dial_ended(peer);
            }
            Phase::AwaitingHello(_) | Phase::HandingOver(_) | Phase::Closing => {}
            Phase::Closed => connection.phase = Phase::Closed,
        }
    }

    /// Removes a connection from `connections` if it is closed and the kernel has no operation in flight on its socket.
    pub(crate) fn free_if_closed(&mut self, key: Key) {
        let connection = self.connections.find(key);
        let is_removable = |connection: &Connection| {
            matches!(connection.phase, Phase::Closed) && connection.is_idle()
        };
        if connection.is_some_and(is_removable) {
            self.connections.remove(key);
            self.outgoing.borrow_mut().remove(key);
        }
    }
}
