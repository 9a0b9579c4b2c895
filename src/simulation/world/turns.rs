//! The turns of nodes, and what the checkers see after each of them.

use crate::checkers::keeping::absent_entry;
use crate::disk::fault::{Fate, Loss};
use crate::faults::mistaken::{MISTAKEN, Mistaken};
use crate::network::Place;
use crate::node::node::Phase;
use crate::users::herald::{HERALD, Herald};
use crate::users::keepers::Keeper;
use crate::world::world::{Repair, World};
use margay_engine::admin::system::System;
use margay_machine::Registry;
use margay_wire::admin::system::MACHINE;

/// The machines that every simulated node has.
#[must_use]
pub fn registry() -> Registry {
    Keeper::register_all(margay_resources::ready_machines(Registry::new()))
        .machine::<System>(MACHINE)
        .machine::<Mistaken>(MISTAKEN)
        .machine_to_inspect::<Herald>(HERALD)
        .inspect()
}

impl World {
    /// Gives a node its turn if something is due there, and sends what it put out.
    pub(crate) fn turn(&mut self, place: Place) -> Result<(), String> {
        let now_ns = self.now_ns;
        let node = &mut self.nodes[place];
        match node.phase {
            Phase::Down => {
                self.held[place].clear();
                return Ok(());
            }
            Phase::Booting(_) | Phase::Running(_) if now_ns < node.paused_until_ns => return Ok(()),
            Phase::Booting(_) | Phase::Running(_) => {}
        }
        self.take_held(place);
        let node = &mut self.nodes[place];
        let is_due = node.next_event_ns().is_some_and(|at_ns| at_ns <= now_ns);
        if node.inputs.is_empty() && !is_due {
            return Ok(());
        }
        let was_running = node.is_listening();
        let outgoing = match node.turn(now_ns, registry) {
            Ok(outgoing) => outgoing,
            Err(ended) => {
                self.trace
                    .note(now_ns, &format!("node {place} ends: {}", ended.reason));
                if ended.is_gone && self.dismissed.contains(&self.nodes[place].incarnation) {
                    self.crash(place, &Loss::All(Fate::Readable));
                    return Ok(());
                }
                if !ended.is_excused || ended.is_gone {
                    return Err(format!("node {place} ends by itself: {}", ended.reason));
                }
                for shard in self.nodes[place].shards().filter(|_| !self.has_gone_back) {
                    self.agreement.note_logs(place, shard)?;
                }
                self.end_process(place);
                return Ok(());
            }
        };
        if !was_running && self.nodes[place].is_listening() {
            self.trace.note(
                now_ns,
                &format!("node {place} serves, life {}", self.nodes[place].life),
            );
            let node = &self.nodes[place];
            self.durability
                .on_start(place, node.replicas(), &node.damaged_groups())?;
        }
        for (shard, outgoing) in outgoing {
            self.send(place, shard, outgoing)?;
        }
        if !self.dismissed.is_empty() {
            self.drop_unwanted(place);
        }
        self.set_backlogs(place);
        match self.nodes[place].is_checked {
            true => self.look(place),
            false => Ok(()),
        }
    }

    /// Ends a process that failed by itself. Its machine starts a new one soon.
    fn end_process(&mut self, place: Place) {
        let loss = if self.nodes[place].disk.is_crashed() {
            Loss::Drawn(self.random.next_number())
        } else {
            Loss::All(Fate::Readable)
        };
        self.crash(place, &loss);
        let pause_ns = 20_000_000 + self.random.below(500_000_000);
        self.repair_after(pause_ns, Repair::Start(place));
    }

    /// Shows the state of a node to the checkers, and notes changed roles in the trace.
    fn look(&mut self, place: Place) -> Result<(), String> {
        if let Some(histories) = &mut self.histories {
            histories.look(&self.nodes[place])?;
        }
        for shard in self.nodes[place].shards().filter(|_| !self.has_gone_back) {
            self.agreement.look(place, shard)?;
        }
        let node = &self.nodes[place];
        if let Some(what) = absent_entry(node).filter(|_| !node.is_flipped) {
            return Err(what);
        }
        for end in std::mem::take(&mut self.agreement.ends) {
            let (named, (_, term)) = ((end.group, end.session), end.entry);
            let silence_ns = self.hearing.silence_ns(self.now_ns, named, term);
            let at_ns = self.now_ns + self.jumped_ns();
            self.agreement.note_end(end, at_ns, silence_ns);
        }
        for view in self.nodes[place].replicas() {
            let replica = view.replica;
            let (role, term, floor) = (replica.role(), replica.term(), replica.log_floor().index);
            let now = (role, term, floor);
            if self.roles.insert((place, view.group.number()), now) != Some(now) {
                let text = format!(
                    "node {place} group {}: {role:?} in term {term}, floor {floor}, commit {}, applied {}, last {}",
                    view.group,
                    replica.commit_index(),
                    view.host.applied_index(),
                    replica.last_index()
                );
                self.trace.note(self.now_ns, &text);
            }
        }
        Ok(())
    }
}
