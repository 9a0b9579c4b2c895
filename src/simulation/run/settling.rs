//! Ends a run: repairs all faults, waits until all work has completed, and checks the answers that clients received.
//!
//! This is the simulator's liveness check. Without faults, pending requests must complete, replicas must catch up, and
//! each of the clients' groups must accept one more command. There are two exceptions:
//!
//! * A node is *degraded* while a lasting fault affects it. Its replicas need not catch up.
//! * Some runs have a state machine with a deliberate bug, called a *mistake*. Such a machine may stop, and its
//!   unapplied entries may then fill the node's log. The affected replicas need not catch up. If the bug can keep a
//!   whole group from serving, the group is *given up*: it need not make progress (see `is_given_up`).

use crate::checkers::kept_entries::describe_missing_entry;
use crate::checkers::replay::replay;
use crate::faults::faulty_machine::Mistake;
use crate::network::{NetworkSlot, Transport};
use crate::users::client::{Client, OfferedGroup};
use crate::users::history::GroupHistory;
use crate::users::workload::ClientSession;
use crate::world::world::World;
use margay_client::ReadAt;
use margay_raft::{Configuration, Standing};
use margay_types::{GroupId, Index, ReplicaNumber};
use std::collections::BTreeMap;
use std::time::Duration;

const MS: u64 = 1_000_000;
/// How long the cluster may take to complete all work after the faults were repaired.
const COMPLETION_TIMEOUT_NS: u64 = 60_000 * MS;
/// How long `run_until_done` waits for all replicas to catch up fully, once all other work has ended.
const CONVERGENCE_NS: u64 = 2_000 * MS;

impl World {
    /// Repairs all faults, and runs the final checks. All pending work must complete, each of the clients' groups must
    /// accept one more command, and all answers must be correct.
    ///
    /// # Errors
    /// Returns a description of the first check that fails.
    pub fn settle(&mut self) -> Result<(), String> {
        self.heal();
        self.require_progress()?;
        self.check_answers()
    }

    /// Completes all pending work, and then checks that each of the clients' groups accepts one more command.
    pub(crate) fn require_progress(&mut self) -> Result<(), String> {
        for client in &mut self.clients {
            client.is_finishing = true;
        }
        self.run_until_done()?;
        self.require_command_in_each_group()
    }

    /// Runs the world until no work is pending, and fails if that takes longer than `COMPLETION_TIMEOUT_NS`.
    ///
    /// Replicas may never be fully caught up at the same moment, because open sessions keep producing entries. Once all
    /// other work has ended, this function therefore waits at most `CONVERGENCE_NS` for such a moment. It then records
    /// each group's commit index in `due`, and only requires the replicas to reach that index.
    fn run_until_done(&mut self) -> Result<(), String> {
        let end_ns = self.now_ns + COMPLETION_TIMEOUT_NS;
        let (mut work_done_ns, mut due) = (None, BTreeMap::new());
        loop {
            let pending = self.pending_work(|group| due.get(&group).copied());
            if pending.is_empty() {
                return Ok(());
            }
            if work_done_ns.is_none() && self.pending_work(|_| Some(Index::ZERO)).is_empty() {
                work_done_ns = Some(self.now_ns);
            }
            if due.is_empty() && work_done_ns.is_some_and(|it| self.now_ns >= it + CONVERGENCE_NS) {
                let groups = self.agreement.groups.iter();
                due.extend(groups.map(|(group, observed)| (*group, observed.commit_index())));
            }
            if self.now_ns + COMPLETION_TIMEOUT_NS / 2 >= end_ns {
                self.give_up_replacing();
            }
            if self.now_ns >= end_ns {
                return Err(format!("not finished in the healed world: {pending:?}"));
            }
            self.run_for(20 * MS)?;
        }
    }

    /// Cancels the operator's jobs that could wait forever for a new replica. A group may be unable to get one in two
    /// cases:
    ///
    /// * Its machine panics when it is created or restored, or cannot decode a saved state.
    /// * One of its machines diverges, and the group is given up. If the only two existing replicas disagree, the new
    ///   replica receives no state.
    fn give_up_replacing(&mut self) {
        use Mistake::{New, Restore, Unreadable};
        for (group, mistake_plan) in &self.agreement.mistake_plans {
            let is_disputed = self.diverging_node(*group).is_some() && self.is_given_up(*group);
            if is_disputed || matches!(mistake_plan.mistake, Some(New | Restore | Unreadable)) {
                self.operator.give_up_replacing(*group);
            }
        }
    }

    /// Checks that each group that is meant for clients accepts one more command, even if no client has used it so far.
    /// Groups that are given up are skipped.
    ///
    /// A successful command shows as a rise of the group's `floor`, the highest log index in any answer to a client.
    fn require_command_in_each_group(&mut self) -> Result<(), String> {
        let tested = self.offered.iter().chain(&self.idle);
        let tested: Vec<OfferedGroup> = tested
            .filter(|(group, _)| !self.is_given_up(*group))
            .copied()
            .collect();
        let floors_before: Vec<_> = tested
            .iter()
            .map(|(group, _)| (*group, self.history.floor(*group)))
            .collect();
        for offered in &tested {
            self.clients[0].open_session(*offered);
        }
        self.run_until_done()?;
        let count = tested.len();
        self.clients[0].submit_in_newest(self.now_ns, count, &self.history);
        self.run_until_done()?;
        match floors_before.into_iter().find(|(group, floor)| {
            self.history.floor(*group) <= *floor && !self.is_given_up(*group)
        }) {
            Some((group, _)) => Err(format!("the healed group {group} takes no command")),
            None => Ok(()),
        }
    }

    /// Returns a description of each piece of work that is still pending. `due` gives the index that a group's replicas
    /// must have applied. If `due` returns `None`, they must have applied all committed entries.
    fn pending_work(&self, due: impl Fn(GroupId) -> Option<Index>) -> Vec<String> {
        let is_given_up = |group| self.is_given_up(group);
        let clients = self.clients.iter();
        let mut pending: Vec<String> = clients.flat_map(|it| it.unfinished(is_given_up)).collect();
        if !self.operator.is_idle() {
            pending.push(format!(
                "the operator has to {:?}",
                self.operator.unfinished_jobs()
            ));
        }
        pending.extend(self.hanging_disks());
        // Only a one-way network cut degrades two nodes. One of them misses messages, and may never learn of an upgrade
        // of the rules. It may also lead groups, so the rules are not checked during such a cut.
        let checks_rules = self.degraded.len() < 2;
        let groups = self.agreement.groups.iter();
        for (group, observed) in groups.filter(|(group, _)| !self.is_given_up(**group)) {
            let mistake_plan = self.agreement.mistake_plans.get(group);
            let must_catch_up = |slot: &NetworkSlot| {
                let may_stop = mistake_plan.is_some_and(|it| it.may_stop(*slot));
                !self.degraded.contains(slot) && !may_stop && !self.may_stay_full(*slot)
            };
            let members = self.member_slots(*group);
            if *group != GroupId::SYSTEM && self.degraded.is_empty() {
                let others = (0..self.nodes.len()).filter(|it| !members.contains(it));
                let stale =
                    others.filter(|it| must_catch_up(it) && self.replica(*it, *group).is_some());
                pending.extend(
                    stale.map(|it| {
                        format!("node {it} keeps a replica that group {group} has removed")
                    }),
                );
            }
            for slot in members.into_iter().filter(must_catch_up) {
                let view = self.replica(slot, *group);
                let rules = view.as_ref().map(|view| view.host.rules());
                if rules.is_some_and(|rules| rules != self.rules_plan.eventual()) && checks_rules {
                    pending.push(format!("group {group} has {rules:?} on node {slot}"));
                }
                if let Some(next) = view.as_ref().and_then(|it| it.host.next_to_reinstate()) {
                    pending.push(format!("node {slot} rebuilds group {group}: {next:?}"));
                }
                let stopped = view.as_ref().and_then(|it| it.stopped);
                if stopped.is_some_and(|it| it.lacks_memory() || it.is_being_built()) {
                    pending.push(format!(
                        "node {slot} has no state of group {group} in memory"
                    ));
                }
                let applied = view.map(|view| view.host.applied_index());
                let accepted =
                    due(*group).unwrap_or(observed.commit_index())..=observed.commit_index();
                if !applied.is_some_and(|it| accepted.contains(&it)) {
                    pending.push(format!(
                        "node {slot} has applied {applied:?} of {} of group {group}",
                        observed.commit_index()
                    ));
                }
            }
        }
        if self.degraded.is_empty() {
            pending.extend(self.nodes.iter().filter_map(describe_missing_entry));
        }
        pending.extend(self.pending_events());
        for client in &self.clients {
            let sessions = client.sessions().iter();
            pending.extend(sessions.filter_map(|it| self.session_problem(it)));
        }
        let differing = self.agreement.groups.keys();
        pending.extend(differing.filter_map(|group| self.unstopped_divergence(*group)));
        // If work is left, also report logs that are short of space, which are the likely cause.
        if !pending.is_empty() {
            let full = (0..self.nodes.len()).filter(|slot| self.nodes[*slot].is_short_of_space());
            pending.extend(full.map(|slot| format!("a log of node {slot} is short of room")));
        }
        pending
    }

    /// Describes each disk on which an operation still hangs, which `heal` cannot end. If a session were opened during
    /// the hang, its first entry could take longer to commit than its timeout, and the session would rightly expire.
    fn hanging_disks(&self) -> impl Iterator<Item = String> {
        let now = Duration::from_nanos(self.now_ns);
        (0..self.nodes.len())
            .filter(move |slot| self.nodes[*slot].disk.is_slowed_at(now))
            .map(|slot| format!("the disk of node {slot} still hangs"))
    }

    /// Describes the problem if a session is still suspended, or reads at the wrong node for its `read_at` setting. A
    /// client suspends a session when the group has not confirmed it for too long.
    fn session_problem(&self, session: &ClientSession) -> Option<String> {
        let (group, id) = (session.group, session.id.filter(|_| session.is_renewed())?);
        if self.is_given_up(group) {
            return None;
        }
        if session.is_suspended {
            return Some(format!("session {group}.{id} is suspended"));
        }
        let mistake_plan = self.agreement.mistake_plans.get(&group);
        let may_stop = mistake_plan.is_some_and(|it| it.mistake.is_some());
        if !self.degraded.is_empty() || may_stop {
            return None;
        }
        let is_follower = |slot: &NetworkSlot| {
            let view = self.replica(*slot, group);
            !self.may_stay_full(*slot) && view.is_some_and(|it| !it.replica.is_leader())
        };
        let followers = self.member_slots(group).into_iter().filter(is_follower);
        let mut wanted: Vec<_> = followers
            .filter_map(|slot| Some(self.nodes[slot].membership()?.1))
            .collect();
        match session.strategy.read_at {
            ReadAt::Follower => {}
            ReadAt::Node(named) => wanted.retain(|it| *it == named),
            ReadAt::Leader | ReadAt::Nearest | _ => return None,
        }
        let at = session.reads_at;
        (!wanted.is_empty() && at.is_none_or(|it| !wanted.contains(&it)))
            .then(|| format!("session {group}.{id} reads at {at:?}, not at one of {wanted:?}"))
    }

    /// Describes each open session that still waits for events. Either some published events have not reached its
    /// application, or its group has a pending timer.
    fn pending_events(&self) -> impl Iterator<Item = String> {
        let sessions = self.clients.iter().flat_map(Client::listeners);
        sessions
            .filter(|it| !self.is_given_up(it.group))
            .filter_map(|session| {
                let (group, id) = (session.group, session.id?);
                let replicas = (0..self.nodes.len()).filter_map(|slot| self.replica(slot, group));
                let host = replicas.max_by_key(|it| it.host.applied_index())?.host;
                let (delivered, published) = (
                    self.history
                        .groups
                        .get(&group)?
                        .deliveries
                        .last_event_of(id),
                    host.session(id)?.event_counter,
                );
                let due = host.tick_due();
                (delivered < published || due.is_some()).then(|| {
                    format!("session {group}.{id}: {delivered} of {published} events, tick {due:?}")
                })
            })
    }

    /// Describes the problem if a replica's results differ from those of the other replicas, but its machine was not
    /// stopped.
    ///
    /// A missed divergence is tolerated in these cases:
    ///
    /// * The replica's node is degraded.
    /// * No other member is running, so there is nothing to compare with.
    /// * Nodes exchange datagrams. A divergence is reported only once, and that report may be lost.
    fn unstopped_divergence(&self, group: GroupId) -> Option<String> {
        let slot = self.diverging_node(group)?;
        let is_tolerated =
            self.degraded.contains(&slot) || self.peer_transport == Transport::Datagram;
        let diverging = self.replica(slot, group).filter(|_| !is_tolerated)?;
        let mut members = self.member_slots(group).into_iter();
        let is_compared = members.any(|it| it != slot && self.replica(it, group).is_some());
        let diverged = is_compared && self.agreement.groups.get(&group)?.has_diverged();
        (diverged && diverging.stopped.is_none())
            .then(|| format!("group {group} differs on node {slot}, and serves on there"))
    }

    /// Replays the committed log of each of the clients' groups, and compares the results with the answers that clients
    /// received. Groups with a machine that is planned to diverge are skipped.
    ///
    /// # Errors
    /// Returns a description of the first mismatch.
    pub fn check_answers(&self) -> Result<(), String> {
        let empty_history = GroupHistory::default();
        for (group, kind) in self.offered.iter().chain(&self.idle) {
            if self.diverging_node(*group).is_some() {
                continue;
            }
            let Some(observed) = self.agreement.groups.get(group) else {
                continue;
            };
            let history = self.history.groups.get(group).unwrap_or(&empty_history);
            replay(*kind, observed, history).map_err(|what| format!("group {group}: {what}"))?;
        }
        Ok(())
    }

    /// Returns whether the run expects no progress from this group. That is so in each of these cases:
    ///
    /// * Its machine may stop on all nodes.
    /// * Some machine of the run may stop, and no majority of this group's voters is certain to work.
    /// * Its machine diverges on one node, and has stopped on another. That happens if the replicas cannot tell which
    ///   result is right.
    fn is_given_up(&self, group: GroupId) -> bool {
        let mistake_plan = self.agreement.mistake_plans.get(&group);
        let may_all_stop = mistake_plan.is_some_and(|mistake_plan| {
            (0..self.nodes.len()).all(|slot| mistake_plan.may_stop(slot))
        });
        // Even if some machines keep working, too many voters may be broken permanently or have a full log.
        let members = self.slots_of(group, Configuration::is_voter);
        let has_full_voter = members.iter().any(|slot| self.may_stay_full(*slot));
        let may_serve = |slot: &&NetworkSlot| {
            let may_stop = mistake_plan.is_some_and(|mistake_plan| mistake_plan.may_stop(**slot));
            // A replica that has forgotten entries is fenced: it cannot vote until the other voters have committed
            // without it. If a voter's log is full, that commit may never happen.
            let stays_fenced = has_full_voter
                && self
                    .replica(**slot, group)
                    .is_some_and(|it| it.replica.standing() != Standing::Intact);
            !self.degraded.contains(slot)
                && !may_stop
                && !self.may_stay_full(**slot)
                && !stays_fenced
        };
        let lacks_quorum = self.agreement.may_machine_stop()
            && members.iter().filter(may_serve).count() <= members.len() / 2;
        may_all_stop
            || lacks_quorum
            || self.diverging_node(group).is_some_and(|diverged| {
                let mut others = (0..self.nodes.len()).filter(|slot| *slot != diverged);
                others.any(|slot| {
                    self.replica(slot, group)
                        .is_some_and(|it| it.stopped.is_some())
                })
            })
    }

    /// Returns whether a log of this node may stay full forever. That is assumed if the node is short of space and some
    /// machine of the run may stop, because unapplied entries stay in the log.
    fn may_stay_full(&self, slot: NetworkSlot) -> bool {
        self.agreement.may_machine_stop() && self.nodes[slot].is_short_of_space()
    }

    /// Returns the node on which this group's machine is planned to compute different results, if there is one.
    fn diverging_node(&self, group: GroupId) -> Option<NetworkSlot> {
        let mistake_plan = self.agreement.mistake_plans.get(&group)?;
        let mut slots = 0..self.nodes.len();
        slots.find(|slot| mistake_plan.applies_to(Mistake::Differs, *slot))
    }

    /// Returns the network slots of the nodes that have a member of this group.
    fn member_slots(&self, group: GroupId) -> Vec<NetworkSlot> {
        self.slots_of(group, |_, _| true)
    }

    /// Returns the network slots of the group's members that `is_selected` selects. The configuration is taken from the
    /// replica with the highest commit index, because other replicas may have been removed from the group.
    fn slots_of(
        &self,
        group: GroupId,
        is_selected: fn(&Configuration, ReplicaNumber) -> bool,
    ) -> Vec<NetworkSlot> {
        let slots = 0..self.nodes.len();
        // Skip degraded nodes: a node that is cut off does not learn that a group was deleted.
        let not_degraded = slots.clone().filter(|it| !self.degraded.contains(it));
        let views = not_degraded.filter_map(|slot| self.replica(slot, group));
        let Some(view) = views.max_by_key(|it| it.replica.commit_index()) else {
            return Vec::new();
        };
        let configuration = view.replica.configuration();
        let members: Vec<_> = configuration
            .members()
            .filter(|it| is_selected(configuration, it.number))
            .collect();
        let is_member = |slot: &NetworkSlot| {
            let number = self.nodes[*slot].membership().map(|(_, number)| number);
            members.iter().any(|member| Some(member.node) == number)
        };
        slots.filter(is_member).collect()
    }
}
