//! The machine of these tests. It counts, and on request it returns long answers, takes long, or panics.

use crate::stranger::Stranger;
use margay_engine::admin::system::System;
use margay_machine::{
    Answer, Apply, Cleanup, Commit, Context, Decode, DecodeError, Encode, Fullness, Limits,
    Machine, Registry, Residual, TimerKey, View, operations,
};
use margay_wire::admin::system;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

/// How many sessions a group of these tests may have.
pub(crate) const SESSIONS_MAX: u32 = 500;

thread_local! {
    static PLACE: Cell<usize> = const { Cell::new(0) };
    static BROKEN: Cell<Option<usize>> = const { Cell::new(None) };
    static COUNTING_NS: Cell<u64> = const { Cell::new(0) };
    static SPENT_NS: Cell<u64> = const { Cell::new(0) };
    static WAITED_NS: Cell<u64> = const { Cell::new(0) };
    /// How long a shard loses its processor when it next asks how long it has waited.
    pub(crate) static WAIT_NS: Cell<u64> = const { Cell::new(0) };
    /// For each command: the percentage of its time that the thread runs, and how often it sleeps.
    pub(crate) static RUNNING: Cell<(u64, u64)> = const { Cell::new((100, 0)) };
    static THREAD: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
    /// How often `Lengthy` was answered.
    pub(crate) static LENGTHY: Cell<u64> = const { Cell::new(0) };
/// A machine has a cleanup, which counts, until it has counted this far.
pub(crate) static CLEANS_UP_TO: Cell<u64> = const { Cell::new(0) };
    /// The memory that each machine wants kept free for its timers.
    pub(crate) static RESERVE_BYTES: Cell<Option<u64>> = const { Cell::new(None) };
    /// How many bytes of outputs a group may keep. Applies to groups that are created after it is set.
    pub(crate) static CACHES: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Says which node has its turn now.
pub(crate) fn enter(place: usize) {
    PLACE.set(place);
}

/// The place of the node that has its turn.
pub(crate) fn place() -> usize {
    PLACE.get()
}

/// Makes the machines of this node panic at every command.
pub(crate) fn break_at(place: usize) {
    BROKEN.set(Some(place));
}

/// From now on, each command and each query takes this long.
pub(crate) fn slow_down(counting_ns: u64) {
    COUNTING_NS.set(counting_ns);
}

/// Returns the sum of all waits.
pub(crate) fn wait_for_processor() -> u64 {
    let wait_ns = WAIT_NS.take();
    SPENT_NS.set(SPENT_NS.get() + wait_ns);
    WAITED_NS.set(WAITED_NS.get() + wait_ns);
    WAITED_NS.get()
}

fn take_time() {
    SPENT_NS.set(SPENT_NS.get() + COUNTING_NS.get());
    let ((ran_ns, slept), (percent, sleeps)) = (THREAD.get(), RUNNING.get());
    THREAD.set((ran_ns + COUNTING_NS.get() * percent / 100, slept + sleeps));
}

pub(crate) fn thread_time() -> margay_engine::shard::ThreadTime {
    let (ran_ns, sleep_count) = THREAD.get();
    margay_engine::shard::ThreadTime::new(ran_ns, sleep_count)
}

/// How much time all machines have taken. The clocks of the nodes advance by it.
pub(crate) fn spent_ns() -> u64 {
    SPENT_NS.get()
}

/// Counts once. The answer has this many bytes after the count.
#[derive(Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) answer_bytes: u32,
    /// Text is encoded like bytes, but all at once.
    pub(crate) filler: String,
}

/// Like `Count`, but it is admitted while a disk is nearly full.
#[derive(Serialize, Deserialize)]
pub(crate) struct CountWhenFull(Count);

impl Apply<CountWhenFull> for Counter {
    type Output = u64;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, _: Commit<CountWhenFull>, _: &mut Context<Self>) -> u64 {
        self.counted += 1;
        self.counted
    }
}

/// Publishes this many events to all sessions: at once, or after so many milliseconds.
#[derive(Serialize, Deserialize)]
pub(crate) struct Tell(pub(crate) u64, pub(crate) Option<u64>);

impl Apply<Tell> for Counter {
    type Output = ();

    fn apply(&mut self, commit: Commit<Tell>, context: &mut Context<Self>) {
        let key = (commit.index.number(), commit.command.0);
        match commit.command.1.map(std::time::Duration::from_millis) {
            Some(after) => context.schedule(key, after, None).unwrap(),
            None => self.on_timer(key, context),
        }
    }
}

/// Sets this many timers that do nothing, all due at once. They leave nothing in the state.
#[derive(Serialize, Deserialize)]
pub(crate) struct Swarm(pub(crate) u64);

impl Apply<Swarm> for Counter {
    type Output = ();
    const GROWS_STATE: bool = false;

    fn growth_bytes(&self, swarm: &Swarm) -> usize {
        usize::try_from(swarm.0).unwrap() * 64
    }

    fn apply(&mut self, commit: Commit<Swarm>, context: &mut Context<Self>) {
        for number in 0..commit.command.0 {
            let (key, after) = ((u64::MAX - number, 0), std::time::Duration::ZERO);
            context.schedule(key, after, None).unwrap();
        }
    }
}

/// Counts up to this number, with a pause after each step.
#[derive(Serialize, Deserialize)]
pub(crate) struct Toil(pub(crate) u64);

impl Apply<Toil> for Counter {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Toil>, context: &mut Context<Self>) -> u64 {
        take_time();
        self.counted += 1;
        assert!(self.counted >= commit.command.0 || context.pause());
        self.counted
    }
}

/// Returns the serial number of its entry.
#[derive(Serialize, Deserialize)]
pub(crate) struct Serial;

impl Apply<Serial> for Counter {
    type Output = u64;

    fn apply(&mut self, _: Commit<Serial>, context: &mut Context<Self>) -> u64 {
        context.serial()
    }
}

/// Makes the machine panic.
#[derive(Serialize, Deserialize)]
pub(crate) struct Panic;

/// Asks how often the machine has counted.
#[derive(Serialize, Deserialize)]
pub(crate) struct Counted;

/// Asks for an answer with this many bytes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Lengthy {
    pub(crate) answer_bytes: u32,
}

/// Options whose only purpose is their size.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filler(Vec<u8>);

impl Decode<'_> for Filler {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(bytes.to_vec()))
    }
}

impl Encode for Filler {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
}

pub(crate) struct Counter {
    counted: u64,
}

operations! { Counter {
    command 1 Count;
    command 2 Panic;
    command 3 Tell;
    command 4 Swarm;
    command 5 CountWhenFull;
    command 9 Serial;
    command 10 Toil;
    query 1 Counted;
    query 2 Lengthy;
    residual
} }

impl Machine for Counter {
    type Options = Filler;
    type Event = u64;
    const TAKES_LOOSE_COMMANDS: bool = true;

    fn on_timer(&mut self, (_, count): TimerKey, context: &mut Context<Self>) {
        (0..count).for_each(|_| context.publish_all(&self.counted).unwrap());
    }

    fn fullness(&self) -> Option<Fullness> {
        RESERVE_BYTES
            .get()
            .map(|it| Fullness::new(10 << 20).reserving(it))
    }

    fn cleanup(&self) -> Option<Cleanup<Self>> {
        let count = Count {
            answer_bytes: 0,
            filler: String::new(),
        };
        (self.counted < CLEANS_UP_TO.get()).then(|| Cleanup::new(&count))
    }

    fn new(_: Filler) -> Self {
        Self { counted: 0 }
    }
}

impl Apply<Count> for Counter {
    type Output = (u64, Vec<u8>);
    const OUTPUT_BYTES_MAX: usize = 64 << 10;

    fn apply(&mut self, commit: Commit<Count>, _: &mut Context<Self>) -> (u64, Vec<u8>) {
        assert!(BROKEN.get() != Some(PLACE.get()), "this node is broken");
        take_time();
        self.counted += 1;
        (self.counted, vec![0; commit.command.answer_bytes as usize])
    }
}

impl Apply<Panic> for Counter {
    type Output = u64;

    fn apply(&mut self, _: Commit<Panic>, _: &mut Context<Self>) -> u64 {
        panic!("as it was asked to");
    }
}

impl Answer<Counted> for Counter {
    type Output<'a> = u64;

    fn answer(&self, _: Counted, _: &View) -> u64 {
        take_time();
        self.counted
    }
}

impl Answer<Lengthy> for Counter {
    type Output<'a> = Vec<u8>;

    fn answer(&self, query: Lengthy, _: &View) -> Vec<u8> {
        LENGTHY.set(LENGTHY.get() + 1);
        vec![7; query.answer_bytes as usize]
    }
}

impl Residual for Counter {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.counted
    }

    fn restore(_: Filler, counted: u64) -> Self {
        Self { counted }
    }
}

/// The machines of a binary, with or without the counter and the shelf.
pub(crate) fn registry(has_counter: bool, has_next_shelf: bool) -> Registry {
    let mut limits = Limits {
        sessions_max: SESSIONS_MAX,
        ..Limits::default()
    };
    if let Some(bytes) = CACHES.get() {
        limits.session_cache_bytes_max = bytes / 2;
        limits.group_cache_bytes_max = bytes;
    }
    let others = Registry::new()
        .with_limits(limits)
        .machine::<System>(system::MACHINE)
        .machine::<margay_resources::map::Map>("map")
        .machine::<margay_resources::kv::Kv>("kv")
        .machine::<Stranger>("stranger");
    match has_counter {
        true if has_next_shelf => others
            .machine::<Counter>("counter")
            .machine::<crate::shelf::NextShelf>("shelf"),
        true => others
            .machine::<Counter>("counter")
            .machine::<crate::shelf::Shelf>("shelf"),
        false => others,
    }
}
