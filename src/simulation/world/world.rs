//! Defines `World`, the state of a simulated run: nodes, clients and an operator on one network, with one virtual clock
//! and one seed.
//!
//! Each participant is identified by its *slot* in the network. The nodes come first, then the clients, and then the
//! operator.

use crate::checkers::agreement::AgreementChecker;
use crate::checkers::durability::DurabilityChecker;
use crate::checkers::histories::HistoryChecker;
use crate::checkers::session_activity::SessionActivity;
use crate::checkers::votes::VoteChecker;
use crate::disk::fault::CrashLoss;
use crate::faults::flip::PlannedFlip;
use crate::faults::schedule::FaultSchedule;
use crate::faults::succession::Succession;
use crate::faults::trials::Trials;
use crate::network::{ConnectionNumber, Network, NetworkSlot, Packet, Transport};
use crate::node::node::{Node, Phase};
use crate::plan::rules_plan::RulesPlan;
use crate::trace::Trace;
use crate::users::client::{Client, OfferedGroup};
use crate::users::history::History;
use crate::users::operator::Operator;
use margay_engine::shard::{PeerId, ReplicaView};
use margay_raft::Role;
use margay_types::{GroupId, Incarnation, Index, Random, Rules, ShardId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// The whole state of a run.
pub struct World {
    /// The virtual time since the start, in nanoseconds.
    pub now_ns: u64,
    /// The nodes, indexed by their network slot.
    pub nodes: Vec<Node>,
    /// The network between nodes, clients and the operator.
    pub network: Network,
    /// The clients. Their network slots follow those of the nodes.
    pub clients: Vec<Client>,
    /// The operator. Its network slot follows those of the clients.
    pub operator: Operator,
    /// The groups that clients may use.
    pub offered: Vec<OfferedGroup>,
    /// The groups that no client uses until the faults have been repaired.
    pub idle: Vec<OfferedGroup>,
    /// The answers that clients received.
    pub history: History,
    /// The checker of votes and leaders.
    pub votes: VoteChecker,
    /// The checker which verifies that a restart loses no data that the node had considered durable.
    pub durability: DurabilityChecker,
    /// The checker which verifies that the logs and the state machines of all replicas agree.
    pub agreement: AgreementChecker,
    /// The record of when leaders last heard from each session. It serves to detect sessions that expire too early.
    pub session_activity: SessionActivity,
    /// The checker of *forced recoveries*, in a run that has them. In a forced recovery, an operator revives a group
    /// that has lost its quorum.
    pub recovery_checker: Option<HistoryChecker>,
    /// Whether a forced recovery may have shortened or forked logs. The checkers `votes` and `agreement` cannot handle
    /// such logs, and are then skipped.
    pub may_logs_fork: bool,
    /// The text record of the run's events.
    pub trace: Trace,
    /// The source of random numbers for all parts of the world that have no source of their own.
    pub random: Random,
    /// Whether connections between peers are streams or datagrams.
    pub peer_transport: Transport,
    /// The schedule of the random faults that are still to be injected.
    pub schedule: FaultSchedule,
    /// The state of a scripted fault, while it is active. The script makes a follower replace a log entry with an entry
    /// of a lower term.
    pub succession: Option<Succession>,
    /// How many times `succession` has succeeded in making the term of a follower's entry fall.
    pub fall_count: u64,
    /// The optional faults and checkers that this run has.
    pub trials: Trials,
    /// The rules (the cluster version) with which the run starts, and when they are upgraded.
    pub rules_plan: RulesPlan,
    /// The nodes that a lasting fault affects. The run does not wait for them to make progress.
    pub degraded: Vec<NetworkSlot>,
    /// The nodes that may exit because they are no longer members, identified by the ids of their data directories.
    /// They were told to leave, are being removed, or were given up as lost.
    pub dismissed: BTreeSet<Incarnation>,
    /// The scheduled actions, by due time and sequence number.
    pub scheduled: BTreeMap<(u64, u64), ScheduledAction>,
    /// The sequence number of the last scheduled action. It orders actions that are due at the same time.
    pub scheduled_count: u64,
    /// How many times a shard has sent a batch of messages to another node.
    pub(crate) peer_sends: u64,
    /// The total size of the messages that shards have sent to other nodes.
    pub(crate) peer_bytes: u64,
    /// The unread packets for *terminals*, which are the endpoints with slots after the operator's. Test scripts and
    /// clones of nodes use these slots.
    pub(crate) at_terminals: Vec<(ConnectionNumber, Packet)>,
    /// For each node, the packets that have arrived and that its process has not read yet.
    pub(crate) unread_packets: Vec<Vec<(ConnectionNumber, Packet)>>,
    /// The time and the connection of each shard's last attempt to dial a peer.
    pub(crate) dials: BTreeMap<(NetworkSlot, ShardId, PeerId), (u64, ConnectionNumber)>,
    /// The role, term and log start that the trace last showed for each replica, by node and group id.
    pub(crate) roles: BTreeMap<(NetworkSlot, u32), (Role, Term, Index)>,
}

impl Drop for World {
    /// Drops the tasks of all disks. They would keep the disks' memory alive, and one process runs thousands of worlds.
    fn drop(&mut self) {
        for node in &self.nodes {
            node.disk.drop_tasks();
        }
    }
}

/// An action that is scheduled for a later virtual time. Most actions repair a fault.
#[derive(Clone, Debug)]
pub enum ScheduledAction {
    /// Start the process of this node.
    Start(NetworkSlot),
    /// Give this node's disk free space again.
    RestoreSpace(NetworkSlot),
    /// End this node's memory shortage or fragmentation.
    RestoreMemory(NetworkSlot),
    /// Cut the power of this node, and restart it after a random pause.
    PowerCut(NetworkSlot),
    /// Restore these network paths, each of which is a pair of a sender and a receiver.
    HealPaths(Vec<(NetworkSlot, NetworkSlot)>),
    /// Flip a bit on a disk, at a position that was chosen earlier.
    Flip(PlannedFlip),
}

impl World {
    /// Creates a world with the newest rules (cluster version), and without clients or faults. No node runs yet.
    pub(crate) fn new(
        nodes: Vec<Node>,
        network: Network,
        operator: Operator,
        random: Random,
        trace: Trace,
    ) -> Self {
        Self {
            now_ns: 0,
            unread_packets: nodes.iter().map(|_| Vec::new()).collect(),
            network,
            nodes,
            clients: Vec::new(),
            operator,
            offered: Vec::new(),
            idle: Vec::new(),
            history: History::default(),
            votes: VoteChecker::default(),
            durability: DurabilityChecker::default(),
            agreement: AgreementChecker::default(),
            session_activity: SessionActivity::default(),
            recovery_checker: None,
            may_logs_fork: false,
            trace,
            peer_transport: Transport::Stream,
            schedule: FaultSchedule::none(),
            succession: None,
            fall_count: 0,
            trials: Trials::default(),
            rules_plan: RulesPlan::Fixed(Rules::NEWEST),
            degraded: Vec::new(),
            dismissed: BTreeSet::new(),
            scheduled: BTreeMap::new(),
            scheduled_count: 0,
            peer_sends: 0,
            peer_bytes: 0,
            at_terminals: Vec::new(),
            dials: BTreeMap::new(),
            roles: BTreeMap::new(),
            random,
        }
    }

    /// Returns a node's replica of a group. Returns `None` if the node is down or still booting, or has no such
    /// replica.
    pub(crate) fn replica(&self, slot: NetworkSlot, group: GroupId) -> Option<ReplicaView<'_>> {
        let mut replicas = self.nodes[slot].replicas();
        replicas.find(|view| view.group == group)
    }

    /// Kills the process of a node. `loss` determines what happens to the writes that were not durable yet.
    pub fn crash(&mut self, slot: NetworkSlot, loss: &CrashLoss) {
        let now_ns = self.now_ns;
        let node = &self.nodes[slot];
        self.durability
            .on_process_end(slot, node.replicas(), &node.damaged_groups());
        self.nodes[slot].crash(now_ns, loss, &mut self.network);
        self.unread_packets[slot].clear();
        self.agreement.on_crash(slot);
        self.recovery_checker
            .iter_mut()
            .for_each(|it| it.on_crash(slot));
        self.dials.retain(|(node, _, _), _| *node != slot);
        self.roles.retain(|(node, _), _| *node != slot);
    }

    /// Schedules `action` to run after `pause_ns` of virtual time.
    pub fn schedule_after(&mut self, pause_ns: u64, action: ScheduledAction) {
        self.scheduled_count += 1;
        self.scheduled
            .insert((self.now_ns + pause_ns, self.scheduled_count), action);
    }

    /// Kills the process of a node, and schedules its restart after `pause_ns`. Does nothing if the node is already
    /// down.
    pub(crate) fn crash_and_restart(&mut self, slot: NetworkSlot, loss: &CrashLoss, pause_ns: u64) {
        if matches!(self.nodes[slot].phase, Phase::Down) {
            return;
        }
        self.crash(slot, loss);
        self.schedule_after(pause_ns, ScheduledAction::Start(slot));
    }
}
