//! Each mistake with kept entries that `testing::check` finds, shown by a machine that makes it.

use margay_machine::testing::{self, Drawn, DrawnQuery, Random, Workload};
use margay_machine::{
    Answer, ApplyKept, Commit, Context, Digest, Keep, Live, Machine, Never, View, kept, operations,
};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    ReinstateDecides,
    ReinstateForgetsPart,
    ReinstateKeepsDeadPart,
    ReinstateChangesValue,
    PartsNotDeclared,
    PartKeptTwice,
    QueryDrops,
    DigestDrops,
    LostCountInOutput,
    LostCountInAnswer,
    LostCountInDigest,
}

thread_local! {
    static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

/// Sets two keys, if the first one has the expected value.
#[derive(Serialize, Deserialize)]
struct Set {
    keys: [u64; 2],
    expected: Option<u64>,
    value: u64,
}

#[derive(Serialize, Deserialize)]
struct Get(u64);

#[derive(Default)]
struct Pairs {
    values: RefCell<kept::Map<u64, u64>>,
    /// No rebuild brings it back.
    count: u64,
}
operations! { Pairs { kept 1 Set; query 1 Get; } }

impl Pairs {
    fn get(&self, key: u64) -> Option<u64> {
        self.values.borrow().get(&key).map(|it| **it)
    }

    fn set(&mut self, set: &Set, part: u16, keep: &Keep<'_>) {
        let key = set.keys[usize::from(part)];
        let part = if makes(Mistake::PartKeptTwice) {
            0
        } else {
            part
        };
        let value = keep.part(part, set.value);
        self.values.get_mut().insert(key, value);
    }

    fn count_if(&self, mistake: Mistake) -> Option<u64> {
        makes(mistake).then_some(self.count)
    }
}

impl Machine for Pairs {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn digest(&self, digest: &mut Digest) {
        if makes(Mistake::DigestDrops) {
            self.values.borrow_mut().pop_first();
        }
        digest.value(&self.count_if(Mistake::LostCountInDigest));
    }
}

impl ApplyKept<Set> for Pairs {
    type Output = Option<u64>;

    fn parts(_: &Set) -> u16 {
        2 - u16::from(makes(Mistake::PartsNotDeclared))
    }

    fn apply(&mut self, commit: Commit<Set>, keep: Keep<'_>, _: &mut Context<Self>) -> Option<u64> {
        let set = commit.command;
        if self.get(set.keys[0]) == set.expected {
            (0..2).for_each(|part| self.set(&set, part, &keep));
        }
        self.count += 1;
        self.count_if(Mistake::LostCountInOutput)
    }

    fn reinstate(&mut self, live: Live<'_, Set>, keep: Keep<'_>) {
        let mut set = live.command;
        set.value += u64::from(makes(Mistake::ReinstateChangesValue));
        let parts = match MISTAKE.get() {
            Some(Mistake::ReinstateDecides) if self.get(set.keys[0]) != set.expected => &[],
            Some(Mistake::ReinstateForgetsPart) => &live.parts[..1],
            Some(Mistake::ReinstateKeepsDeadPart) => &[0, 1],
            _ => live.parts,
        };
        parts.iter().for_each(|part| self.set(&set, *part, &keep));
    }
}

impl Answer<Get> for Pairs {
    type Output<'a> = Option<u64>;

    fn answer(&self, Get(key): Get, _: &View) -> Option<u64> {
        if makes(Mistake::QueryDrops) {
            self.values.borrow_mut().remove(&key);
        }
        self.count_if(Mistake::LostCountInAnswer).or(self.get(key))
    }
}

impl Workload for Pairs {
    fn draw(random: &mut Random) -> Drawn<Self> {
        Drawn::command(&Set {
            keys: [random.below(3), 3 + random.below(3)],
            expected: random.chance(1, 2).then(|| random.below(2)),
            value: random.below(2),
        })
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&Get(random.below(6))))
    }
}

fn check(mistake: Option<Mistake>) -> Result<(), String> {
    MISTAKE.set(mistake);
    margay_machine::guard::catch(&mut || testing::check::<Pairs>(testing::seeds(10)))
}

#[test]
fn each_mistake_is_found_and_named() {
    const LOST: &str = "state that neither the residual nor a kept entry has";
    assert_eq!(check(None), Ok(()));
    for (mistake, words) in [
        (Mistake::ReinstateDecides, "must not decide"),
        (Mistake::ReinstateForgetsPart, "[0, 1] live, and [0] were"),
        (Mistake::ReinstateKeepsDeadPart, "live, and [0, 1] were"),
        (Mistake::ReinstateChangesValue, "does not do what `apply`"),
        (Mistake::PartsNotDeclared, "implement `ApplyKept::parts`"),
        (Mistake::PartKeptTwice, "part 0 is kept twice"),
        (Mistake::QueryDrops, "dropped in a query"),
        (Mistake::DigestDrops, "dropped in `freeze` or `digest`"),
        (Mistake::LostCountInOutput, LOST),
        (Mistake::LostCountInAnswer, LOST),
        (Mistake::LostCountInDigest, LOST),
    ] {
        let said = check(Some(mistake)).expect_err(words);
        assert!(said.contains("seed ") && said.contains(words), "{said}");
    }
}
