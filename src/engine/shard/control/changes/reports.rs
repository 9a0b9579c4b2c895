//! Turns the membership reports of the groups' leaders into edits of group 0 (the metadata group).
//!
//! For each group, group 0 stores a *placement*: the *wanted* members, and the *actual* members that were last
//! reported. It sends the group's leader a *step*, a message that asks it to change or to list its members. The leader
//! answers with a report. The report updates the actual members, and closes the change once the group has its wanted
//! members.
//!
//! A *forced recovery* restarts a group that has lost its quorum. Each recovery has a unique number, its *ballot*, and
//! a group's *history* lists its recoveries. After a recovery the wanted members may be stale, so group 0 *adopts* the
//! reported members as the wanted ones.
//!
//! If two replicas were recovered separately, the group has two *forks*. The fork whose members group 0 has recorded is
//! the *known* fork. Normally that is the one with the greater ballot. An operator may nevertheless keep the other fork
//! and stop the known one.
//!
//! When a fork with a lower ballot reports, group 0 therefore *probes* the known fork by asking its voters for a
//! report. If no leader answers several probes, group 0 switches to the fork that reported. Probing waits while at
//! least half of the known fork's voters are down, because their silence would prove nothing.

use super::automatic::adopt_actual;
use super::mirror::PlacementMirror;
use super::{PlacementDriver, is_live};
use crate::shard::control::SystemGroup;
use crate::shard::control::changes::Changes;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::{GroupId, NodeId, Revision};
use margay_wire::admin::placement::{Actual, Edit, Placement, last_ballot};
use margay_wire::peer::{Hint, Report, Step};

/// The number of unanswered probes after which the known fork of a group counts as ended.
const PROBES_MAX: u32 = 4;
/// The minimum interval between two probes of a fork.
const PROBE_PAUSE_TICKS: u64 = 90;

/// The progress of probing whether the known fork of a group still has a leader. Probing starts when a fork with a
/// lower ballot reports.
#[derive(Debug, Default)]
pub(super) struct ForkProbe {
    probe_count: u32,
    /// The earliest tick for the next probe.
    next_tick: u64,
}

/// The consequences of one report for group 0.
#[derive(Debug, Default)]
struct ReportOutcome {
    edits: Vec<Edit>,
    /// Whether the group has finished its current step.
    is_done: bool,
    /// Whether the report cannot be used yet, so that the group's leader must repeat it.
    must_repeat: bool,
}

/// Returns whether `report` comes from a different fork than the known one, and has a lower ballot.
fn is_from_lower_fork(placement: &Placement, report: &Report) -> bool {
    let (known, reported) = (&placement.actual.revision.history, &report.actual.history);
    report.stamp == placement.stamp
        && last_ballot(reported) < last_ballot(known)
        && known.recoveries_since(reported.number()).is_none()
}

/// Computes the consequences of a report. Returns `None` if the report is outdated, or lists no voters. Also returns
/// `None` if its `stamp` differs, which means that it comes from another group with the same id.
///
/// This function accepts a report from a fork with a lower ballot. Before passing such a report, the caller must check
/// that the known fork has ended.
fn evaluate_report(
    mirror: &PlacementMirror,
    placement: &Placement,
    report: &Report,
) -> Option<ReportOutcome> {
    let (wanted, known) = (&placement.wanted, &placement.actual);
    let mut actual = Actual::default();
    actual.revision = report.actual.clone();
    (actual.voters, actual.passive) = (report.voters.clone(), report.passive.clone());
    actual.voters.sort_unstable();
    actual.learners = report.learners.iter().map(|it| it.node).collect();
    let switches_fork = is_from_lower_fork(placement, report);
    let is_outdated = actual.rank() < known.rank() && !switches_fork;
    if report.stamp != placement.stamp || is_outdated || actual.voters.is_empty() {
        return None;
    }
    let mut outcome = ReportOutcome::default();
    let is_user_group = placement.group != GroupId::SYSTEM;
    // Detect a group that has changed its members on a step from before a forced recovery of group 0. Group 0 may have
    // lost the record of that step.
    let follows_old_step =
        report.wanted_at.history != mirror.history() && actual.members() != known.members();
    let is_unconfirmed = !mirror.is_confirmed(placement) || actual.rank().0 != known.rank().0;
    if is_user_group && (is_unconfirmed || follows_old_step) {
        // Wait with adopting while an edit of this group is in flight, or while the configuration is joint. A joint
        // configuration lists the old and the new voters, which together are more than were wanted.
        if report.is_joint || mirror.is_edited(placement.group) {
            outcome.must_repeat = true;
            return Some(outcome);
        }
        let rows = mirror.rows();
        let is_member = |node| rows.iter().any(|row| row.node == node && !row.is_gone());
        let mut adopted = adopt_actual(wanted, &actual, mirror.ballot(), is_member);
        // A recovery may bring back a member whose node has since got a new data directory. List that node in `renew`,
        // which requests a new replica on it. The group's leader keeps the existing replica if that replica still
        // answers.
        for node in rows.iter().filter(|row| row.is_gone()).map(|row| row.node) {
            let may_be_lost = adopted.is_open && is_member(node) && adopted.members.has(node);
            if may_be_lost && !adopted.renew.contains(&node) {
                adopted.renew.push(node);
            }
        }
        outcome.edits.push(Edit::Want(adopted));
        outcome.is_done = true;
    } else if wanted.is_open
        && report.is_settled
        && report.wanted_at == Revision::new(mirror.history(), wanted.at)
    {
        outcome.edits.push(Edit::Close(wanted.at));
        outcome.is_done = true;
    }
    if is_user_group && switches_fork {
        outcome.edits.insert(0, Edit::Reset(actual));
    } else if is_user_group && actual.rank() > known.rank() {
        outcome.edits.insert(0, Edit::Note(actual));
    }
    Some(outcome)
}

impl Changes {
    /// Handles a report from the leader of a group. Returns `true` if group 0 has nothing more to learn from the
    /// report, so that the sender can stop repeating it.
    pub(crate) fn on_group_report<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        report: &Report,
    ) -> bool {
        let (group, tick) = (report.group, system.context.alarms.tick());
        let Ok(driver) = PlacementDriver::current(&mut self.driver, system) else {
            return false;
        };
        let placement = driver.mirror.get(group);
        let is_lower_fork = placement.is_some_and(|it| is_from_lower_fork(it, report));
        if is_lower_fork && !driver.probe_known_fork(system.context, group) {
            return false;
        }
        let (mirror, steps) = (&driver.mirror, &mut driver.steps);
        let Some(ReportOutcome {
            edits,
            is_done,
            must_repeat,
        }) = mirror
            .get(group)
            .and_then(|it| evaluate_report(mirror, it, report))
        else {
            return true;
        };
        driver.fork_probes.remove(&group);
        if is_done {
            steps.on_done(group);
        }
        steps.on_report(report, tick);
        if let Some(step) = steps.on_leader(mirror, group, report.leader, tick) {
            system.context.send_step(report.leader, step);
        }
        if edits.is_empty() {
            return !must_repeat;
        }
        driver.queue_edits(group, edits);
        false
    }

    /// Handles the answer of a node that received a step, but does not lead the group. If the answer names another
    /// leader, the step is redirected there.
    pub(crate) fn on_group_hint<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: NodeId,
        hint: Hint,
    ) {
        let Some(leader) = hint.leader.filter(|leader| *leader != from) else {
            return;
        };
        let tick = context.alarms.tick();
        if let Some(driver) = &mut self.driver
            && let Some(step) = driver
                .steps
                .on_leader(&driver.mirror, hint.group, leader, tick)
        {
            context.send_step(leader, step);
        }
    }
}

impl PlacementDriver {
    /// Queues a group's edits for the next log entry. If the group already has queued edits, only one of the two lists
    /// is kept. That is the list whose `Edit::Note` records the newer configuration, where a list without a note counts
    /// as oldest. In a tie, the longer list is kept, or else the new one.
    fn queue_edits(&mut self, group: GroupId, edits: Vec<Edit>) {
        let priority = |edits: &[Edit]| {
            let rank = match edits.first() {
                Some(Edit::Note(actual)) => Some(actual.rank()),
                Some(_) | None => None,
            };
            (rank, edits.len())
        };
        let known = self.pending_report_edits.entry(group).or_default();
        if priority(&edits) >= priority(known) {
            *known = edits;
        }
    }

    /// Probes the known fork if a probe is due, and returns whether that fork counts as ended.
    ///
    /// While at least half of its voters are on nodes that are down, a missing answer proves nothing. The count of
    /// probes is then reset, and no probe is sent.
    fn probe_known_fork<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        group: GroupId,
    ) -> bool {
        let (mirror, tick) = (&self.mirror, context.alarms.tick());
        let Some(placement) = mirror.get(group) else {
            return false;
        };
        let voters = placement.actual.members().voters;
        let is_down = |node: &&NodeId| {
            let mut rows = mirror.rows().iter();
            rows.any(|row| row.node == **node && !row.is_gone()) && !is_live(context, **node)
        };
        if 2 * voters.iter().filter(is_down).count() >= voters.len() {
            self.fork_probes.remove(&group);
            return false;
        }
        let probe = self.fork_probes.entry(group).or_default();
        if tick < probe.next_tick {
            return false;
        }
        probe.probe_count += 1;
        probe.next_tick = tick + PROBE_PAUSE_TICKS;
        for node in voters {
            context.send_step(node, Step::new(group, placement.stamp, None));
        }
        probe.probe_count > PROBES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{Sample, members, nodes, numbered};
    use super::*;
    use core::assert_matches;
    use margay_types::{Ballot, History, Index};

    fn edits(sample: &Sample, report: &Report) -> Vec<Edit> {
        let outcome = evaluate_report(&sample.mirror_and_layout().0, &sample.placements[1], report);
        outcome.unwrap_or_default().edits
    }

    fn report(voters: &[u16]) -> Report {
        let mut report = Report::default();
        report.actual = Revision::new(History::FIRST, Index::new(8));
        report.voters = numbered(&nodes(voters));
        report
    }

    #[test]
    fn members_changed_before_a_recovery_of_group_0_are_adopted() {
        let mut sample = Sample::new(5, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        let mut report = report(&[1, 2, 4]);
        assert_matches!(edits(&sample, &report)[..], [Edit::Note(_)]);
        sample.history = History::FIRST.and(Ballot::new(7), Index::new(5)).unwrap();
        // The members are adopted whether or not the placement was confirmed after the recovery.
        for made_for in [Ballot::default(), Ballot::new(7)] {
            sample.placements[1].wanted.made_for = Some((made_for, Ballot::default()));
            let [Edit::Note(_), Edit::Want(wanted)] = &edits(&sample, &report)[..] else {
                panic!("it is adopted");
            };
            assert_eq!(wanted.members, members(&[1, 2, 4], &[]));
        }
        report.is_joint = true;
        assert_eq!(edits(&sample, &report), []);
    }

    #[test]
    fn a_member_on_a_replaced_node_is_renewed_after_a_recovery() {
        let mut sample = Sample::new(3, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        sample.rows.push(sample.rows[2].clone());
        sample.set_state(3, margay_wire::admin::NodeState::Gone);
        sample.history = History::FIRST.and(Ballot::new(7), Index::new(5)).unwrap();
        let [Edit::Note(_), Edit::Want(wanted)] = &edits(&sample, &report(&[1, 2, 3]))[..] else {
            panic!("it is adopted");
        };
        assert_eq!(wanted.renew, nodes(&[3]));
    }

    #[test]
    fn only_a_report_on_the_latest_wanted_members_closes_a_change() {
        let mut sample = Sample::new(5, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        let wanted = &mut sample.placements[1].wanted;
        (wanted.is_open, wanted.at) = (true, Index::new(6));
        let mut report = report(&[1, 2, 3]);
        report.is_settled = true;
        for (at, is_closed) in [(5, false), (6, true)] {
            report.wanted_at.index = Index::new(at);
            let edits = edits(&sample, &report);
            assert_eq!(edits.contains(&Edit::Close(Index::new(6))), is_closed);
        }
        sample.placements[1].actual.revision.index = Index::new(9);
        assert_eq!(edits(&sample, &report), []);
    }
}
