//! A test state machine that exercises events, timers and paused callbacks. A callback *pauses* when it returns before
//! its work is done, and is then called again.
//!
//! The machine counts commands and answers like the machine `bench`. In addition, a command may publish events, or set
//! or cancel a timer. The hash of the command's bytes selects that side effect, so that the checker can predict it.

use margay_machine::{
    Answer, Apply, Commit, Context, Decode, DecodeError, Encode, Machine, Residual, SessionChange,
    SessionId, TimerKey, View, operations, shared,
};
use margay_resources::bench::{self, Append, Appended, GrandTotal, Mine, Tally, Total};
use margay_types::Random;
use std::time::Duration;

/// The name of the `Publisher` machine in the registry.
pub const PUBLISHER: &str = "herald";

/// Returns whether a repeating timer cancels itself when it fires at this log index. Timers must stop so that a run can
/// end. The divisor 101 is a fallback for a timer that fires at regular indexes and never hits a multiple of 3.
pub(crate) fn is_last_repeat(index: u64) -> bool {
    index.is_multiple_of(3) || index.is_multiple_of(101)
}

/// The effect that a command has in addition to being counted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SideEffect {
    /// Publishes this many events to the command's own session.
    PublishToSession(u64),
    /// Publishes one event to all sessions.
    PublishToAll,
    /// Sets a timer. The fields are the timer's number, its delay in milliseconds, and its period in milliseconds if it
    /// repeats.
    SetTimer(u64, u64, Option<u64>),
    CancelTimer(u64),
}

impl SideEffect {
    pub(crate) fn from_payload(payload: &[u8]) -> Self {
        let mut random = Random::new(bench::next_hash(0, payload));
        let (timer, after_ms, period_ms) = (random.below(24), random.below(900), random.below(200));
        match random.below(300) {
            // Two commands with 700 events exceed a session's limit of pending events (`PENDING_EVENTS_MAX`).
            0 | 1 => Self::PublishToSession(700),
            2..150 => Self::PublishToSession(random.below(3)),
            150..240 => Self::PublishToAll,
            240..290 => Self::SetTimer(timer, after_ms, random.chance(1, 2).then_some(period_ms)),
            _ => Self::CancelTimer(timer),
        }
    }
}

/// An event. The letter names its cause, and determines the meaning of the two numbers:
///
/// * `s`: a session has opened or ended. The numbers are the session's id and 0.
/// * `t`: a timer has fired. The numbers are the timer's number and how many of its deadlines have passed since it was
///   set or last fired.
/// * `o`: a command publishes to its own session. The numbers are the event's position among those of the command, and
///   0.
/// * `a`: a command publishes to all sessions. The numbers are the id of the command's session and 0.
pub(crate) type EventPayload = (char, u64, u64);

/// The machine's option that makes some callbacks pause. Any non-empty encoding turns it on. Off is encoded as no
/// bytes, so that the option does not change the log entries of the seeds that tests rely on.
#[derive(Clone, Copy, Debug, Default)]
pub struct PauseOption(bool);

impl Decode<'_> for PauseOption {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(!bytes.is_empty()))
    }
}

impl Encode for PauseOption {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.0.then_some(1));
    }
}

/// Whether the machine pauses at all, and how many times the current callback has paused so far.
#[derive(Debug, Default)]
struct PauseState {
    is_on: bool,
    count: u64,
}

/// A marker bit that is set in the command total while a callback is paused. No query or checkpoint may see the machine
/// during a pause. If one does, the marker makes its total visibly wrong.
const PAUSED_MARKER: u64 = 1 << 40;

/// The test machine with events and timers. Its fields are:
///
/// * the total number of commands,
/// * the count and the hash of each session's commands, by session id,
/// * the state of a paused callback.
#[derive(Debug, Default)]
pub struct Publisher(u64, shared::Map<u64, (u64, u64)>, PauseState);
operations! { Publisher { command 1 Append<'_>; query 1 Mine; query 2 Total; residual } }

/// The `expect` message for publishing and scheduling, which fail if a limit is exceeded.
const WITHIN_LIMITS: &str = "events are small, and timers are few";

impl Publisher {
    /// Decides whether the current callback pauses now. If so, requests the pause and returns `true`.
    ///
    /// With the option on, about one log entry in eight pauses, between 1 and 19 times. The entry's index seeds that
    /// choice.
    fn maybe_pause(&mut self, context: &mut Context<Self>) -> bool {
        let Self(total, _, PauseState { is_on, count }) = self;
        let pauses_wanted = Random::new(context.index().number())
            .below(160)
            .saturating_sub(140);
        let is_paused = *is_on && *count < pauses_wanted && context.pause();
        (*total, *count) = match is_paused {
            true => (*total | PAUSED_MARKER, *count + 1),
            false => (*total & !PAUSED_MARKER, 0),
        };
        is_paused
    }
}

impl Machine for Publisher {
    type Options = PauseOption;
    type Event = EventPayload;
    const EVENT_WAIT_MS_MAX: u32 = 1_500;

    fn new(options: PauseOption) -> Self {
        Self::restore(options, Default::default())
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        self.1.remove(&session.number());
        context
            .publish_all(&('s', session.number(), 0))
            .expect(WITHIN_LIMITS);
    }

    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        if self.maybe_pause(context) {
            return;
        }
        context
            .publish_all(&('t', key.1, context.periods()))
            .expect(WITHIN_LIMITS);
        if is_last_repeat(context.index().number()) {
            context.cancel(key);
        }
        // Timer 0 starts timer 1, which tests a timer that is set by another timer's callback.
        if key.1 == 0 {
            context
                .schedule((0, 1), Duration::ZERO, None)
                .expect(WITHIN_LIMITS);
        }
    }
}

impl Apply<Append<'_>> for Publisher {
    type Output = Appended;
    const OUTPUT_BYTES_MAX: usize = size_of::<Appended>();

    fn apply(&mut self, commit: Commit<Append<'_>>, context: &mut Context<Self>) -> Appended {
        let (session, payload) = (
            commit.session.expect("it takes no others"),
            commit.command.payload,
        );
        if self.maybe_pause(context) {
            return Appended {
                count: 0.into(),
                hash: 0.into(),
                total: 0.into(),
            };
        }
        match SideEffect::from_payload(payload) {
            SideEffect::PublishToSession(count) => (0..count).for_each(|it| {
                context
                    .publish(session, &('o', it, 0))
                    .expect(WITHIN_LIMITS)
            }),
            SideEffect::PublishToAll => context
                .publish_all(&('a', session.number(), 0))
                .expect(WITHIN_LIMITS),
            SideEffect::SetTimer(timer, after_ms, period_ms) => {
                let ms = Duration::from_millis;
                context
                    .schedule((0, timer), ms(after_ms), period_ms.map(ms))
                    .expect(WITHIN_LIMITS);
            }
            SideEffect::CancelTimer(timer) => drop(context.cancel((0, timer))),
        }
        self.0 += 1;
        let tally = self.1.get_or_insert_with(&session.number(), || (0, 0));
        *tally = (tally.0 + 1, bench::next_hash(tally.1, payload));
        Appended {
            count: tally.0.into(),
            hash: tally.1.into(),
            total: self.0.into(),
        }
    }
}

impl Answer<Mine> for Publisher {
    type Output<'a> = Tally;

    fn answer(&self, _: Mine, view: &View) -> Tally {
        let tally = view
            .session
            .and_then(|it| self.1.get(&it.number()).copied());
        let (count, hash) = tally.unwrap_or_default();
        Tally {
            count: count.into(),
            hash: hash.into(),
        }
    }
}

impl Answer<Total> for Publisher {
    type Output<'a> = GrandTotal;

    fn answer(&self, _: Total, _: &View) -> GrandTotal {
        GrandTotal {
            total: self.0.into(),
        }
    }
}

impl Residual for Publisher {
    type Frozen = (u64, shared::Map<u64, (u64, u64)>);

    fn freeze(&self) -> Self::Frozen {
        (self.0, self.1.clone())
    }

    fn restore(PauseOption(is_on): PauseOption, (total, sessions): Self::Frozen) -> Self {
        Self(total, sessions, PauseState { is_on, count: 0 })
    }
}
