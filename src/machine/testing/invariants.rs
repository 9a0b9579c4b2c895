//! Lets a workload state the rules of its machine, and counts how often each rule was exercised.
//!
//! A rule such as "no partition has two owners" also holds if there never was a partition. A test in which that happens
//! proves nothing, although it passes. So each rule has a name, and `check` reports a rule that never had a case.

use crate::host::host::Host;
use crate::interface::timers::TimerKey;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use core::fmt::Debug;
use margay_types::{LogTime, SessionId};

/// For each rule that was stated, the number of cases that it has checked.
pub(super) type RuleCounts = BTreeMap<&'static str, u64>;

/// Checks the rules that a [`Workload`](super::Workload) or a [`Model`](super::Model) states. The first broken rule
/// fails the run.
///
/// Give each rule a name that says what must hold. State it unconditionally, and express its condition with
/// [`Self::each`] or [`Self::when`]. `check` cannot report a rule as unexercised if an `if` has hidden it.
#[non_exhaustive]
pub struct Invariants<'a> {
    host: &'a Host,
    counts: &'a mut RuleCounts,
    violation: Option<Violation>,
    /// Whether the default implementation of a method has run, instead of one that states rules.
    is_default: bool,
}

/// A rule that does not hold.
pub(super) struct Violation {
    pub(super) rule: &'static str,
    /// The values that break the rule. It may be empty.
    pub(super) detail: String,
}

impl<'a> Invariants<'a> {
    pub(super) const fn new(host: &'a Host, counts: &'a mut RuleCounts) -> Self {
        Self {
            host,
            counts,
            violation: None,
            is_default: false,
        }
    }

    /// Requires that `condition` is true.
    pub fn holds(&mut self, rule: &'static str, condition: bool) {
        self.when(rule, true, condition);
    }

    /// Requires that `condition` is true if `premise` is. Only then does the rule count as exercised.
    pub fn when(&mut self, rule: &'static str, premise: bool, condition: bool) {
        self.record(
            rule,
            premise.into(),
            (premise && !condition).then(String::new),
        );
    }

    /// Requires that `condition` is true for each of `cases`. The rule counts as exercised if there is a case. A
    /// failure shows the case.
    pub fn each<T: Debug>(
        &mut self,
        rule: &'static str,
        cases: impl IntoIterator<Item = T>,
        mut condition: impl FnMut(&T) -> bool,
    ) {
        let mut count = 0;
        let broken = cases
            .into_iter()
            .inspect(|_| count += 1)
            .find(|it| !condition(it));
        self.record(rule, count, broken.map(|it| format!("for {it:?}")));
    }

    /// Requires that two values are equal. A failure shows both.
    pub fn equal<T: Debug + PartialEq>(&mut self, rule: &'static str, found: T, expected: T) {
        let detail = (found != expected).then(|| format!("found {found:?}, expected {expected:?}"));
        self.record(rule, 1, detail);
    }

    /// Returns whether a session is open.
    #[must_use]
    pub fn is_open(&self, session: SessionId) -> bool {
        self.host.session(session).is_some()
    }

    /// Returns the open sessions. Unlike [`Self::is_open`], the result can be used in the condition of [`Self::each`].
    #[must_use]
    pub fn open_sessions(&self) -> BTreeSet<SessionId> {
        self.host.sessions().map(|(session, _)| session).collect()
    }

    /// Returns whether a timer with this key is pending.
    #[must_use]
    pub fn has_timer(&self, key: TimerKey) -> bool {
        self.host.timers.as_ref().is_some_and(|it| it.contains(key))
    }

    /// Returns the log time of the last entry.
    #[must_use]
    pub const fn time(&self) -> LogTime {
        self.host.log_time
    }

    /// Returns the version of the machine that the group runs.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.host.version
    }

    /// Called by a default implementation, which states no rules.
    pub(super) const fn mark_as_default(&mut self) {
        self.is_default = true;
    }

    pub(super) const fn is_default(&self) -> bool {
        self.is_default
    }

    /// Returns the first rule that did not hold.
    pub(super) fn into_violation(self) -> Option<Violation> {
        self.violation
    }

    fn record(&mut self, rule: &'static str, cases: u64, broken: Option<String>) {
        *self.counts.entry(rule).or_default() += cases;
        if let Some(detail) = broken {
            self.violation.get_or_insert(Violation { rule, detail });
        }
    }
}
