//! Checks a backup's claim that it shows all its groups at a single point in time.
//!
//! Groups have independent logs, so a backup could contain a later write to one group but lack an earlier write to
//! another. A backup saves each group up to one entry, the *pinned* entry. The claim is true if there was an instant at
//! which the committed log of each group ended at its pinned entry. To check that, this file records in which step of
//! the simulation each commit index was reached.
//!
//! An entry counts as committed from the first step in which any replica knows that it is committed.

use crate::checkers::agreement::AgreementChecker;
use margay_types::{GroupId, Index};
use std::collections::BTreeMap;

/// Records when the commit index of each group advanced.
#[derive(Debug, Default)]
pub(crate) struct CommitTimeline {
    /// The number of the current step of the simulation.
    step: u64,
    /// For each group, maps each observed commit index to the first step in which it was observed.
    reached: BTreeMap<GroupId, BTreeMap<Index, u64>>,
}

impl CommitTimeline {
    /// Records the current commit index of each group. `run::backups` calls this after each step of the simulation, for
    /// as long as it takes backups.
    pub(crate) fn sample(&mut self, agreement: &AgreementChecker) {
        self.step += 1;
        for (group, observed) in &agreement.groups {
            let reached = self.reached.entry(*group).or_default();
            reached.entry(observed.commit_index()).or_insert(self.step);
        }
    }

    /// Checks that every group had committed its pinned entry before any group committed an entry after its own pinned
    /// entry. `pins` holds the index of each group's pinned entry.
    pub(crate) fn check_pins(&self, pins: &BTreeMap<GroupId, Index>) -> Result<(), String> {
        let step_at = |group: &GroupId, index: Index| {
            let first = self
                .reached
                .get(group)
                .and_then(|it| it.range(index..).next());
            first.map_or(u64::MAX, |(_, step)| *step)
        };
        let last_to_reach = pins
            .iter()
            .map(|(group, index)| (step_at(group, *index), group))
            .max();
        let first_to_pass = pins
            .iter()
            .map(|(group, index)| (step_at(group, index.next()), group))
            .min();
        match last_to_reach.zip(first_to_pass) {
            Some(((reached_step, late), (passed_step, early))) if passed_step <= reached_step => {
                Err(format!(
                    "a backup claims one moment, but group {early} went past its pin \
                 before group {late} reached its own: {pins:?}"
                ))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Term;

    #[test]
    fn pins_must_all_be_the_last_commit_at_one_instant() {
        let (mut timeline, mut agreement) =
            (CommitTimeline::default(), AgreementChecker::default());
        for (group, index) in [(1, 1), (2, 1), (1, 2), (2, 2)] {
            let observed = agreement.groups.entry(GroupId::new(group)).or_default();
            observed.committed.insert(Index::new(index), Term::new(1));
            timeline.sample(&agreement);
        }
        let is_consistent = |(one, two)| {
            let pins =
                [(1, one), (2, two)].map(|(group, at)| (GroupId::new(group), Index::new(at)));
            timeline.check_pins(&pins.into()).is_ok()
        };
        assert_eq!(
            [(1, 1), (2, 1), (2, 2), (1, 2), (2, 3)].map(is_consistent),
            [true, true, true, false, false]
        );
    }
}
