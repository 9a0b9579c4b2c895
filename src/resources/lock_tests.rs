//! Tests the `lock` machine: the order of grants, timeouts, limits, and the cleanup of ended sessions.

use super::*;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use margay_machine::testing::{
    self, AppliedCommand, Drawn, Host, Invariants, Model, Past, Random, Workload,
};

const SECOND: Duration = Duration::from_secs(1);

impl Workload for Locks {
    const TIMERS_END_WITH_SESSIONS: bool = true;
    const SESSIONS: Option<usize> = Some(3);

    fn draw(random: &mut Random) -> Drawn<Self> {
        let (name, fence) = (*random.pick(&["a", "b"]), random.below(100));
        let wait = *random.pick(&[None, Some(Duration::ZERO), Some(SECOND), Some(SECOND * 600)]);
        match random.below(4) {
            0 => Drawn::command(&Release { fence }),
            1 => Drawn::command(&Confirm { fence }),
            _ => Drawn::command(&Acquire { name, wait }),
        }
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        let fences = Vec::from_iter(past.events().map(|it| it.fence));
        match random.below(4) {
            0 if !fences.is_empty() => Drawn::command(&Release {
                fence: *random.pick(&fences),
            }),
            1 if !fences.is_empty() => Drawn::command(&Confirm {
                fence: *random.pick(&fences),
            }),
            _ => Self::draw(random),
        }
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        rules.each(
            "each request is in all tables",
            self.queues.iter(),
            |((name, fence), session)| {
                self.names.get(fence) == Some(name) && self.owned.contains_key(&(**session, *fence))
            },
        );
    }

    fn final_invariants(&self, rules: &mut Invariants<'_>) {
        let sizes = [
            self.queues.len(),
            self.names.len(),
            self.owned.len(),
            self.granted_ns.len(),
        ];
        rules.equal("nothing outlives the sessions", sizes, [0; 4]);
    }

    fn model() -> Option<Box<dyn Model<Self>>> {
        Some(Box::new(Grants::default()))
    }
}

/// The newest grant of each lock, as the clients have learned of it: its fence, and its session while that holds it.
#[derive(Default)]
struct Grants(BTreeMap<String, (u64, Option<SessionId>)>);

impl Model<Locks> for Grants {
    fn on_event(&mut self, session: SessionId, outcome: Outcome, rules: &mut Invariants<'_>) {
        if outcome.is_granted {
            let previous = self.0.insert(outcome.name, (outcome.fence, Some(session)));
            rules.each("no lock has two holders", previous, |(_, holder)| {
                holder.is_none()
            });
            rules.each("the fences of a lock rise", previous, |(fence, _)| {
                *fence < outcome.fence
            });
        }
    }

    fn on_command(&mut self, command: &AppliedCommand<'_, Locks>, rules: &mut Invariants<'_>) {
        if let Some((Release { fence }, true)) = command.of() {
            self.0
                .values_mut()
                .filter(|it| it.0 == fence)
                .for_each(|it| it.1 = None);
        }
        if let Some((Confirm { fence }, is_confirmed)) = command.of() {
            let is_holder = self.0.values().any(|it| *it == (fence, command.session()));
            rules.when("a holder is confirmed", is_holder, is_confirmed);
        }
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, _: &mut Invariants<'_>) {
        self.0
            .values_mut()
            .filter(|it| it.1 == Some(session))
            .for_each(|it| it.1 = None);
    }
}

fn acquire(host: &mut Host<Locks>, session: SessionId, wait: Option<Duration>) -> u64 {
    match host.call(session, &Acquire { name: "job", wait }) {
        Acquired::Granted { fence } | Acquired::Queued { fence } => fence,
        Acquired::Refused(why) => panic!("{why:?}"),
    }
}

fn outcomes(host: &mut Host<Locks>, session: SessionId) -> Vec<(u64, bool)> {
    host.events(session)
        .iter()
        .map(|it| (it.fence, it.is_granted))
        .collect()
}

#[test]
fn locks_keep_the_law() {
    testing::check::<Locks>(testing::seeds(20));
    testing::check_decoding::<Locks>(testing::seeds(500));
}

#[test]
fn a_lock_passes_in_order_when_it_is_released_or_its_session_ends() {
    let mut host = Host::<Locks>::new();
    let sessions = [(); 3].map(|()| host.open());
    let fences = sessions.map(|session| acquire(&mut host, session, Some(SECOND)));
    assert_eq!(outcomes(&mut host, sessions[0]), [(fences[0], true)]);
    assert!(
        !host.call(sessions[1], &Release { fence: fences[0] }),
        "it is another one's"
    );
    assert!(
        !host.call(sessions[1], &Confirm { fence: fences[1] }),
        "it only waits"
    );
    assert!(host.call(sessions[0], &Release { fence: fences[0] }));
    assert_eq!(outcomes(&mut host, sessions[1]), [(fences[1], true)]);
    assert_eq!(outcomes(&mut host, sessions[2]), []);
    host.close(sessions[1]);
    host.pass(SECOND * 2);
    assert_eq!(outcomes(&mut host, sessions[2]), [(fences[2], true)]);
    assert!(host.call(sessions[2], &Confirm { fence: fences[2] }));
}

#[test]
fn a_waiter_gives_up_in_time_and_the_holder_stays() {
    let mut host = Host::<Locks>::new();
    let [holder, waiter] = [(); 2].map(|()| host.open());
    let held = acquire(&mut host, holder, None);
    let fence = acquire(&mut host, waiter, Some(SECOND));
    host.pass(SECOND / 2);
    assert_eq!(outcomes(&mut host, waiter), []);
    host.pass(SECOND / 2);
    assert_eq!(outcomes(&mut host, waiter), [(fence, false)]);
    assert_eq!(outcomes(&mut host, holder), [(held, true)]);
    let at_once = Acquire {
        name: "job",
        wait: Some(Duration::ZERO),
    };
    assert_eq!(
        host.call(waiter, &at_once),
        Acquired::Refused(Refused::Taken)
    );
    assert_eq!(
        host.query(waiter, &Holder { name: "job" }, |it| it),
        Some(held)
    );
}

#[test]
fn requests_beyond_the_limits_are_refused() {
    let mut host = Host::<Locks>::new();
    let session = host.open();
    let (name, wait) = (&"n".repeat(NAME_BYTES_MAX + 1), None);
    assert_eq!(
        host.call(session, &Acquire { name, wait }),
        Acquired::Refused(Refused::NameTooLong)
    );
    for _ in 0..SESSION_REQUESTS_MAX {
        acquire(&mut host, session, Some(Duration::MAX));
    }
    assert_eq!(
        host.call(session, &Acquire { name: "more", wait }),
        Acquired::Refused(Refused::TooMany)
    );
    let next = host.open();
    let fence = acquire(&mut host, next, None);
    host.close(session);
    assert_eq!(outcomes(&mut host, next), [], "one entry removes only some");
    (0..100).for_each(|_| host.pass(SECOND / 100));
    assert_eq!(outcomes(&mut host, next), [(fence, true)]);
}

/// The log entry that ends a session removes only one batch of its requests. The remaining requests must not hold their
/// locks, as seen by `Holder`, `Confirm`, `Acquire` and the timeout of a waiter.
#[test]
fn no_lock_is_held_by_a_session_that_has_ended() {
    let mut host = Host::<Locks>::new().rebuilding();
    let [ended, next] = [(); 2].map(|()| host.open());
    let ask =
        |host: &mut Host<Locks>, session, name, wait| host.call(session, &Acquire { name, wait });
    for _ in 0..5 * CLEANUP_BATCH_MAX {
        acquire(&mut host, ended, None);
    }
    for name in ["free", "free", "awaited", "hurried"] {
        ask(&mut host, ended, name, None);
    }
    let waits = [
        ("awaited", None),
        ("hurried", Some(Duration::from_nanos(1))),
    ];
    let [awaited, hurried] = waits.map(|(name, wait)| match ask(&mut host, next, name, wait) {
        Acquired::Queued { fence } => fence,
        other @ (Acquired::Granted { .. } | Acquired::Refused(_)) => panic!("{other:?}"),
    });
    host.close(ended);
    let holders = ["free", "awaited"].map(|name| host.query(next, &Holder { name }, |it| it));
    assert_eq!(holders, [None, Some(awaited)]);
    host.advance(Duration::from_nanos(1));
    assert!(host.call(next, &Confirm { fence: awaited }));
    let Acquired::Granted { fence } = ask(&mut host, next, "free", Some(Duration::ZERO)) else {
        panic!("it is taken");
    };
    host.pass(SECOND);
    let granted = [hurried, awaited, fence].map(|fence| (fence, true));
    assert_eq!(outcomes(&mut host, next), granted);
    assert_eq!(host.timers(), []);
}

#[test]
fn a_lock_behind_too_many_ended_requests_is_free_later() {
    let mut host = Host::<Locks>::new();
    let [one, other, next] = [(); 3].map(|()| host.open());
    for session in [one, other] {
        for _ in 0..SKIPPED_MAX * 2 / 3 {
            acquire(&mut host, session, None);
        }
    }
    host.close(one);
    host.close(other);
    let (name, wait) = ("job", Some(Duration::ZERO));
    assert!(host.query(next, &Holder { name }, |it| it.is_some()));
    let refused = host.call(next, &Acquire { name, wait });
    assert_eq!(refused, Acquired::Refused(Refused::Taken));
    host.pass(SECOND);
    assert_eq!(host.query(next, &Holder { name }, |it| it), None);
}

/// A session's number of requests is cached, and checkpoints omit that cache. The limit must be the same either way.
#[test]
fn a_session_may_ask_again_for_each_request_that_has_ended() {
    for is_rebuilt in [false, true] {
        let mut host = Host::<Locks>::new();
        let session = host.open();
        let held = acquire(&mut host, session, None);
        for number in 1..SESSION_REQUESTS_MAX {
            acquire(&mut host, session, (number > 1_020).then_some(SECOND));
        }
        if is_rebuilt {
            host.rebuild();
        }
        assert!(host.call(session, &Release { fence: held }));
        host.pass(SECOND);
        for _ in 0..4 {
            acquire(&mut host, session, None);
        }
        let (name, wait) = ("more", None);
        let refused = host.call(session, &Acquire { name, wait });
        assert_eq!(refused, Acquired::Refused(Refused::TooMany));
    }
}

margay_machine::wire_snapshot! { published_bytes_stay for Locks {
    command Acquire { name: "a", wait: Some(SECOND) } => "1: 01 61 01 01 00";
    command Release { fence: 7 } => "2: 07";
    command Confirm { fence: 7 } => "3: 07";
    query Holder { name: "a" } => "1: 01 61";
    value Acquired::Queued { fence: 7 } => "01 07";
    value Outcome { name: "a".into(), fence: 7, is_granted: true } => "01 61 07 01";
} }

#[test]
fn the_list_has_holder_waiters_and_the_age_since_version_2() {
    let mut host = Host::<Locks>::of_version(1, &[]).rebuilding();
    let sessions = [(); 3].map(|()| host.open());
    let fences = sessions.map(|it| acquire(&mut host, it, None));
    let listed = |host: &Host<Locks>, after| {
        let page = host.query(sessions[2], &ListLocks { after }, |it| it);
        Vec::from_iter(
            page.iter()
                .map(|it| (it.fence, it.session, it.age, it.waiters)),
        )
    };
    host.raise();
    assert_eq!(
        listed(&host, None),
        [(fences[0], sessions[0].number(), None, 2)]
    );
    host.pass(SECOND * 5);
    host.close(sessions[0]);
    host.pass(SECOND);
    host.tick();
    assert_eq!(
        listed(&host, None),
        [(fences[1], sessions[1].number(), Some(SECOND), 1)]
    );
    assert_eq!(listed(&host, Some("job")), []);
}
