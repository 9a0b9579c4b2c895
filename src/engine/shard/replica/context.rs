//! What all groups of a shard share: the log, the outputs, the clock and reusable buffers.

use crate::shard::parts::alarms::Alarms;
use crate::shard::parts::error::ShardError;
use crate::shard::parts::facts::NodeFacts;
use crate::shard::parts::inventory::GroupInventory;
use crate::shard::parts::links::peers::Peers;
use crate::shard::parts::links::shard_outbox::ShardOutbox;
use crate::shard::parts::log_clock::ObservedTime;
use crate::shard::parts::meters::Meters;
use crate::shard::parts::node_states::NodeStates;
use crate::shard::parts::notice::Notices;
use crate::shard::parts::requests::attachments::{AttachError, Attachment, Attachments};
use crate::shard::parts::requests::origins::Origins;
use crate::shard::parts::requests::responses::Responses;
use crate::shard::parts::steps::PendingSteps;
use crate::shard::parts::timing::Timing;
use crate::shard::parts::versions::{ManifestFormat, Versions};
use crate::shard::parts::write_pacer::WritePacer;
use crate::shard::parts::{
    Clock, ConnectionId, Environment, Outbox, Requester, SiblingMessage, SiblingPayload,
};
use crate::shard::replica::catch_up::CatchUpPacer;
use crate::shard::replica::checkpoint::{CheckpointWorkers, Pins};
use crate::shard::replica::cleaning::Cleaner;
use crate::shard::replica::cold::{ColdInbox, LoadSlots};
use crate::shard::replica::disk_rollback::DiskRollback;
use crate::shard::replica::group::budget::ApplyBudget;
use crate::shard::replica::group::reads::DeferredReads;
use crate::shard::replica::group::ready_list::ReadyList;
use crate::shard::replica::housekeeping::HousekeepingQueue;
use crate::shard::replica::journal::Journal;
use crate::shard::replica::pressure::memory::MemoryMonitor;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, Log, StorageError};
use margay_machine::{Answers, Registry};
use margay_raft::Effect;
use margay_types::{ClusterId, GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::placement::Policies;
use margay_wire::admin::{NodeState, Request, write_answer};
use margay_wire::client::{Attached, Attachment as AttachmentNumber, ResponseHead};
use margay_wire::peer::{Step, StepWord};
use margay_wire::refusal::Refusal;
use std::rc::Rc;
use std::sync::Arc;

/// Shared by all groups of a shard, and lent to one group at a time.
pub(crate) struct ShardContext<S: Environment> {
    /// What this node knew about itself at its start.
    pub(crate) facts: NodeFacts,
    /// The cluster of this node, as the manifest has it. Zero while the node is blank.
    pub(crate) cluster: ClusterId,
    /// The id of this node.
    pub(crate) node: NodeId,
    /// The log of all groups.
    pub(crate) log: Log<S::Disk>,
    /// Decides when it writes.
    pub(super) write_pacer: WritePacer,
    /// The way out for frames.
    pub(crate) outbox: ShardOutbox<S::Outbox>,
    /// The source of time.
    pub(crate) clock: S::Clock,
    /// The time of this turn. All events of a turn have the same time.
    pub(crate) now_ns: u64,
    /// The time that log time is derived from.
    pub(super) observed: ObservedTime,
    /// The timeouts in force.
    pub(crate) timing: Timing,
    /// The tick at which each group is due.
    pub(crate) alarms: Alarms,

    /// The groups that need periodic upkeep.
    pub(super) housekeeping: HousekeepingQueue,
    /// What changes of members wait for.
    pub(crate) steps: PendingSteps,
    /// The connections to other nodes.
    pub(crate) peers: Peers,
    /// The nodes of the cluster, and where each is in its life.
    pub(crate) nodes: NodeStates,
    /// The groups that group 0 has created and deleted.
    pub(crate) inventory: GroupInventory,
    /// The sessions that are attached to connections.
    pub(crate) attachments: Attachments,
    /// Encodes responses.
    pub(super) responses: Responses,
    /// The results of cold tasks.
    pub(crate) cold: ColdInbox<S::Disk>,
    /// Reads of log entries that are under way.
    pub(super) loads: LoadSlots,
    /// The threads that encode and decode large states.
    pub(super) workers: CheckpointWorkers,
    pub(super) cleaner: Cleaner,
    /// The checkpoints that are kept for backups.
    pub(super) pins: Pins,
    /// The memory of the process.
    pub(crate) memory: MemoryMonitor,
    /// Whether the disk has gone back in time.
    pub(crate) rollback: DiskRollback,
    /// The versions that groups should have.
    pub(crate) versions: Rc<Versions>,
    /// The placement policies, as far as this node has applied group 0. They name preferred leaders.
    pub(crate) policies: Arc<Policies>,
    /// The log format that may be written.
    pub(crate) format: ManifestFormat,
    /// The machines of this binary.
    pub(crate) registry: Registry,
    /// Decides when followers that are far behind receive entries.
    pub(super) pacer: CatchUpPacer,
    /// Effects of the current step. Empty between steps.
    pub(super) effects: Vec<Effect>,
    /// Answers of the entry that is being applied. Empty between entries.
    pub(super) answers: Option<Box<Answers>>,
    /// Groups that have work at the end of the turn.
    pub(super) ready_list: ReadyList,
    /// What machines may still apply in this turn.
    pub(super) budget: ApplyBudget,
    /// Queries whose answers leave later.
    pub(crate) deferred: DeferredReads,
    /// Messages for the log file of the process.
    pub(crate) notices: Notices,
    /// What has happened, on its way into `news`.
    pub(super) journal: Journal,
    /// The addresses of clients and operators.
    pub(crate) origins: Origins,
    /// What is counted for the metrics.
    pub(crate) meters: Meters,
    /// The first failure of the log in this turn. It ends the shard.
    pub(crate) log_failure: Option<StorageError>,
    /// Why the shard cannot continue, until its driver has taken that.
    shard_error: Option<ShardError>,
}

impl<S: Environment> ShardContext<S> {
    /// Creates the shared parts when the shard starts.
    pub(crate) fn new(
        facts: NodeFacts,
        manifest: &NodeManifest,
        log: Log<S::Disk>,
        outbox: S::Outbox,
        clock: S::Clock,
        registry: Registry,
    ) -> Self {
        let now_ns = clock.now_ns();
        let timing = Timing::new(&facts, manifest.sticky_election_timeout);
        Self {
            cluster: manifest.cluster,
            node: manifest.node,
            write_pacer: WritePacer::new(log.disk().budget(), log.options().write_interval_ns),
            log,
            outbox: ShardOutbox::new(outbox, facts.shard),
            clock,
            now_ns,
            observed: ObservedTime::new(now_ns),
            alarms: Alarms::new(u64::from(timing.options().heartbeat_ticks.number())),
            timing,

            housekeeping: HousekeepingQueue::default(),
            steps: PendingSteps::default(),
            peers: Peers::default(),
            nodes: NodeStates::default(),
            inventory: GroupInventory::default(),
            attachments: Attachments::new(facts.shard, facts.shard_count),
            responses: Responses::default(),
            cold: ColdInbox::default(),
            loads: LoadSlots::default(),
            workers: CheckpointWorkers::default(),
            cleaner: Cleaner::default(),
            pins: Pins::default(),
            memory: MemoryMonitor::default(),
            rollback: DiskRollback::default(),
            registry,
            versions: Rc::default(),
            policies: Arc::default(),
            format: ManifestFormat::default(),
            pacer: CatchUpPacer::default(),
            effects: Vec::new(),
            answers: None,
            deferred: DeferredReads::default(),
            notices: Notices::default(),
            journal: Journal::default(),
            origins: Origins::default(),
            meters: Meters::default(),
            ready_list: ReadyList::default(),
            budget: ApplyBudget::default(),
            log_failure: None,
            shard_error: None,
            facts,
        }
    }

    /// The rules in force in the cluster, as far as this shard knows.
    pub(crate) fn rules(&self) -> Rules {
        self.versions.rules()
    }

    /// Answers a request with an output.
    pub(crate) fn answer(&mut self, to: Requester, head: ResponseHead, output: &[u8]) {
        self.responses.done(to, head, output, &mut self.outbox);
    }

    /// Answers a request with a refusal.
    pub(crate) fn refuse(&mut self, to: Requester, head: ResponseHead, refusal: &Refusal) {
        self.meters.on_refused(refusal.code());
        self.responses.refused(to, head, refusal, &mut self.outbox);
    }

    /// Sends a frame to a client or an operator.
    pub(crate) fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        self.outbox.send_client(connection, frame);
    }

    /// Attaches a session to the connection that asked, and answers. If the connection is gone, nothing is sent.
    pub(crate) fn attach(
        &mut self,
        to: Requester,
        head: ResponseHead,
        attachment: Attachment,
        attached: Attached,
    ) {
        match self.attachments.attach(to.connection, attachment) {
            Ok(number) => {
                let attached = Attached {
                    attachment: AttachmentNumber(number),
                    ..attached
                };
                self.responses
                    .attached(to, head, &attached, &mut self.outbox);
            }
            Err(AttachError::TooMany) => self.refuse(to, head, &Refusal::TooManySessions),
            Err(AttachError::Gone) => {}
        }
    }

    /// Sends a message to another shard of this node.
    pub(crate) fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        self.outbox.send_sibling(shard, message);
    }

    /// Records the result of a write to the log. If the write was refused, nothing that depends on it may happen, and
    /// the shard ends.
    pub(crate) fn fail_on_error<T>(&mut self, written: Result<T, StorageError>) {
        if let Err(error) = written {
            self.log_failure.get_or_insert(error);
        }
    }

    /// Writes down what a replica remembers of the other members. This must not cost the space that others need, and
    /// earlier binaries must not find it. Returns whether it was possible.
    pub(crate) fn save_recollections(&mut self, group: GroupId, recollections: &[u8]) -> bool {
        let can_save =
            self.format.request(Rules::HEALING) && self.log.make_space(recollections.len());
        if can_save {
            let written = self.log.save_recollections(group, recollections.to_vec());
            self.fail_on_error(written);
        }
        can_save
    }

    /// Hands the collected messages for peers to the outbox.
    pub(crate) fn flush_peers(&mut self) {
        self.peers.flush(&mut self.outbox);
    }

    /// Answers a request of an operator.
    pub(crate) fn send_answer<R: Request>(
        &mut self,
        to: Requester,
        answer: &R::Answer,
    ) -> Result<(), Refusal> {
        let mut bytes = Vec::new();
        write_answer::<R>(&mut bytes, to.request, ResponseHead::default(), answer)
            .map_err(|_| Refusal::BadRequest)?;
        self.send_client(to.connection, &bytes);
        Ok(())
    }

    /// The shard of this node that a group belongs to.
    pub(crate) fn owning_shard(&self, group: GroupId) -> ShardId {
        group.shard(self.facts.shard_count)
    }

    /// All other shards of this node.
    pub(crate) fn siblings(&self) -> impl Iterator<Item = ShardId> + use<S> {
        let own = self.facts.shard;
        (0..self.facts.shard_count)
            .map(ShardId::new)
            .filter(move |shard| *shard != own)
    }

    /// Sends a message to all other shards of this node.
    pub(crate) fn notify_siblings(&mut self, make_payload: impl Fn() -> SiblingPayload) {
        for shard in self.siblings() {
            self.send_sibling(shard, SiblingMessage(make_payload()));
        }
    }

    /// Ends the shard: the end of this turn sends and applies nothing. The first reason counts.
    pub(crate) fn fail(&mut self, error: ShardError) {
        self.shard_error.get_or_insert(error);
    }

    /// Has [`Self::fail`] been called?
    pub(crate) fn has_failed(&self) -> bool {
        self.shard_error.is_some()
    }

    /// Returns once why the shard cannot continue.
    pub(crate) fn take_shard_error(&mut self) -> Option<ShardError> {
        self.shard_error.take()
    }

    /// Is this node leaving? Then it takes no new replica but one of group 0.
    pub(crate) fn is_leaving(&self) -> bool {
        self.nodes.state_of(self.node) == Some(NodeState::Leaving)
    }

    /// Sends a step to the replica on a node, which may be this one. The answer comes in a later call.
    pub(crate) fn send_step(&mut self, node: NodeId, step: Step) {
        self.steps.send(Some(node), StepWord::Step(step));
    }
}
