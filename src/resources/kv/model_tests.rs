//! Tests a `kv` store with random operations. One test runs the checks that every state machine must pass
//! (`testing::check`). The other compares the store's answers with those of a naive model.

use super::history::GRACE;
use super::kv_tests::{ALL, Store, absent, branch, encoded, put};
use super::*;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::testing::{self, Drawn, DrawnQuery, Random, Workload};

const WORDS: [&[u8]; 6] = [b"", b"a", b"a\0", b"ab", b"b", b"\xff"];

fn draw_keys(random: &mut Random) -> Keys<'static> {
    let (one, other) = (*random.pick(&WORDS), *random.pick(&WORDS));
    *random.pick(&[
        Keys::One(one),
        Keys::One(one),
        Keys::Prefix(one),
        Keys::From(one),
        Keys::Between(one, other),
    ])
}

fn draw_compare(random: &mut Random) -> Compare<'static> {
    let (number, value) = (*random.pick(&[i64::MIN, 0, 1, 2, 20]), *random.pick(&WORDS));
    let fields = [
        Field::Version,
        Field::Created,
        Field::Modified,
        Field::Lease,
    ]
    .map(|it| it(number));
    let field = if random.chance(1, 5) {
        Field::Value(value)
    } else {
        *random.pick(&fields)
    };
    let relations = [
        Relation::Equal,
        Relation::Greater,
        Relation::Less,
        Relation::NotEqual,
    ];
    Compare::new(draw_keys(random), field, *random.pick(&relations))
}

fn draw_txn(random: &mut Random, depth: u32) -> Txn<'static> {
    let count = random.below(4);
    (0..count).fold(Txn::default(), |txn, _| {
        txn.and(match random.below(12) {
            0 | 1 => Txn::delete(draw_keys(random)),
            2 => Step::Read(random.below(2) * random.below(40)).into(),
            3..=5 if depth > 0 => {
                let compares = (0..random.below(3)).map(|_| draw_compare(random)).collect();
                Txn::when(
                    compares,
                    draw_txn(random, depth - 1),
                    draw_txn(random, depth - 1),
                )
            }
            _ => {
                let word = *random.pick(&WORDS);
                let value = random.chance(7, 8).then_some(word);
                let lease =
                    *random.pick(&[None, Some(0), Some(0), Some(0), Some(0), Some(1), Some(2)]);
                put(random.pick::<&[u8]>(&WORDS), value, lease)
            }
        })
    })
}

impl Workload for Kv {
    fn draw_options(random: &mut Random) -> Option<Limits> {
        Some(Limits {
            bytes_max: random.below(8_000),
            ..Limits::default()
        })
    }

    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.chance(1, 30) {
            true => Drawn::command(&FreeRoom),
            false => Self::draw_old(1, random),
        }
    }

    fn draw_old(_: u32, random: &mut Random) -> Drawn<Self> {
        let id = *random.pick(&[i64::MIN, 0, 1, 1, 2]);
        let number = *random.pick(&[0, 1, 2, 3, 5, 9, 20, TTL_SECONDS_MAX, u64::MAX]);
        match random.below(16) {
            0 | 1 => Drawn::command(&Grant {
                id,
                ttl_seconds: number,
            }),
            2 => Drawn::command(&Revoke(id)),
            3 => Drawn::command(&Renew(vec![id, 2])),
            4 => Drawn::command(&Remaining(id)),

            5 => Drawn::command(&Compact(number)),
            6 => Drawn::command(&Listen(random.chance(3, 4))),
            7 => Drawn::command(&Stage(random.pick::<&[u8]>(&WORDS))),
            8 => Drawn::command(&Staged(number, &encoded(&draw_txn(random, 1)))),
            9 => {
                let head = branch(
                    vec![draw_compare(random)],
                    random.between(0, 5),
                    random.between(0, 5),
                );
                Drawn::command(&head.and(draw_txn(random, 2)))
            }
            _ => Drawn::command(&draw_txn(random, 2)),
        }
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        let (keys, key) = (draw_keys(random), *random.pick(&WORDS));
        let revision = random
            .below(self.state.history.revision() + 3)
            .wrapping_sub(1);
        let position = Position::new(revision, *random.pick(&[0, 1, u32::MAX]));
        let at = *random.pick(&[At::Now, At::Revision(revision), At::Before(position)]);
        Some(match random.below(7) {
            0 => DrawnQuery::new(&Range {
                at,
                from: key,
                ..Range::new(keys)
            }),
            1 => DrawnQuery::new(&Changes {
                has_previous: true,
                ..Changes::new(keys, position)
            }),
            2 => DrawnQuery::new(&Value {
                key,
                position,
                offset: *random.pick(&[0, 1, u64::MAX]),
            }),
            3 => DrawnQuery::new(&Check(draw_txn(random, 2))),
            4 => DrawnQuery::new(&Leases(i64::MIN)),
            5 => DrawnQuery::new(&Attached(1, key)),
            _ => DrawnQuery::new(&Status),
        })
    }
}

#[test]
fn the_store_keeps_the_law() {
    testing::check::<Kv>(testing::seeds(6));
    testing::check_decoding::<Kv>(testing::seeds(500));
}

type Pairs = BTreeMap<&'static [u8], Pair<'static>>;

/// A naive store. With each change, it keeps a copy of all keys as they were afterwards. It never frees history.
#[derive(Clone, Default)]
struct Model {
    revision: u64,
    compacted: u64,
    keys: Pairs,
    log: Vec<(Change<'static>, Pairs)>,
    /// The second at which each lease ends.
    leases: BTreeMap<i64, u64>,
    now: u64,
}

impl Model {
    fn within(&self, keys: Keys<'_>) -> Vec<Pair<'static>> {
        self.keys
            .values()
            .filter(|it| keys.contains(it.key))
            .copied()
            .collect()
    }

    fn check(&self, revision: u64) -> Result<(), Refused> {
        match revision {
            _ if revision > self.revision => Err(Refused::FutureRevision),
            _ if revision < self.compacted => Err(Refused::Compacted(self.compacted)),
            _ => Ok(()),
        }
    }

    fn holds(&self, compare: &Compare<'_>) -> bool {
        let mut pairs = self.within(compare.keys);
        if pairs.is_empty() {
            pairs.push(absent(b"", Position::default()));
        }
        pairs.iter().all(|pair| {
            let order = match compare.field {
                Field::Version(given) => pair.version.cast_signed().cmp(&given),
                Field::Created(given) => pair.created.cast_signed().cmp(&given),
                Field::Modified(given) => pair.position.revision.cast_signed().cmp(&given),
                Field::Lease(given) => pair.lease.cmp(&given),
                Field::Value(_) if pair.version == 0 => return false,
                Field::Value(given) => pair.value.cmp(given),
            };
            match compare.relation {
                Relation::Equal => order.is_eq(),
                Relation::Greater => order.is_gt(),
                Relation::Less => order.is_lt(),
                Relation::NotEqual => order.is_ne(),
            }
        })
    }

    /// Returns the number of changes so far in the revision that is being made.
    fn made(&self) -> u32 {
        let made = self
            .log
            .iter()
            .filter(|it| it.0.pair.position.revision > self.revision);
        made.count().try_into().unwrap()
    }

    /// Sets the value and the lease of a key, or deletes the key if `to` is `None`.
    fn change(&mut self, key: &'static [u8], to: Option<(&'static [u8], i64)>) {
        let mut pair = absent(key, Position::new(self.revision + 1, self.made()));
        let previous = self.keys.remove(key);
        if let Some((value, lease)) = to {
            (pair.value, pair.value_bytes, pair.lease) = (value, value.len() as u64, lease);
            (pair.created, pair.version) =
                previous.map_or((self.revision + 1, 1), |it| (it.created, it.version + 1));
            self.keys.insert(key, pair);
        }
        self.log
            .push((Change { pair, previous }, self.keys.clone()));
    }

    fn run(
        &mut self,
        before: &Self,
        mut steps: &[Step<'static>],
        counts: &mut Vec<u32>,
    ) -> Result<(), Refused> {
        while let Some(step) = steps.split_off_first() {
            let made = self.made();
            match step {
                Step::Put(Put { key, value, lease }) => {
                    if lease.is_some_and(|it| it != 0 && !self.leases.contains_key(&it)) {
                        return Err(Refused::NoLease);
                    }
                    let old = before.keys.get(key).and(self.keys.get(key));
                    let to = value
                        .or(old.map(|it| it.value))
                        .zip(lease.or(old.map(|it| it.lease)));
                    self.change(key, Some(to.ok_or(Refused::NoKey)?));
                }
                Step::Delete(keys) => self
                    .within(*keys)
                    .iter()
                    .for_each(|it| self.change(it.key, None)),
                Step::Read(0) => {}
                Step::Read(revision) => self.check(*revision)?,
                Step::If {
                    compares,
                    then_steps,
                    else_steps,
                } => {
                    let [then, otherwise] =
                        [then_steps, else_steps].map(|it| steps.split_off(..*it as usize).unwrap());
                    let holds = compares.iter().all(|it| before.holds(it));
                    counts.push(holds.into());
                    self.run(before, if holds { then } else { otherwise }, counts)?;
                    continue;
                }
            }
            counts.push(self.made() - made);
        }
        Ok(())
    }

    fn transact(&mut self, txn: &Txn<'static>) -> Result<Committed, Refused> {
        let (mut after, mut steps) = (self.clone(), Vec::new());
        after.run(self, &txn.steps, &mut steps)?;
        let changes = after.made();
        after.revision += u64::from(changes > 0);
        *self = after;
        Ok(Committed {
            revision: self.revision,
            changes,
            steps,
        })
    }

    fn revoke(&mut self, id: i64) -> Result<u64, Refused> {
        self.leases.remove(&id).ok_or(Refused::NoLease)?;
        for pair in self.within(ALL).iter().filter(|it| it.lease == id) {
            self.change(pair.key, None);
        }
        self.revision += u64::from(self.made() > 0);
        Ok(self.revision)
    }

    fn pass(&mut self, seconds: u64) {
        self.now += seconds;
        let mut due: Vec<_> = self
            .leases
            .iter()
            .map(|(id, end)| (*end, *id))
            .filter(|it| it.0 <= self.now)
            .collect();
        due.sort_unstable();
        due.iter().for_each(|(_, id)| _ = self.revoke(*id));
    }

    fn before(&self, position: Position, keys: Keys<'_>) -> Vec<Pair<'static>> {
        let last = self.log.iter().rfind(|it| it.0.pair.position < position);
        last.iter()
            .flat_map(|it| it.1.values())
            .filter(|it| keys.contains(it.key))
            .copied()
            .collect()
    }
}

fn step_both(store: &mut Store, model: &mut Model, random: &mut Random) {
    let (id, seconds) = (*random.pick(&[1, 2]), 2 + random.below(12));
    match random.below(16) {
        0..=2 => {
            let is_granted = store
                .call(&Grant {
                    id,
                    ttl_seconds: seconds,
                })
                .is_ok();
            assert_eq!(is_granted, !model.leases.contains_key(&id));
            model.leases.entry(id).or_insert(model.now + seconds);
        }
        3 => assert_eq!(store.call(&Revoke(id)), model.revoke(id)),
        4 => {
            let revision = (model.revision + 1).saturating_sub(random.below(8));
            let is_allowed = model.compacted < revision && revision <= model.revision;
            assert_eq!(store.call(&Compact(revision)).is_ok(), is_allowed);
            model.compacted = if is_allowed {
                revision
            } else {
                model.compacted
            };
        }
        5 | 6 => {
            store.host.pass(Duration::from_secs(seconds / 2));
            model.pass(seconds / 2);
        }
        _ => {
            let txn = draw_txn(random, 2);
            assert_eq!(store.call(&txn), model.transact(&txn), "{txn:?}");
        }
    }
}

fn read_both(store: &Store, model: &Model, random: &mut Random) {
    let floor = store.host.machine().state.history.floor();
    assert!(floor <= model.compacted);
    let revision = (floor + random.below(model.revision + 4 - floor)).saturating_sub(1);
    let (position, keys) = (
        Position::new(revision, random.between(0, 3)),
        draw_keys(random),
    );
    let reach = match position {
        _ if position > Position::after(model.revision) => Err(Refused::FutureRevision),
        _ if revision < floor => Err(Refused::Compacted(model.compacted)),
        _ => Ok(()),
    };
    for (at, before) in [
        (At::Now, Ok(Position::after(model.revision))),
        (
            At::Revision(revision),
            model.check(revision).map(|()| Position::after(revision)),
        ),
        (At::Before(position), reach.map(|()| position)),
    ] {
        let (from, pairs_max) = (*random.pick(&WORDS[..3]), random.between(0, 8));
        let expected = before.map(|before| {
            let mut pairs = model.before(before, keys);
            pairs.retain(|it| it.key >= from);
            let count = pairs.len() as u64;
            pairs.truncate(pairs_max as usize);
            Page {
                revision: model.revision,
                before,
                pairs,
                count,
                next: None,
            }
        });
        let range = Range {
            at,
            from,
            pairs_max: pairs_max.into(),
            ..Range::new(keys)
        };
        store.host.query(store.session, &range, |page| {
            assert_eq!(page, expected, "{range:?}")
        });
    }
    let query = Changes {
        keys,
        from: position,
        through: revision + random.below(20),
        has_previous: true,
        value_bytes_max: u32::MAX,
    };
    let wanted = position..Position::after(query.through);
    let changes = model.log.iter().map(|it| it.0);
    let changes =
        changes.filter(|it| keys.contains(it.pair.key) && wanted.contains(&it.pair.position));
    let expected = reach.map(|()| changes.collect());
    store.host.query(store.session, &query, |page| {
        assert_eq!(page.map(|it| it.changes), expected, "{query:?}")
    });
}

#[test]
fn the_store_answers_as_a_model_that_forgets_nothing() {
    for seed in testing::seeds(20) {
        let (mut store, mut random) = (Store::new(), Random::new(seed));
        let mut model = Model {
            revision: 1,
            ..Model::default()
        };
        for _ in 0..150 {
            step_both(&mut store, &mut model, &mut random);
            read_both(&store, &model, &mut random);
        }
        store.host.pass(GRACE * 2);
        store.call(&Txn::delete(ALL)).unwrap();
        let revision = store.put(b"last", b"");
        store.call(&Compact(revision)).unwrap();
        store.host.pass(GRACE * 2);
        let Standing {
            history_bytes,
            bytes,
            leases,
            ..
        } = store.status();
        assert_eq!(
            (history_bytes, bytes, leases),
            (0, versions::version_bytes(4, 0), 0),
            "seed {seed}"
        );
        assert!(store.host.timers().is_empty(), "seed {seed}");
    }
}
