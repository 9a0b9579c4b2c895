//! A queue with leases. The items stay in their entries; who has taken them is the residual.

use margay_machine::testing::{self, Drawn, Host, Past, Random, Workload};
use margay_machine::{
    Apply, ApplyKept, Commit, Context, Digest, Keep, Live, Machine, Never, Residual, SessionChange,
    SessionId, TimerKey, kept, operations, shared,
};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(10);

thread_local! {
    static ACKNOWLEDGED_COUNT: Cell<u64> = const { Cell::new(0) };
}

#[derive(Serialize, Deserialize)]
struct Push(String);

#[derive(Serialize, Deserialize)]
struct Take;

/// The ticket is random, so that no workload guesses it.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Acknowledge {
    item: u64,
    ticket: u64,
}

/// The holder and the ticket of each item that is taken.
type Leases = shared::Map<u64, (Option<SessionId>, u64)>;

struct Queue {
    items: kept::Map<u64, String>,
    leases: Leases,
}
operations! { Queue { kept 1 Push; command 2 Take; command 3 Acknowledge; residual } }

impl Queue {
    fn end_lease(&mut self, item: u64, context: &mut Context<Self>) {
        self.leases.remove(&item);
        context.cancel((0, item));
    }
}

impl Machine for Queue {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::restore((), Leases::new())
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        for (item, (holder, _)) in self.leases.clone().iter() {
            if *holder == Some(session) {
                self.end_lease(*item, context);
            }
        }
    }

    fn on_timer(&mut self, (_, item): TimerKey, context: &mut Context<Self>) {
        self.end_lease(item, context);
    }

    fn digest(&self, digest: &mut Digest) {
        for (item, text) in self.items.iter() {
            digest.value(&(item, &**text));
        }
    }
}

impl ApplyKept<Push> for Queue {
    type Output = ();

    fn apply(&mut self, commit: Commit<Push>, keep: Keep<'_>, _: &mut Context<Self>) {
        let item = commit.index.number();
        self.items.insert(item, keep.with(commit.command.0));
    }

    fn reinstate(&mut self, live: Live<'_, Push>, keep: Keep<'_>) {
        let item = live.index.number();
        self.items.insert(item, keep.with(live.command.0));
    }
}

impl Apply<Take> for Queue {
    type Output = Option<(String, Acknowledge)>;

    fn apply(&mut self, commit: Commit<Take>, context: &mut Context<Self>) -> Self::Output {
        let mut items = self.items.iter();
        let (&item, text) = items.find(|(item, _)| !self.leases.contains_key(*item))?;
        context.schedule((0, item), LEASE, None).ok()?;
        let ticket = context.random();
        self.leases.insert(item, (commit.session, ticket));
        Some((String::clone(text), Acknowledge { item, ticket }))
    }
}

impl Apply<Acknowledge> for Queue {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Acknowledge>, context: &mut Context<Self>) -> bool {
        let Acknowledge { item, ticket } = commit.command;
        let holds = self.leases.get(&item) == Some(&(commit.session, ticket));
        if holds {
            self.end_lease(item, context);
            self.items.remove(&item);
            ACKNOWLEDGED_COUNT.set(ACKNOWLEDGED_COUNT.get() + 1);
        }
        holds
    }
}

impl Residual for Queue {
    type Frozen = Leases;

    fn freeze(&self) -> Leases {
        self.leases.clone()
    }

    fn restore((): (), leases: Leases) -> Self {
        let items = kept::Map::new();
        Self { items, leases }
    }
}

impl Workload for Queue {
    const TIMERS_END_WITH_SESSIONS: bool = true;

    fn draw(random: &mut Random) -> Drawn<Self> {
        Drawn::command(&Push(random.below(100).to_string()))
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        let own = past.outputs::<Take>().filter(|it| it.0 == past.session());
        match own.filter_map(|(_, taken)| taken).next_back() {
            Some((_, last)) if random.chance(1, 2) => Drawn::command(&last),
            _ if self.items.len() > self.leases.len() => Drawn::command(&Take),
            _ => Self::draw(random),
        }
    }
}

#[test]
fn the_item_of_a_dead_worker_goes_to_the_next_and_its_entry_stays_until_then() {
    let mut host = Host::<Queue>::new().rebuilding();
    let (ada, bob) = (host.open(), host.open());
    host.call(ada, &Push("job".into()));
    let entry = host.index();
    let (_, stale) = host.call(ada, &Take).unwrap();
    assert!(host.call(bob, &Take).is_none());
    host.time_out(ada);
    let (text, fresh) = host.call(bob, &Take).unwrap();
    assert_eq!(text, "job");
    assert!(!host.call(bob, &stale));
    assert_eq!(host.live(), [entry]);
    assert!(host.call(bob, &fresh));
    assert_eq!(host.live(), []);
}

#[test]
fn the_law_holds_for_the_queue_and_its_workload_finds_the_tickets() {
    testing::check::<Queue>(testing::seeds(crate::keeping::SEED_COUNT));
    assert!(ACKNOWLEDGED_COUNT.get() > crate::keeping::SEED_COUNT);
}
