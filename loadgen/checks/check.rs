//! Checks the cluster's answers during a load run, and builds the failure that is reported if an answer breaks a rule.
//!
//! The state machine `bench` answers each command with an output of three numbers (`Appended`):
//!
//! * `count`: the number of commands of this session so far.
//! * `hash`: a running hash of the payloads of those commands.
//! * `total`: the number of commands of all sessions in the Raft group so far.
//!
//! The rules are:
//!
//! * The output of a session's `n`th command has the count `n`, and the hash that the generator computed (see `Chain`).
//! * The totals of a group rise with the log index, and no total occurs twice.
//! * A *repeat* (a command that is sent a second time, on another connection) receives the same output as the original.
//! * No session is lost.
//! * At the end, the total of a group has grown by the sum of its sessions' counts.
//!
//! The modules `items` and `versions` check queues and keys, but their violations are recorded here too. Only the first
//! violation is reported, because later ones are mostly its consequences.

use crate::checks::chain::Chain;
use crate::checks::items::Violation;
use crate::checks::totals::{Totals, TotalsViolation};
use crate::failure::{Exit, Failure};
use margay_machine::Decode;
use margay_resources::bench::Appended;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::BTreeMap;

/// Identifies the command that an answer belongs to. For a read, `sequence` is the number of commands that the session
/// has issued, and `index` is the log index that came with the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandPosition {
    /// The group of the session.
    pub(crate) group: GroupId,
    /// The session that issued the command.
    pub(crate) session: SessionId,
    /// The sequence number of the command in its session.
    pub(crate) sequence: SequenceNumber,
    /// The index of the command's log entry.
    pub(crate) index: Index,
}

/// The total of a group at one log index, as an answer reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObservedTotal {
    /// The log index of the state that the answer reflects.
    pub(crate) index: Index,
    /// The number of commands of all sessions up to `index`.
    pub(crate) total: u64,
}

/// Which of the two outputs of a repeated command has arrived, with its log index. They may arrive in either order.
/// `Original` holds the output of the original, and `Repeat` holds the output of the repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RepeatState {
    NoOutput,
    Original(Index, Appended),
    Repeat(Index, Appended),
}

/// Applies the rules to the answers of one thread, and keeps the first violation.
#[derive(Debug)]
pub(crate) struct Checker {
    totals: BTreeMap<GroupId, Totals>,
    repeats: BTreeMap<(GroupId, SessionId, SequenceNumber), RepeatState>,
    repeats_compared: u64,
    first_violation: Option<Failure>,
}

/// Returns the failure that reports a violation of `rule`.
fn rule_failure(rule: &str) -> Failure {
    Failure::new(Exit::ConditionFalse, format!("the check failed: {rule}"))
}

fn violation_at(rule: &str, position: CommandPosition) -> Failure {
    rule_failure(rule)
        .with(
            "command",
            format!(
                "{} of session {} in group {}",
                position.sequence, position.session, position.group
            ),
        )
        .with("index", position.index)
}

fn describe(count: u64, hash: u64) -> String {
    format!("count {count}, hash {hash:016x}")
}

impl Checker {
    /// Creates a checker for the clients of one thread. `groups` has the group of each client, and `in_flight` is the
    /// maximum number of commands that one client has in flight.
    pub(crate) fn new(groups: &[GroupId], in_flight: usize) -> Self {
        let mut outstanding = BTreeMap::<GroupId, usize>::new();
        for group in groups {
            *outstanding.entry(*group).or_default() += in_flight;
        }
        let totals = outstanding
            .into_iter()
            .map(|(group, count)| (group, Totals::new(count)));
        Self {
            totals: totals.collect(),
            repeats: BTreeMap::new(),
            repeats_compared: 0,
            first_violation: None,
        }
    }

    /// Returns the number of repeats whose output was compared with that of the original.
    pub(crate) const fn repeats_compared(&self) -> u64 {
        self.repeats_compared
    }

    /// Merges the results of another thread's checker into this one, after the load has ended.
    pub(crate) fn add(&mut self, other: Self) {
        self.repeats_compared += other.repeats_compared;
        self.first_violation = self.first_violation.take().or(other.first_violation);
    }

    /// Fails with the first violation, if there was one.
    pub(crate) fn verdict(&self) -> Result<(), Failure> {
        self.first_violation.clone().map_or(Ok(()), Err)
    }

    /// Checks the output of a command. `chain` holds the count and the hash that the output must have.
    pub(crate) fn on_output(&mut self, position: CommandPosition, chain: Chain, output: &[u8]) {
        if self.first_violation.is_none()
            && let Err(failure) = self.check_output(position, chain, output)
        {
            self.first_violation = Some(failure);
        }
    }

    fn check_output(
        &mut self,
        position: CommandPosition,
        chain: Chain,
        output: &[u8],
    ) -> Result<(), Failure> {
        let appended = decode(position, output)?;
        let (count, hash) = (appended.count.get(), appended.hash.get());
        let rule = if count != chain.count() {
            Some("a count differs: commands of the session were lost or doubled")
        } else if hash != chain.hash() {
            Some("a hash differs: commands of the session were swapped or changed")
        } else {
            None
        };
        if let Some(rule) = rule {
            return Err(violation_at(rule, position)
                .with("expected", describe(chain.count(), chain.hash()))
                .with("got", describe(count, hash)));
        }
        self.check_total(position, appended.total.get())?;
        self.compare_repeat(position, RepeatState::Original(position.index, appended))
    }

    fn check_total(&mut self, position: CommandPosition, total: u64) -> Result<(), Failure> {
        let Some(totals) = self.totals.get_mut(&position.group) else {
            return Ok(());
        };
        totals
            .on_total(total, position.index.number())
            .map_err(|violation| match violation {
                TotalsViolation::Duplicate {
                    total, other_index, ..
                } => violation_at("two commands have the same total", position)
                    .with("total", total)
                    .with("also at", format!("index {other_index}")),
                TotalsViolation::OutOfOrder {
                    total,
                    other_total,
                    other_index,
                    ..
                } => violation_at("totals do not grow with the index", position)
                    .with("total", total)
                    .with("against", format!("{other_total} at index {other_index}")),
            })
    }

    /// Records that a command will be repeated, so that its two outputs are compared when they arrive.
    pub(crate) fn expect_repeat(&mut self, position: CommandPosition) {
        self.repeats
            .insert(repeat_key(position), RepeatState::NoOutput);
    }

    /// Cancels the comparison for a repeat that produced no output, for example because it was refused or its
    /// connection was lost.
    pub(crate) fn forget_repeat(&mut self, position: CommandPosition) {
        self.repeats.remove(&repeat_key(position));
    }

    /// Checks the output of a repeat against that of the original command.
    pub(crate) fn on_repeat(&mut self, position: CommandPosition, output: &[u8]) {
        if self.first_violation.is_some() {
            return;
        }
        let compared = decode(position, output).and_then(|appended| {
            self.compare_repeat(position, RepeatState::Repeat(position.index, appended))
        });
        if let Err(failure) = compared {
            self.first_violation = Some(failure);
        }
    }

    /// Stores one output of a repeated command, or compares the two outputs if the other has already arrived. Does
    /// nothing for a command that is not repeated.
    fn compare_repeat(
        &mut self,
        position: CommandPosition,
        arrived: RepeatState,
    ) -> Result<(), Failure> {
        // Fast path: most commands are sent only once, so usually no repeat is in flight.
        if self.repeats.is_empty() {
            return Ok(());
        }
        let Some(known) = self.repeats.get_mut(&repeat_key(position)) else {
            return Ok(());
        };
        let ((first_index, first), (second_index, second)) = match (*known, arrived) {
            (
                RepeatState::Original(index, output),
                RepeatState::Repeat(repeat_index, repeat_output),
            )
            | (
                RepeatState::Repeat(repeat_index, repeat_output),
                RepeatState::Original(index, output),
            ) => ((index, output), (repeat_index, repeat_output)),
            (_, arrived) => {
                *known = arrived;
                return Ok(());
            }
        };
        self.repeats.remove(&repeat_key(position));
        self.repeats_compared += 1;
        if (first_index, first) == (second_index, second) {
            return Ok(());
        }
        let shown = |index: Index, output: Appended| {
            let tally = describe(output.count.get(), output.hash.get());
            format!("{tally}, total {} at index {index}", output.total)
        };
        Err(violation_at(
            "a command that was sent twice got two different outputs",
            position,
        )
        .with("first", shown(first_index, first))
        .with("second", shown(second_index, second)))
    }

    /// Checks the `count` that a read returned for a session. The count must lie between two inclusive bounds:
    ///
    /// * `completed`: the number of commands that were answered before the read was issued.
    /// * `position.sequence`: the number of commands that have been issued by now.
    pub(crate) fn on_count_read(&mut self, position: CommandPosition, count: u64, completed: u64) {
        let issued = position.sequence.number();
        if self.first_violation.is_none() && !(completed..=issued).contains(&count) {
            let failure = violation_at("a read returned an impossible state", position)
                .with("completed before it", completed)
                .with("issued after it", issued)
                .with("got", count);
            self.first_violation = Some(failure);
        }
    }

    /// Checks a linearizable read of a group's total. `before` is the newest state that this thread's clients had seen
    /// when the read was issued. The result `got` must not be older than `before`.
    pub(crate) fn on_total_read(
        &mut self,
        position: CommandPosition,
        got: ObservedTotal,
        before: ObservedTotal,
    ) {
        if self.first_violation.is_none() && (got.index < before.index || got.total < before.total)
        {
            let failure = violation_at(
                "a read returned an older state than an earlier one",
                position,
            )
            .with("index before", before.index)
            .with("total before", before.total)
            .with("total", got.total);
            self.first_violation = Some(failure);
        }
    }

    /// Records a violation that the check of a queue has found.
    pub(crate) fn on_violation(&mut self, position: CommandPosition, violation: Violation) {
        let failure = violation_at(violation.rule, position);
        self.first_violation.get_or_insert(match violation.item {
            Some(item) => failure.with("item", item),
            None => failure,
        });
    }

    /// Records a violation that the check of a key has found.
    pub(crate) fn on_key_violation(&mut self, position: CommandPosition, rule: &str, key: &str) {
        let failure = rule_failure(rule)
            .with("key", key)
            .with("group", position.group);
        self.first_violation
            .get_or_insert(failure.with("index", position.index));
    }

    /// Records a violation: a session has ended, although its client had not closed it.
    pub(crate) fn on_session_lost(&mut self, position: CommandPosition, why: &str) {
        let failure = violation_at("a session was lost", position).with("reason", why);
        self.first_violation.get_or_insert(failure);
    }
}

fn repeat_key(position: CommandPosition) -> (GroupId, SessionId, SequenceNumber) {
    (position.group, position.session, position.sequence)
}

fn decode(position: CommandPosition, output: &[u8]) -> Result<Appended, Failure> {
    Appended::decode(output)
        .map_err(|_| violation_at("an output is not valid", position).with("bytes", output.len()))
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
