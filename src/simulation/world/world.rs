//! The state of a whole run: nodes, clients and an operator on one network, with one virtual clock and one seed.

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
    /// The nodes. The index of each is its place.
    pub nodes: Vec<Node>,
    /// The network between nodes, clients and the operator.
    pub network: Network,
    /// The clients; their places follow those of the nodes.
    pub clients: Vec<Client>,
    /// The operator. It has the last place.
    pub operator: Operator,
    /// The groups that clients may use.
    pub offered: Vec<OfferedGroup>,
    /// The groups that no client uses until the world is healed.
    pub idle: Vec<OfferedGroup>,
    /// The answers that clients received.
    pub history: History,
    /// The checker of votes and leaders.
    pub votes: VoteChecker,
    /// The checker of what ended processes considered durable.
    pub durability: DurabilityChecker,
    /// The checker of logs and machines.
    pub agreement: AgreementChecker,
    /// The checker of when leaders heard from sessions.
    pub session_activity: SessionActivity,
    /// The checker of recoveries, in a run that has them.
    pub histories: Option<HistoryChecker>,
    /// Whether logs may have gone back or forked. `votes` and `agreement` cannot judge that.
    pub has_gone_back: bool,
    /// The events of the run.
    pub trace: Trace,
    /// The random source for everything that no part of the world draws for itself.
    pub random: Random,
    /// Whether connections between peers are streams or datagrams.
    pub peer_transport: Transport,
    /// The faults to come.
    pub schedule: FaultSchedule,
    /// The adversary that makes a term fall, while it is active.
    pub succession: Option<Succession>,
    /// How often a term fell.
    pub fall_count: u64,
    /// The faults and checkers that this run has in addition to the usual ones.
    pub trials: Trials,
    /// The rules that are in force, and when they are raised.
    pub rules_plan: RulesPlan,
    /// The nodes that the run does not wait for.
    pub degraded: Vec<NetworkSlot>,
    /// The data directories that the operator has told to leave, or removes.
    pub dismissed: BTreeSet<Incarnation>,
    /// The repairs to come, by time and number.
    pub scheduled: BTreeMap<(u64, u64), ScheduledAction>,
    /// The number of the last repair. It orders repairs of the same time.
    pub scheduled_count: u64,
    /// How often a shard has sent something to a peer at the end of a turn, and how many bytes in all.
    pub(crate) peer_sends: u64,
    pub(crate) peer_bytes: u64,
    /// What has arrived at the places behind the operator's, and was not taken yet.
    pub(crate) at_terminals: Vec<(ConnectionNumber, Packet)>,
    pub(crate) held: Vec<Vec<(ConnectionNumber, Packet)>>,
    pub(crate) dials: BTreeMap<(NetworkSlot, ShardId, PeerId), (u64, ConnectionNumber)>,
    pub(crate) roles: BTreeMap<(NetworkSlot, u32), (Role, Term, Index)>,
}

impl Drop for World {
    /// The tasks of a disk would keep its memory alive, and one process runs thousands of worlds.
    fn drop(&mut self) {
        for node in &self.nodes {
            node.disk.drop_tasks();
        }
    }
}

/// A repair that ends a fault.
#[derive(Clone, Debug)]
pub enum ScheduledAction {
    /// Start the process of this node.
    Start(NetworkSlot),
    /// Give this node's disk room again.
    RestoreSpace(NetworkSlot),
    /// Give this node memory again.
    RestoreMemory(NetworkSlot),
    /// Cut the power of this node, whose disk hangs.
    PowerCut(NetworkSlot),
    /// Open these paths again.
    HealPaths(Vec<(NetworkSlot, NetworkSlot)>),
    /// Flip this bit. It ends a fault only in so far as the fault then shows.
    Flip(PlannedFlip),
}

impl World {
    /// A world of the newest rules, without clients and faults. No node runs yet.
    pub(crate) fn new(
        nodes: Vec<Node>,
        network: Network,
        operator: Operator,
        random: Random,
        trace: Trace,
    ) -> Self {
        Self {
            now_ns: 0,
            held: nodes.iter().map(|_| Vec::new()).collect(),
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
            histories: None,
            has_gone_back: false,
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

    /// A replica; `None` if its node does not serve, or has none of this group.
    pub(crate) fn replica(&self, slot: NetworkSlot, group: GroupId) -> Option<ReplicaView<'_>> {
        let mut replicas = self.nodes[slot].replicas();
        replicas.find(|view| view.group == group)
    }

    /// Ends the process of a node.
    pub fn crash(&mut self, slot: NetworkSlot, loss: &CrashLoss) {
        let now_ns = self.now_ns;
        let node = &self.nodes[slot];
        self.durability
            .on_process_end(slot, node.replicas(), &node.damaged_groups());
        self.nodes[slot].crash(now_ns, loss, &mut self.network);
        self.held[slot].clear();
        self.agreement.on_crash(slot);
        self.histories.iter_mut().for_each(|it| it.on_crash(slot));
        self.dials.retain(|(node, _, _), _| *node != slot);
        self.roles.retain(|(node, _), _| *node != slot);
    }

    /// Plans a repair for later.
    pub fn schedule_after(&mut self, pause_ns: u64, action: ScheduledAction) {
        self.scheduled_count += 1;
        self.scheduled
            .insert((self.now_ns + pause_ns, self.scheduled_count), action);
    }

    /// Ends the process of a node, if it has one, and starts the next one after a pause.
    pub(crate) fn crash_and_restart(&mut self, slot: NetworkSlot, loss: &CrashLoss, pause_ns: u64) {
        if matches!(self.nodes[slot].phase, Phase::Down) {
            return;
        }
        self.crash(slot, loss);
        self.schedule_after(pause_ns, ScheduledAction::Start(slot));
    }
}
