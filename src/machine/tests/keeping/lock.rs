//! A lock with waiting, time-out and fencing. Grants come in the order of the log, so it needs no residual.

use margay_machine::testing::{self, Drawn, DrawnQuery, Host, Random, Workload};
use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Keep, Kept, Live, Machine, SessionChange, SessionId,
    TimerKey, View, operations,
};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

const GIVE_UP: u64 = 1;

#[derive(Serialize, Deserialize)]
struct Acquire {
    wait_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Release;

#[derive(Serialize, Deserialize)]
struct Fence;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Standing {
    Granted { fence: u64 },
    Queued,
    TimedOut,
}

/// The first one holds the lock.
struct Lock(VecDeque<Kept<SessionId>>);
operations! { Lock { kept 1 Acquire; command 2 Release; query 1 Fence; } }

impl Lock {
    fn leave(&mut self, position: usize, context: &mut Context<Self>) {
        let Some(gone) = self.0.remove(position) else {
            return;
        };
        context.cancel((GIVE_UP, gone.index().number()));
        if let Some(next) = self.0.front().filter(|_| position == 0) {
            let fence = next.index().number();
            context.cancel((GIVE_UP, fence));
            let _ = context.publish(**next, &Standing::Granted { fence });
        }
    }
}

impl Machine for Lock {
    type Options = ();
    type Event = Standing;

    fn new((): ()) -> Self {
        Self(VecDeque::new())
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        while let Some(position) = self.0.iter().rposition(|it| **it == session) {
            self.leave(position, context);
        }
    }

    fn on_timer(&mut self, (_, request): TimerKey, context: &mut Context<Self>) {
        if let Some(position) = self.0.iter().position(|it| it.index().number() == request) {
            let _ = context.publish(*self.0[position], &Standing::TimedOut);
            self.leave(position, context);
        }
    }
}

impl ApplyKept<Acquire> for Lock {
    type Output = Standing;

    fn apply(
        &mut self,
        commit: Commit<Acquire>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> Standing {
        self.0.extend(commit.session.map(|it| keep.with(it)));
        let fence = commit.index.number();
        if self.0.len() == 1 {
            return Standing::Granted { fence };
        }
        let wait = Duration::from_millis(commit.command.wait_ms);
        let _ = context.schedule((GIVE_UP, fence), wait, None);
        Standing::Queued
    }

    fn reinstate(&mut self, live: Live<'_, Acquire>, keep: Keep<'_>) {
        self.0.extend(live.session.map(|it| keep.with(it)));
    }
}

impl Apply<Release> for Lock {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Release>, context: &mut Context<Self>) -> bool {
        let holds = self.0.front().map(|it| **it) == commit.session;
        if holds {
            self.leave(0, context);
        }
        holds
    }
}

impl Answer<Fence> for Lock {
    type Output<'a> = Option<u64>;

    fn answer(&self, _: Fence, _: &View) -> Option<u64> {
        self.0.front().map(|it| it.index().number())
    }
}

impl Workload for Lock {
    const TIMERS_END_WITH_SESSIONS: bool = true;

    fn draw(random: &mut Random) -> Drawn<Self> {
        let wait_ms = random.below(3_000);
        match random.chance(1, 2) {
            true => Drawn::command(&Acquire { wait_ms }),
            false => Drawn::command(&Release),
        }
    }

    fn draw_query(&self, _: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&Fence))
    }
}

#[test]
fn the_lock_passes_on_when_its_holder_falls_silent() {
    let mut host = Host::<Lock>::new().rebuilding();
    let (ada, bob, eve) = (host.open(), host.open(), host.open());
    host.call(ada, &Acquire { wait_ms: 0 });
    host.call(eve, &Acquire { wait_ms: 1_000 });
    let standing = host.call(bob, &Acquire { wait_ms: 60_000 });
    assert_eq!(standing, Standing::Queued);
    let request = host.index();
    assert_eq!(host.live().len(), 3);

    host.time_out(ada);
    assert_eq!(host.events(eve), [Standing::TimedOut]);
    let fence = request.number();
    assert_eq!(host.events(bob), [Standing::Granted { fence }]);
    assert_eq!(host.live(), [request]);
    assert!(host.call(bob, &Release));
    assert_eq!(host.live(), []);
}

#[test]
fn the_law_holds_for_the_lock() {
    testing::check::<Lock>(testing::seeds(crate::keeping::SEED_COUNT));
}
