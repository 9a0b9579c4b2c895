//! Queues: who gets which item and when, and what stays in the log and in a checkpoint.

use super::item_queries::{Identify, IsSuspect, ListDead};
use super::machine::Queues;
use super::operations::*;
use super::state::DeferredTask;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::testing::{self, Drawn, DrawnQuery, Host, Invariants, Past, Random, Workload};
use margay_machine::{
    Answers, Command, CommandHeader, CommandView, Decode, Encode, Input, Registry, Residual,
    SessionId, Term,
};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const JOBS: &str = "jobs";

impl Workload for Queues {
    fn draw_options(random: &mut Random) -> Option<Limits> {
        let mut limits = Limits::default();
        (limits.queue_items_max, limits.tries_max) = (random.below(20), random.below(3));
        Some(limits)
    }

    fn draw(random: &mut Random) -> Drawn<Self> {
        let queue = *random.pick(&["a", "a", "b"]);
        let time = *random.pick(&[Duration::ZERO, Duration::ZERO, SECOND, Duration::MAX]);
        let (count, dead) = (*random.pick(&[0, 1, 2, 5]), random.below(4) == 0);
        match random.below(24) {
            0 => Drawn::command(&Purge { queue, dead }),
            1 => Drawn::command(&Delete { queue }),
            2 => Drawn::command(&Retry::new(queue, count.into())),
            3..=8 => Drawn::command(&Push {
                delay: time,
                ..Push::new(queue, (0..count).map(|length| &b"bytes"[..length as usize]))
            }),
            _ => Drawn::command(&Take {
                waits: random.below(2) == 0,
                dead,
                ..Take::new(queue, count, time)
            }),
        }
    }

    fn draw_from(&self, _: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        let leased = self
            .state
            .leased
            .iter()
            .map(|(it, _)| Receipt::new(it.0, it.1));
        let receipts: Vec<Receipt> = leased.filter(|_| random.below(2) == 0).collect();
        let time = *random.pick(&[Duration::ZERO, SECOND]);
        match (receipts.first(), random.below(6)) {
            (Some(first), 0) => Drawn::command(&Extend::new(first.fence, time)),
            (Some(_), 1) => Drawn::command(&Acknowledge { receipts }),
            (Some(_), 2) => Drawn::command(&GiveBack {
                receipts,
                delay: time,
                was_tried: random.below(4) > 0,
            }),
            _ => Self::draw(random),
        }
    }

    fn draw_query(&self, _: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&List::new("", 9)))
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        for (name, queue) in self.state.queues.iter() {
            let usage = self.store.usage(name);
            let after = |place| self.store.after(place).count() as u64;
            rules.equal(
                "the fresh items are counted",
                usage.fresh,
                after(queue.cursor),
            );
            rules.equal(
                "the delayed items are counted",
                usage.delayed,
                after(queue.last_due),
            );
            let piles = [false, true].map(|dead| queue.pile(dead));
            for pile in piles {
                let count = self.state.pile(pile.id).count() as u64;
                rules.equal("the returned items are counted", pile.count, count);
                let tasks = self.state.tasks.iter().map(|(it, ())| &it.1);
                let delays = tasks
                    .filter(|it| matches!(it, DeferredTask::EndDelay(_, id, _) if *id == pile.id));
                rules.equal(
                    "each delay has a task that ends it",
                    pile.delayed,
                    delays.count() as u64,
                );
            }
            let leases = self.state.leases.iter().filter(|it| it.1.queue == queue.id);
            let leased = leases.map(|it| it.1.count as u64).sum();
            rules.equal("the leased items are counted", queue.leased, leased);
            // This holds only because the runs have so few items that no deferred task is left half done.
            let items = usage.fresh + piles[0].count + piles[1].count + queue.leased;
            rules.equal("each item is in exactly one place", usage.items, items);
        }
    }

    fn final_invariants(&self, rules: &mut Invariants<'_>) {
        rules.equal("no lease outlives the sessions", self.state.leases.len(), 0);
    }
}

/// A host, and a session in it.
struct Scene {
    host: Host<Queues>,
    session: SessionId,
}

impl Scene {
    fn of(mut host: Host<Queues>) -> Self {
        let session = host.open();
        Self { host, session }
    }

    /// It is rebuilt after each entry.
    fn with(limits: Limits) -> Self {
        Self::of(Host::with_options(&encoded(&limits)).rebuilding())
    }

    fn new() -> Self {
        Self::with(Limits::default())
    }

    fn call<C: Command<Queues>>(&mut self, command: &C) -> C::Output {
        self.host.call(self.session, command)
    }

    fn push(&mut self, items: &[&str], delay: Duration) {
        let push = Push::new(JOBS, items.iter().map(|it| it.as_bytes()));
        self.call(&Push { delay, ..push }).expect("there is room");
    }

    fn push_batches(&mut self, count: usize) {
        (0..count).for_each(|_| self.push(&["item"; BATCH_ITEMS_MAX], Duration::ZERO));
    }

    fn take(&mut self, count: u32, lease: Duration) -> Taken {
        self.call(&Take::new(JOBS, count, lease)).expect("it may")
    }

    /// Opens a session that waits.
    fn waiter(&mut self) -> SessionId {
        let (session, take) = (self.host.open(), Take::new(JOBS, 1, MINUTE));
        let taken = self.host.call(
            session,
            &Take {
                waits: true,
                ..take
            },
        );
        assert_eq!(taken.map(|it| it.items), Ok(Vec::new()));
        session
    }

    fn is_woken(&mut self, session: SessionId) -> bool {
        !self.host.events(session).is_empty()
    }

    /// The items that wait, are leased, and are dead.
    fn counts(&self) -> [u64; 3] {
        let first = |all: Vec<Summary>| [all[0].waiting, all[0].leased, all[0].dead];
        self.host.query(self.session, &List::new(JOBS, 1), first)
    }

    fn delayed(&self) -> u64 {
        let list = List::new(JOBS, 1);
        self.host.query(self.session, &list, |all| all[0].delayed)
    }

    fn residual_bytes(&self) -> usize {
        encoded(&self.host.machine().freeze()).len()
    }
}

fn encoded(value: &impl Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}

fn texts(taken: &Taken) -> Vec<(&str, u32)> {
    let text = |bytes| core::str::from_utf8(bytes).expect("it was pushed as text");
    let items = taken.items.iter();
    items.map(|it| (text(&it.bytes), it.tries)).collect()
}

#[test]
fn queues_keep_the_law() {
    testing::check::<Queues>(testing::seeds(40));
    testing::check_decoding::<Queues>(testing::seeds(500));
}

#[test]
fn items_come_in_the_order_in_which_they_are_due_and_an_entry_goes_with_its_last_one() {
    let mut scene = Scene::new();
    scene.push(&["late"], SECOND);
    let late = scene.host.index();
    scene.push(&["a", "b"], Duration::ZERO);
    let early = scene.host.index();
    let taken = scene.take(9, MINUTE);
    assert_eq!(texts(&taken), [("a", 1), ("b", 1)]);
    assert_eq!((scene.counts(), scene.delayed()), ([0, 2, 0], 1));
    let first = Acknowledge::new(taken.receipts().take(1));
    assert_eq!(scene.call(&first), Ok(vec![true]));
    assert_eq!(scene.host.live_parts(early), [1]);
    let both = Acknowledge::new(taken.receipts());
    assert_eq!(scene.call(&both), Ok(vec![false, true]));
    assert_eq!(scene.host.live(), [late]);
    scene.host.pass(SECOND);
    scene.push(&["c"], Duration::ZERO);
    assert_eq!(texts(&scene.take(9, MINUTE)), [("late", 1), ("c", 1)]);
}

#[test]
fn an_item_returns_when_its_lease_ends_and_the_old_fence_is_worthless() {
    let mut scene = Scene::new();
    scene.push(&["a", "b"], Duration::ZERO);
    let old = scene.take(1, SECOND);
    assert!(scene.call(&Extend::new(old.fence, SECOND * 3)));
    scene.host.pass(SECOND * 2);
    assert_eq!(scene.counts(), [1, 1, 0]);
    scene.host.pass(SECOND);
    let new = scene.take(1, SECOND);
    assert_eq!(texts(&new), [("a", 2)]);
    assert!(new.fence > old.fence);
    assert_eq!(
        scene.call(&Acknowledge::new(old.receipts())),
        Ok(vec![false])
    );
    assert_eq!(scene.call(&GiveBack::new(old.receipts())), Ok(vec![false]));
    assert!(!scene.call(&Extend::new(old.fence, SECOND)));
    assert_eq!(
        scene.call(&Acknowledge::new(new.receipts())),
        Ok(vec![true])
    );
}

#[test]
fn an_item_dies_after_its_tries_and_has_them_again_after_a_retry() {
    let mut scene = Scene::with(Limits {
        tries_max: 2,
        ..Limits::default()
    });
    scene.push(&["a"], Duration::ZERO);
    for (was_tried, delay) in [(false, Duration::ZERO), (true, SECOND)] {
        let taken = scene.take(1, MINUTE);
        assert_eq!(texts(&taken), [("a", 1)]);
        let receipts = taken.receipts().collect();
        let back = GiveBack {
            receipts,
            delay,
            was_tried,
        };
        assert_eq!(scene.call(&back), Ok(vec![true]));
    }
    assert_eq!(texts(&scene.take(1, MINUTE)), []);
    scene.host.pass(SECOND);
    assert_eq!(texts(&scene.take(1, MINUTE)), [("a", 2)]);
    scene.host.time_out(scene.session);
    scene.session = scene.host.open();
    assert_eq!(scene.counts(), [0, 0, 1]);
    let dead = scene.call(&Take {
        dead: true,
        ..Take::new(JOBS, 1, SECOND)
    });
    assert_eq!(texts(&dead.unwrap()), [("a", 3)]);
    scene.host.pass(SECOND);
    assert_eq!(scene.counts(), [0, 0, 1]);
    assert_eq!(
        scene.call(&Retry::new(JOBS, 9)),
        Some(Retried { moved: 1, left: 0 })
    );
    assert_eq!(texts(&scene.take(1, MINUTE)), [("a", 1)]);
}

#[test]
fn takers_are_woken_in_turn_by_a_push_the_end_of_a_delay_and_a_return() {
    let mut scene = Scene::new();
    let waiters = [(); 4].map(|()| scene.waiter());
    scene.host.close(waiters[0]);
    let woken = |scene: &mut Scene| waiters.map(|session| scene.is_woken(session));
    scene.push(&["late"], SECOND);
    assert_eq!(woken(&mut scene), [false; 4]);
    scene.push(&["now"], Duration::ZERO);
    assert_eq!(woken(&mut scene), [false, true, false, false]);
    scene.take(1, SECOND * 2);
    scene.host.pass(SECOND / 2);
    assert_eq!(woken(&mut scene), [false; 4]);
    scene.host.pass(SECOND / 2);
    assert_eq!(woken(&mut scene), [false, false, true, true]);
    scene.take(1, MINUTE);
    let last = scene.waiter();
    scene.host.pass(SECOND);
    assert!(scene.is_woken(last));
}

#[test]
fn a_taker_that_does_not_come_delays_the_next_one_only_briefly() {
    let mut scene = Scene::new();
    let [absent, next] = [(); 2].map(|()| scene.waiter());
    scene.push(&["a"], Duration::ZERO);
    assert!(scene.is_woken(absent) && !scene.is_woken(next));
    scene.host.pass(SECOND / 10);
    assert!(scene.is_woken(next));
    assert_eq!(scene.host.timers(), []);
}

#[test]
fn a_purge_spares_leased_and_later_items_and_a_deletion_spares_only_later_ones() {
    let mut scene = Scene::new();
    scene.push(&["leased", "waits"], Duration::ZERO);
    scene.push(&["delayed"], MINUTE);
    scene.take(1, SECOND);
    assert_eq!(scene.call(&Purge::waiting(JOBS)), Some(2));
    scene.push(&["later"], Duration::ZERO);
    assert_eq!(scene.call(&Purge::dead(JOBS)), Some(0));
    scene.host.pass(SECOND);
    // An item whose lease has run out is handed out alone.
    assert_eq!(texts(&scene.take(9, MINUTE)), [("leased", 2)]);
    let taken = scene.take(9, MINUTE);
    assert_eq!(texts(&taken), [("later", 1)]);
    assert_eq!(scene.call(&Delete::new(JOBS)), Some(2));
    assert_eq!(scene.host.live(), []);
    assert_eq!(scene.call(&Delete::new(JOBS)), None);
    scene.push(&["anew"], Duration::ZERO);
    assert!(!scene.call(&Extend::new(taken.fence, SECOND)));
    assert_eq!(scene.counts(), [1, 0, 0]);
}

#[test]
fn items_that_only_wait_add_nothing_to_the_residual() {
    let mut scene = Scene::of(Host::new());
    scene.push(&["first"], Duration::ZERO);
    assert_eq!(scene.host.timers(), []);
    scene.push(&["delayed"], MINUTE);
    let before = scene.residual_bytes();
    scene.push_batches(3);
    (2..99).for_each(|minutes| scene.push(&["delayed"], MINUTE * minutes));
    assert_eq!(scene.residual_bytes(), before);
    assert_eq!(scene.host.timers().len(), 1);
}

#[test]
fn delayed_items_are_counted_apart_until_they_are_due_or_purged() {
    let mut scene = Scene::new();
    let counts = |scene: &Scene| (scene.counts()[0], scene.delayed());
    scene.push(&["a", "b"], Duration::ZERO);
    scene.push(&["late"], MINUTE);
    scene.push(&["soon"], SECOND);
    let taken = scene.take(9, MINUTE);
    for (receipt, delay) in taken.receipts().zip([SECOND * 2, MINUTE]) {
        let back = GiveBack::new([receipt]);
        scene.call(&GiveBack { delay, ..back }).unwrap();
    }
    for expected in [(0, 4), (1, 3), (2, 2)] {
        assert_eq!(counts(&scene), expected);
        assert_eq!(scene.host.timers().len(), 1, "or no entry would come");
        scene.host.pass(SECOND);
    }
    assert_eq!(scene.call(&Purge::waiting(JOBS)), Some(4));
    assert_eq!(counts(&scene), (0, 0));
    assert!(scene.host.machine().state.tasks.first().is_none());
}

#[test]
fn many_items_that_become_due_at_once_are_counted_in_slices() {
    let mut scene = Scene::of(Host::new());
    (0..9).for_each(|_| scene.push(&["item"; BATCH_ITEMS_MAX], SECOND));
    scene.host.pass(SECOND);
    assert!(scene.delayed() > 0);
    assert_eq!(scene.take(u32::MAX, MINUTE).items.len(), BATCH_ITEMS_MAX);
    for _ in 0..9 {
        scene.host.rebuild();
        scene.host.pass(SECOND / 100);
    }
    assert_eq!(
        (scene.counts(), scene.delayed()),
        ([8 * 1_024, 1_024, 0], 0)
    );
}

#[test]
fn a_take_gets_about_a_mebibyte_of_large_items_and_the_others_lose_no_try() {
    let (mut scene, item) = (Scene::of(Host::new()), vec![7; 100_000]);
    for _ in 0..3 {
        scene.call(&Push::new(JOBS, [&item[..]; 8])).unwrap();
    }
    let takes = [(); 3].map(|()| scene.take(u32::MAX, MINUTE).items);
    assert_eq!(takes.each_ref().map(Vec::len), [10, 10, 4]);
    assert!(
        takes
            .iter()
            .flatten()
            .all(|it| it.is_left_out && it.tries == 1)
    );
}

#[test]
fn many_items_are_released_in_slices() {
    let mut scene = Scene::of(Host::new());
    scene.push_batches(12);
    (0..6).for_each(|_| _ = scene.take(u32::MAX, MINUTE));
    scene.host.close(scene.session);
    scene.session = scene.host.open();
    assert_eq!(scene.counts(), [7 * 1_024, 5 * 1_024, 0]);
    let last = scene.take(u32::MAX, MINUTE);
    assert_eq!(scene.call(&Delete::new(JOBS)), Some(12 * 1_024));
    assert!(
        scene.host.live().len() >= 10,
        "one entry releases only some"
    );
    let acknowledged = scene.call(&Acknowledge::new(last.receipts().take(1)));
    assert_eq!(acknowledged, Ok(vec![false]));
    scene.push(&["anew"], Duration::ZERO);
    let anew = scene.host.index();
    for _ in 0..20 {
        scene.host.rebuild();
        scene.host.pass(SECOND / 100);
    }
    assert_eq!((scene.host.live(), scene.counts()), (vec![anew], [1, 0, 0]));
    assert!(scene.residual_bytes() < 64, "nothing is left of the others");
}

#[test]
fn a_take_gets_what_fits_into_its_output_and_larger_items_are_read() {
    let mut scene = Scene::of(Host::new());
    let sizes = [65_496, 65_497, 256 << 10, 40_000, 40_000];
    let items = sizes.map(|size| vec![7; size]);
    scene
        .call(&Push::new(JOBS, items.iter().map(Vec::as_slice)))
        .unwrap();
    let takes = [(); 3].map(|()| scene.take(9, MINUTE));
    let lengths = |taken: &Taken| taken.items.iter().map(|it| it.bytes.len()).collect();
    let lengths: [Vec<usize>; 3] = takes.each_ref().map(lengths);
    assert_eq!(lengths, [vec![65_496], vec![0, 0, 40_000], vec![40_000]]);
    let read = Read::new(takes[1].receipts().nth(1).unwrap());
    let length = |scene: &Scene| {
        scene
            .host
            .query(scene.session, &read, |it| Some(it?.bytes.len()))
    };
    assert!(takes[1].items[1].is_left_out);
    assert_eq!(length(&scene), Some(256 << 10));
    scene.host.pass(MINUTE);
    assert_eq!(length(&scene), None);
}

#[test]
fn requests_beyond_the_limits_are_refused() {
    let mut scene = Scene::with(Limits {
        item_bytes_max: 4,
        queue_items_max: 3,
        queue_bytes_max: 9,
        tries_max: 0,
    });
    let mut refusal = |queue: &str, items: &[&str]| {
        let items = items.iter().map(|it| it.as_bytes());
        scene.call(&Push::new(queue, items)).err()
    };
    let full = Some(Refused::Full {
        items_max: 3,
        bytes_max: 9,
    });
    assert_eq!(refusal("", &[]), Some(Refused::BadName));
    assert_eq!(
        refusal(&"n".repeat(NAME_BYTES_MAX + 1), &[]),
        Some(Refused::BadName)
    );
    assert_eq!(
        refusal(JOBS, &[""; BATCH_ITEMS_MAX + 1]),
        Some(Refused::BatchTooLarge)
    );
    assert_eq!(
        refusal(JOBS, &["1", "12345"]),
        Some(Refused::ItemTooLarge { bytes_max: 4 })
    );
    assert_eq!(refusal(JOBS, &["1234", "1234"]), None);
    assert_eq!(refusal(JOBS, &["12"]), full);
    assert_eq!(refusal(JOBS, &["", ""]), full);
    assert_eq!(refusal(JOBS, &["1"]), None);
    assert_eq!(refusal("other", &["1234"]), None);
    assert_eq!(scene.host.live().len(), 3, "a refused push is not kept");
    let receipts = scene.take(1, MINUTE).receipts().collect::<Vec<_>>();
    let too_many = Acknowledge::new(receipts.repeat(BATCH_ITEMS_MAX + 1));
    assert_eq!(scene.call(&too_many), Err(Refused::BatchTooLarge));
    assert_eq!(scene.call(&Acknowledge { receipts }), Ok(vec![true]));
    scene.push(&["1234"], Duration::ZERO);
}

#[test]
fn a_group_has_only_so_many_queues_and_waiting_takers() {
    let mut scene = Scene::of(Host::new());
    for number in 0..=TAKERS_MAX {
        let name = format!("{number}");
        if number <= QUEUES_MAX {
            let refusal = (number == QUEUES_MAX).then_some(Refused::TooManyQueues);
            assert_eq!(scene.call(&Push::new(&name, [])).err(), refusal);
        }
        let taken = scene.call(&Take {
            waits: true,
            ..Take::new(&name, 1, MINUTE)
        });
        assert_eq!(
            taken.err(),
            (number == TAKERS_MAX).then_some(Refused::TooManyTakers)
        );
    }
}

#[test]
fn a_group_leases_only_so_many_items() {
    let mut scene = Scene::of(Host::new());
    let batches = LEASED_MAX.div_ceil(BATCH_ITEMS_MAX);
    scene.push_batches(batches);
    (0..batches).for_each(|_| _ = scene.take(u32::MAX, MINUTE));
    assert_eq!(scene.counts()[1], LEASED_MAX as u64);
    assert_eq!(
        scene.call(&Take::new(JOBS, 1, MINUTE)),
        Err(Refused::TooManyLeased)
    );
}

/// A forced recovery rebuilds the machine without entries that nobody has.
#[test]
fn items_whose_entries_are_lost_are_passed_over() {
    let mut scene = Scene::with(Limits {
        tries_max: 1,
        ..Limits::default()
    });
    scene.push(
        &["dead", "returned", "done", "leased", "purged"],
        Duration::ZERO,
    );
    let taken = scene.take(4, SECOND);
    let receipts: Vec<Receipt> = taken.receipts().collect();
    scene.call(&GiveBack::new([receipts[0]])).unwrap();
    let untried = GiveBack {
        was_tried: false,
        ..GiveBack::new([receipts[1]])
    };
    scene.call(&untried).unwrap();
    let mut checkpoint = Vec::new();
    scene.host.host().freeze().unwrap().encode(&mut checkpoint);
    let registry = Registry::new().machine::<Queues>("tested");
    let mut host = margay_machine::Host::restore(&registry, &checkpoint).unwrap();
    host.give_up_entry();
    let done = Acknowledge::new([receipts[2]]);
    assert_eq!(run(&mut host, Duration::ZERO, &done), Ok(vec![true]));
    let retried = run(&mut host, MINUTE, &Retry::new(JOBS, 1));
    assert_eq!(retried, Some(Retried { moved: 1, left: 1 }));
    let taken = run(&mut host, MINUTE, &Take::new(JOBS, 9, SECOND));
    assert_eq!(taken.unwrap().items, []);
    assert_eq!(run(&mut host, MINUTE, &Delete::new(JOBS)), Some(1));
}

/// Applies a command to a bare host, after some time.
fn run<C: Command<Queues>>(
    host: &mut margay_machine::Host,
    after: Duration,
    command: &C,
) -> C::Output {
    let mut payload = CommandHeader::without_session(C::OPERATION)
        .bytes()
        .to_vec();
    command.encode(&mut payload);
    let input = Input::Command(CommandView::decode(&payload).expect("it has a header"));
    let (index, mut answers) = (host.applied_index().next(), Answers::default());
    let time = host.log_time().plus_ns(after.as_secs() * 1_000_000_000);
    host.apply(index, time, Term::new(1), input, &mut answers)
        .expect("it does not stop");
    let answer = answers.iter().next().expect("it is answered");
    C::Output::decode(answer.output).expect("it is the output")
}

fn item() -> Item {
    Item {
        id: 9,
        tries: 2,
        is_left_out: false,
        bytes: b"x".into(),
    }
}

#[test]
fn a_failure_is_charged_only_to_its_item_since_version_2() {
    for (version, dead) in [(1, 4), (2, 1)] {
        let limits = encoded(&Limits {
            tries_max: 1,
            ..Limits::default()
        });
        let mut scene = Scene::of(Host::of_version(version, &limits).rebuilding());
        scene.push(&["a", "poison", "b", "c"], Duration::ZERO);
        loop {
            let taken = scene.take(16, SECOND);
            if taken.items.is_empty() {
                break;
            }
            match taken.items.iter().any(|it| it.bytes == b"poison") {
                true => scene.host.pass(SECOND),
                false => assert_eq!(
                    scene.call(&Acknowledge::new(taken.receipts())),
                    Ok(vec![true])
                ),
            }
        }
        assert_eq!(scene.counts(), [0, 0, dead]);
        assert!(scene.host.machine().notes.suspects.is_empty());
        let mut query = ListDead::new(JOBS, 1);
        for left in (0..dead).rev() {
            let page = scene
                .host
                .query(scene.session, &query, |it| it)
                .expect("it exists");
            assert_eq!((page.items.len(), page.next.is_some()), (1, left > 0));
            query.after = page.next;
        }
        let gauges = scene.host.host().gauges(margay_machine::LogTime::ZERO);
        assert!(
            gauges
                .iter()
                .map(|it| it.value)
                .eq([0.0, 0.0, 0.0, dead as f64, 0.0])
        );
    }
}

#[test]
fn an_item_keeps_the_era_of_its_push_in_its_key() {
    let mut scene = Scene::new();
    scene.push(&["early"], Duration::ZERO);
    scene.host.recover();
    scene.push(&["late"], Duration::ZERO);
    let taken = scene.take(2, MINUTE);
    let query = Identify::new(taken.receipts().chain([Receipt::new(taken.fence, 0)]));
    let keys = scene
        .host
        .query(scene.session, &query, |it| it)
        .expect("version 2 is in force");
    assert!(
        keys.iter()
            .map(|key| key.map(|it| it.era))
            .eq([Some(0), Some(1), None])
    );
}

margay_machine::wire_snapshot! { published_bytes_stay for Queues {
    command Push { delay: SECOND, ..Push::new("a", [&b"x"[..], b"yz"]) } => "1: 01 61 01 00 02 01 78 02 79 7a";
    command Take { waits: true, ..Take::new("a", 3, SECOND) } => "2: 01 61 03 01 00 01 00";
    command Acknowledge::new([Receipt::new(7, 9)]) => "3: 01 07 09";
    command GiveBack::new([Receipt::new(7, 9)]) => "4: 01 07 09 00 00 01";
    command Extend::new(7, SECOND) => "5: 07 01 00";
    command Retry::new("a", 3) => "6: 01 61 03";
    command Purge::dead("a") => "7: 01 61 01";
    command Delete::new("a") => "8: 01 61";
    query Read::new(Receipt::new(7, 9)) => "1: 07 09";
    query List::new("a", 3) => "2: 01 61 03";
    query Identify::new([Receipt::new(7, 9)]) => "3: 01 07 09";
    query ListDead::new("a", 3) => "4: 01 61 03 00";
    query IsSuspect::new(Receipt::new(7, 9)) => "5: 07 09";
    value Taken { fence: 7, items: vec![item()] } => "07 01 09 02 00 01 78";
    value Retried { moved: 1, left: 2 } => "01 02";
    value Content { bytes: b"x" } => "01 78";
    value Summary { name: "a".into(), waiting: 1, delayed: 5, leased: 2, dead: 3, bytes: 4 } => "01 61 01 05 02 03 04";
    value Ready { queue: "a".into() } => "01 61";
    value [Refused::BadName, Refused::BatchTooLarge, Refused::ItemTooLarge { bytes_max: 9 }] => "00 01 02 09";
    value Refused::Full { items_max: 1, bytes_max: 2 } => "03 01 02";
    value [Refused::TooManyQueues, Refused::TooManyTakers, Refused::TooManyLeased] => "04 05 06";
    value Limits::default() => "80 80 10 80 c8 d0 07 80 80 80 80 10 05";
} }
