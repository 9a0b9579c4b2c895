//! A machine whose keys can have a time to live.

use crate::finding::Bug;
use core::time::Duration;
use margay_machine::testing::{AppliedCommand, Drawn, Invariants, Model, Random, Workload};
use margay_machine::{Apply, Commit, Context, Machine, Never, Residual, TimerKey, operations};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const EVICTION: u64 = 1;

#[derive(Serialize, Deserialize)]
pub(crate) struct Put {
    key: u64,
    seconds: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Cache {
    /// The time to live of each key.
    keys: BTreeMap<u64, Option<u64>>,
    count: usize,
}
operations! { Cache { command 1 Put; residual } }

impl Machine for Cache {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_timer(&mut self, (_, key): TimerKey, _: &mut Context<Self>) {
        self.keys.remove(&key);
        self.count -= usize::from(!Bug::EvictionNotCounted.is_planted());
    }
}

impl Apply<Put> for Cache {
    type Output = ();

    fn apply(&mut self, commit: Commit<Put>, context: &mut Context<Self>) {
        let Put { key, seconds } = commit.command;
        let is_new = self.keys.insert(key, seconds).is_none();
        self.count += usize::from(is_new);
        if !Bug::OldTimerNotCancelled.is_planted() {
            context.cancel((EVICTION, key));
        }
        if let Some(seconds) = seconds.filter(|_| is_new || !Bug::TimerNotSetAgain.is_planted()) {
            context
                .schedule((EVICTION, key), Duration::from_secs(seconds), None)
                .unwrap();
        }
    }
}

impl Residual for Cache {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore((): (), frozen: Self) -> Self {
        frozen
    }
}

/// The log time until which each key must live, in nanoseconds.
#[derive(Default)]
struct Deadlines(BTreeMap<u64, u64>);

impl Model<Cache> for Deadlines {
    fn on_command(&mut self, command: &AppliedCommand<'_, Cache>, rules: &mut Invariants<'_>) {
        if let Some((Put { key, seconds }, ())) = command.of() {
            let deadline = seconds.map(|it| rules.time().number() + it * 1_000_000_000);
            self.0.insert(key, deadline.unwrap_or(u64::MAX));
        }
    }

    fn compare(&self, cache: &Cache, rules: &mut Invariants<'_>) {
        let now = rules.time().number();
        let living = self.0.iter().filter(|(_, deadline)| **deadline > now);
        rules.each("a key lives for its time", living, |(key, _)| {
            cache.keys.contains_key(key)
        });
    }
}

impl Workload for Cache {
    const STEPS: u64 = 40;
    const SESSIONS: Option<usize> = Some(2);
    const TIMER_KINDS: &[u64] = &[EVICTION];

    fn draw(random: &mut Random) -> Drawn<Self> {
        let (key, seconds) = (random.below(3), *random.pick(&[None, Some(1), Some(3_600)]));
        Drawn::command(&Put { key, seconds })
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        rules.equal("the keys are counted", self.count, self.keys.len());
    }

    fn final_invariants(&self, rules: &mut Invariants<'_>) {
        rules.each("only lasting keys remain", &self.keys, |(_, seconds)| {
            seconds.is_none()
        });
    }

    fn model() -> Option<Box<dyn Model<Self>>> {
        Some(Box::new(Deadlines::default()))
    }
}
