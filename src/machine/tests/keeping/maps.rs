//! A map with expiry, and one with compare-and-set and a put of several absent keys.

use margay_machine::testing::{self, Drawn, DrawnQuery, Host, Random, Workload};
use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Keep, Live, Machine, Never, TimerKey, View, kept,
    operations,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KEY_COUNT: u64 = 5;

#[derive(Serialize, Deserialize)]
struct Put {
    key: u64,
    value: u64,
    lifetime_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Get(u64);

struct Cache(kept::Map<u64, u64>);
operations! { Cache { kept 1 Put; query 1 Get; } }

impl Machine for Cache {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self(kept::Map::new())
    }

    fn on_timer(&mut self, (_, key): TimerKey, _: &mut Context<Self>) {
        self.0.remove(&key);
    }
}

impl ApplyKept<Put> for Cache {
    type Output = Option<u64>;

    fn apply(
        &mut self,
        commit: Commit<Put>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> Option<u64> {
        let put = commit.command;
        let _ = context.schedule((0, put.key), Duration::from_millis(put.lifetime_ms), None);
        self.0.insert(put.key, keep.with(put.value)).map(|it| *it)
    }

    fn reinstate(&mut self, live: Live<'_, Put>, keep: Keep<'_>) {
        self.0
            .insert(live.command.key, keep.with(live.command.value));
    }
}

impl Answer<Get> for Cache {
    type Output<'a> = Option<u64>;

    fn answer(&self, Get(key): Get, _: &View) -> Option<u64> {
        self.0.get(&key).map(|it| **it)
    }
}

impl Workload for Cache {
    fn draw(random: &mut Random) -> Drawn<Self> {
        Drawn::command(&Put {
            key: random.below(KEY_COUNT),
            value: random.below(100),
            lifetime_ms: random.below(5_000),
        })
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&Get(random.below(KEY_COUNT))))
    }
}

#[test]
fn an_entry_lives_until_its_value_is_replaced_or_expires() {
    let mut host = Host::<Cache>::new().rebuilding();
    let session = host.open();
    let put = |value| Put {
        key: 1,
        value,
        lifetime_ms: 1_000,
    };
    assert_eq!(host.call(session, &put(7)), None);
    assert_eq!(host.call(session, &put(8)), Some(7));
    assert_eq!(host.live(), [host.index()]);
    host.pass(Duration::from_secs(1));
    assert_eq!(host.query(session, &Get(1), |it| it), None);
    assert_eq!(host.live(), []);
}

#[test]
fn the_law_holds_for_a_map_with_expiry() {
    testing::check::<Cache>(testing::seeds(crate::keeping::SEED_COUNT));
}

#[derive(Serialize, Deserialize)]
struct CompareAndSet {
    key: u64,
    expected: Option<u64>,
    value: u64,
}

#[derive(Serialize, Deserialize)]
struct PutAbsent(Vec<(u64, u64)>);

#[derive(Serialize, Deserialize)]
struct Delete(u64);

struct Table(kept::Map<u64, u64>);
operations! { Table { kept 1 CompareAndSet; kept 2 PutAbsent; command 3 Delete; query 1 Get; } }

impl Table {
    fn get(&self, key: u64) -> Option<u64> {
        self.0.get(&key).map(|it| **it)
    }
}

impl Machine for Table {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self(kept::Map::new())
    }
}

impl ApplyKept<CompareAndSet> for Table {
    type Output = bool;

    fn apply(
        &mut self,
        commit: Commit<CompareAndSet>,
        keep: Keep<'_>,
        _: &mut Context<Self>,
    ) -> bool {
        let set = commit.command;
        let is_met = self.get(set.key) == set.expected;
        if is_met {
            self.0.insert(set.key, keep.with(set.value));
        }
        is_met
    }

    fn reinstate(&mut self, live: Live<'_, CompareAndSet>, keep: Keep<'_>) {
        self.0
            .insert(live.command.key, keep.with(live.command.value));
    }
}

impl ApplyKept<PutAbsent> for Table {
    /// The number of keys that were absent.
    type Output = usize;

    fn parts(PutAbsent(pairs): &PutAbsent) -> u16 {
        u16::try_from(pairs.len()).unwrap_or(u16::MAX)
    }

    fn apply(&mut self, commit: Commit<PutAbsent>, keep: Keep<'_>, _: &mut Context<Self>) -> usize {
        let before = self.0.len();
        for (part, (key, value)) in (0..u16::MAX).zip(commit.command.0) {
            if !self.0.contains_key(&key) {
                self.0.insert(key, keep.part(part, value));
            }
        }
        self.0.len() - before
    }

    fn reinstate(&mut self, live: Live<'_, PutAbsent>, keep: Keep<'_>) {
        for &part in live.parts {
            let (key, value) = live.command.0[usize::from(part)];
            self.0.insert(key, keep.part(part, value));
        }
    }
}

impl Apply<Delete> for Table {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Delete>, _: &mut Context<Self>) -> bool {
        self.0.remove(&commit.command.0).is_some()
    }
}

impl Answer<Get> for Table {
    type Output<'a> = Option<u64>;

    fn answer(&self, Get(key): Get, _: &View) -> Option<u64> {
        self.get(key)
    }
}

impl Workload for Table {
    fn draw(random: &mut Random) -> Drawn<Self> {
        let (key, value) = (random.below(KEY_COUNT), random.below(3));
        match random.below(4) {
            0 => Drawn::command(&CompareAndSet {
                key,
                expected: random.chance(2, 3).then(|| random.below(3)),
                value,
            }),
            1 => {
                let pairs = (0..random.below(4)).map(|it| (random.below(KEY_COUNT), it));
                Drawn::command(&PutAbsent(pairs.collect()))
            }
            _ => Drawn::command(&Delete(key)),
        }
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&Get(random.below(KEY_COUNT))))
    }
}

#[test]
fn a_condition_is_not_checked_again_when_what_it_saw_is_gone() {
    let mut host = Host::<Table>::new().rebuilding();
    let session = host.open();
    let set = |expected, value| CompareAndSet {
        key: 1,
        expected,
        value,
    };
    assert!(host.call(session, &set(None, 5)));
    assert!(host.call(session, &set(Some(5), 6)));
    let accepted = host.index();
    assert!(!host.call(session, &set(None, 7)));
    assert_eq!(host.live(), [accepted]);
    assert_eq!(host.query(session, &Get(1), |it| it), Some(6));
}

#[test]
fn a_part_that_was_deleted_or_never_put_does_not_come_back() {
    let mut host = Host::<Table>::new().rebuilding();
    let session = host.open();
    assert_eq!(host.call(session, &PutAbsent(vec![(1, 1)])), 1);
    let three = PutAbsent(vec![(1, 2), (2, 2), (3, 2)]);
    assert_eq!(host.call(session, &three), 2);
    let entry = host.index();
    assert_eq!(host.live_parts(entry), [1, 2]);
    assert!(host.call(session, &Delete(1)) && host.call(session, &Delete(2)));
    assert_eq!(host.live_parts(entry), [2]);
    let values = [1, 2, 3].map(|key| host.machine().get(key));
    assert_eq!(values, [None, None, Some(2)]);
    assert!(host.call(session, &Delete(3)));
    assert_eq!((host.live(), host.live_parts(entry)), (vec![], vec![]));
}

#[test]
fn the_law_holds_for_conditions_and_parts() {
    testing::check::<Table>(testing::seeds(crate::keeping::SEED_COUNT));
    testing::check_decoding::<Table>(testing::seeds(500));
}
