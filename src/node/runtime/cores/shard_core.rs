//! Adapts the engine's `Shard` (the part of a node that runs on one thread) to the `Core` trait, through which the
//! event loop drives it.
//!
//! Most calls are simply forwarded. The adapter also logs the shard's failures and its *notices* (messages for
//! operators). The engine has no access to certificates, so the adapter reports the node's TLS state to the node's
//! first shard.

use crate::runtime::clock::BootClock;
use crate::runtime::cold::disk::RingDisk;
use crate::runtime::core_trait::{Core, Identity, PeerHello};
use crate::runtime::limits::{FOUNDING_LISTEN_TICKS, SECURITY_REPORT_TICKS};
use crate::runtime::security::Security;
use crate::runtime::service_state;
use crate::runtime::sockets::outbox::RingOutbox;
use margay_engine::codes::Code;
use margay_engine::limits::{STOP_REWRITE_TICKS_MAX, TICK_NS};
use margay_engine::shard::{
    BusyTime, ConnectionId, NodeFacts, NodeLocations, Notice, PeerId, Principal, RewriteStatus,
    Shard, ShardError, SiblingMessage,
};
use margay_engine::storage::WriteToken;
use margay_types::{BootId, ClusterId, Incarnation, NodeId, ShardId};
use margay_wire::admin::security::SecurityReport;
use margay_wire::admin::{Formation, ServiceState};
use margay_wire::hello::Counts;
use margay_wire::{Frame, Hello, HelloKind};
use std::io;
use std::sync::Arc;

/// The environment of a shard in a real server: disk and sockets through io_uring or epoll, and the host's clock.
pub struct RingEnvironment;

impl margay_engine::shard::Environment for RingEnvironment {
    type Disk = RingDisk;
    type Outbox = RingOutbox;
    type Clock = BootClock;

    fn diagnosis() -> Vec<(String, String)> {
        crate::runtime::host::diagnosis::files()
    }

    fn service_state() -> ServiceState {
        service_state::current()
    }

    fn note_member_contact(cluster: ClusterId) {
        service_state::note_member_contact(cluster);
    }

    fn child_problems() -> Vec<(Code, String)> {
        service_state::child_problems()
    }
}

/// A shard of a real server, in the form that the event loop can drive.
pub struct ShardCore {
    shard: Shard<RingEnvironment>,
    facts: NodeFacts,
    /// The code of the first failure that has stopped the shard.
    failure: Option<Code>,
    /// The node's TLS state. `None` if TLS is off, or if this is not the first shard.
    security: Option<Arc<Security>>,
    ticks: u64,
    /// Whether the node's certificate named another cluster at the last check. A warning is logged only when this flag
    /// changes to `true`.
    has_foreign_certificate: bool,
}

impl ShardCore {
    /// Wraps `shard`. `facts` describes the shard and its node.
    #[must_use]
    pub fn new(facts: NodeFacts, shard: Shard<RingEnvironment>) -> Self {
        Self {
            shard,
            facts,
            failure: None,
            security: None,
            ticks: 0,
            has_foreign_certificate: false,
        }
    }

    /// Sets the node's TLS state, which is `None` if TLS is off, and reports it to the shard. Shards other than the
    /// first ignore the argument.
    pub fn with_security(mut self, security: Option<Arc<Security>>) -> Self {
        self.security = security.filter(|_| self.facts.shard == ShardId::FIRST);
        self.report_security();
        self
    }

    /// Passes the current TLS state and any certificate problems to the shard.
    fn report_security(&mut self) {
        let Some(security) = &self.security else {
            let mut report = SecurityReport::default();
            "off".clone_into(&mut report.mode);
            return self.shard.on_security(report, Vec::new());
        };
        let address = self.shard.known_address();
        if let Some(address) = address {
            security.store.keep_host_of(address);
        }
        let problems = security.problems(address);
        let foreign_warning = match self.shard.sample().formation {
            Formation::Member { name, .. } => security.foreign_cluster_warning(&name),
            Formation::Blank => None,
        };
        if let Some(text) = foreign_warning
            .as_ref()
            .filter(|_| !self.has_foreign_certificate)
        {
            tracing::warn!(code = %Code::CertificateOfOtherCluster, "{text}");
        }
        self.has_foreign_certificate = foreign_warning.is_some();
        self.shard.on_security(security.report(), problems);
    }

    /// Returns the wrapped shard, for closures that other threads run through `Shards::visit`.
    pub(crate) fn shard(&mut self) -> &mut Shard<RingEnvironment> {
        &mut self.shard
    }

    /// Marks the shard as failed with `code`, unless it has already failed. As after a failed log write, the shard
    /// stops without a graceful shutdown, and acknowledges nothing more.
    pub fn mark_failed(&mut self, code: Code) {
        self.failure.get_or_insert(code);
    }
}

impl Core for ShardCore {
    fn identity(&self) -> Identity {
        let (cluster, node) = self
            .shard
            .cluster_and_node()
            .unwrap_or((ClusterId::ZERO, NodeId::new(0)));
        Identity {
            cluster,
            node,
            incarnation: self.shard.incarnation(),
            boot_id: self.facts.boot_id,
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
        self.ticks += 1;
        // A node may found a new cluster only after it has accepted connections for a while. The wait gives the members
        // of an existing cluster time to contact it. `has_listened` records that the wait is over.
        if self.ticks == FOUNDING_LISTEN_TICKS && self.facts.shard == ShardId::FIRST {
            service_state::update(|it| it.has_listened = true);
        }
        if self.security.is_some() && self.ticks.is_multiple_of(SECURITY_REPORT_TICKS) {
            self.report_security();
        }
    }

    fn on_busy_time(&mut self, time: BusyTime) {
        self.shard.on_busy_time(time);
    }

    fn on_glommio_unavailable(&mut self, reason: String) {
        self.shard.on_glommio_unavailable(reason);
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

    fn on_client_principal(&mut self, connection: ConnectionId, principal: Principal) {
        self.shard.on_client_principal(connection, principal);
    }

    fn on_client_frame(&mut self, connection: ConnectionId, frame: Frame<'_>) {
        self.shard.on_client_frame(connection, &frame);
    }

    fn on_client_closed(&mut self, connection: ConnectionId) {
        self.shard.on_client_closed(connection);
    }

    fn admit_peer(
        &mut self,
        peer: PeerId,
        boot_id: BootId,
        counts: Counts,
    ) -> Result<(), margay_wire::Code> {
        self.shard.admit_peer(peer, boot_id, counts)
    }

    fn node_locations(&self) -> NodeLocations {
        self.shard.node_locations()
    }

    fn on_probed(&mut self, incarnation: Incarnation, boot_id: BootId) {
        self.shard.on_probed(incarnation, boot_id);
    }

    fn on_duplicate_node(&mut self, reason: &str) {
        let (code, own_address) = (Code::NodeIsTwin, &self.facts.address);
        if self.failure.is_none() {
            tracing::error!(%code, "this process, at {own_address}, ends: {reason}");
        }
        self.mark_failed(code);
    }

    fn take_damaged_append(&mut self) -> bool {
        self.shard.take_damaged_append()
    }

    fn on_peer_up(&mut self, peer: PeerId, hello: PeerHello) {
        self.shard.on_peer_offer(peer, hello.newest_rules);
        self.shard.on_peer_up(peer, hello.boot_id);
    }

    fn on_peer_frame(&mut self, peer: PeerId, frame: Frame<'_>) {
        self.shard.on_peer_frame(peer, &frame);
    }

    fn on_peer_down(&mut self, peer: PeerId) {
        self.shard.on_peer_down(peer);
    }

    fn introduction(&self) -> Vec<u8> {
        self.shard.introduction()
    }

    fn on_introduction(&mut self, frame: Frame<'_>) {
        self.shard.on_introduction(&frame);
    }

    fn on_introduction_of_caller(&mut self, frame: Frame<'_>) {
        self.shard.on_introduction_of_caller(&frame);
    }

    fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage) {
        self.shard.on_sibling_message(from, message);
    }

    fn on_written(&mut self, token: WriteToken, result: io::Result<usize>) {
        self.shard.on_written(token, result);
    }

    fn end_turn(&mut self) {
        self.shard.end_turn();
        for notice in self.shard.take_notices() {
            let is_routine = notice.is_routine();
            let Notice { code, group, text } = notice;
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
            // The shard has already completed its shutdown. A shutdown cancels background I/O, such as the filling of a
            // preallocated log segment, and the resulting error is not a failure of the disk.
            return;
        }
        let code = failure_code(&failure);
        if code == Code::NodeLeft {
            tracing::info!(%code, "{failure}");
        } else {
            tracing::error!(%code, "the shard stops: {failure}");
        }
        self.failure.get_or_insert(code);
    }

    fn has_pending_work(&self) -> bool {
        self.failure.is_none() && self.shard.has_pending_work()
    }

    fn request_stop(&mut self) {
        self.shard.request_stop();
    }

    /// Requests extra time if the shutdown is waiting for damaged or deleted log segments to be rewritten.
    fn stop_delay_ns(&self) -> u64 {
        u64::from(self.shard.unfinished_rewrite() == Some(RewriteStatus::Awaited))
            * STOP_REWRITE_TICKS_MAX
            * TICK_NS
    }

    fn is_stopped(&self) -> bool {
        self.failure.is_some() || self.shard.is_ready_to_stop()
    }

    /// Returns the code of the first failure. Without one, returns `LogDeviceFailed` if the shutdown has timed out
    /// waiting for damaged or deleted log segments to be rewritten.
    fn failure(&self) -> Option<Code> {
        let is_damaged = self.shard.unfinished_rewrite() == Some(RewriteStatus::GivenUp);
        self.failure.or(is_damaged.then_some(Code::LogDeviceFailed))
    }
}

const fn failure_code(failure: &ShardError) -> Code {
    match failure {
        ShardError::Storage(_) => Code::LogDeviceFailed,
        ShardError::Left => Code::NodeLeft,
        ShardError::Gone(_) => Code::NodeGone,
        ShardError::Diverged => Code::ReplicaDiverged,
        ShardError::UnreadableCreation { .. } => Code::DirectoryFailed,
    }
}
