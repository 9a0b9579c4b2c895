//! Gives each simulated node its *turn*, in which its shards handle all work that is due. After a turn, the checkers
//! inspect the node's state, unless the run has switched that off for speed.

use crate::checkers::kept_entries::describe_missing_entry;
use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::faults::faulty_machine::{FAULTY_MACHINE, FaultyMachine};
use crate::network::NetworkSlot;
use crate::node::node::Phase;
use crate::users::keepers::Keeper;
use crate::users::publisher::{PUBLISHER, Publisher};
use crate::world::world::{ScheduledAction, World};
use margay_engine::admin::system::System;
use margay_machine::Registry;
use margay_wire::admin::system::MACHINE;

/// Returns the registry of the state machines that every simulated node offers.
#[must_use]
pub fn registry() -> Registry {
    Keeper::register_all(margay_resources::ready_machines(Registry::new()))
        .machine::<System>(MACHINE)
        .machine::<FaultyMachine>(FAULTY_MACHINE)
        .machine_to_inspect::<Publisher>(PUBLISHER)
        .inspect()
}

impl World {
    /// Runs a node if it has input or a timer is due, sends its output, and checks its state. A node that is down or
    /// paused does not run. Fails if a checker finds a violation.
    ///
    /// Also fails if the node's process exits, with two exceptions: an injected disk fault explains the exit, or the
    /// node has left the cluster and is listed in `dismissed`.
    pub(crate) fn turn(&mut self, slot: NetworkSlot) -> Result<(), String> {
        let now_ns = self.now_ns;
        let node = &mut self.nodes[slot];
        match node.phase {
            Phase::Down => {
                self.unread_packets[slot].clear();
                return Ok(());
            }
            Phase::Booting(_) | Phase::Running(_) if now_ns < node.paused_until_ns => return Ok(()),
            Phase::Booting(_) | Phase::Running(_) => {}
        }
        self.read_packets(slot);
        let node = &mut self.nodes[slot];
        let is_due = node.next_event_ns().is_some_and(|at_ns| at_ns <= now_ns);
        if node.inputs.is_empty() && !is_due {
            return Ok(());
        }
        let was_listening = node.is_listening();
        let outgoing = match node.run_turns(now_ns, registry) {
            Ok(outgoing) => outgoing,
            Err(exit) => {
                self.trace
                    .note(now_ns, &format!("node {slot} ends: {}", exit.reason));
                if exit.has_left_cluster && self.dismissed.contains(&self.nodes[slot].incarnation) {
                    // Only the process ends, so all unsynced writes stay readable.
                    self.crash(slot, &CrashLoss::All(CrashOutcome::Readable));
                    return Ok(());
                }
                if !exit.is_excused || exit.has_left_cluster {
                    return Err(format!("node {slot} ends by itself: {}", exit.reason));
                }
                // A forced recovery may fork logs, which the agreement checker cannot handle.
                for shard in self.nodes[slot].shards().filter(|_| !self.may_logs_fork) {
                    self.agreement.note_logs(slot, shard)?;
                }
                self.restart_after_exit(slot);
                return Ok(());
            }
        };
        if !was_listening && self.nodes[slot].is_listening() {
            self.trace.note(
                now_ns,
                &format!("node {slot} serves, life {}", self.nodes[slot].start_count),
            );
            let node = &self.nodes[slot];
            self.durability
                .on_start(slot, node.replicas(), &node.damaged_groups())?;
        }
        for (shard, outgoing) in outgoing {
            self.send(slot, shard, outgoing)?;
        }
        if !self.dismissed.is_empty() {
            self.close_unwanted_peers(slot);
        }
        self.set_backlogs(slot);
        match self.nodes[slot].is_checked {
            true => self.check_node(slot),
            false => Ok(()),
        }
    }

    /// Cleans up after a process that exited because of an injected disk fault, and schedules its restart.
    fn restart_after_exit(&mut self, slot: NetworkSlot) {
        // A power cut may lose unsynced writes. If only the process ended, they all stay readable.
        let loss = if self.nodes[slot].disk.is_crashed() {
            CrashLoss::Drawn(self.random.next_number())
        } else {
            CrashLoss::All(CrashOutcome::Readable)
        };
        self.crash(slot, &loss);
        let pause_ns = 20_000_000 + self.random.below(500_000_000);
        self.schedule_after(pause_ns, ScheduledAction::Start(slot));
    }

    /// Passes the state of a node to the checkers. Also writes a line to the trace for each replica whose role, term or
    /// log floor (the start of its log) has changed.
    fn check_node(&mut self, slot: NetworkSlot) -> Result<(), String> {
        if let Some(checker) = &mut self.recovery_checker {
            checker.check_node(&self.nodes[slot])?;
        }
        // A forced recovery may fork logs, which the agreement checker cannot handle.
        for shard in self.nodes[slot].shards().filter(|_| !self.may_logs_fork) {
            self.agreement.check_shard(slot, shard)?;
        }
        let node = &self.nodes[slot];
        // A node may lack an entry only if a bit was flipped on its disk.
        if let Some(what) = describe_missing_entry(node).filter(|_| !node.is_flipped) {
            return Err(what);
        }
        for expiry in std::mem::take(&mut self.agreement.expiries) {
            let (session_key, (_, term)) = ((expiry.group, expiry.session), expiry.entry);
            let silence_ns = self
                .session_activity
                .silence_ns(self.now_ns, session_key, term);
            let at_ns = self.now_ns + self.jumped_ns();
            self.agreement.note_expiry(expiry, at_ns, silence_ns);
        }
        for view in self.nodes[slot].replicas() {
            let replica = view.replica;
            let (role, term, floor) = (replica.role(), replica.term(), replica.log_floor().index);
            let state = (role, term, floor);
            if self.roles.insert((slot, view.group.number()), state) != Some(state) {
                let text = format!(
                    "node {slot} group {}: {role:?} in term {term}, floor {floor}, commit {}, applied {}, last {}",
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
