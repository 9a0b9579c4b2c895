//! Each mistake that `testing::check` finds, shown by a machine that makes it.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these are the mistakes"
)]

use core::time::Duration;
use margay_machine::testing::{self, Drawn, Random, Workload};
use margay_machine::{
    Apply, Commit, Context, Machine, Residual, SessionChange, SessionId, TimerKey, operations,
    wire_snapshot,
};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    HashOrder,
    Clock,
    RandomNumber,
    MissingField,
    SlowFreeze,
    UnreadableOutput,
    UnreadableEvent,
    ClosedReceiver,
    TimerLeft,
    LongTimerPanics,
    SessionAssumed,
}

thread_local! {
    static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

#[derive(Serialize, Deserialize)]
struct Visit(u8);

/// The encoding has no names of fields, so it cannot do without one. Only one value lacks it, so that no sample
/// of the type shows the mistake.
#[derive(Serialize, Deserialize)]
struct Note {
    #[serde(skip_serializing_if = "is_secret")]
    text: String,
}

const SECRET: &str = "secret";

fn is_secret(text: &str) -> bool {
    text == SECRET
}

/// Counts visits, tells the last visitor of the next one, and has a timer for each visitor.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Visits {
    count: u64,
    last: Option<u64>,
}
operations! { Visits { command 1 Visit; residual } }

impl Machine for Visits {
    type Options = ();
    type Event = Note;
    const TAKES_LOOSE_COMMANDS: bool = true;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_timer(&mut self, _: TimerKey, _: &mut Context<Self>) {
        assert!(!makes(Mistake::LongTimerPanics), "a bad timer");
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        self.last
            .take_if(|last| *last == session.number() && !makes(Mistake::ClosedReceiver));
        if !makes(Mistake::TimerLeft) {
            context.cancel((0, session.number()));
        }
    }
}

impl Apply<Visit> for Visits {
    type Output = Note;

    fn apply(&mut self, commit: Commit<Visit>, context: &mut Context<Self>) -> Note {
        let Some(visitor) = commit.session.map(SessionId::number) else {
            assert!(!makes(Mistake::SessionAssumed), "no session");
            return Note {
                text: String::new(),
            };
        };
        self.count += 1;
        let _ = context.schedule((0, visitor), Duration::from_secs(600), None);
        if let Some(last) = self.last.replace(visitor) {
            let text = SECRET.repeat(makes(Mistake::UnreadableEvent).into());
            let _ = context.publish(SessionId::new(last), &Note { text });
        }
        let text = match MISTAKE.get() {
            Some(Mistake::HashOrder) => format!("{:?}", (0..9).collect::<HashSet<u8>>()),
            Some(Mistake::Clock) => format!("{:?}", std::time::Instant::now()),
            Some(Mistake::RandomNumber) => RandomState::new().hash_one(0).to_string(),
            Some(Mistake::UnreadableOutput) => SECRET.to_owned(),
            _ => format!("{} {}", self.count, context.random()),
        };
        Note { text }
    }
}

impl Residual for Visits {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        if makes(Mistake::SlowFreeze) {
            std::thread::sleep(Duration::from_micros(1_100));
        }
        let count = if makes(Mistake::MissingField) {
            0
        } else {
            self.count
        };
        Self { count, ..*self }
    }

    fn restore((): (), frozen: Self) -> Self {
        frozen
    }
}

impl Workload for Visits {
    const TIMERS_END_WITH_SESSIONS: bool = true;

    fn draw(_: &mut Random) -> Drawn<Self> {
        Drawn::command(&Visit(1))
    }
}

fn check(mistake: Option<Mistake>) -> Result<(), String> {
    MISTAKE.set(mistake);
    margay_machine::guard::catch(&mut || testing::check::<Visits>(testing::seeds(20)))
}

#[test]
fn each_mistake_is_found_and_named() {
    assert_eq!(check(None), Ok(()));
    let note = testing::Host::<Visits>::new().call_loose(&Visit(1));
    assert_eq!(note.text, "");
    for (mistake, words) in [
        (Mistake::HashOrder, "order of a hash map"),
        (Mistake::Clock, "a clock"),
        (Mistake::RandomNumber, "a random number"),
        (Mistake::MissingField, "misses a field"),
        (Mistake::SlowFreeze, "takes more than 1ms"),
        (
            Mistake::UnreadableOutput,
            "output of command 1 does not read back",
        ),
        (Mistake::UnreadableEvent, "does not read back"),
        (Mistake::ClosedReceiver, "which has ended"),
        (Mistake::TimerLeft, "are not cancelled"),
        (Mistake::LongTimerPanics, "a bad timer"),
        (Mistake::SessionAssumed, "no session"),
    ] {
        let said = check(Some(mistake)).expect_err(words);
        assert!(said.contains("seed ") && said.contains(words), "{said}");
    }
}

wire_snapshot! {
    #[should_panic(expected = "is now \"1: 05\"")]
    a_field_that_was_added_fails_the_snapshot for Visits { command Visit(5) => "1:"; }
}
