//! A seed keeps its meaning, because authors keep the seeds that have found their bugs.

use core::time::Duration;
use margay_machine::testing::{self, Drawn, DrawnQuery, Past, Random, Workload};
use margay_machine::{
    Answer, Apply, Commit, Context, Machine, Never, Residual, SessionChange, SessionId, TimerKey,
    View, operations,
};
use serde::{Deserialize, Serialize};
use std::cell::Cell;

thread_local! {
    /// A hash of all that the workload has been shown, and of all that it has drawn.
    static TRACE: Cell<u64> = const { Cell::new(0) };
}

fn mix(hash: u64, number: u64) -> u64 {
    (hash ^ number)
        .wrapping_mul(0x0100_0000_01b3)
        .rotate_left(9)
}

#[derive(Serialize, Deserialize)]
struct Add(u64);

#[derive(Serialize, Deserialize)]
struct Get(u64);

/// A hash of all callbacks, with their times, serials and versions.
struct History(u64);
operations! { History { command 1 Add; query 1 Get; residual } }

impl History {
    fn add(&mut self, number: u64, context: &Context<Self>) {
        let (time, version) = (context.time().number(), context.version().into());
        self.0 = [number, time, context.serial(), version]
            .into_iter()
            .fold(self.0, mix);
    }
}

impl Machine for History {
    type Options = u8;
    type Event = Never;
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &[u32] = &[2];
    const TAKES_LOOSE_COMMANDS: bool = true;

    fn new(_: u8) -> Self {
        Self(0)
    }

    fn on_session(&mut self, id: SessionId, change: SessionChange, context: &mut Context<Self>) {
        self.add(id.number() * 3 + change as u64, context);
    }

    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        self.add(key.1, context);
    }
}

impl Apply<Add> for History {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Add>, context: &mut Context<Self>) -> u64 {
        let Add(number) = commit.command;
        self.add(number, context);
        let _ = context.schedule((0, number), Duration::from_secs(number), None);
        self.0
    }
}

impl Answer<Get> for History {
    type Output<'a> = u64;

    fn answer(&self, _: Get, _: &View) -> u64 {
        self.0
    }
}

impl Residual for History {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.0
    }

    fn restore(_: u8, hash: u64) -> Self {
        Self(hash)
    }
}

fn traced(numbers: &[u64]) {
    TRACE.set(numbers.iter().copied().fold(TRACE.get(), mix));
}

impl Workload for History {
    fn draw(random: &mut Random) -> Drawn<Self> {
        Drawn::command(&Add(random.below(50)))
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        let session = past.session().map_or(0, SessionId::number);
        traced(&[self.0, session, past.outputs::<Add>().count() as u64]);
        Self::draw(random)
    }

    fn draw_options(random: &mut Random) -> Option<u8> {
        traced(&[random.next_number()]);
        Some(1)
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        traced(&[self.0, random.next_number()]);
        Some(DrawnQuery::new(&Get(0)))
    }
}

/// The expected hash comes from the harness as it was before it had rules and shrinking.
#[test]
fn the_steps_of_each_seed_never_change() {
    testing::seeds(40).for_each(|seed| testing::check::<History>([seed]));
    assert_eq!(TRACE.get(), 17_029_447_274_363_766_220);
}
