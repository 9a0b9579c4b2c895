//! Reduces a failing run to a short one that fails in the same way.
//!
//! The shrinker edits the script, runs it, and keeps the edit if the failure is still there. It removes blocks of
//! steps, then single steps and pairs. It also lets one session act for another, and merges and rounds times.
//!
//! Removing a step moves all later entries to lower log indexes. A later command may hold such an index, as a fencing
//! token or as the id of a session, and would then no longer have its effect. So each removal is tried in three ways:
//!
//! 1. with the commands as they are;
//! 2. with each number that may be such an index lowered accordingly;
//! 3. with the commands drawn again in the new state, for tokens that are not indexes.
//!
//! Property-testing libraries shrink the random input instead. Here that would change every later step, and would not
//! give a script that is independent of the workload.

extern crate std;

use crate::guard;
use crate::testing::attempt::{Attempt, ScriptOptions};
use crate::testing::host::{LOST_STATE, SESSION_TIMEOUT_MS};
use crate::testing::law::SLOW_FREEZE;
use crate::testing::script::{Client, Script, Step};
use crate::testing::values::Values;
use crate::testing::workload::Workload;
use crate::types::shape::Role;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::discriminant;
use core::time::Duration;
use std::time::Instant;

/// The time after which shrinking stops, and reports the shortest run so far.
pub(super) const SHRINKING_TIME_MAX: Duration = Duration::from_secs(5);

/// The number of times that a script is run to see whether the two machines differ. That may depend on chance, such as
/// on the order of a hash map.
const DIFFERENCE_TRIES: usize = 4;

/// Pairs of steps are removed only from a script that is no longer than this, because there are so many pairs.
const PAIRED_STEPS_MAX: usize = 24;

/// The times that the shrinker prefers, in milliseconds.
const ROUND_TIMES_MS: [u64; 10] = [
    0, 100, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000, 600_000, 3_600_000,
];

/// The search for a short run.
pub(super) struct Shrinker<'a, M> {
    values: Values<'a>,
    /// The result of `Attempt::failure_kind` that each shorter run must have.
    kind: String,
    /// The shortest failing run so far.
    best: Attempt<M>,
    deadline: Instant,
}

impl<'a, M: Workload> Shrinker<'a, M> {
    /// Begins to shrink the failed run `original`. Returns `None` if its steps do not fail in the same way again.
    pub(super) fn new(original: &Attempt<M>, values: Values<'a>) -> Option<Self> {
        let kind = original.failure_kind()?;
        let script = original.transcript.script();
        let best = (0..DIFFERENCE_TRIES).find_map(|_| reproduce(&script, &kind, false, values))?;
        Some(Self {
            values,
            kind,
            best,
            deadline: now() + SHRINKING_TIME_MAX,
        })
    }

    /// Shrinks until no edit helps or the time is over. Returns the shortest run, and whether the time was enough.
    pub(super) fn shrink(mut self) -> (Attempt<M>, bool) {
        self.remove_whole_kinds();
        loop {
            let before = self.len();
            self.remove_blocks();
            self.simplify_steps();
            self.merge_clients();
            if self.len() == before {
                self.remove_pairs();
            }
            if self.len() == before || self.is_out_of_time() {
                break;
            }
        }
        self.round_times();
        let is_complete = !self.is_out_of_time();
        (self.best, is_complete)
    }

    /// Tries to remove all steps of one kind at once. Most failures need no restart, for example.
    fn remove_whole_kinds(&mut self) {
        let mut kinds = Vec::new();
        for record in self.best.transcript.records() {
            if !kinds.contains(&discriminant(&record.step)) {
                kinds.push(discriminant(&record.step));
            }
        }
        for kind in kinds {
            let records = self.best.transcript.records().iter().enumerate();
            let positions = Vec::from_iter(
                records
                    .filter(|(_, it)| discriminant(&it.step) == kind)
                    .map(|it| it.0),
            );
            self.try_without(&positions);
        }
    }

    /// Tries to remove ever smaller blocks of steps, from the end to the start.
    fn remove_blocks(&mut self) {
        let mut size = self.len();
        while size > 0 {
            size = size.div_ceil(2);
            let mut end = self.len();
            while end > 0 && !self.is_out_of_time() {
                let start = end.saturating_sub(size);
                self.try_without(&Vec::from_iter(start..end));
                end = start.min(self.len());
            }
            size -= usize::from(size == 1);
        }
    }

    /// Tries to remove two steps together, such as one that takes a lock and one that releases it.
    fn remove_pairs(&mut self) {
        let len = if self.len() <= PAIRED_STEPS_MAX {
            self.len()
        } else {
            0
        };
        let mut pairs = (0..len).flat_map(|second| (0..second).map(move |first| [first, second]));
        pairs.any(|pair| self.try_without(&pair));
    }

    /// Tries to begin with the newest version, to replace steps by simpler ones, and to merge each `Advance` into a
    /// neighbouring step. These edits often make other steps removable.
    fn simplify_steps(&mut self) {
        self.try_edit(|script| core::mem::replace(&mut script.version, M::VERSION) != M::VERSION);
        for position in (0..self.len()).rev() {
            self.try_edit(|script| {
                let Some(&Step::ProposeExpiry(client)) = script.steps.get(position) else {
                    return false;
                };
                script.steps[position] = Step::Expire(client);
                true
            });
            // An `Expire` may be needed only for the time that it takes.
            self.try_edit(|script| {
                let expiry = script
                    .steps
                    .get_mut(position)
                    .filter(|it| matches!(it, Step::Expire(_)));
                let time = Duration::from_millis(SESSION_TIMEOUT_MS.into());
                expiry.map(|it| *it = Step::Advance(time)).is_some()
            });
            // A `Repeat` restarts one machine too. If that is all that matters, say so.
            self.try_edit(|script| {
                let step = script.steps.get_mut(position);
                let repeat = step.filter(|it| matches!(it, Step::Repeat(_)));
                repeat.map(|it| *it = Step::Restart).is_some()
            });
            // Add the time of an `Advance` to the next step that takes time, or else to the previous one.
            for is_forward in [true, false] {
                self.try_edit(|script| {
                    let Some(&Step::Advance(time)) = script.steps.get(position) else {
                        return false;
                    };
                    script.steps.remove(position);
                    let (before, after) = script.steps.split_at_mut(position);
                    let other = match is_forward {
                        true => after.iter_mut().find_map(Step::time_mut),
                        false => before.iter_mut().rev().find_map(Step::time_mut),
                    };
                    other.map(|it| *it += time).is_some()
                });
            }
            self.try_tick_instead(position);
        }
    }

    /// If the step at `position` is an `Advance`, tries one `Pass` in place of it and the next step. The next step may
    /// matter only because its entry fires a timer.
    fn try_tick_instead(&mut self, position: usize) {
        self.try_edit(|script| {
            let Some([Step::Advance(time), next]) = script.steps.get_mut(position..position + 2)
            else {
                return false;
            };
            *next = Step::Pass(*time + next.time_mut().map_or(Duration::ZERO, |it| *it));
            script.steps.remove(position);
            true
        });
    }

    /// Tries to let an earlier client take the steps of a later one, whose `Open` is then removed.
    fn merge_clients(&mut self) {
        let opened = |shrinker: &Self| {
            let records = shrinker.best.transcript.records().iter().enumerate();
            let opened = records.filter_map(|(at, it)| {
                if let Step::Open(client) = it.step {
                    Some((at, client))
                } else {
                    None
                }
            });
            Vec::<(usize, Client)>::from_iter(opened)
        };
        for later in (1..opened(self).len()).rev() {
            if self.is_out_of_time() {
                return;
            }
            let clients = opened(self);
            let Some(&(position, client)) = clients.get(later) else {
                continue;
            };
            clients[..later].iter().any(|(_, earlier)| {
                let mut script = self.best.transcript.script();
                let named = script.steps.iter_mut().filter_map(Step::client_mut);
                named
                    .filter(|it| **it == client)
                    .for_each(|it| *it = *earlier);
                self.try_removal(&script, &[position])
            });
        }
    }

    /// Replaces each time by the shortest round one that still fails.
    fn round_times(&mut self) {
        for position in 0..self.len() {
            ROUND_TIMES_MS
                .map(Duration::from_millis)
                .into_iter()
                .any(|round| {
                    self.try_edit(|script| {
                        script
                            .steps
                            .get_mut(position)
                            .and_then(Step::time_mut)
                            .map(|it| *it = round)
                            .is_some()
                    })
                });
        }
    }

    /// Tries the best script after `edit`, which returns whether it has applied.
    fn try_edit(&mut self, edit: impl FnOnce(&mut Script<M>) -> bool) -> bool {
        // Even copying a long script takes time, so this check comes first.
        if self.is_out_of_time() {
            return false;
        }
        let mut script = self.best.transcript.script();
        edit(&mut script) && self.try_script(&script, false)
    }

    /// Tries the best script without the steps at `positions`, which ascend.
    fn try_without(&mut self, positions: &[usize]) -> bool {
        !positions.is_empty() && self.try_removal(&self.best.transcript.script(), positions)
    }

    /// Tries `script` without the steps at `positions`, in the ways that the module describes. The script has the same
    /// length as the best one.
    fn try_removal(&mut self, script: &Script<M>, positions: &[usize]) -> bool {
        if self.is_out_of_time() {
            return false;
        }
        let mut shorter = script.clone();
        let mut positions_left = 0..;
        shorter.steps.retain(|_| {
            positions_left
                .next()
                .is_some_and(|it| positions.binary_search(&it).is_err())
        });
        if self.try_script(&shorter, false) {
            return true;
        }
        let renumbered = self.renumbered(&shorter, positions);
        renumbered.is_some_and(|it| self.try_script(&it, false)) || self.try_script(&shorter, true)
    }

    /// Returns `shorter` with each number lowered that may be the index of an entry which has moved. `positions` are
    /// the steps of the best script that `shorter` lacks. Returns `None` if no number changes.
    fn renumbered(&self, shorter: &Script<M>, positions: &[usize]) -> Option<Script<M>> {
        let records = self.best.transcript.records();
        // The steps of a client whose `Open` is removed are ignored by the run, so their entries vanish too.
        let is_orphan = |step: &Step<M>| {
            let client = step.clone().client_mut().copied();
            client.is_some_and(|client| {
                !shorter
                    .steps
                    .iter()
                    .any(|it| matches!(it, Step::Open(it) if *it == client))
            })
        };
        let mut kept = shorter.steps.iter();
        let is_gone = |position: &usize| {
            positions.binary_search(position).is_ok() || kept.next().is_some_and(is_orphan)
        };
        let gone = Vec::from_iter(
            (0..records.len())
                .filter(is_gone)
                .filter_map(|it| records[it].index),
        );
        let last = records.iter().filter_map(|it| it.index).max()?.number();
        let lower = |number: u64| match number <= last {
            true => number - gone.iter().filter(|it| it.number() < number).count() as u64,
            false => number,
        };
        let (mut script, mut has_changed) = (shorter.clone(), false);
        for step in &mut script.steps {
            if let Step::Command(_, drawn, _) = step {
                let bytes = self.values.with_numbers(
                    Role::Command(drawn.operation.number()),
                    &drawn.bytes,
                    lower,
                );
                has_changed |= core::mem::replace(&mut drawn.bytes, bytes) != drawn.bytes;
            }
        }
        has_changed.then_some(script)
    }

    /// Runs `script`, and makes it the best one if it fails in the same way.
    fn try_script(&mut self, script: &Script<M>, redraws: bool) -> bool {
        let tries = if self.kind == LOST_STATE {
            DIFFERENCE_TRIES
        } else {
            1
        };
        let mut in_time = (0..tries).take_while(|_| !self.is_out_of_time());
        let failed = in_time.find_map(|_| reproduce(script, &self.kind, redraws, self.values));
        failed.map(|it| self.best = it).is_some()
    }

    fn len(&self) -> usize {
        self.best.transcript.records().len()
    }

    fn is_out_of_time(&self) -> bool {
        now() >= self.deadline
    }
}

/// Runs `script` without printing its panics. Returns the run if it fails with this `kind`.
pub(super) fn reproduce<M: Workload>(
    script: &Script<M>,
    kind: &str,
    redraws: bool,
    values: Values<'_>,
) -> Option<Attempt<M>> {
    let options = ScriptOptions {
        redraws,
        times_freeze: kind.starts_with(SLOW_FREEZE),
    };
    let attempt = guard::catch_silently(|| Attempt::of_script(script, options, values)).ok()?;
    (attempt.failure_kind().as_deref() == Some(kind)).then_some(attempt)
}

#[expect(
    clippy::disallowed_methods,
    reason = "this bounds a search, and decides nothing in a machine"
)]
fn now() -> Instant {
    Instant::now()
}
