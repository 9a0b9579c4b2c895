//! Detects a machine that takes long for an entry. Meanwhile its core serves no other group.
//!
//! The first slow entry causes a line in the log. If more follow, `health` reports it too: a single one may be caused
//! by other work of the host. Entries that are only above their budget cause a line when they come again and again.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::group::applying::keeping_entry;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record::RecordView;
use margay_machine::Input;
use margay_raft::EntryKind;

/// An entry that takes longer than this is above its budget.
pub(crate) const BUDGET_NS: u64 = 1_000_000;

/// An entry that takes longer than this is slow.
pub(crate) const SLOW_APPLY_NS: u64 = 10_000_000;

/// Slow entries within this period are counted together, and cause only one line in the log.
const WINDOW_NS: u64 = 60_000_000_000;

/// This many slow entries are a reason in `health`, until there was none for [`REASON_DURATION_NS`].
const OCCURRENCES_MIN: u32 = 3;

const REASON_DURATION_NS: u64 = 10_000_000_000;

/// The slow entries of one instance of a machine, once there was one.
#[derive(Debug, Default)]
pub(crate) struct SlowEntries(Option<SlowMachine>);

impl SlowEntries {
    /// The reason for `health`, if the problem lasts.
    pub(crate) fn reason(&self, now_ns: u64) -> Option<&Notice> {
        self.0.as_ref()?.reason(now_ns)
    }
}

/// The recent slow entries of a machine.
#[derive(Debug)]
pub(super) struct SlowMachine {
    since_ns: u64,
    last_ns: u64,
    times: u32,
    last: Notice,
}

impl SlowMachine {
    /// Counts a slow entry. Returns whether it is the first for a while, which deserves a line in the log.
    pub(crate) fn count(slow: &mut Option<Self>, last: &Notice, now_ns: u64) -> bool {
        match slow {
            Some(slow) if !slow.is_over(now_ns) => {
                slow.times += 1;
                slow.last = last.clone();
                slow.last_ns = now_ns;
                false
            }
            Some(_) | None => {
                *slow = Some(Self {
                    since_ns: now_ns,
                    last_ns: now_ns,
                    times: 1,
                    last: last.clone(),
                });
                true
            }
        }
    }

    fn reason(&self, now_ns: u64) -> Option<&Notice> {
        let is_new = now_ns.saturating_sub(self.last_ns) <= REASON_DURATION_NS;
        let is_lasting = self.times >= OCCURRENCES_MIN && is_new;
        is_lasting.then_some(&self.last)
    }

    fn is_over(&self, now_ns: u64) -> bool {
        now_ns.saturating_sub(self.since_ns) > WINDOW_NS
    }
}

/// Entries above their budget in the present period.
#[derive(Debug, Default)]
pub(crate) struct Overruns {
    since_ns: u64,
    times: u32,
}

impl Overruns {
    /// Counts one. Returns whether it deserves the period's line in the log.
    pub(crate) fn count(&mut self, now_ns: u64) -> bool {
        if now_ns.saturating_sub(self.since_ns) > WINDOW_NS {
            (self.since_ns, self.times) = (now_ns, 0);
        }
        self.times += 1;
        self.times == OCCURRENCES_MIN
    }
}

impl Group {
    /// Records how long an entry took, if that is too long. The time in which the thread waited for a processor is
    /// subtracted, because it is not the machine's fault.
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
        let last = Notice::of_slow_machine(self.id(), machine, &describe_entry(entry), took_ns);
        if !is_slow || SlowMachine::count(&mut self.machine.slow.0, &last, context.now_ns) {
            context.notices.push(last);
        }
    }
}

/// The index of an entry, and what it does.
fn describe_entry(entry: &RecordView<'_>) -> String {
    let (index, view) = (entry.index(), entry.entry().expect("the log lends entries"));
    if view.kind == EntryKind::CommandKeeping
        && let Ok(kept) = keeping_entry(entry)
    {
        return format!("{index} (command {})", kept.command.operation);
    }
    match Input::decode(view.kind.number(), view.payload) {
        Ok(Input::Command(command)) => format!("{index} (command {})", command.operation),
        Ok(Input::Tick) => format!("{index} (timers)"),
        _ => format!("{index} ({:?})", view.kind).to_lowercase(),
    }
}
