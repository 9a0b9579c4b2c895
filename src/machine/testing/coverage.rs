//! Records what the runs of `check` have reached, and lists what they have not.
//!
//! A random test passes just as well if it never gets to the interesting part. For example, a workload may lack a
//! command that was added later, or the runs may be too short for a timer.

use crate::testing::invariants::RuleCounts;
use crate::testing::values::Values;
use crate::testing::workload::Workload;
use crate::types::shape::Role;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use margay_types::OperationId;

/// If more kinds of timers than this were set, the first number of a key is probably an id and not a kind. Such timers
/// are reported only if none has fired.
const TIMER_KINDS_MAX: usize = 8;

/// The text for a command whose client gets a failure in place of the output.
pub(super) const LARGE_OUTPUT: &str =
    "a command took effect, but its output exceeded `Apply::OUTPUT_BYTES_MAX`";

/// The commands, events, timers and rules that some runs have reached.
#[derive(Default)]
pub(super) struct Coverage {
    /// The commands that were drawn, and those that have had an output.
    drawn: BTreeSet<OperationId>,
    applied: BTreeSet<OperationId>,
    /// The variants of the events. For a type that is not an enum, it only matters whether the set is empty.
    event_variants: BTreeSet<Option<usize>>,
    /// The kinds of the timers that were set, and of those that became due.
    timers_set: BTreeSet<u64>,
    timers_due: BTreeSet<u64>,
    pub(super) rules: RuleCounts,
    pub(super) has_large_output: bool,
}

impl Coverage {
    pub(super) fn on_command(&mut self, operation: OperationId, has_output: bool) {
        self.drawn.insert(operation);
        self.applied.extend(has_output.then_some(operation));
    }

    pub(super) fn on_event(&mut self, values: Values<'_>, bytes: &[u8]) {
        self.event_variants.insert(values.variant_index(bytes));
    }

    /// Records the kinds of the timers that are `pending` after an entry, and of those that were `due` at it.
    pub(super) fn on_timers(
        &mut self,
        pending: impl Iterator<Item = u64>,
        due: impl Iterator<Item = u64>,
    ) {
        self.timers_set.extend(pending);
        self.timers_due.extend(due);
    }

    /// Returns a line for each rule that was stated, but never had a case.
    pub(super) fn unexercised_rules(&self) -> Vec<String> {
        let unexercised = self.rules.iter().filter(|(_, count)| **count == 0);
        unexercised
            .map(|(rule, _)| format!("the rule `{rule}` was never exercised"))
            .collect()
    }

    /// Returns a line for each command, event and kind of timer of the machine `M` that never occurred.
    pub(super) fn unreached<M: Workload>(&self, values: Values<'_>) -> Vec<String> {
        let mut lines = Vec::from_iter(self.has_large_output.then(|| LARGE_OUTPUT.to_string()));
        for (operation, _) in M::outputs()
            .into_iter()
            .filter(|(it, _)| !self.applied.contains(it))
        {
            let name = values.type_name(Role::Command(operation.number()));
            let name = name.map_or(operation.number().to_string(), |it| format!("`{it}`"));
            lines.push(match self.drawn.contains(&operation) {
                true => format!("the command {name} never had an output"),
                false => format!("the command {name} was never drawn"),
            });
        }
        match values.variant_names(Role::Event) {
            Some(names) => {
                let missing = names
                    .iter()
                    .enumerate()
                    .filter(|(index, _)| !self.event_variants.contains(&Some(*index)));
                lines.extend(
                    missing.map(|(_, name)| format!("the event `{name}` was never published")),
                );
            }
            None if self.event_variants.is_empty() && !has_no_events::<M>() => {
                lines.push("no event was ever published".to_string());
            }
            None => {}
        }
        let mut kinds = BTreeSet::from_iter(M::TIMER_KINDS.iter().copied());
        if self.timers_set.len() <= TIMER_KINDS_MAX {
            kinds.extend(&self.timers_set);
        }
        let idle = kinds.difference(&self.timers_due);
        lines.extend(idle.map(|kind| format!("no timer of kind {kind} ever fired")));
        if kinds.is_empty()
            && self.timers_due.is_empty()
            && (M::TIMERS_END_WITH_SESSIONS || !self.timers_set.is_empty())
        {
            lines.push("no timer ever fired".to_string());
        }
        lines
    }
}

fn has_no_events<M: Workload>() -> bool {
    core::any::TypeId::of::<M::Event>()
        == core::any::TypeId::of::<crate::interface::machine::Never>()
}
