//! How connections end: at once, or when their last bytes have left.

use super::connection::{Connection, Greeting, Phase};
use super::network::{Network, Surroundings};
use super::peer_link::PeerLinks;
use super::silence;
use crate::runtime::clock::nanoseconds;
use crate::runtime::driven::Core;
use crate::runtime::kernel::listener;
use crate::runtime::limits::FAREWELL_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// The other side says no more. It may still read: what is queued for it leaves.
    pub(crate) fn on_all_said<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        let may_read = matches!(connection.phase, Phase::Client | Phase::Leaving);
        let is_owed = self.outgoing.borrow().is_owed(key);
        if !may_read || !is_owed || silence::has_ended(&connection.socket) {
            self.end(key, around);
            return;
        }
        connection.farewell_by_ns = Some(around.now_ns + nanoseconds(FAREWELL_MAX));
        self.announce_end(key, around);
        self.outgoing.borrow_mut().close_after(key);
        self.watch(key, around.now_ns);
    }

    /// The core stops: every connection ends when its last bytes have left.
    pub(crate) fn leave_all<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        self.links = PeerLinks::new(1);
        self.probes.stop();
        for key in self.keys() {
            self.announce_end(key, around);
            if let Some(connection) = self.connections.find_mut(key) {
                connection.phase = Phase::Leaving;
            }
            self.outgoing.borrow_mut().close_after(key);
        }
    }

    /// The core stops now.
    pub(crate) fn end_all<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        for key in self.keys() {
            self.end(key, around);
        }
    }

    /// The last bytes have left: waits for the other side to close, so that a reset cannot overtake them.
    pub(crate) fn leave<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        self.announce_end(key, around);
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        if matches!(connection.phase, Phase::Dead) {
            return;
        }
        if connection.farewell_by_ns.is_some() {
            // The other side has closed already.
            self.end(key, around);
            return;
        }
        connection.phase = Phase::Leaving;
        listener::shut_down_sending(&connection.socket);
        self.watch(key, around.now_ns);
    }

    /// Ends a connection at once.
    pub(crate) fn end<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        self.announce_end(key, around);
        if let Some(connection) = self.connections.find_mut(key) {
            connection.phase = Phase::Dead;
            listener::shut_down(&connection.socket);
            self.outgoing.borrow_mut().give_up(key);
            self.retire(key);
        }
    }

    /// Tells the shard, and the links, that a connection is over.
    pub(crate) fn announce_end<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        match std::mem::replace(&mut connection.phase, Phase::Leaving) {
            Phase::Client => {
                self.clients -= 1;
                let splitter = std::mem::take(&mut connection.splitter);
                self.partial_bytes -= splitter.partial_bytes();
                around.core.on_client_closed(self.connection_id(key));
            }
            Phase::Peer(peer) => {
                self.outgoing.borrow_mut().unbind_peer(peer);
                self.links.on_down(peer, key, around.now_ns);
                around.core.on_peer_down(peer);
            }
            Phase::Dialing(peer)
            | Phase::Greeting(Greeting {
                dialed: Some(peer), ..
            }) => {
                self.links.on_down(peer, key, around.now_ns);
                self.probes.on_ended(peer);
            }
            Phase::Greeting(_) | Phase::HandingOver(_) | Phase::Leaving => {}
            Phase::Dead => connection.phase = Phase::Dead,
        }
    }

    /// Frees the place of a dead connection when the kernel is done with it.
    pub(crate) fn retire(&mut self, key: Key) {
        let connection = self.connections.find(key);
        let is_over = |connection: &Connection| {
            matches!(connection.phase, Phase::Dead) && connection.is_idle()
        };
        if connection.is_some_and(is_over) {
            self.connections.remove(key);
            self.outgoing.borrow_mut().forget(key);
        }
    }
}
