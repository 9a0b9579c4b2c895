//! Compares `Versions` with a model made of plain maps. The model's encoding is that of machine versions before 4.

#![allow(clippy::cast_possible_truncation, reason = "the numbers are small")]

use super::keys::{Keys, Position};
use super::past_versions::Version;
use super::sequence::Sequence;
use super::versions::{Versions, version_bytes};
use crate::shared_bytes::SharedBytes;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Reverse;
use margay_machine::testing::Random;
use margay_machine::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// A version in the model: its position, the revision that created the key, its version number, lease and value.
type Plain = (Position, u64, u64, i64, Vec<u8>);

#[derive(Serialize, Deserialize)]
struct Version4(#[serde(with = "super::versions_encoding")] Versions);

fn plain(it: &Version) -> Plain {
    (
        it.position(),
        it.created,
        it.number,
        it.lease,
        it.value().to_vec(),
    )
}

fn bytes(value: &impl Encode) -> Vec<u8> {
    let mut out = Vec::new();
    value.encode(&mut out);
    out
}

#[derive(Clone, Default, Serialize)]
struct Model {
    live: BTreeMap<Vec<u8>, Plain>,
    past: BTreeMap<(Vec<u8>, Reverse<Position>), Plain>,
    changes: BTreeMap<Position, Vec<u8>>,
}

impl Model {
    /// Sets a key, or deletes it if `value` is `None`.
    fn change(&mut self, key: &[u8], value: Option<&[u8]>, at: Position) {
        let old = self.live.remove(key);
        let (created, number) = old.as_ref().map_or((at.revision, 0), |it| (it.1, it.2));
        match value {
            Some(value) => {
                _ = self
                    .live
                    .insert(key.into(), (at, created, number + 1, 7, value.into()))
            }
            None if old.is_some() => {
                _ = self
                    .past
                    .insert((key.into(), Reverse(at)), (at, 0, 0, 0, Vec::new()))
            }
            None => return,
        }
        self.past
            .extend(old.map(|it| ((key.into(), Reverse(it.0)), it)));
        self.changes.insert(at, key.into());
    }

    fn reclaim(&mut self, floor: u64, count: usize) {
        for _ in 0..count.min(self.changes.range(..Position::new(floor, 0)).count()) {
            let (at, key) = self.changes.pop_first().unwrap();
            let range = (key.clone(), Reverse(at))..=(key, Reverse(Position::default()));
            self.past
                .extract_if(range, |_, it| it.0 < at || it.2 == 0)
                .count();
        }
    }

    /// Returns all versions of `key`, newest first.
    fn of(&self, key: &[u8]) -> impl Iterator<Item = &Plain> {
        let [newest, oldest] =
            [Position::after(u64::MAX), Position::default()].map(|it| (key.to_vec(), Reverse(it)));
        self.live
            .get(key)
            .into_iter()
            .chain(self.past.range(newest..=oldest).map(|(_, it)| it))
    }

    fn before(&self, key: &[u8], at: Position) -> Option<&Plain> {
        self.of(key).find(|it| it.0 < at).filter(|it| it.2 > 0)
    }

    fn encoded(&self, floor: u64) -> Vec<u8> {
        let size = |key: &[u8], it: &Plain| version_bytes(key.len(), it.4.len());
        let live: u64 = self.live.iter().map(|(key, it)| size(key, it)).sum();
        let past: u64 = self.past.iter().map(|((key, _), it)| size(key, it)).sum();
        let at_floor = self
            .changes
            .iter()
            .filter(|(at, _)| at.revision == floor)
            .flat_map(|(at, key)| {
                let deletion = self.of(key).find(|it| it.0 == *at && it.2 == 0);
                self.before(key, *at)
                    .into_iter()
                    .chain(deletion)
                    .map(|it| size(key, it))
            });
        bytes(&(self, live, past, at_floor.sum::<u64>()))
    }

    fn demand_answers_of(&self, versions: &Versions, random: &mut Random) {
        let mut keys = Vec::from_iter(self.live.keys().chain(self.past.keys().map(|it| &it.0)));
        keys.sort();
        keys.dedup();
        let listed = versions
            .changes(Position::default())
            .map(|(at, key)| (at, key.borrow()));
        assert!(listed.eq(self.changes.iter().map(|(at, key)| (*at, &key[..]))));
        for (at, key) in self.changes.iter().filter(|_| random.below(25) == 0) {
            let made = versions.written_at(&key[..].into(), *at).unwrap();
            assert_eq!(Some(&plain(made)), self.of(key).find(|it| it.0 == *at));
            assert_eq!(
                versions.replaced_by(made).map(plain).as_ref(),
                self.before(key, *at)
            );
            assert!(
                versions
                    .written_at(&key[..].into(), Position::new(at.revision, 99))
                    .is_none()
            );
            assert_eq!(versions.changes(*at).next().unwrap().0, *at);
            let found = versions
                .before(Keys::From(&[]), &[], *at)
                .map(|(key, it)| (key.borrow(), it.map(plain)));
            assert!(
                found.eq(keys
                    .iter()
                    .map(|key| (&key[..], self.before(key, *at).cloned())))
            );
            let (later, some) = (
                Position::new(at.revision, at.change + 1),
                Keys::Between(b"k\x01", b"k\x30"),
            );
            for set in [Keys::One(key), some] {
                let next = self
                    .changes
                    .range(later..)
                    .find(|(_, key)| set.contains(key));
                assert_eq!(
                    Some(&versions.next_change(set, later)).filter(|it| it.revision < u64::MAX),
                    next.map(|it| it.0)
                );
                let lived = keys
                    .iter()
                    .filter(|it| **it >= key && set.contains(it) && self.before(it, *at).is_some());
                assert_eq!(
                    versions.count_before(set, key, *at, usize::MAX),
                    Some(lived.count() as u64)
                );
            }
        }
    }
}

#[test]
fn versions_answer_and_are_encoded_like_plain_maps_and_so_are_their_frozen_copies() {
    for seed in 0..30 {
        let mut random = Random::new(seed);
        // Start near `u32::MAX`, so that the item numbers wrap around in each run.
        let (past, changes) = (
            Sequence::beginning_at(u32::MAX - 200),
            Sequence::beginning_at(u32::MAX - 70),
        );
        let (mut versions, mut model) = (
            Versions {
                past,
                changes,
                ..Versions::default()
            },
            Model::default(),
        );
        let (key_count, mut floor, mut frozen) = ([2, 10, 60][seed as usize % 3], 0, Vec::new());
        for revision in 2..500 {
            for change in 0..=random.below(3) as u32 {
                let (key, at) = (
                    [b'k', random.below(key_count) as u8],
                    Position::new(revision, change),
                );
                let value = (random.below(4) > 0).then_some([revision as u8; 2]);
                model.change(&key, value.as_ref().map(|it| &it[..]), at);
                match value {
                    Some(value) => _ = versions.put(&key[..].into(), Some(&value), Some(7), at),
                    None => _ = versions.delete(&key[..].into(), at),
                }
            }
            if random.below(60) == 0 {
                floor += random.below(revision + 2 - floor);
            }
            let count = random.below(4).pow(4) as usize;
            versions.reclaim(floor, count);
            model.reclaim(floor, count);
            if random.below(80) == 0 || revision == 499 {
                versions.on_floor_moved(floor);
                frozen.push((versions.clone(), model.clone(), floor));
                if random.below(2) == 0 {
                    versions = Versions::decode(&model.encoded(floor)).unwrap();
                }
            }
        }
        for (versions, model, floor) in &frozen {
            assert!(bytes(versions) == model.encoded(*floor), "seed {seed}");
            model.demand_answers_of(versions, &mut random);
            let newer = bytes(&Version4(versions.clone()));
            assert!(newer == bytes(&Version4(Versions::decode(&model.encoded(*floor)).unwrap())));
            let Version4(read) = Version4::decode(&newer).unwrap();
            assert!(bytes(&read) == model.encoded(*floor), "seed {seed}");
            model.demand_answers_of(&read, &mut random);
        }
    }
}

#[test]
fn a_search_in_the_history_of_one_key_takes_few_steps() {
    let (mut versions, key) = (Versions::default(), SharedBytes::from(&b"hot"[..]));
    for revision in 1..=50_000 {
        versions.put(&key, None, None, Position::new(revision, 0));
        versions.reclaim(revision / 2, 2);
    }
    for versions in [Versions::decode(&bytes(&versions)).unwrap(), versions] {
        let newest = versions.get(b"hot").unwrap().previous;
        for revision in (25_000..50_000).step_by(97) {
            let steps = Vec::from_iter(versions.past.search(newest, |it| it.revision <= revision));
            assert!(
                steps.len() < 50 && steps.last().unwrap().revision == revision,
                "{} steps",
                steps.len()
            );
        }
    }
}

/// Item numbers wrap around after four billion puts. An old key's link to its previous version can then point to a
/// version of another key, and must be ignored.
#[test]
fn an_old_key_takes_no_history_of_another() {
    let [old, other] = [b"a", b"b"].map(|it| SharedBytes::from(&it[..]));
    let mut versions = Versions::default();
    for (revision, key) in (1..).zip([&other, &old, &old]) {
        versions.put(key, None, None, Position::new(revision, 0));
    }
    versions.reclaim(4, 3);
    versions.past = Sequence::beginning_at(0);
    versions.put(&other, None, None, Position::new(4, 0));
    assert_eq!(
        versions.get(b"a").unwrap().previous,
        versions.get(b"b").unwrap().previous
    );
    assert!(versions.written_at(&old, Position::new(1, 0)).is_none());
    versions.put(&old, None, None, Position::new(5, 0));
    assert!(versions.written_at(&old, Position::new(1, 0)).is_none());
}

#[test]
fn a_version_that_belongs_to_no_change_is_refused() {
    let mut model = Model::default();
    (1..=2).for_each(|it| model.change(b"a", Some(b""), Position::new(it, 0)));
    model.changes.pop_last();
    assert!(Versions::decode(&model.encoded(0)).is_err());
}
