//! A shard as the loop drives it.

use crate::codes::Code;
use crate::runtime::clock::BootClock;
use crate::runtime::cold::disk::RingDisk;
use crate::runtime::driven::{Core, Identity, PeerHello};
use crate::runtime::sockets::outbox::RingOutbox;
use crate::shard::{ConnectionId, News, NodeFacts, PeerId, Shard, ShardError, SiblingMessage};
use crate::storage::WriteToken;
use margay_types::{ClusterId, NodeId, ShardId};
use margay_wire::{AnyFrame, Hello, HelloKind};
use std::io;

/// The seams of a server: the ring's disk and sockets, and the machine's clock.
pub struct RingSeams;

impl crate::shard::Seams for RingSeams {
    type Disk = RingDisk;
    type Outbox = RingOutbox;
    type Clock = BootClock;
}

/// A server's shard.
pub struct ShardCore {
    shard: Shard<RingSeams>,
    facts: NodeFacts,
    failure: Option<Code>,
}

impl ShardCore {
    /// The shard of a node.
    #[must_use]
    pub fn new(facts: NodeFacts, shard: Shard<RingSeams>) -> Self {
        Self {
            shard,
            facts,
            failure: None,
        }
    }

    /// The shard, for a visitor who looks at it.
    pub(crate) fn shard(&mut self) -> &mut Shard<RingSeams> {
        &mut self.shard
    }

    /// Stops at once, as after a write that failed: nothing more is acknowledged.
    pub(crate) fn give_up(&mut self, code: Code) {
        self.failure.get_or_insert(code);
    }
}

impl Core for ShardCore {
    fn identity(&self) -> Identity {
        let (cluster, node) = self
            .shard
            .membership()
            .unwrap_or((ClusterId::ZERO, NodeId::new(0)));
        Identity {
            cluster,
            node,
            incarnation: self.facts.incarnation,
            life: self.facts.life,
            shard: self.facts.shard,
            shard_count: self.facts.shard_count,
            rules: self.shard.rules(),
        }
    }

    fn begin_turn(&mut self) {
        self.shard.begin_turn();
    }

    fn on_tick(&mut self) {
        self.shard.on_tick();
    }

    fn on_client_open(&mut self, connection: ConnectionId, hello: &Hello) {
        match hello.kind {
            HelloKind::Admin => self.shard.on_operator_open(connection),
            HelloKind::Client | HelloKind::Peer => self.shard.on_client_open(connection),
        }
    }

    fn on_client_origin(&mut self, connection: ConnectionId, address: String) {
        self.shard.on_client_origin(connection, address);
    }

    fn on_client_frame(&mut self, connection: ConnectionId, frame: AnyFrame<'_>) {
        self.shard.on_client_frame(connection, &frame);
    }

    fn on_client_closed(&mut self, connection: ConnectionId) {
        self.shard.on_client_closed(connection);
    }

    fn on_peer_up(&mut self, peer: PeerId, hello: PeerHello) {
        self.shard.on_peer_offer(peer, hello.newest);
        self.shard.on_peer_up(peer, hello.life);
    }

    fn on_peer_frame(&mut self, peer: PeerId, frame: AnyFrame<'_>) {
        self.shard.on_peer_frame(peer, &frame);
    }

    fn on_peer_down(&mut self, peer: PeerId) {
        self.shard.on_peer_down(peer);
    }

    fn introduction(&self) -> Vec<u8> {
        self.shard.introduction()
    }

    fn on_introduction(&mut self, frame: AnyFrame<'_>) {
        self.shard.on_introduction(&frame);
    }

    fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage) {
        self.shard.on_sibling_message(from, message);
    }

    fn on_written(&mut self, token: WriteToken, result: io::Result<usize>) {
        self.shard.on_written(token, result);
    }

    fn end_turn(&mut self) {
        self.shard.end_turn();
        for news in self.shard.take_news() {
            let is_routine = news.is_routine();
            let News { code, group, text } = news;
            match group {
                Some(group) if is_routine => tracing::info!(%code, %group, "{text}"),
                None if is_routine => tracing::info!(%code, "{text}"),
                Some(group) => tracing::warn!(%code, %group, "{text}"),
                None => tracing::warn!(%code, "{text}"),
            }
        }
        let Some(failure) = self.shard.take_failure() else {
            return;
        };
        if self.failure.is_none() && self.shard.is_ready_to_stop() {
            // What leaving cancels, such as the filling of a spare, is no failure of the device.
            return;
        }
        let code = code_of(&failure);
        if code == Code::NodeLeft {
            tracing::info!(%code, "{failure}");
        } else {
            tracing::error!(%code, "the shard stops: {failure}");
        }
        self.failure.get_or_insert(code);
    }

    fn has_more(&self) -> bool {
        self.failure.is_none() && self.shard.has_more()
    }

    fn request_stop(&mut self) {
        self.shard.request_stop();
    }

    fn is_stopped(&self) -> bool {
        self.failure.is_some() || self.shard.is_ready_to_stop()
    }

    fn failure(&self) -> Option<Code> {
        self.failure
    }
}

const fn code_of(failure: &ShardError) -> Code {
    match failure {
        ShardError::Storage(_) => Code::LogDeviceFailed,
        ShardError::Left => Code::NodeLeft,
        ShardError::Gone(_) => Code::NodeGone,
        ShardError::Diverged => Code::ReplicaDiverged,
        ShardError::Birth { .. } => Code::DirectoryFailed,
    }
}
