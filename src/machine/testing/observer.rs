//! Passes what each step has done to the workload's model, and checks the workload's rules.
//!
//! The rules are the author's code, so they can panic as well as fail. The two cases get different messages, because a
//! panic usually means that the rule is wrong, and not the machine. Like all checks of a run, both end it by a panic.

use crate::encoding::codec::Decode;
use crate::guard;
use crate::interface::context::SessionChange;
use crate::testing::host::Host;
use crate::testing::invariants::{Invariants, RuleCounts, Violation};
use crate::testing::law::Replicas;
use crate::testing::model::{AppliedCommand, Model};
use crate::testing::workload::Workload;
use alloc::boxed::Box;
use margay_types::SessionId;

/// The beginning of the failure message for a broken rule. The name of the rule and a backtick follow.
pub(super) const BROKEN_RULE: &str = "the rule `";

/// The effect of an entry, apart from its timers and its events.
pub(super) enum Effect<'a, M> {
    Command(AppliedCommand<'a, M>),
    Session(SessionId, SessionChange),
    Nothing,
}

/// The model of one run, if the workload has one.
pub(super) struct Observer<M> {
    model: Option<Box<dyn Model<M>>>,
}

impl<M: Workload> Observer<M> {
    pub(super) fn new() -> Self {
        Self { model: M::model() }
    }

    pub(super) const fn has_model(&self) -> bool {
        self.model.is_some()
    }

    /// Shows the last entry of `host` to the model. The first `timer_event_count` of its events come from timers.
    pub(super) fn on_entry(
        &mut self,
        host: &Host<M>,
        effect: &Effect<'_, M>,
        timer_event_count: usize,
        counts: &mut RuleCounts,
    ) {
        let Some(model) = &mut self.model else {
            return;
        };
        let (earlier, later) = host
            .last_events
            .split_at(timer_event_count.min(host.last_events.len()));
        let decode = |bytes| M::Event::decode(bytes).expect("the host has checked it");
        require(host, counts, "", |rules| {
            earlier
                .iter()
                .for_each(|(session, bytes)| model.on_event(*session, decode(bytes), rules));
            match effect {
                Effect::Command(command) => model.on_command(command, rules),
                Effect::Session(session, change) => model.on_session(*session, *change, rules),
                Effect::Nothing => {}
            }
            later
                .iter()
                .for_each(|(session, bytes)| model.on_event(*session, decode(bytes), rules));
        });
    }

    /// Checks the rules that must hold after each step, on both machines.
    pub(super) fn check_state(&self, replicas: &Replicas<M>, counts: &mut RuleCounts) {
        for (host, place) in [
            (replicas.running(), ""),
            (replicas.rebuilt(), " on the machine that has restarted"),
        ] {
            require(host, counts, place, |rules| {
                host.machine().invariants(rules);
                self.model
                    .iter()
                    .for_each(|it| it.compare(host.machine(), rules));
            });
        }
    }

    /// Checks the rules that must hold at the end, on both machines.
    pub(super) fn check_end(&self, replicas: &Replicas<M>, counts: &mut RuleCounts) {
        let places = [
            " at the end",
            " at the end, on the machine that has restarted",
        ];
        for (host, place) in [replicas.running(), replicas.rebuilt()]
            .into_iter()
            .zip(places)
        {
            require(host, counts, place, |rules| {
                host.machine().final_invariants(rules);
                self.model
                    .iter()
                    .for_each(|it| it.compare_at_end(host.machine(), rules));
            });
        }
    }

    /// Returns whether the workload or its model has rules for the end. The results of the rules are ignored here.
    pub(super) fn has_final_rules(&self, host: &Host<M>) -> bool {
        let is_implemented = |state: &dyn Fn(&mut Invariants<'_>)| {
            let mut counts = RuleCounts::new();
            let mut rules = Invariants::new(&host.host, &mut counts);
            let _ = guard::catch_silently(|| state(&mut rules));
            !rules.is_default()
        };
        is_implemented(&|rules| host.machine().final_invariants(rules))
            || self
                .model
                .iter()
                .any(|it| is_implemented(&|rules| it.compare_at_end(host.machine(), rules)))
    }
}

/// Calls `state`, and panics if it panics or if one of its rules does not hold. `place` describes the machine and the
/// moment, for the message.
fn require<M: Workload>(
    host: &Host<M>,
    counts: &mut RuleCounts,
    place: &str,
    mut state: impl FnMut(&mut Invariants<'_>),
) {
    let mut rules = Invariants::new(&host.host, counts);
    let outcome = guard::catch(&mut || state(&mut rules));
    if let Some(Violation { rule, detail }) = rules.into_violation() {
        let separator = if detail.is_empty() { "" } else { ": " };
        panic!("{BROKEN_RULE}{rule}` is broken{place}{separator}{detail}");
    }
    if let Err(message) = outcome {
        panic!("an invariant or the model has panicked{place}: {message}");
    }
}
