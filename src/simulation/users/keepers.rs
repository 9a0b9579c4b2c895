//! Test state machines for *kept entries*, which are log entries that a machine retains as part of its state instead of
//! copying them into checkpoints.
//!
//! The three machines use kept entries in different ways. All are key-value stores with one-byte keys, and reuse the
//! operations of the machine `map`.
//!
//! * The state of `shelf` consists only of kept entries. One of its commands is conditional (compare and set).
//! * In `pallets`, one command writes several keys: one for each byte of its `key` field. Each key keeps its own *part*
//!   of the entry, and the parts are released separately.
//! * `rental` also has a *residual*, which is state that the machine itself writes into checkpoints. Its values expire
//!   by a timer, and some also when their session ends.

use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Digest, Keep, Live, Machine, Never, Registry,
    Residual, SessionChange, SessionId, TimerKey, View, kept, operations,
};
use margay_resources::map::{CompareAndSet, Delete, Found, Get, Put};
use margay_types::Random;
use std::rc::Rc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The first *cold* key. The keys below it are *hot*, which means frequently written. Cold keys are rarely written, so
/// their entries are still needed when their log segment is reclaimed, and must be copied.
const COLD_KEY_MIN: u8 = 16;
const COLD_KEY_COUNT: u64 = 120;
/// The maximum padding of a value. It is large, so that log segments fill up during a run.
const VALUE_BYTES_MAX: u64 = 16_000;

/// One of the test machines that keep log entries as part of their state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeper {
    /// A machine whose state consists only of kept entries, and which has a conditional command.
    Shelf,
    /// A machine that keeps and releases the parts of an entry separately.
    Pallets,
    /// A machine with kept entries, additional state in its checkpoints, and timers.
    Rental,
}

impl Keeper {
    pub(crate) const ALL: [Self; 3] = [Self::Shelf, Self::Pallets, Self::Rental];

    /// Returns the machine's name in the registry, which is also the name of its keyspace.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Shelf => "shelf",
            Self::Pallets => "pallets",
            Self::Rental => "rental",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    pub(crate) fn register_all(registry: Registry) -> Registry {
        registry
            .machine_to_inspect::<Shelf>(Self::Shelf.name())
            .machine_to_inspect::<Pallets>(Self::Pallets.name())
            .machine_to_inspect::<Rental>(Self::Rental.name())
    }

    /// Draws a command, and returns its operation id and encoded bytes. The ids are 1 for `Put`, 2 for `Delete` and 3
    /// for `CompareAndSet`. `hot_count` is the number of hot keys. `number` is put into the value to make the value
    /// unique.
    pub(crate) fn draw(self, random: &mut Random, hot_count: u64, number: u64) -> (u16, Vec<u8>) {
        let mut value = number.to_le_bytes().to_vec();
        value.resize(
            8 + usize::try_from(random.below(VALUE_BYTES_MAX)).unwrap_or(0),
            7,
        );
        let key_count = match self {
            Self::Pallets => 1 + random.below(3),
            Self::Shelf | Self::Rental => 1,
        };
        let key = (0..key_count).map(|_| draw_key(random, hot_count));
        let (key, value) = (&key.collect::<Vec<u8>>()[..], &value[..]);
        let (operation, bytes) = match (self, random.below(4)) {
            (_, 0) | (Self::Pallets, 1) => (2, postcard::to_allocvec(&Delete { key })),
            (Self::Shelf, 1) => {
                let expected = random.chance(1, 4).then(|| random.below(200));
                let set = CompareAndSet {
                    key,
                    expected,
                    value,
                };
                (3, postcard::to_allocvec(&set))
            }
            _ => (1, postcard::to_allocvec(&Put { key, value })),
        };
        (operation, bytes.expect("plain data encodes"))
    }
}

/// Draws one of `hot_count` hot keys, or a cold key. All cold keys together are drawn as often as a single hot key.
pub(crate) fn draw_key(random: &mut Random, hot_count: u64) -> u8 {
    let key = match random.chance(1, hot_count + 1) {
        true => u64::from(COLD_KEY_MIN) + random.below(COLD_KEY_COUNT),
        false => random.below(hot_count.max(1)),
    };
    u8::try_from(key).expect("keys are few")
}

/// Returns how long `rental` keeps the value of this key before its timer removes it.
pub(crate) fn lease_ms(key: u8) -> u64 {
    if key < COLD_KEY_MIN { 150 } else { 4_000 }
}

/// Returns whether `rental` removes the value of this key when the session that wrote it ends.
pub(crate) fn ends_with_session(key: u8) -> bool {
    key.is_multiple_of(3)
}

#[derive(Clone, Debug)]
struct Value {
    bytes: Rc<[u8]>,
    /// The cached hash of `bytes`. The simulator computes a digest of the state very often, which would otherwise read
    /// all bytes.
    hash: u64,
    /// The session that wrote the value.
    session: Option<SessionId>,
}

impl Value {
    fn new(bytes: &[u8], session: Option<SessionId>) -> Self {
        Self {
            bytes: bytes.into(),
            hash: xxh3_64(bytes),
            session,
        }
    }
}

/// The map from keys to kept values that all three machines use.
#[derive(Debug, Default)]
struct Values(kept::Map<u8, Value>);

impl Values {
    /// Returns the log index of the entry that wrote the key's value, or 0 if the key has no value.
    fn index_of(&self, key: u8) -> u64 {
        self.0.get(&key).map_or(0, |it| it.index().number())
    }

    fn put(&mut self, put: Put<'_>, session: Option<SessionId>, keep: Keep<'_>) {
        let value = keep.with(Value::new(put.value, session));
        self.0.insert(put.key[0], value);
    }

    fn get(&self, get: Get<'_>) -> Option<Found<'_>> {
        self.0.get(&get.key[0]).map(|it| Found {
            version: it.index().number(),
            value: &it.bytes,
        })
    }

    fn digest(&self, digest: &mut Digest) {
        for (key, value) in self.0.iter() {
            digest.value(&(key, value.index().number(), value.part()));
            digest.value(&(value.hash, value.session.map(SessionId::number)));
        }
    }
}

/// The machine `shelf`. Each command returns the log index of the key's previous value, or 0 if there was none.
#[derive(Debug)]
struct Shelf(Values);
operations! { Shelf {
    kept 1 Put<'_>; command 2 Delete<'_>; kept 3 CompareAndSet<'_>; query 1 Get<'_>;
} }

impl Machine for Shelf {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self(Values::default())
    }

    fn digest(&self, digest: &mut Digest) {
        self.0.digest(digest);
    }
}

impl ApplyKept<Put<'_>> for Shelf {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Put<'_>>, keep: Keep<'_>, _: &mut Context<Self>) -> u64 {
        let old_index = self.0.index_of(commit.command.key[0]);
        self.0.put(commit.command, commit.session, keep);
        old_index
    }

    fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
        self.0.put(live.command, live.session, keep);
    }
}

impl ApplyKept<CompareAndSet<'_>> for Shelf {
    type Output = u64;

    fn apply(
        &mut self,
        commit: Commit<CompareAndSet<'_>>,
        keep: Keep<'_>,
        _: &mut Context<Self>,
    ) -> u64 {
        let CompareAndSet { key, value, .. } = commit.command;
        let old_index = self.0.index_of(key[0]);
        if old_index == commit.command.expected.unwrap_or(0) {
            self.0.put(Put { key, value }, commit.session, keep);
        }
        old_index
    }

    fn reinstate(&mut self, live: Live<'_, CompareAndSet<'_>>, keep: Keep<'_>) {
        let CompareAndSet { key, value, .. } = live.command;
        self.0.put(Put { key, value }, live.session, keep);
    }
}

impl Apply<Delete<'_>> for Shelf {
    type Output = u64;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Delete<'_>>, _: &mut Context<Self>) -> u64 {
        let removed = self.0.0.remove(&commit.command.key[0]);
        removed.map_or(0, |it| it.index().number())
    }
}

impl Answer<Get<'_>> for Shelf {
    type Output<'a> = Option<Found<'a>>;

    fn answer<'a>(&'a self, get: Get<'_>, _: &View) -> Option<Found<'a>> {
        self.0.get(get)
    }
}

/// The machine `pallets`. A `Put` writes only the keys that are absent. Each command returns how many keys the machine
/// has afterwards.
#[derive(Debug)]
struct Pallets(Values);
operations! { Pallets { kept 1 Put<'_>; command 2 Delete<'_>; query 1 Get<'_>; } }

impl Machine for Pallets {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self(Values::default())
    }

    fn digest(&self, digest: &mut Digest) {
        self.0.digest(digest);
    }
}

impl ApplyKept<Put<'_>> for Pallets {
    type Output = u64;

    fn parts(put: &Put<'_>) -> u16 {
        u16::try_from(put.key.len()).expect("keys are few")
    }

    fn apply(&mut self, commit: Commit<Put<'_>>, keep: Keep<'_>, _: &mut Context<Self>) -> u64 {
        let value = Value::new(commit.command.value, commit.session);
        for (part, key) in (0..).zip(commit.command.key) {
            if !self.0.0.contains_key(key) {
                self.0.0.insert(*key, keep.part(part, value.clone()));
            }
        }
        self.0.0.len() as u64
    }

    fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
        let value = Value::new(live.command.value, live.session);
        for &part in live.parts {
            let key = live.command.key[usize::from(part)];
            self.0.0.insert(key, keep.part(part, value.clone()));
        }
    }
}

impl Apply<Delete<'_>> for Pallets {
    type Output = u64;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Delete<'_>>, _: &mut Context<Self>) -> u64 {
        for key in commit.command.key {
            self.0.0.remove(key);
        }
        self.0.0.len() as u64
    }
}

impl Answer<Get<'_>> for Pallets {
    type Output<'a> = Option<Found<'a>>;

    fn answer<'a>(&'a self, get: Get<'_>, _: &View) -> Option<Found<'a>> {
        self.0.get(get)
    }
}

/// The machine `rental`. Each command returns how many values have expired so far, by a timer or with their session.
#[derive(Debug)]
struct Rental {
    values: Values,
    /// How many values have expired.
    ended_count: u64,
}
operations! { Rental { kept 1 Put<'_>; command 2 Delete<'_>; query 1 Get<'_>; residual } }

impl Rental {
    /// Removes the key's value, and cancels its timer. The id of that timer is `(0, key)`.
    fn remove(&mut self, key: u8, context: &mut Context<Self>) {
        self.values.0.remove(&key);
        context.cancel((0, key.into()));
    }
}

impl Machine for Rental {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::restore((), 0)
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        let values = self.values.0.iter();
        let expiring =
            values.filter(|(key, it)| ends_with_session(**key) && it.session == Some(session));
        for key in expiring.map(|(key, _)| *key).collect::<Vec<u8>>() {
            self.remove(key, context);
            self.ended_count += 1;
        }
    }

    fn on_timer(&mut self, (_, key): TimerKey, context: &mut Context<Self>) {
        self.remove(u8::try_from(key).expect("it was a key"), context);
        self.ended_count += 1;
    }

    fn digest(&self, digest: &mut Digest) {
        self.values.digest(digest);
    }
}

impl ApplyKept<Put<'_>> for Rental {
    type Output = u64;

    fn apply(
        &mut self,
        commit: Commit<Put<'_>>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> u64 {
        let key = commit.command.key[0];
        self.values.put(commit.command, commit.session, keep);
        context
            .schedule((0, key.into()), Duration::from_millis(lease_ms(key)), None)
            .expect("timers are few");
        self.ended_count
    }

    fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
        self.values.put(live.command, live.session, keep);
    }
}

impl Apply<Delete<'_>> for Rental {
    type Output = u64;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Delete<'_>>, context: &mut Context<Self>) -> u64 {
        self.remove(commit.command.key[0], context);
        self.ended_count
    }
}

impl Answer<Get<'_>> for Rental {
    type Output<'a> = Option<Found<'a>>;

    fn answer<'a>(&'a self, get: Get<'_>, _: &View) -> Option<Found<'a>> {
        self.values.get(get)
    }
}

impl Residual for Rental {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.ended_count
    }

    fn restore((): (), ended_count: u64) -> Self {
        Self {
            values: Values::default(),
            ended_count,
        }
    }
}
