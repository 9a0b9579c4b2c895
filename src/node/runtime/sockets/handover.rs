//! Moves a socket from the shard (event loop thread) that accepted it to the shard that it is meant for.
//!
//! Any shard of a node may accept a connection, and only the first message, the *hello*, says which shard the sender
//! wants. Moving the socket once avoids forwarding each of its frames between threads. The steps are:
//!
//! 1. `begin_handover` marks the connection.
//! 2. `stop_receiving_for_handover` cancels its receive operation.
//! 3. When that operation has ended, `hand_over` queues the socket for the target shard.
//! 4. On the target shard, `on_handed_socket` answers the hello.
//!
//! Bytes that arrive before the receive operation has ended move with the socket, in order. A correct client sends no
//! such bytes, because it waits for the answer to its hello.

use super::connection::{PartialHello, Phase};
use super::handed_socket::{HandedSocket, Handover};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::listener;
use crate::runtime::kernel::ring::Ring;
use crate::runtime::limits::HANDOVER_BYTES_MAX;
use crate::runtime::slots::Key;
use margay_types::ShardId;
use margay_wire::Hello;
use margay_wire::hello::Counts;
use std::rc::Rc;

impl Network {
    /// Marks a connection for handover to the shard `to`, which its hello has asked for.
    pub(crate) fn begin_handover(&mut self, key: Key, to: ShardId, hello: &Hello, counts: Counts) {
        let handover = Handover {
            to,
            hello: *hello,
            counts,
            early_bytes: Vec::new(),
            is_receive_cancelled: false,
        };
        self.set_phase(key, Phase::HandingOver(Box::new(handover)));
    }

    /// Cancels the receive operation of a connection that is being handed over, unless it was cancelled before. The
    /// handover continues when that operation has ended. Does nothing for other connections.
    pub(crate) fn stop_receiving_for_handover(&mut self, ring: &mut Ring, key: Key) {
        if let Some(connection) = self.connections.find_mut(key)
            && let Phase::HandingOver(handover) = &mut connection.phase
            && let Some(receive) = connection.receive
            && !std::mem::replace(&mut handover.is_receive_cancelled, true)
        {
            ring.cancel(receive);
        }
    }

    /// Removes a connection from this shard, and queues its socket for the target shard. Closes the socket instead if
    /// too many bytes followed the hello. The kernel must have no operation in flight on the socket.
    pub(crate) fn hand_over(&mut self, key: Key) {
        let connection = self.connections.remove(key);
        self.outgoing.borrow_mut().remove(key);
        let Some(connection) = connection else { return };
        let Phase::HandingOver(handover) = connection.phase else {
            unreachable!("only a connection that is being handed over is handed over");
        };
        let Ok(socket) = Rc::try_unwrap(connection.socket) else {
            unreachable!("no operation holds the socket of an idle connection");
        };
        if handover.early_bytes.len() > HANDOVER_BYTES_MAX {
            // A correct client does not send this much before its hello is answered.
            listener::shut_down(&socket);
            return;
        }
        let handed = HandedSocket {
            socket,
            permit: connection.permit,
            hello: handover.hello,
            counts: handover.counts,
            early_bytes: handover.early_bytes,
            tls: connection.tls,
        };
        self.handovers.push_back((handover.to, handed));
    }

    /// Closes a socket that its target shard cannot take, and logs a warning. For example, that shard may hang, be
    /// still recovering, or be stopping.
    pub(crate) fn on_handover_refused(&mut self, handed: &HandedSocket, now_ns: u64) {
        let remote = listener::remote_address(&handed.socket);
        let remote = remote.map_or_else(|| "gone".to_owned(), |address| address.to_string());
        let text = format!("{remote} for shard {}", handed.hello.to_shard);
        listener::shut_down(&handed.socket);
        self.notices
            .log(NoticeKind::ShardNotAccepting, now_ns, &text);
    }

    /// Takes over a socket that another shard has accepted, and answers its hello.
    pub(crate) fn on_handed_socket<C: Core>(
        &mut self,
        ring: &mut Ring,
        handed: HandedSocket,
        context: &mut CoreContext<'_, C>,
    ) {
        self.evict_if_full(context);
        let phase = Phase::AwaitingHello(PartialHello::new(None));
        let key = self.add_connection(handed.socket, handed.permit, phase, context.now_ns);
        if let (Some(tls_context), Some(tls)) = (&mut self.tls_context, &handed.tls) {
            tls_context.on_handed_over(key, tls);
        }
        self.connections.find_mut(key).expect("opened above").tls = handed.tls;
        self.start_receive(ring, key);
        self.answer_hello(key, &handed.hello, handed.counts, context);
        if !handed.early_bytes.is_empty() {
            self.on_frame_bytes(key, &handed.early_bytes, context);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::ClusterId;
    use margay_wire::HelloKind;
    use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, recv, socketpair};
    use std::os::fd::OwnedFd;

    /// Hands over a connection on which the bytes `early_bytes` arrived in pieces after the hello. Returns the socket
    /// that is queued for the target shard, if any, and the socket of the other side.
    fn hand_over(early_bytes: &[u8]) -> (Option<HandedSocket>, OwnedFd) {
        let mut network = Network::for_tests(1);
        let (ours, theirs) = socketpair(
            AddressFamily::UNIX,
            SocketType::STREAM,
            SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
            None,
        )
        .unwrap();
        let permit = network.budget.permit_accepted().unwrap();
        let key = network.add_connection(
            ours,
            permit,
            Phase::AwaitingHello(PartialHello::new(None)),
            0,
        );
        let hello = Hello::of_client(HelloKind::Client, ClusterId::ZERO);
        network.begin_handover(key, ShardId::new(1), &hello, Counts::default());
        let connection = network.connections.find_mut(key).unwrap();
        let Phase::HandingOver(handover) = &mut connection.phase else {
            panic!("its handover has begun");
        };
        for piece in early_bytes.chunks(1_000) {
            handover.buffer_early_bytes(piece);
        }
        assert!(handover.early_bytes.len() <= HANDOVER_BYTES_MAX + 1);
        network.hand_over(key);
        (
            network.handovers.pop_front().map(|(_, handed)| handed),
            theirs,
        )
    }

    fn received(socket: &OwnedFd) -> rustix::io::Result<usize> {
        recv(socket, &mut [0_u8; 1][..], RecvFlags::empty()).map(|(count, _)| count)
    }

    #[test]
    fn early_bytes_move_with_the_socket_and_too_many_close_it() {
        let mut early_bytes: Vec<u8> = (0..=250).cycle().take(HANDOVER_BYTES_MAX).collect();
        let (handed, theirs) = hand_over(&early_bytes);
        assert_eq!(handed.unwrap().early_bytes, early_bytes, "all, in order");
        early_bytes.push(7);
        drop(theirs);
        let (handed, theirs) = hand_over(&early_bytes);
        assert!(handed.is_none(), "nobody takes it");
        assert_eq!(received(&theirs), Ok(0), "it is closed");
    }
}
