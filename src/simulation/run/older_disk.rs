//! Rolls the disk of one node back to an older copy, as restoring a VM snapshot would.
//!
//! After a rollback, the node's replicas may have forgotten votes and acknowledged entries. At startup, each replica
//! asks the other members what they remember about it. If it has forgotten something, it becomes *fenced*, and does not
//! vote until its leader readmits it.
//!
//! 1. The disk is copied, and the run continues with faults.
//! 2. The faults end, and the copy is restored.
//! 3. The node's replicas ask the other members.
//! 4. The faults resume.
//!
//! Steps 2 and 3 have no faults, because only the other members can reveal what a replica has forgotten. If they were
//! damaged too, a majority could forget an entry, and the group would need an operator's decision.
//!
//! A replica that was created after the copy may be lost entirely. The node reports that, and the simulated operator
//! replaces the replica.

use crate::disk::fault::{CrashLoss, CrashOutcome, FaultPlan};
use crate::faults::schedule::FaultSchedule;
use crate::network::NetworkSlot;
use crate::node::node::Node;
use crate::users::job::Job;
use crate::world::world::World;
use margay_raft::Standing;
use margay_types::{GroupId, Index, ReplicaNumber};
use margay_wire::admin::{Intent, ReplicaReplace};
use std::collections::BTreeMap;

const MS: u64 = 1_000_000;
/// The time that members are given to persist what they remember about each other's votes and entries.
const MEMORY_FLUSH_NS: u64 = 2_000 * MS;
/// How long the cluster is given to reach an expected state when there are no faults.
const TIMEOUT_NS: u64 = 10_000 * MS;
/// The pause between two checks of the node by the operator.
const POLL_INTERVAL_NS: u64 = 500 * MS;

impl World {
    /// Runs the scenario that the module header describes. Steps 1 and 4 each last `faulty_ns`. Returns how many of the
    /// node's replicas are fenced at the end of step 3. The rollback is skipped if the cluster might not be able to
    /// recover from it.
    pub(crate) fn run_disk_rollback(&mut self, faulty_ns: u64) -> Result<u64, String> {
        let slot = self.draw_node();
        if self.nodes.len() < 3 || self.nodes[slot].membership().is_none() {
            return Ok(0);
        }
        let copy = self.nodes[slot].disk.fork();
        self.run_for(faulty_ns)?;
        let faults = std::mem::replace(&mut self.schedule, FaultSchedule::none());
        self.heal();
        self.run_until(Self::are_all_healthy)?;
        let groups = self.agreement.groups.iter();
        let commits = groups.map(|(group, it)| (*group, it.commit_index()));
        let commits = commits.collect();
        self.run_for(MEMORY_FLUSH_NS)?;
        if !self.are_all_healthy()
            || !self.have_all_reached(&commits)
            || !self.all_have_three_voters()
        {
            return Ok(0);
        }
        let old_replicas = self.nodes[slot].replicas();
        let old_replicas = old_replicas
            .map(|it| (it.group, it.replica.number()))
            .collect();
        self.crash(slot, &CrashLoss::All(CrashOutcome::Kept));
        self.durability.forget(slot);
        self.nodes[slot].disk.drop_tasks();
        self.nodes[slot].disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
        self.nodes[slot].disk.set_plan(FaultPlan::none());
        self.nodes[slot].disk.set_memory(None);
        self.nodes[slot].is_rolled_back = true;
        self.restore_disk_space(slot);
        self.nodes[slot].start(self.now_ns);
        let text = format!("node {slot} starts with an older copy of its disk");
        self.trace.note(self.now_ns, &text);
        if self.replace_lost_replicas(slot, &old_replicas)? {
            self.schedule = faults;
        }
        let replicas = self.nodes[slot].replicas();
        let fenced = replicas.filter(|view| view.replica.standing() == Standing::Fenced);
        let fenced = fenced.count() as u64;
        self.run_for(faulty_ns)?;
        Ok(fenced)
    }

    pub(super) fn are_all_healthy(&self) -> bool {
        self.nodes.iter().all(Node::is_healthy) && self.operator.is_idle()
    }

    /// Returns whether every group has at least three voters. In a smaller group, there may be no other member that
    /// remembers what a replica has forgotten.
    pub(super) fn all_have_three_voters(&self) -> bool {
        let mut replicas = self.nodes.iter().flat_map(Node::replicas);
        replicas.all(|view| view.replica.configuration().voters.len() >= 3)
    }

    /// Returns whether every replica's commit index has reached its group's index in `commits`. A replica with a faulty
    /// state machine may lag forever. It would then lack the entries that the rolled-back replica forgets.
    fn have_all_reached(&self, commits: &BTreeMap<GroupId, Index>) -> bool {
        let mut replicas = self.nodes.iter().flat_map(Node::replicas);
        replicas.all(|view| Some(&view.replica.commit_index()) >= commits.get(&view.group))
    }

    /// Lets the operator replace the replicas that the node reports as lost, until `is_rollback_handled` is true.
    /// `old_replicas` lists the node's replicas before the rollback. Returns `false` on a timeout.
    fn replace_lost_replicas(
        &mut self,
        slot: NetworkSlot,
        old_replicas: &BTreeMap<GroupId, ReplicaNumber>,
    ) -> Result<bool, String> {
        let end_ns = self.now_ns + 3 * TIMEOUT_NS;
        while self.now_ns < end_ns {
            self.run_for(POLL_INTERVAL_NS)?;
            if !self.operator.is_idle() {
                continue;
            }
            if self.is_rollback_handled(slot, old_replicas) {
                return Ok(true);
            }
            if let Some((_, node)) = self.nodes[slot].membership() {
                // A copy from just after the node joined has no replica of group 0 (the metadata group). Replace that
                // replica first, because the node needs it to find out which other replicas it has lost.
                let job = match self.replica(slot, GroupId::SYSTEM) {
                    Some(_) => Job::ReplaceLost(slot, node),
                    None => Job::Replace(ReplicaReplace {
                        group: GroupId::SYSTEM,
                        node,
                        replica: None,
                        intent: Intent::Begin,
                    }),
                };
                self.operator.add(self.now_ns, job);
                self.run_for(POLL_INTERVAL_NS / 5)?;
            }
        }
        Ok(false)
    }

    /// Returns whether the node has dealt with the rollback:
    ///
    /// * It has each replica in `old_replicas` again, or a replacement for it.
    /// * Its shards are able to repair replicas.
    /// * Each of its replicas has finished asking the other members, or is fenced.
    /// * None of its replicas still listens as a sole voter.
    fn is_rollback_handled(
        &self,
        slot: NetworkSlot,
        old_replicas: &BTreeMap<GroupId, ReplicaNumber>,
    ) -> bool {
        let node = &self.nodes[slot];
        let mut replicas = node.replicas().map(|view| view.replica);
        let is_back = |(group, number): (&GroupId, &ReplicaNumber)| {
            let view = self.replica(slot, *group);
            view.is_some_and(|it| it.replica.number() >= *number)
        };
        old_replicas.iter().all(is_back)
            && node.replicas().all(|it| !it.replica.is_listening())
            && replicas.all(|it| it.is_recall_complete() || it.standing() == Standing::Fenced)
    }

    /// Runs the world until `is_reached` holds, for at most `TIMEOUT_NS`. Returns whether it holds.
    pub(super) fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) -> Result<bool, String> {
        let end_ns = self.now_ns + TIMEOUT_NS;
        while !is_reached(self) && self.now_ns < end_ns {
            self.run_for(20 * MS)?;
        }
        Ok(is_reached(self))
    }
}
