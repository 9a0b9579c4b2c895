//! Tests that `testing::check` finds bugs that are planted in three machines, and shrinks each to a few steps.

mod accounts;
mod cache;
mod messages;
mod partitions;
mod seeds;

use accounts::Accounts;
use cache::Cache;
use margay_machine::guard;
use margay_machine::testing::{self, Workload};
use partitions::Partitions;
use std::cell::Cell;

/// The bugs that the machines can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    ExpiryIgnored,
    RevocationNotSent,
    LeaverKeepsPartitions,
    MemberCountNotRestored,
    OldTimerNotCancelled,
    TimerNotSetAgain,
    EvictionNotCounted,
    TransferToSelfAddsMoney,
    LargeAmountTruncated,
    OldFeeRefunded,
}

thread_local! {
    /// The bug that is planted for the test on this thread.
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

impl Bug {
    fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }
}

/// Returns the message with which `test` panics.
fn failure_of(test: impl FnOnce()) -> String {
    guard::catch_silently(test).expect_err("it must fail")
}

/// Returns the script in the message of a failed `check`.
fn script_in(message: &str) -> &str {
    let (_, rest) = message.split_once("(r#\"").expect(message);
    rest.split_once("\"#);").expect(message).0
}

fn steps_of(script: &str) -> Vec<&str> {
    let first_words = script.lines().filter_map(|it| it.split_whitespace().next());
    first_words
        .filter(|it| !["//", "version"].contains(it))
        .collect()
}

/// Plants `bug`, which must break `rule` within 100 seeds. The short run must mention `needed`, and must fail
/// only as long as the bug is there.
fn assert_found<M: Workload>(bug: Bug, rule: &str, needed: &str) {
    PLANTED.set(Some(bug));
    let message = failure_of(|| testing::check::<M>(testing::seeds(100)));
    let (script, broken) = (script_in(&message), format!("the rule `{rule}` is broken"));
    assert!(
        message.starts_with("seed ") && message.contains(&broken),
        "{message}"
    );
    assert!(
        steps_of(script).len() <= 8 && script.contains(needed),
        "{message}"
    );
    assert!(failure_of(|| testing::replay::<M>(script)).contains(&broken));
    PLANTED.set(None);
    testing::replay::<M>(script);
}

#[test]
fn bugs_in_the_assignment_of_partitions_are_found() {
    let found = assert_found::<Partitions>;
    found(Bug::ExpiryIgnored, "each member has a session", "expire");
    found(
        Bug::RevocationNotSent,
        "no partition has two owners",
        "command",
    );
    found(
        Bug::LeaverKeepsPartitions,
        "each owner is a member",
        "command",
    );
    found(
        Bug::MemberCountNotRestored,
        "the members are counted",
        "restart",
    );
}

#[test]
fn bugs_in_timers_are_found() {
    let found = assert_found::<Cache>;
    found(
        Bug::OldTimerNotCancelled,
        "a key lives for its time",
        "timer",
    );
    found(Bug::TimerNotSetAgain, "only lasting keys remain", "timer");
    found(Bug::EvictionNotCounted, "the keys are counted", "timer");
}

#[test]
fn bugs_in_amounts_and_upgrades_are_found() {
    let found = assert_found::<Accounts>;
    found(
        Bug::TransferToSelfAddsMoney,
        "no money is made or lost",
        "command",
    );
    found(
        Bug::LargeAmountTruncated,
        "no money is made or lost",
        "command",
    );
    found(Bug::OldFeeRefunded, "no money is made or lost", "upgrade");
}

#[test]
fn the_correct_machines_pass_and_reach_everything() {
    assert_eq!(
        testing::unreached::<Partitions>(testing::seeds(1_000)),
        [""; 0]
    );
    assert_eq!(testing::unreached::<Cache>(testing::seeds(1_000)), [""; 0]);
    assert_eq!(
        testing::unreached::<Accounts>(testing::seeds(1_000)),
        [""; 0]
    );
}
