//! Events, timers and skipped callbacks, entry by entry.

use core::time::Duration;
use margay_machine::*;
use serde::{Deserialize, Serialize};

const MS: u64 = 1_000_000;

/// Kinds of timers.
const TELLS: u64 = 0;
const SETS_ITSELF: u64 = 1;
const PANICS: u64 = 2;

#[derive(Serialize, Deserialize)]
enum Do {
    Nothing,
    /// So many events of this size, to one session or to all.
    Say(Option<u64>, u32, usize),
    /// Timers of a kind with the numbers from here down to 1; delay and period in milliseconds.
    Set(TimerKey, u64, Option<u64>),
    Cancel(TimerKey),
    Draw,
    Serial,
    SayAndPanic,
    PanicAtEnds,
}

/// Whether it panics when a session ends.
struct Speaker(bool);
operations! { Speaker { command 1 Do; residual } }

impl Machine for Speaker {
    type Options = ();
    type Event = String;

    fn new((): ()) -> Self {
        Self(false)
    }

    fn on_session(&mut self, _: SessionId, change: SessionChange, _: &mut Context<Self>) {
        assert!(!self.0 || change == SessionChange::Opened, "no ends");
    }

    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        context
            .publish_all(&format!("{}x{}", key.1, context.periods()))
            .unwrap();
        assert!(key.0 != PANICS, "a bad timer");
        if key.0 == SETS_ITSELF {
            context.schedule(key, Duration::ZERO, None).unwrap();
        }
    }
}

impl Apply<Do> for Speaker {
    type Output = String;

    fn apply(&mut self, commit: Commit<Do>, context: &mut Context<Self>) -> String {
        let ms = Duration::from_millis;
        match commit.command {
            Do::Nothing => String::new(),
            Do::Say(to, count, bytes) => {
                let event = "e".repeat(bytes);
                let said = (0..count).try_for_each(|_| match to {
                    Some(to) => context.publish(SessionId::new(to), &event),
                    None => context.publish_all(&event),
                });
                format!("{said:?}")
            }
            Do::Set((kind, count), after, repeat) => {
                let set = (1..=count)
                    .rev()
                    .try_for_each(|it| context.schedule((kind, it), ms(after), repeat.map(ms)));
                format!("{set:?}")
            }
            Do::Cancel(key) => context.cancel(key).to_string(),
            Do::Draw => format!("{} {}", context.random(), context.random()),
            Do::Serial => context.serial().to_string(),
            Do::SayAndPanic => panic!("{:?}", context.publish_all(&"never".to_owned())),
            Do::PanicAtEnds => core::mem::replace(&mut self.0, true).to_string(),
        }
    }
}

impl Residual for Speaker {
    type Frozen = bool;

    fn freeze(&self) -> bool {
        self.0
    }

    fn restore((): (), frozen: bool) -> Self {
        Self(frozen)
    }
}

/// A host with one session, `ONE`.
struct Group {
    host: Host,
    answers: Answers,
    now_ms: u64,
}

const ONE: SessionId = SessionId::new(1);

fn registry() -> Registry {
    Registry::new().machine::<Speaker>("speaker")
}

impl Group {
    fn by(rules: Rules) -> Self {
        let settings = registry()
            .first_settings("speaker", &[], (rules, 1))
            .unwrap()
            .unwrap();
        let host = Host::with_settings(
            &registry(),
            "speaker",
            &Settings::decode(&settings).unwrap(),
        )
        .unwrap();
        let mut group = Self {
            host,
            answers: Answers::new(),
            now_ms: 0,
        };
        group.open(Overflow::LoseOldest);
        group
    }

    fn new() -> Self {
        Self::by(Rules::NEWEST)
    }

    fn apply(&mut self, input: Input<'_>) -> Result<(), Stopped> {
        self.answers.clear();
        let (index, time) = (
            self.host.applied_index().next(),
            LogTime::new(self.now_ms * MS),
        );
        self.host
            .apply(index, time, Term::new(1), input, &mut self.answers)?;
        self.host.check();
        Ok(())
    }

    fn open(&mut self, overflow: Overflow) -> SessionId {
        let id = self.host.applied_index().next().number();
        let open = Open::new(ClientId::new(u128::from(id).to_le_bytes()), 1, 5_000);
        self.apply(Input::Open(&open.with_overflow(overflow)))
            .unwrap();
        SessionId::new(id)
    }

    fn try_call(&mut self, command: &Do) -> Result<(), Stopped> {
        let next = self.host.session(ONE).unwrap().applied.next();
        let mut payload = CommandHeader::new(ONE, next, next, OperationId::new(1))
            .linearizable()
            .bytes()
            .to_vec();
        command.encode(&mut payload);
        self.apply(Input::decode(3, &payload).unwrap())
    }

    fn call(&mut self, command: &Do) -> String {
        self.try_call(command).unwrap();
        String::decode(self.answers.iter().next().unwrap().output).unwrap()
    }

    fn receive(&mut self, session: SessionId, received: u64) {
        self.apply(Input::Refresh(&[Refresh::new(
            session,
            SequenceNumber::new(1),
            received,
        )]))
        .unwrap();
    }

    /// The events of the last entry.
    fn said(&self) -> Vec<String> {
        let events = self
            .host
            .events_after(ONE, 0)
            .filter(|(_, it)| it.index == self.host.applied_index());
        events
            .map(|(_, it)| String::decode(it.bytes).unwrap())
            .collect()
    }

    fn tick_at(&mut self, now_ms: u64) -> Vec<String> {
        self.now_ms = now_ms;
        self.apply(Input::Tick).unwrap();
        self.said()
    }

    /// Whether `ONE` outlives a proposal to expire it at this time.
    fn lives_at(&mut self, now_ms: u64) -> bool {
        self.restart();
        self.now_ms = now_ms;
        self.apply(Input::Expire(&[SessionNumber::new(ONE)]))
            .unwrap();
        self.host.session(ONE).is_some()
    }

    /// New terms begin at these times.
    fn elect_at(&mut self, times_ms: &[u64]) {
        for now_ms in times_ms {
            self.tick_at(*now_ms);
            self.apply(Input::NoOp).unwrap();
        }
    }

    fn pending(&self, session: SessionId) -> Vec<u64> {
        self.host
            .events_after(session, 0)
            .map(|(number, _)| number)
            .collect()
    }

    fn checkpoint(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.host.freeze().unwrap().encode(&mut bytes);
        bytes
    }

    fn restart(&mut self) {
        self.host = Host::restore(&registry(), &self.checkpoint()).unwrap();
    }

    /// Takes a step that panics, and takes it again without that callback.
    fn skipping(&mut self, step: impl Fn(&mut Self) -> Result<(), Stopped>) -> (Callback, String) {
        let before = self.checkpoint();
        let stopped = step(self).unwrap_err();
        let failed = self.host.failed_callback().unwrap();
        self.host = Host::restore(&registry(), &before).unwrap();
        self.host.announce_skip(failed);
        step(self).unwrap();
        (failed, stopped.message)
    }
}

#[test]
fn an_event_that_is_too_large_or_for_nobody_is_an_error() {
    let mut group = Group::new();
    assert_eq!(
        group.call(&Do::Say(None, 1, EVENT_BYTES_MAX - 2)),
        "Err(TooLarge(65537))"
    );
    assert_eq!(
        group.call(&Do::Say(Some(9), 1, 1)),
        "Err(NotOpen(SessionId(9)))"
    );
    assert_eq!(group.call(&Do::Say(None, 1, EVENT_BYTES_MAX - 3)), "Ok(())");
    assert_eq!(group.pending(ONE), [1]);
}

#[test]
fn older_rules_have_neither_events_nor_timers() {
    let mut group = Group::by(Rules::HEALING);
    assert_eq!(group.call(&Do::Say(None, 1, 1)), "Err(NotInForce)");
    assert_eq!(group.call(&Do::Set((TELLS, 1), 1, None)), "Err(NotInForce)");
    assert_eq!(group.checkpoint()[4], 2, "its format is the old one");
}

#[test]
fn no_bound_on_events_ends_a_session() {
    // Too many, too large, too old.
    for (count, bytes, now_ms, first) in [(1_030, 1, 0, 7), (20, 60_000, 0, 4), (3, 1, 5_001, 3)] {
        let mut group = Group::new();
        let strict = group.open(Overflow::EndSession);
        group.call(&Do::Say(None, count, bytes));
        group.restart();
        group.now_ms = now_ms;
        group.receive(strict, 0);
        assert_eq!(group.host.overflow(strict), Some(Overflow::EndSession));
        assert!(group.pending(strict).into_iter().eq(first..=count.into()));
    }
}

#[test]
fn under_older_rules_a_session_that_never_reads_loses_its_oldest_events_or_ends() {
    let mut group = Group::by(Rules::MEMBERS);
    let [deaf, reading] = [(); 2].map(|()| group.open(Overflow::EndSession));
    group.call(&Do::Say(None, 1_024, 1));
    group.restart();
    group.receive(reading, 1_000);
    assert_eq!(group.pending(deaf).len(), PENDING_EVENTS_MAX);
    group.call(&Do::Say(None, 6, 1));
    assert!(group.pending(ONE).into_iter().eq(7..=1_030));
    assert!(group.pending(reading).into_iter().eq(1_001..=1_030));
    assert_eq!(
        group.host.outcome(deaf, SequenceNumber::new(1)),
        Outcome::NoSession(Code::SessionExpired)
    );
}

#[test]
fn sessions_that_overflow_together_end_over_several_entries() {
    let mut group = Group::by(Rules::MEMBERS);
    let deaf = [(); 100].map(|()| group.open(Overflow::EndSession));
    for (events, left) in [(1_025, 36), (1, 0)] {
        group.call(&Do::Say(None, events, 1));
        group.restart();
        assert_eq!(
            deaf.iter().filter_map(|it| group.host.session(*it)).count(),
            left
        );
        assert!(
            deaf.iter().all(|it| group.pending(*it).is_empty()),
            "none may see a gap"
        );
    }
}

#[test]
fn events_that_are_older_than_the_timeout_overflow_unless_the_term_is_new() {
    let mut group = Group::new();
    let strict = group.open(Overflow::EndSession);
    group.call(&Do::Say(None, 3, 1));
    group.tick_at(4_000);
    group.apply(Input::NoOp).unwrap();
    for (now_ms, left) in [(8_000, [3, 3]), (9_001, [1, 1])] {
        group.now_ms = now_ms;
        group.receive(ONE, 0);
        group.receive(strict, 0);
        assert_eq!([ONE, strict].map(|it| group.pending(it).len()), left);
    }
}

#[test]
fn new_terms_extend_a_session_by_one_timeout_in_all() {
    let cases: [(_, &[u64], _); 3] = [
        (Rules::READERS, &[3_000], 8_000),
        (Rules::READERS, &[3_000, 6_000, 9_000], 10_000),
        (Rules::MEMBERS, &[3_000, 6_000, 9_000], 14_000),
    ];
    for (rules, terms_ms, end_ms) in cases {
        let mut group = Group::by(rules);
        group.elect_at(terms_ms);
        let refreshed = group.host.session(ONE).unwrap().refreshed;
        assert_eq!(refreshed, LogTime::new((end_ms - 5_000) * MS));
        assert!(group.lives_at(end_ms - 1) && !group.lives_at(end_ms));
    }
}

/// Its leader had stamped an entry a minute ahead, which was overwritten. The client was heard a moment ago.
#[test]
fn a_leap_of_log_time_at_a_new_term_expires_nobody() {
    let mut group = Group::new();
    group.now_ms = 60_000;
    group.apply(Input::NoOp).unwrap();
    assert!(group.lives_at(64_999) && !group.lives_at(65_000));
}

/// The refreshes of the last nine seconds may be among the lost entries.
#[test]
fn a_recovery_gives_old_sessions_a_whole_timeout() {
    let mut group = Group::new();
    group.elect_at(&[9_000]);
    group.host.on_recovered(1);
    assert!(group.lives_at(13_999) && !group.lives_at(14_000));
}

#[test]
fn serial_numbers_grow_with_each_era() {
    for (rules, recoveries, serial) in [
        (Rules::MEMBERS, 2, 2_u64),
        (Rules::READERS, 0, 2),
        (Rules::READERS, 2, 20_000_000_000_002),
        (Rules::READERS, 1 << 30, 18_446_730_000_000_000_002),
    ] {
        let mut group = Group::by(rules);
        group.host.on_recovered(recoveries);
        group.restart();
        assert_eq!(group.call(&Do::Serial), serial.to_string());
    }
}

#[test]
fn pending_events_are_bounded_in_bytes_for_a_session_and_for_all() {
    let mut group = Group::new();
    group.call(&Do::Say(None, 20, 60_000));
    assert_eq!(
        group.pending(ONE).len() as u64,
        PENDING_EVENT_BYTES_MAX / 60_067
    );
    let sessions: Vec<_> = (0..500).map(|_| group.open(Overflow::LoseOldest)).collect();
    group.call(&Do::Say(None, 20, 60_000));
    let kept: usize = sessions.iter().map(|it| group.pending(*it).len()).sum();
    assert!(
        (4_000..=GROUP_EVENT_BYTES_MAX / 60_000).contains(&(kept as u64)),
        "{kept}"
    );
}

#[test]
fn pending_events_share_their_bytes_through_a_checkpoint() {
    let mut group = Group::new();
    let other = group.open(Overflow::LoseOldest);
    group.call(&Do::Say(None, 2, 10_000));
    assert!(group.checkpoint().len() < 21_000);
    group.restart();
    let [one, two] = [ONE, other].map(|it| group.host.events_after(it, 1).next().unwrap().1);
    assert!(std::ptr::eq(one.bytes, two.bytes));
    let awaited = group.host.awaited(ONE, SequenceNumber::new(1)).unwrap();
    assert_eq!(*awaited.receivers, [(ONE, 2), (other, 2)]);
}

#[test]
fn timers_fire_when_due_and_before_the_command_of_their_entry() {
    let mut group = Group::new();
    group.call(&Do::Set((TELLS, 3), 100, None));
    group.call(&Do::Set((TELLS, 1), 600_000, None));
    assert_eq!(group.call(&Do::Cancel((TELLS, 2))), "true");
    assert!(group.tick_at(99).is_empty());
    group.now_ms = 100;
    group.call(&Do::Say(None, 1, 1));
    assert_eq!(group.said(), ["3x1", "e"]);
    assert_eq!(group.answers.iter().next().unwrap().event_counter, 1);
    assert_eq!(
        group.host.tick_due(),
        Some(LogTime::new(60_100 * MS)),
        "time is written down each minute"
    );
}

#[test]
fn a_repeating_timer_keeps_its_phase_and_counts_missed_periods() {
    let mut group = Group::new();
    group.call(&Do::Set((TELLS, 1), 100, Some(100)));
    assert_eq!(group.tick_at(130), ["1x1"]);
    group.restart();
    assert!(group.tick_at(150).is_empty());
    assert_eq!(group.tick_at(200), ["1x1"]);
    assert_eq!(group.tick_at(550), ["1x3"]);
    assert_eq!(group.host.tick_due(), Some(LogTime::new(600 * MS)));
}

#[test]
fn a_backlog_of_timers_keeps_its_order_through_a_checkpoint() {
    let mut group = Group::new();
    group.call(&Do::Set((TELLS, 50), 100, None));
    let mut fired = group.tick_at(100);
    assert_eq!(fired.len(), TIMERS_PER_ENTRY_MAX);
    group.restart();
    fired.extend(group.tick_at(100));
    assert!(
        fired
            .into_iter()
            .eq((1..=50).rev().map(|it| format!("{it}x1")))
    );
    assert_eq!(group.host.tick_due(), None);
}

#[test]
fn a_timer_that_sets_itself_waits_ten_milliseconds() {
    let mut group = Group::new();
    group.call(&Do::Set((SETS_ITSELF, 1), 0, None));
    assert_eq!([0, 9, 10].map(|ms| group.tick_at(ms).len()), [1, 0, 1]);
}

#[test]
fn a_timer_a_thousand_years_ahead_is_an_error() {
    let (mut group, far) = (Group::new(), 10 * (TIMER_NS_MAX / MS));
    assert_eq!(group.call(&Do::Set((TELLS, 1), far, None)), "Err(TooFar)");
    assert_eq!(
        group.call(&Do::Set((TELLS, 1), 1, Some(far))),
        "Err(TooFar)"
    );
    assert_eq!(group.host.tick_due(), None);
}

#[test]
fn a_million_timers_are_too_many() {
    let mut group = Group::new();
    assert_eq!(
        group.call(&Do::Set((TELLS, 1_000_000), 100, None)),
        "Err(TooMany)"
    );
    assert_eq!(
        group.call(&Do::Cancel((TELLS, 1_000_001 - TIMERS_MAX as u64))),
        "true"
    );
    assert_eq!(group.call(&Do::Set((TELLS, 1), 100, None)), "Ok(())");
    assert_eq!(
        group.call(&Do::Set((TELLS, 1), 200, None)),
        "Ok(())",
        "it replaces one"
    );
}

#[test]
fn random_numbers_differ_from_each_other_and_not_between_replicas() {
    let [mut one, mut other] = [(); 2].map(|()| Group::new());
    other.restart();
    let [drawn, same] =
        [&mut one, &mut other].map(|it| it.call(&Do::Draw) + " " + &it.call(&Do::Draw));
    assert_eq!(drawn, same);
    assert_eq!(
        drawn
            .split(' ')
            .collect::<std::collections::BTreeSet<_>>()
            .len(),
        4
    );
}

#[test]
fn a_skipped_callback_leaves_no_trace_and_the_rest_of_its_entry_counts() {
    let mut group = Group::new();
    group.call(&Do::Set((TELLS, 1), 0, None));
    group.skipping(|group| group.try_call(&Do::SayAndPanic));
    assert_eq!(group.said(), ["1x1"]);
    assert_eq!(group.answers.iter().next().unwrap().code, Code::Skipped);

    group.call(&Do::Set((PANICS, 1), 0, Some(100)));
    let (_, message) = group.skipping(|group| group.try_call(&Do::Say(None, 1, 1)));
    assert!(message.contains("on_timer: (2, 1)"), "{message}");
    assert_eq!(
        (group.said(), group.host.tick_due()),
        (vec!["e".to_owned()], None)
    );

    group.call(&Do::PanicAtEnds);
    let (skipped, _) = group.skipping(|group| group.apply(Input::Close(ONE)));
    assert_eq!(group.host.session_count(), 0);
    for _ in 0..2 {
        group.restart();
        group.apply(Input::SkipCallback(skipped)).unwrap();
    }
}

#[test]
fn a_host_that_has_carried_out_a_skipped_callback_stops() {
    let mut group = Group::new();
    group.call(&Do::Nothing);
    let late = group.apply(Input::SkipCallback(Callback::new(Index::new(2), 1)));
    assert_eq!(late.unwrap_err().reason, StopReason::SkipCameLate);
}

#[test]
fn a_broken_rule_of_events_or_timers_turns_its_schedule_red() {
    use margay_types::mutant::{self, Guard, Mutant};
    let guards = [
        (
            Mutant::TermsExtendForEver,
            "speaking::new_terms_extend_a_session_by_one_timeout_in_all",
        ),
        (
            Mutant::EventsNotRestored,
            "speaking::pending_events_share_their_bytes_through_a_checkpoint",
        ),
        (
            Mutant::SkippedPublishes,
            "speaking::a_skipped_callback_leaves_no_trace_and_the_rest_of_its_entry_counts",
        ),
        (
            Mutant::TimerFiresEarly,
            "speaking::timers_fire_when_due_and_before_the_command_of_their_entry",
        ),
        (
            Mutant::RepeatDrifts,
            "speaking::a_repeating_timer_keeps_its_phase_and_counts_missed_periods",
        ),
        (
            Mutant::TimerTwiceAfterRestart,
            "speaking::a_repeating_timer_keeps_its_phase_and_counts_missed_periods",
        ),
        (
            Mutant::TimersNotRestored,
            "speaking::a_backlog_of_timers_keeps_its_order_through_a_checkpoint",
        ),
    ];
    mutant::demand_noticed(guards.map(|(mutant, test)| Guard::of(mutant, test)));
}
