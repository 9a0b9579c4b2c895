//! A described machine that keeps its entries: notes by number, and a count of all that were ever written.

use margay_machine::{Answer, Apply, ApplyKept, Commit, Context, Keep, Live, Machine, Never};
use margay_machine::{Residual, View, kept, operations};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Writes a note, and answers its serial.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Write {
    pub number: u64,
    pub text: String,
}

/// Removes a note, and says whether it was there.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Erase(pub u64);

/// The text of a note.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Read(pub u64);

/// How many notes were ever written.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Written;

pub struct Notes {
    notes: kept::Map<u64, String>,
    written: u64,
}

operations! { Notes {
    described by margay_json;
    kept 1 Write;
    command 2 Erase;
    query 1 Read;
    query 2 Written;
    residual
} }

impl Machine for Notes {
    type Options = ();
    type Event = Never;
    const NAME: Option<&str> = Some("notes");

    fn new(_: ()) -> Self {
        Self::restore((), 0)
    }
}

impl ApplyKept<Write> for Notes {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Write>, keep: Keep<'_>, context: &mut Context<Self>) -> u64 {
        let Write { number, text } = commit.command;
        self.notes.insert(number, keep.with(text));
        self.written += 1;
        context.serial()
    }

    fn reinstate(&mut self, live: Live<'_, Write>, keep: Keep<'_>) {
        let Write { number, text } = live.command;
        self.notes.insert(number, keep.with(text));
    }
}

impl Apply<Erase> for Notes {
    type Output = bool;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Erase>, _: &mut Context<Self>) -> bool {
        self.notes.remove(&commit.command.0).is_some()
    }
}

impl Answer<Read> for Notes {
    type Output<'a> = Option<String>;

    fn answer(&self, Read(number): Read, _: &View) -> Option<String> {
        self.notes.get(&number).map(|text| text.as_str().to_owned())
    }
}

impl Answer<Written> for Notes {
    type Output<'a> = u64;

    fn answer(&self, _: Written, _: &View) -> u64 {
        self.written
    }
}

impl Residual for Notes {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.written
    }

    fn restore(_: (), written: u64) -> Self {
        let notes = kept::Map::new();
        Self { notes, written }
    }
}
