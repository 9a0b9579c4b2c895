//! The rules for answers, and the failure that is reported if one is broken.
//!
//! * Output `n` of a session has the count `n`, and the hash of the chain at that point.
//! * The totals of a group rise with the index, and no total occurs twice.
//! * A command that is sent a second time, on another connection, receives the first output again.
//! * No session is lost. At the end, the total of a group has grown by the sum of its sessions' counts.
//!
//! Only the first broken rule is reported, because later ones are mostly its consequences.

use crate::checks::chain::Chain;
use crate::checks::items::Breach;
use crate::checks::totals::{Totals, TotalsFault};
use crate::failure::{Exit, Failure};
use margay_machine::Decode;
use margay_resources::bench::Appended;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::BTreeMap;

/// The command that an answer belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// The group of the session.
    pub(crate) group: GroupId,
    /// The session that issued the command.
    pub(crate) session: SessionId,
    /// The number of the command in its session.
    pub(crate) sequence: SequenceNumber,
    /// The index of its entry.
    pub(crate) index: Index,
}

/// The newest state of a group in any answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The index of that state.
    pub(crate) index: Index,
    /// How many commands of all sessions it includes.
    pub(crate) total: u64,
}

/// What is known of a command that is sent twice. The outputs may arrive in either order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Twice {
    Nothing,
    First(Index, Appended),
    Second(Index, Appended),
}

/// The state of all rules during one run.
#[derive(Debug)]
pub(crate) struct Check {
    totals: BTreeMap<GroupId, Totals>,
    twice: BTreeMap<(GroupId, SessionId, SequenceNumber), Twice>,
    repeats_compared: u64,
    broken: Option<Failure>,
}

/// The failure for a broken rule.
fn broken(rule: &str) -> Failure {
    Failure::new(Exit::ConditionFalse, format!("the check failed: {rule}"))
}

fn broken_at(rule: &str, place: Place) -> Failure {
    broken(rule)
        .with(
            "command",
            format!(
                "{} of session {} in group {}",
                place.sequence, place.session, place.group
            ),
        )
        .with("index", place.index)
}

fn shown(count: u64, hash: u64) -> String {
    format!("count {count}, hash {hash:016x}")
}

impl Check {
    /// Checks these groups, with up to `outstanding` commands under way.
    pub(crate) fn new(groups: &[GroupId], outstanding: usize) -> Self {
        let totals = groups
            .iter()
            .map(|group| (*group, Totals::new(outstanding)));
        Self {
            totals: totals.collect(),
            twice: BTreeMap::new(),
            repeats_compared: 0,
            broken: None,
        }
    }

    /// How many commands were sent twice and had their outputs compared.
    pub(crate) const fn repeats_compared(&self) -> u64 {
        self.repeats_compared
    }

    /// Takes over the results of another thread, after the load.
    pub(crate) fn add(&mut self, other: Self) {
        self.repeats_compared += other.repeats_compared;
        self.broken = self.broken.take().or(other.broken);
    }

    /// Fails with the first rule that was broken.
    pub(crate) fn verdict(&self) -> Result<(), Failure> {
        self.broken.clone().map_or(Ok(()), Err)
    }

    /// Checks the answer to a command. `chain` is the expected state of its session.
    pub(crate) fn on_output(&mut self, place: Place, chain: Chain, output: &[u8]) {
        if self.broken.is_none()
            && let Err(failure) = self.try_output(place, chain, output)
        {
            self.broken = Some(failure);
        }
    }

    fn try_output(&mut self, place: Place, chain: Chain, output: &[u8]) -> Result<(), Failure> {
        let appended = decode(place, output)?;
        let (count, hash) = (appended.count.get(), appended.hash.get());
        let rule = if count != chain.count() {
            Some("a count differs: commands of the session were lost or doubled")
        } else if hash != chain.hash() {
            Some("a hash differs: commands of the session were swapped or changed")
        } else {
            None
        };
        if let Some(rule) = rule {
            return Err(broken_at(rule, place)
                .with("expected", shown(chain.count(), chain.hash()))
                .with("got", shown(count, hash)));
        }
        self.check_total(place, appended.total.get())?;
        self.compare(place, Twice::First(place.index, appended))
    }

    fn check_total(&mut self, place: Place, total: u64) -> Result<(), Failure> {
        let Some(totals) = self.totals.get_mut(&place.group) else {
            return Ok(());
        };
        totals
            .on_total(total, place.index.number())
            .map_err(|fault| match fault {
                TotalsFault::Doubled {
                    total, other_index, ..
                } => broken_at("two commands have the same total", place)
                    .with("total", total)
                    .with("also at", format!("index {other_index}")),
                TotalsFault::OutOfOrder {
                    total,
                    other_total,
                    other_index,
                    ..
                } => broken_at("totals do not grow with the index", place)
                    .with("total", total)
                    .with("against", format!("{other_total} at index {other_index}")),
            })
    }

    /// Notes that a command is sent twice, so its outputs must be compared.
    pub(crate) fn expect_repeat(&mut self, place: Place) {
        self.twice.insert(key(place), Twice::Nothing);
    }

    /// Drops a comparison. The second answer has no output, because it came too late or its connection was lost.
    pub(crate) fn forget_repeat(&mut self, place: Place) {
        self.twice.remove(&key(place));
    }

    /// Checks the second answer to a command.
    pub(crate) fn on_repeat(&mut self, place: Place, output: &[u8]) {
        if self.broken.is_some() {
            return;
        }
        let compared = decode(place, output)
            .and_then(|appended| self.compare(place, Twice::Second(place.index, appended)));
        if let Err(failure) = compared {
            self.broken = Some(failure);
        }
    }

    /// Compares the two outputs of a command when both have arrived.
    fn compare(&mut self, place: Place, news: Twice) -> Result<(), Failure> {
        // Most commands are sent only once, and usually no repeat is under way.
        if self.twice.is_empty() {
            return Ok(());
        }
        let Some(known) = self.twice.get_mut(&key(place)) else {
            return Ok(());
        };
        let ((first_index, first), (second_index, second)) = match (*known, news) {
            (Twice::First(index, output), Twice::Second(later, again))
            | (Twice::Second(later, again), Twice::First(index, output)) => {
                ((index, output), (later, again))
            }
            (_, news) => {
                *known = news;
                return Ok(());
            }
        };
        self.twice.remove(&key(place));
        self.repeats_compared += 1;
        if (first_index, first) == (second_index, second) {
            return Ok(());
        }
        let shown = |index: Index, output: Appended| {
            let tally = shown(output.count.get(), output.hash.get());
            format!("{tally}, total {} at index {index}", output.total)
        };
        Err(broken_at(
            "a command that was sent twice got two different outputs",
            place,
        )
        .with("first", shown(first_index, first))
        .with("second", shown(second_index, second)))
    }

    /// Checks a read of a session's tally. It must include every command that was complete before the read, and none
    /// that was not issued.
    pub(crate) fn on_tally(&mut self, place: Place, count: u64, completed: u64) {
        let issued = place.sequence.number();
        if self.broken.is_none() && !(completed..=issued).contains(&count) {
            let failure = broken_at("a read returned an impossible state", place)
                .with("completed before it", completed)
                .with("issued after it", issued)
                .with("got", count);
            self.broken = Some(failure);
        }
    }

    /// Checks a linearizable read of a group's total. It must include everything that any client had seen before the
    /// read.
    pub(crate) fn on_total(&mut self, place: Place, got: Seen, before: Seen) {
        if self.broken.is_none() && (got.index < before.index || got.total < before.total) {
            let failure = broken_at("a read returned an older state than an earlier one", place)
                .with("index before", before.index)
                .with("total before", before.total)
                .with("total", got.total);
            self.broken = Some(failure);
        }
    }

    /// Reports a rule of queues that was broken.
    pub(crate) fn on_breach(&mut self, place: Place, breach: Breach) {
        let failure = broken_at(breach.rule, place);
        self.broken.get_or_insert(match breach.item {
            Some(item) => failure.with("item", item),
            None => failure,
        });
    }

    /// Reports a rule of keys that was broken.
    pub(crate) fn on_key_breach(&mut self, place: Place, rule: &str, key: &str) {
        let failure = broken(rule).with("key", key).with("group", place.group);
        self.broken
            .get_or_insert(failure.with("index", place.index));
    }

    /// Reports a session that ended although its client had not closed it.
    pub(crate) fn on_lost(&mut self, place: Place, why: &str) {
        let failure = broken_at("a session was lost", place).with("reason", why);
        self.broken.get_or_insert(failure);
    }

    /// Checks the growth of a group's total over the run against the commands that its sessions counted.
    pub(crate) fn on_sum(&mut self, group: GroupId, (before, after): (u64, u64), counted: u64) {
        if before.checked_add(counted) == Some(after) {
            return;
        }
        let failure = broken("the total of a group differs from what its sessions counted")
            .with("group", group)
            .with("total before", before)
            .with("total after", after)
            .with("counted", counted)
            .remedy("make sure that no other program writes to the keyspace");
        self.broken.get_or_insert(failure);
    }
}

fn key(place: Place) -> (GroupId, SessionId, SequenceNumber) {
    (place.group, place.session, place.sequence)
}

fn decode(place: Place, output: &[u8]) -> Result<Appended, Failure> {
    Appended::decode(output)
        .map_err(|_| broken_at("an output is not valid", place).with("bytes", output.len()))
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
