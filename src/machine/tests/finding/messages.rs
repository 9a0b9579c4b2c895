//! Tests what `check` says if the test itself is at fault, or has not reached everything.

use crate::finding::{failure_of, script_in, steps_of};
use core::time::Duration;
use margay_machine::testing::{self, Drawn, Invariants, Random, Workload};
use margay_machine::{Apply, Commit, Context, Machine, Residual, operations};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    RulePanics,
    RuleHasNoCase,
    DrawsByChance,
    FailsOnlyOnce,
    OutputByChance,
}

thread_local! {
    static FLAW: Cell<Flaw> = const { Cell::new(Flaw::None) };
}

fn chance() -> u64 {
    RandomState::new().hash_one(0) % 1_000_000
}

#[derive(Serialize, Deserialize)]
struct Add(u64);

#[derive(Serialize, Deserialize)]
struct Reset;

#[derive(Serialize, Deserialize)]
enum News {
    Added,
    WasReset,
}

/// Counts its commands.
struct Counter(u64);
operations! { Counter { command 1 Add; command 2 Reset; residual } }

impl Machine for Counter {
    type Options = ();
    type Event = News;

    fn new((): ()) -> Self {
        Self(0)
    }
}

impl Apply<Add> for Counter {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Add>, context: &mut Context<Self>) -> u64 {
        self.0 += 1;
        context
            .publish(commit.session.unwrap(), &News::Added)
            .unwrap();
        if FLAW.get() == Flaw::OutputByChance && self.0 > 1 {
            chance()
        } else {
            self.0
        }
    }
}

impl Apply<Reset> for Counter {
    type Output = ();

    fn apply(&mut self, commit: Commit<Reset>, context: &mut Context<Self>) {
        context
            .publish(commit.session.unwrap(), &News::WasReset)
            .unwrap();
        context.schedule((7, 0), Duration::ZERO, None).unwrap();
    }
}

impl Residual for Counter {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.0
    }

    fn restore((): (), count: u64) -> Self {
        Self(count)
    }
}

impl Workload for Counter {
    const TIMER_KINDS: &[u64] = &[7];

    fn draw(_: &mut Random) -> Drawn<Self> {
        Drawn::command(&Add(if FLAW.get() == Flaw::DrawsByChance {
            chance()
        } else {
            1
        }))
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        match FLAW.get() {
            Flaw::RulePanics => assert!(self.0 < 2, "the author's own mistake"),
            Flaw::RuleHasNoCase => rules.when("a million is even", self.0 == 1_000_000, true),
            Flaw::DrawsByChance => rules.holds("the count is small", self.0 < 3),
            Flaw::FailsOnlyOnce if self.0 == 3 => {
                FLAW.set(Flaw::None);
                rules.holds("the count is small", false);
            }
            Flaw::FailsOnlyOnce | Flaw::OutputByChance | Flaw::None => {}
        }
    }
}

fn message_with(flaw: Flaw) -> String {
    FLAW.set(flaw);
    failure_of(|| testing::check::<Counter>(5..25))
}

#[test]
fn a_rule_that_panics_is_told_apart_from_a_broken_rule() {
    let message = message_with(Flaw::RulePanics);
    assert!(
        message.starts_with(
            "seed 5: an invariant or the model has panicked: the author's own mistake"
        )
    );
    assert_eq!(
        steps_of(script_in(&message)),
        ["open", "command", "command"]
    );
}

#[test]
fn a_workload_that_is_not_deterministic_is_named_and_its_failure_still_shrinks() {
    let message = message_with(Flaw::DrawsByChance);
    assert!(
        message.starts_with("seed 5: ") && message.contains("the workload is not deterministic")
    );
    assert_eq!(steps_of(script_in(&message)).len(), 4);
}

#[test]
fn a_failure_that_does_not_repeat_keeps_its_seed() {
    let message = message_with(Flaw::FailsOnlyOnce);
    assert!(message.contains("cannot be shrunk") && message.contains("`check([5])`"));
}

#[test]
fn a_machine_that_is_not_deterministic_shrinks_too() {
    let message = message_with(Flaw::OutputByChance);
    assert_eq!(
        steps_of(script_in(&message)),
        ["open", "command", "command"]
    );
}

#[test]
fn a_rule_without_a_case_fails_the_check() {
    assert!(
        message_with(Flaw::RuleHasNoCase)
            .contains("the rule `a million is even` was never exercised")
    );
}

#[test]
fn commands_events_and_timers_that_never_occurred_are_listed() {
    let expected = [
        "the command `Reset` was never drawn",
        "the event `WasReset` was never published",
        "no timer of kind 7 ever fired",
    ];
    assert_eq!(testing::unreached::<Counter>(testing::seeds(10)), expected);
}

#[test]
fn a_script_that_cannot_be_read_names_its_line() {
    for script in [
        "open a\njump a",
        "open a\nclose b",
        "open a\ncommand a 1:7",
        "open a\npass 3",
    ] {
        let message = failure_of(|| testing::replay::<Counter>(script));
        assert!(message.starts_with("line 2 of the script"), "{message}");
    }
}

#[test]
fn a_script_whose_bytes_have_changed_their_meaning_fails() {
    testing::replay::<Counter>(
        "open a\ncommand a 1:07 // Add(7) -> 9\ncommand a 1:07 // my own words",
    );
    let message = failure_of(|| {
        testing::replay::<Counter>("open a\ncommand a 1:07 // a timer fires; Add(8) -> 1")
    });
    assert!(
        message.starts_with("the bytes of `Add(8)` now mean `Add(7)`"),
        "{message}"
    );
}

#[test]
fn a_script_whose_bytes_now_name_another_command_fails() {
    let message =
        failure_of(|| testing::replay::<Counter>("open a\ncommand a 1:07 // Take(7) -> 7"));
    assert!(
        message.starts_with("the bytes of `Take(7)` now mean `Add(7)`"),
        "{message}"
    );
}

#[test]
fn a_script_with_an_impossible_step_fails() {
    let message = failure_of(|| testing::replay::<Counter>("open a\nadvance 1s\nrepeat 1:07"));
    assert!(
        message.starts_with("some steps of the script are impossible"),
        "{message}"
    );
}
