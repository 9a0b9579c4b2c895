//! A sum with a limit that can be raised. The machine pauses, reports gauges, and says what needs room.

use margay_machine::{Answer, Apply, Cleanup, Commit, Context, Gauges, Machine, Never};
use margay_machine::{Residual, Shortage, View, operations};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    pub sum_max: u32,
}

/// Adds as much as the limit allows, and answers the sum.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Add(pub u32);

/// Counts down to zero, with a pause after each step.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Drain;

/// The sum and its limit.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Sum;

pub struct Tally {
    sum: u32,
    sum_max: u32,
}

operations! { Tally {
    described by margay_json;
    command 1 Add;
    command 2 Drain;
    query 1 Sum;
    residual
} }

impl Machine for Tally {
    type Options = Limits;
    type Event = Never;
    const NAME: Option<&str> = Some("tally");
    const COMMANDS_THAT_HOLD: &'static [u16] = &[];

    fn new(limits: Limits) -> Self {
        Self::restore(limits, 0)
    }

    fn may_alter(old: &Limits, new: &Limits) -> Result<(), &'static str> {
        let rises = new.sum_max >= old.sum_max;
        rises.then_some(()).ok_or("the limit only rises")
    }

    fn on_alter(&mut self, limits: Limits) {
        self.sum_max = limits.sum_max;
    }

    fn cleanup(&self) -> Option<Cleanup<Self>> {
        (self.sum > 0).then(|| Cleanup::new(&Drain))
    }

    fn gauges(&self, gauges: &mut Gauges) {
        gauges.add("sum", self.sum.into());
        gauges.max("sum_max", self.sum_max.into());
    }
}

impl Apply<Add> for Tally {
    type Output = u32;

    fn apply(&mut self, commit: Commit<Add>, _: &mut Context<Self>) -> u32 {
        self.sum = self.sum.saturating_add(commit.command.0).min(self.sum_max);
        self.sum
    }

    fn needs_room(&self, command: &Add, shortage: Shortage) -> bool {
        shortage.is_memory_tight && command.0 > 0
    }

    fn growth_bytes(&self, _: &Add) -> usize {
        size_of::<u32>()
    }
}

impl Apply<Drain> for Tally {
    type Output = u32;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, _: Commit<Drain>, context: &mut Context<Self>) -> u32 {
        while self.sum > 0 {
            self.sum -= 1;
            if context.pause() {
                break;
            }
        }
        self.sum
    }
}

impl Answer<Sum> for Tally {
    type Output<'a> = (u32, u32);

    fn answer(&self, _: Sum, _: &View) -> (u32, u32) {
        (self.sum, self.sum_max)
    }
}

impl Residual for Tally {
    type Frozen = u32;

    fn freeze(&self) -> u32 {
        self.sum
    }

    fn restore(Limits { sum_max }: Limits, sum: u32) -> Self {
        Self { sum, sum_max }
    }
}
