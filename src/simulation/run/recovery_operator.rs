//! Simulates an operator who runs `margay recover`, which forces Raft groups to continue without their quorum.
//!
//! The operator sends the same requests as the real command, and chooses the logs to keep with the command's own logic,
//! `RecoveryPlanner`. Group 0, the *system* group with the cluster's metadata, is recovered before the other groups.
//!
//! Each attempt picks a *ballot*, a number above any that the reachable nodes have promised to earlier attempts. Before
//! the attempt recovers a group, these nodes must promise to reject lower ballots.

use crate::network::NetworkSlot;
use crate::run::terminal::{PAUSE_NS, Terminal};
use crate::world::world::ScheduledAction;
use margay_engine::admin::recovery::decisions::{Decision, RecoveryPlanner};
use margay_engine::codes::Code;
use margay_types::{Ballot, GroupId, NodeId, Random, Stamp};
use margay_wire::admin::{
    GroupsCountOn, KnownNodesRequest, MapRequest, NodeChange, NodeChangeRequest, NodeInfoRequest,
    RecoverStep, RecoveryAction, RecoveryAnswer, RecoveryPromise, RecoveryRestart, RecoveryStep,
    ReplicaRecovered, Request, Run, StatusRequest, Survivor,
};
use std::collections::BTreeSet;

/// The maximum number of retries in two waits: for a replica to stop believing in its last leader, and for a restarted
/// group to get a leader.
const TRIES_MAX: u32 = 100;
/// The maximum delay between a request and the power cut that is injected for it.
const POWER_CUT_NS: u64 = 40_000_000;
/// The time that nodes are given to create the groups that they learn of from a recovered group 0.
const CREATION_NS: u64 = 500_000_000;
const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);

/// A simulated operator who runs `margay recover`.
pub(crate) struct RecoveryOperator<'a> {
    pub(crate) terminal: Terminal<'a>,
    pub(crate) random: Random,
    /// The nodes that the operator can reach. It declares all other nodes lost.
    pub(crate) reachable: Vec<NetworkSlot>,
    /// Whether the operator also handles two special cases: it recovers group 0, and it restarts groups without any
    /// surviving data as empty groups.
    pub(crate) recovers_all: bool,
    /// The node whose logs the operator keeps, even if that loses committed entries (`--keep`).
    pub(crate) keep: Option<NetworkSlot>,
    /// Whether the command may be killed, or a node may lose power, at any request that changes something.
    pub(crate) suffers_faults: bool,
}

/// Returns the id of the node in this network slot. In a run with a recovery, the founding nodes are numbered from 1 in
/// the order of their slots.
fn node_at(slot: NetworkSlot) -> NodeId {
    NodeId::new(u16::try_from(slot + 1).expect("few nodes"))
}

pub(crate) fn slot_of(node: NodeId) -> NetworkSlot {
    usize::from(node.number()) - 1
}

impl RecoveryOperator<'_> {
    /// Runs `margay recover apply` once, for all groups that cannot continue on their own. After a failure, the call
    /// can be repeated.
    pub(crate) async fn apply(&mut self) -> Result<(), String> {
        // Once group 0 is recovered, it may create more groups. A second pass recovers those.
        if self.run_pass().await? {
            self.terminal.pause(CREATION_NS).await;
            self.run_pass().await?;
        }
        Ok(())
    }

    /// Recovers the groups that are *stuck*, that is, cannot continue on their own. Returns whether group 0 was
    /// recovered.
    async fn run_pass(&mut self) -> Result<bool, String> {
        let (mut decisions, groups) = self.cluster_snapshot().await?;
        let system = self.find_survivors(&decisions, GroupId::SYSTEM, Ballot::default());
        let system = system.await?;
        decisions.find_restart_nodes(system);
        let mut chosen = Vec::new();
        for group in groups.iter().copied() {
            let replicas = self.find_filled_replicas(&decisions, group).await?;
            let is_in_scope = self.recovers_all || group != GroupId::SYSTEM && !replicas.is_empty();
            if is_in_scope && decisions.is_stuck(group, &replicas) {
                match decisions.decide(group, replicas) {
                    // With `--keep`, the operator recovers only the groups that the named node can continue.
                    Err(_) if self.keep.is_some() => {}
                    decision => chosen.push((group, decision?)),
                }
            }
        }
        let run = self.obtain_promises(&decisions).await?;
        for (group, decision) in &mut chosen {
            let replicas = self.find_survivors(&decisions, *group, run.ballot).await?;
            let current = decisions.decide(*group, replicas)?;
            if current != *decision {
                return Err(format!("the replicas of group {group} have changed"));
            }
        }
        let has_system = chosen.iter().any(|it| it.0 == GroupId::SYSTEM);
        for (group, decision) in chosen.extract_if(.., |it| it.0 == GroupId::SYSTEM) {
            self.carry_out(&decisions, run, group, decision).await?;
        }
        let system = self
            .find_survivors(&decisions, GroupId::SYSTEM, run.ballot)
            .await?;
        if !decisions.is_stuck(GroupId::SYSTEM, &system) {
            let highest_group = groups.last().copied().unwrap_or_default();
            self.update_system_group(&decisions, highest_group).await?;
        }
        for (group, decision) in chosen {
            self.carry_out(&decisions, run, group, decision).await?;
        }
        Ok(has_system)
    }

    /// Returns the surviving replicas of a group, or an empty list if they are useless for a recovery.
    ///
    /// They are useless if the group is stuck, is not group 0, and has only new replicas that never caught up (were
    /// never *filled*). With `recovers_all`, such replicas are also dropped, so that the group can restart empty.
    async fn find_filled_replicas(
        &mut self,
        decisions: &RecoveryPlanner,
        group: GroupId,
    ) -> Result<Vec<Survivor>, String> {
        let run = Run::new(decisions.cluster(), Ballot::default());
        let replicas = self.find_survivors(decisions, group, run.ballot).await?;
        let is_stuck = group != GroupId::SYSTEM && decisions.is_stuck(group, &replicas);
        if !is_stuck || !decisions.are_all_new(group, &replicas) {
            return Ok(replicas);
        }
        if self.recovers_all {
            for replica in &replicas {
                self.drop_replica(run, group, replica).await?;
            }
        }
        Ok(Vec::new())
    }

    /// Collects the state of the cluster from the nodes that answer. Also returns all groups that these nodes know of
    /// or have a replica of.
    pub(crate) async fn cluster_snapshot(
        &self,
    ) -> Result<(RecoveryPlanner, BTreeSet<GroupId>), String> {
        let (mut answers, mut groups) = (Vec::new(), BTreeSet::new());
        let status = StatusRequest {
            from_group: GroupId::SYSTEM,
            groups_max: 1_024,
        };
        for node in self.reachable.chunks(1) {
            let Ok(info) = self.terminal.ask(node, &NodeInfoRequest).await else {
                continue;
            };
            let table = self.terminal.ask(node, &KnownNodesRequest).await?;
            let mut map = self.terminal.ask(node, &MapRequest).await.ok();
            let status = self.terminal.ask(node, &status).await?;
            // A sole voter of group 0 gives no map while it listens, and may have stopped listening only just now.
            if map.is_none() {
                if status
                    .health
                    .iter()
                    .any(|it| it.code == Code::SoleVoterListens.number())
                {
                    return Err(format!("node {} still listens", node[0]));
                }
                map = self.terminal.ask(node, &MapRequest).await.ok();
            }
            answers.push((info, map, table));
            groups.extend(status.groups.iter().map(|it| it.group));
        }
        let slots = 0..self.terminal.world.borrow().nodes.len();
        let lost = slots.filter(|it| !self.reachable.contains(it)).map(node_at);
        let decisions = RecoveryPlanner::new(answers, lost.collect(), self.keep.map(node_at));
        if decisions.reachable_nodes().next().is_none() {
            return Err("no node answers".to_owned());
        }
        groups.extend(decisions.mapped_groups());
        Ok((decisions, groups))
    }

    /// Returns the replicas of a group on the nodes that answered `cluster_snapshot`.
    pub(crate) async fn find_survivors(
        &self,
        decisions: &RecoveryPlanner,
        group: GroupId,
        ballot: Ballot,
    ) -> Result<Vec<Survivor>, String> {
        let run = Run::new(decisions.cluster(), ballot);
        let action = RecoveryAction::Step(RecoverStep::Look);
        let request = RecoveryStep::new(run, (group, Stamp::default()), action);
        let mut replicas = Vec::new();
        for node in decisions.reachable_nodes() {
            if let RecoveryAnswer::Found(it) = self.terminal.ask(&[slot_of(node)], &request).await?
            {
                replicas.push(*it);
            }
        }
        Ok(replicas)
    }

    /// Picks a new ballot, and makes the nodes promise it. Fails if a concurrent attempt has a higher ballot.
    async fn obtain_promises(&mut self, decisions: &RecoveryPlanner) -> Result<Run, String> {
        let mut run = Run::new(decisions.cluster(), Ballot::default());
        let promised = self.request_promises(decisions, run).await?;
        run.ballot = promised.next(self.random.next_number());
        match self.request_promises(decisions, run).await? {
            promised if promised > run.ballot => Err(format!("outvoted by {promised}")),
            _ => Ok(run),
        }
    }

    /// Asks the nodes to promise the ballot of `run`. Returns the highest ballot that any of them has promised.
    async fn request_promises(
        &mut self,
        decisions: &RecoveryPlanner,
        run: Run,
    ) -> Result<Ballot, String> {
        let mut greatest = Ballot::default();
        for node in decisions.reachable_nodes().map(slot_of) {
            greatest = greatest.max(self.send_change(&[node], &RecoveryPromise(run)).await?);
        }
        Ok(greatest)
    }

    async fn carry_out(
        &mut self,
        decisions: &RecoveryPlanner,
        run: Run,
        group: GroupId,
        decision: Decision,
    ) -> Result<(), String> {
        let line = format!("ballot {}, group {group}: {decision:?}", run.ballot);
        self.terminal.note(&line);
        match decision {
            Decision::Empty(node) => {
                let (node, request) = ([slot_of(node)], RecoveryRestart(run, group));
                let mut answer = self.send_change(&node, &request).await?;
                for _ in 0..TRIES_MAX {
                    let replicas = self.find_survivors(decisions, group, run.ballot).await?;
                    if answer != DONE || replicas.iter().any(|it| it.remains.leader.is_some()) {
                        return (answer == DONE).ok_or(format!("{answer:?}"));
                    }
                    self.terminal.pause(PAUSE_NS).await;
                    answer = self.terminal.ask(&node, &request).await?;
                }
                Err(format!("group {group} has no leader yet"))
            }
            Decision::Steps(steps) => {
                for (node, stamp, step) in steps {
                    let request =
                        RecoveryStep::new(run, (group, stamp), RecoveryAction::Step(step));
                    self.take_step(slot_of(node), &request).await?;
                }
                Ok(())
            }
        }
    }

    /// Sends one step of a recovery, and repeats it while the replica answers that it still has a leader (`Led`).
    async fn take_step(&mut self, node: NetworkSlot, request: &RecoveryStep) -> Result<(), String> {
        let mut answer = self.send_change(&[node], request).await?;
        for _ in 0..TRIES_MAX {
            if answer != RecoveryAnswer::Step(ReplicaRecovered::Led) {
                break;
            }
            self.terminal.pause(PAUSE_NS).await;
            answer = self.terminal.ask(&[node], request).await?;
        }
        (answer == DONE).ok_or(format!("{answer:?}"))
    }

    /// Brings group 0 up to date after a recovery. Marks the group ids up to `highest_group` as taken, restores missing
    /// rows in its table of nodes, and records which nodes are lost.
    async fn update_system_group(
        &mut self,
        decisions: &RecoveryPlanner,
        highest_group: GroupId,
    ) -> Result<(), String> {
        let up: Vec<NetworkSlot> = decisions.reachable_nodes().map(slot_of).collect();
        let skip_ids = GroupsCountOn(decisions.cluster(), highest_group);
        self.send_change(&up, &skip_ids).await?;
        let empty_change = NodeChangeRequest::Plan(NodeChange::Move(Vec::new()));
        let planned = self.terminal.ask(&up, &empty_change).await?;
        let table = planned.map_err(|refusal| format!("{refusal:?}"))?.table;
        let merge = NodeChangeRequest::Make(decisions.merge_change(&table));
        let merged = self.send_change(&up, &merge).await?;
        merged.map(drop).map_err(|refusal| format!("{refusal:?}"))
    }

    /// Drops a replica, as `margay recover drop` does.
    pub(crate) async fn drop_replica(
        &mut self,
        run: Run,
        group: GroupId,
        replica: &Survivor,
    ) -> Result<(), String> {
        let (node, stamp) = (slot_of(replica.remains.node), replica.stamp);
        let line = format!("drops group {group} on node {node}");
        self.terminal.note(&line);
        if let Some(histories) = &mut self.terminal.world.borrow_mut().recovery_checker {
            histories.on_drop(node, group);
        }
        let group = (group, stamp.unwrap_or_default());
        self.take_step(node, &RecoveryStep::new(run, group, RecoveryAction::Drop))
            .await
    }

    /// Sends a request that changes the cluster. With `suffers_faults`, it sometimes fails without sending, as if the
    /// command were killed, and sometimes schedules a power cut on one of the `nodes`.
    async fn send_change<R: Request>(
        &mut self,
        nodes: &[NetworkSlot],
        request: &R,
    ) -> Result<R::Answer, String> {
        match self.random.below(24) {
            0 if self.suffers_faults => return Err("the command is killed".to_owned()),
            1 | 2 if self.suffers_faults => {
                let cut = ScheduledAction::PowerCut(*self.random.pick(nodes));
                let pause_ns = self.random.below(POWER_CUT_NS);
                self.terminal
                    .world
                    .borrow_mut()
                    .schedule_after(pause_ns, cut);
            }
            _ => {}
        }
        self.terminal.ask(nodes, request).await
    }
}
