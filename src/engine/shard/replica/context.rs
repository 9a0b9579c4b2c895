//! Defines `ShardContext`, which holds the resources that the groups of a shard share, such as the log, the outgoing
//! messages, the clock and reusable buffers.
//!
//! A *shard* is the part of a node that runs on one core. It works in *turns*, the iterations of its event loop. The
//! other shards of the same node are its *siblings*.
//!
//! *Group 0* is the Raft group that stores the cluster's own metadata. The *manifest* is the file that holds the node's
//! identity and the format number of its data.

use crate::shard::parts::alarms::Alarms;
use crate::shard::parts::client_writes::ClientWrites;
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
use margay_wire::peer::{Step, StepMessage};
use margay_wire::refusal::Refusal;
use std::rc::Rc;
use std::sync::Arc;

/// The state that all groups of a shard share. One group at a time borrows it.
pub(crate) struct ShardContext<S: Environment> {
    /// The facts about this node and shard that were known at startup.
    pub(crate) facts: NodeFacts,
    /// The id of this node's cluster, from the manifest. Zero until the node belongs to a cluster.
    pub(crate) cluster: ClusterId,
    /// The id of this node.
    pub(crate) node: NodeId,
    /// The log of all groups.
    pub(crate) log: Log<S::Disk>,
    /// Decides when the log submits its next write.
    pub(super) write_pacer: WritePacer,
    /// Measures the log's writes for the scheduler of background I/O.
    pub(super) client_writes: ClientWrites,
    /// The queue of outgoing frames for clients, peers and other shards.
    pub(crate) outbox: ShardOutbox<S::Outbox>,
    /// The source of time.
    pub(crate) clock: S::Clock,
    /// The time of the current turn. All events of a turn see the same time.
    pub(crate) now_ns: u64,
    /// The elapsed time, not counting long periods in which this shard did not run. Leaders advance the replicated
    /// clocks of their groups by this time.
    pub(super) observed_time: ObservedTime,
    /// The timeouts that currently apply.
    pub(crate) timing: Timing,
    /// The tick at which each group next needs attention.
    pub(crate) alarms: Alarms,

    /// The groups that need periodic housekeeping.
    pub(super) housekeeping: HousekeepingQueue,
    /// The pending steps of membership changes: messages to send, and groups to visit on every tick.
    pub(crate) steps: PendingSteps,
    /// The connections to other nodes.
    pub(crate) peers: Peers,
    /// The nodes of the cluster, and the state of each, such as `Leaving`.
    pub(crate) nodes: NodeStates,
    /// The groups that group 0 has created and deleted.
    pub(crate) inventory: GroupInventory,
    /// Records which client sessions are attached to which connections.
    pub(crate) attachments: Attachments,
    /// Encodes responses.
    pub(super) responses: Responses,
    /// The results of finished background tasks, such as disk reads.
    pub(crate) cold: ColdInbox<S::Disk>,
    /// Limits the number of concurrent reads of log entries.
    pub(super) loads: LoadSlots,
    /// The limits on the threads that encode and decode large states.
    pub(super) workers: CheckpointWorkers,
    /// The background work on log entries that state machines retain as part of their state.
    pub(super) cleaner: Cleaner,
    /// The checkpoints (snapshots) that are retained for backups.
    pub(super) pins: Pins,
    /// Tracks the memory use of the process.
    pub(crate) memory: MemoryMonitor,
    /// Tracks whether the disk was found to be rolled back to an earlier state.
    pub(crate) rollback: DiskRollback,
    /// The cluster version and the machine versions that groups should use.
    pub(crate) versions: Rc<Versions>,
    /// The placement policies, which determine the preferred leaders. They come from this node's replica of group 0, so
    /// they are outdated if that replica lags behind.
    pub(crate) policies: Arc<Policies>,
    /// The format number in the manifest, which determines the kinds of records that may be written to the log.
    pub(crate) format: ManifestFormat,
    /// The types of state machine that this binary contains.
    pub(crate) registry: Registry,
    /// The transfers to members that are behind which wait for the allowance for background I/O.
    pub(super) catch_up_pacer: CatchUpPacer,
    /// A buffer for the effects that one call of the Raft core returns. Empty between calls.
    pub(super) effects: Vec<Effect>,
    /// A buffer for the responses to the entry that is being applied. Empty between entries.
    pub(super) answers: Option<Box<Answers>>,
    /// Groups that have work at the end of the turn.
    pub(super) ready_list: ReadyList,
    /// Limits how much more the state machines may apply in this turn.
    pub(super) budget: ApplyBudget,
    /// The queries whose responses are postponed to the end of the turn, or to the next tick.
    pub(crate) deferred_reads: DeferredReads,
    /// Messages for the operator, which go to the process's text log rather than the Raft log.
    pub(crate) notices: Notices,
    /// Collects events, such as changes of leaders and members, and turns them into lines for `notices`.
    pub(super) journal: Journal,
    /// The addresses and the authenticated identities of clients and operators.
    pub(crate) origins: Origins,
    /// The counters for the metrics.
    pub(crate) meters: Meters,
    /// The first failure of the log in this turn. Such a failure stops the shard.
    pub(crate) log_failure: Option<StorageError>,
    /// The error that stops the shard. `fail` sets it, and `take_shard_error` takes it.
    shard_error: Option<ShardError>,
}

impl<S: Environment> ShardContext<S> {
    /// Creates the context when the shard starts.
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
            client_writes: ClientWrites::default(),
            log,
            outbox: ShardOutbox::new(outbox, facts.shard),
            clock,
            now_ns,
            observed_time: ObservedTime::new(now_ns),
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
            catch_up_pacer: CatchUpPacer::default(),
            effects: Vec::new(),
            answers: None,
            deferred_reads: DeferredReads::default(),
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

    /// Returns the cluster version, as far as this shard knows it. The type `Rules` represents that version.
    pub(crate) fn rules(&self) -> Rules {
        self.versions.rules()
    }

    /// Sends the response to a client's request that succeeded, with `output` as its body.
    pub(crate) fn answer(&mut self, to: Requester, head: ResponseHead, output: &[u8]) {
        self.responses.send_done(to, head, output, &mut self.outbox);
    }

    /// Sends the response to a request that is refused.
    pub(crate) fn refuse(&mut self, to: Requester, head: ResponseHead, refusal: &Refusal) {
        self.meters.on_refused(refusal.code());
        self.responses
            .send_refusal(to, head, refusal, &mut self.outbox);
    }

    /// Sends a frame to a client or an operator.
    pub(crate) fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        self.outbox.send_client(connection, frame);
    }

    /// Attaches a session to the requester's connection, and sends `attached` as the response, with the attachment's
    /// number filled in. Refuses the request if the connection or the shard has too many attachments. Sends nothing if
    /// the connection is closed.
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
            Err(AttachError::ConnectionClosed) => {}
        }
    }

    /// Sends a message to another shard of this node.
    pub(crate) fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        self.outbox.send_sibling(shard, message);
    }

    /// If `written` is an error, records it as a failure of the log, which stops the shard. The caller must not do
    /// anything that depends on a failed write.
    pub(crate) fn fail_on_error<T>(&mut self, written: Result<T, StorageError>) {
        if let Err(error) = written {
            self.log_failure.get_or_insert(error);
        }
    }

    /// Appends a replica's *recollections* to the log: its record of the terms and entries that the other members have
    /// acknowledged. The record can reveal that a member's disk was rolled back.
    ///
    /// Writes nothing and returns `false` if the log cannot take the record now, for example because the disk is full.
    pub(crate) fn save_recollections(&mut self, group: GroupId, recollections: &[u8]) -> bool {
        let can_save = self.log.make_space(recollections.len());
        if can_save {
            let written = self.log.save_recollections(group, recollections.to_vec());
            self.fail_on_error(written);
        }
        can_save
    }

    /// Passes the batched messages for peers to the outbox.
    pub(crate) fn flush_peers(&mut self) {
        self.peers.flush(&mut self.outbox);
    }

    /// Sends the answer to an operator's request. Returns `Refusal::BadRequest` if the answer cannot be encoded.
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

    /// Returns the shard of this node that a group belongs to.
    pub(crate) fn owning_shard(&self, group: GroupId) -> ShardId {
        group.shard(self.facts.shard_count)
    }

    /// Returns all other shards of this node.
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

    /// Stops the shard with `error`. Only the first error is kept. If an error is recorded when `Shard::end_turn`
    /// begins, the rest of the turn is skipped, so nothing more is sent or applied.
    pub(crate) fn fail(&mut self, error: ShardError) {
        self.shard_error.get_or_insert(error);
    }

    /// Returns whether [`Self::fail`] has recorded an error that has not been taken yet.
    pub(crate) fn has_failed(&self) -> bool {
        self.shard_error.is_some()
    }

    /// Takes the error that `fail` has recorded, if there is one.
    pub(crate) fn take_shard_error(&mut self) -> Option<ShardError> {
        self.shard_error.take()
    }

    /// Returns whether this node is leaving the cluster. A leaving node ignores invitations to host new replicas,
    /// except of group 0.
    pub(crate) fn is_leaving(&self) -> bool {
        self.nodes.state_of(self.node) == Some(NodeState::Leaving)
    }

    /// Queues one step of a membership change for the replica on `node`, which may be this node. The response arrives
    /// later, as a separate input.
    pub(crate) fn send_step(&mut self, node: NodeId, step: Step) {
        self.steps
            .queue_message(Some(node), StepMessage::Step(step));
    }
}
