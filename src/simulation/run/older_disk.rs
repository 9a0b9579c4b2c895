//! One node gets an older copy of its disk back.
//!
//! ```text
//!   faults ── copy ── faults ── calm ── the copy is put back ── calm until it has asked all ── faults
//! ```
//!
//! Only the others can tell a replica what it forgot. So they are well when the copy is put back, and stay so until
//! they were asked. Otherwise a majority could forget, and an operator would have to decide.

use crate::disk::fault::{Fate, FaultPlan, Loss};
use crate::faults::schedule::Schedule;
use crate::network::Place;
use crate::node::node::Node;
use crate::world::world::World;
use margay::shard::Shard;
use margay_raft::Standing;
use margay_types::{GroupId, Index};
use std::collections::BTreeMap;

const MS: u64 = 1_000_000;
/// In this time members write down what they remember of each other.
const REMEMBERED_NS: u64 = 2_000 * MS;
/// How long a calm world is given to reach a state.
const PATIENCE_NS: u64 = 10_000 * MS;

impl World {
    /// Plays the schedule above, with faults for `faulty_ns` in each part. Returns the number of replicas that were
    /// fenced. Nothing is put back in a world that could not repair it.
    pub(crate) fn put_older_disk_back(&mut self, faulty_ns: u64) -> Result<u64, String> {
        let place = self.draw_place();
        if self.nodes.len() < 3 || self.nodes[place].membership().is_none() {
            return Ok(0);
        }
        let copy = self.nodes[place].disk.fork();
        self.run_for(faulty_ns)?;
        let faults = std::mem::replace(&mut self.schedule, Schedule::none());
        self.heal();
        self.run_until(Self::are_all_well)?;
        let groups = self.agreement.groups.iter();
        let commits = groups.map(|(group, it)| (*group, it.commit_index()));
        let commits = commits.collect();
        self.run_for(REMEMBERED_NS)?;
        if !self.are_all_well() || !self.have_all_reached(&commits) {
            return Ok(0);
        }
        let groups = self.nodes[place].replicas().count();
        self.crash(place, &Loss::All(Fate::Kept));
        self.durability.forget(place);
        self.nodes[place].disk.end();
        self.nodes[place].disk = copy.crash(&Loss::All(Fate::Lost));
        self.nodes[place].disk.set_plan(FaultPlan::none());
        self.nodes[place].is_put_back = true;
        self.give_room(place);
        self.nodes[place].start(self.now_ns);
        let text = format!("node {place} starts with an older copy of its disk");
        self.trace.note(self.now_ns, &text);
        if self.run_until(|world| world.has_asked_all(place, groups))? {
            self.schedule = faults;
        }
        let replicas = self.nodes[place].replicas();
        let fenced = replicas.filter(|view| view.replica.standing() == Standing::Fenced);
        let fenced = fenced.count() as u64;
        self.run_for(faulty_ns)?;
        Ok(fenced)
    }

    fn are_all_well(&self) -> bool {
        self.nodes.iter().all(Node::is_well) && self.operator.is_idle()
    }

    /// A replica whose machine has a mistake may stay behind for good. It could not stand in for one that forgets.
    fn have_all_reached(&self, commits: &BTreeMap<GroupId, Index>) -> bool {
        let mut replicas = self.nodes.iter().flat_map(Node::replicas);
        replicas.all(|view| Some(&view.replica.commit_index()) >= commits.get(&view.group))
    }

    /// Whether the node has this many replicas again, and each of them knows if it forgot something.
    fn has_asked_all(&self, place: Place, groups: usize) -> bool {
        let node = &self.nodes[place];
        let mut replicas = node.replicas().map(|view| view.replica);
        node.replicas().count() >= groups
            && node.shards().all(Shard::repairs)
            && replicas.all(|it| it.has_asked_all() || it.standing() == Standing::Fenced)
    }

    /// Returns whether the state was reached in time.
    fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) -> Result<bool, String> {
        let end_ns = self.now_ns + PATIENCE_NS;
        while !is_reached(self) && self.now_ns < end_ns {
            self.run_for(20 * MS)?;
        }
        Ok(is_reached(self))
    }
}
