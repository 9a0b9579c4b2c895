//! Reports a state machine that takes long to apply an entry. While it applies the entry, its CPU core serves no other
//! Raft group.
//!
//! There are two thresholds, and occurrences are counted in windows of `WINDOW_NS`:
//!
//! * An entry that takes at least `SLOW_APPLY_NS` is *slow*. The first slow entry of a window causes a line in the
//!   node's text log. The health report shows a warning only if more follow, because other work on the computer can
//!   cause a single slow entry.
//! * An entry that is not slow, but takes at least `BUDGET_NS`, is an *overrun*. Overruns cause a line only if they
//!   repeat.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::group::applying::decode_keeping_entry;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record::RecordView;
use margay_machine::Input;
use margay_raft::EntryKind;

/// Applying one entry counts as an overrun if it takes at least this long.
pub(crate) const BUDGET_NS: u64 = 1_000_000;

/// Applying one entry counts as slow if it takes at least this long.
pub(crate) const SLOW_APPLY_NS: u64 = 10_000_000;

/// The length of the window in which slow entries or overruns are counted. Each of the two kinds causes at most one
/// line in the text log per window.
const WINDOW_NS: u64 = 60_000_000_000;

/// This many slow entries in a window cause a warning in the health report. This many overruns in a window cause a line
/// in the text log.
const OCCURRENCES_MIN: u32 = 3;

/// The health report shows its warning for at most this long after the last slow entry.
const WARNING_DURATION_NS: u64 = 10_000_000_000;

/// The recent slow entries of one instance of a machine. Empty until the first slow entry.
#[derive(Debug, Default)]
pub(crate) struct SlowEntries(Option<SlowWindow>);

impl SlowEntries {
    /// Returns the warning for the health report, if slow entries are frequent and recent.
    pub(crate) fn reason(&self, now_ns: u64) -> Option<&Notice> {
        self.0.as_ref()?.reason(now_ns)
    }
}

/// The slow entries of a machine in the current window.
#[derive(Debug)]
pub(super) struct SlowWindow {
    since_ns: u64,
    last_ns: u64,
    occurrences: u32,
    /// The notice about the most recent slow entry.
    notice: Notice,
}

impl SlowWindow {
    /// Counts a slow entry, which `notice` describes. Returns whether the entry starts a new window, and so should be
    /// logged.
    pub(crate) fn count(slow: &mut Option<Self>, notice: &Notice, now_ns: u64) -> bool {
        match slow {
            Some(slow) if !slow.is_window_over(now_ns) => {
                slow.occurrences += 1;
                slow.notice = notice.clone();
                slow.last_ns = now_ns;
                false
            }
            Some(_) | None => {
                *slow = Some(Self {
                    since_ns: now_ns,
                    last_ns: now_ns,
                    occurrences: 1,
                    notice: notice.clone(),
                });
                true
            }
        }
    }

    fn reason(&self, now_ns: u64) -> Option<&Notice> {
        let is_recent = now_ns.saturating_sub(self.last_ns) <= WARNING_DURATION_NS;
        let must_warn = self.occurrences >= OCCURRENCES_MIN && is_recent;
        must_warn.then_some(&self.notice)
    }

    fn is_window_over(&self, now_ns: u64) -> bool {
        now_ns.saturating_sub(self.since_ns) > WINDOW_NS
    }
}

/// Counts the overruns in the current window.
#[derive(Debug, Default)]
pub(crate) struct Overruns {
    since_ns: u64,
    occurrences: u32,
}

impl Overruns {
    /// Counts an overrun. Returns whether it should be logged, which is true at most once per window.
    pub(crate) fn count(&mut self, now_ns: u64) -> bool {
        if now_ns.saturating_sub(self.since_ns) > WINDOW_NS {
            (self.since_ns, self.occurrences) = (now_ns, 0);
        }
        self.occurrences += 1;
        self.occurrences == OCCURRENCES_MIN
    }
}

impl Group {
    /// Counts an entry that took too long to apply, and logs it if necessary. Time that the thread spent waiting for a
    /// CPU is subtracted, because the machine did not cause it.
    pub(crate) fn on_apply_over_budget<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        entry: &RecordView<'_>,
        took_ns: u64,
    ) {
        let took_ns = took_ns.saturating_sub(context.budget.take_waited_ns(&context.clock));
        let is_slow = took_ns >= SLOW_APPLY_NS;
        if !is_slow && (took_ns < BUDGET_NS || !self.overruns.count(context.now_ns)) {
            return;
        }
        let (machine, _) = self.machine.host.machine();
        let notice = Notice::of_slow_machine(self.id(), machine, &describe_entry(entry), took_ns);
        if !is_slow || SlowWindow::count(&mut self.machine.slow_entries.0, &notice, context.now_ns)
        {
            context.notices.push(notice);
        }
    }
}

/// Returns the index and the kind of an entry, as text for a notice.
fn describe_entry(entry: &RecordView<'_>) -> String {
    let (index, view) = (entry.index(), entry.entry().expect("the log lends entries"));
    if view.kind == EntryKind::CommandKeeping
        && let Ok(kept) = decode_keeping_entry(entry)
    {
        return format!("{index} (command {})", kept.command.operation);
    }
    match Input::decode(view.kind.number(), view.payload) {
        Ok(Input::Command(command)) => format!("{index} (command {})", command.operation),
        Ok(Input::Tick) => format!("{index} (timers)"),
        _ => format!("{index} ({:?})", view.kind).to_lowercase(),
    }
}
