//! The arguments that a state machine receives: a `Commit` with each command, a `Context` with `apply`, `on_session`
//! and `on_timer`, and a `View` with each query.
//!
//! All times here are *log time*, the replicated clock of a Raft group. The leader stores it in each entry, so all
//! replicas see the same value.

use crate::interface::callback_scope::{CallbackScope, TimerError};
use crate::interface::timers::TimerKey;
use core::marker::PhantomData;
use core::time::Duration;
use margay_types::Rules;
use margay_types::{Index, LogTime, SessionId};

/// The origin of a command: its position in the log, its time and its session. This is a `Commit` without the command.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    /// The index of the command's entry.
    pub index: Index,
    /// The log time (the group's replicated clock) of the command's entry.
    pub time: LogTime,
    /// The session that sent the command, if any.
    pub session: Option<SessionId>,
}

/// A committed command, with its position in the log and its session.
#[derive(Clone, Copy, Debug)]
pub struct Commit<C> {
    /// The index of the command's entry.
    pub index: Index,
    /// The log time (the group's replicated clock) of the command's entry. A state machine must use no other clock.
    pub time: LogTime,
    /// The session that sent the command. `None` if the command was sent without a session.
    pub session: Option<SessionId>,
    /// The command.
    pub command: C,
}

/// The start or the end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// The session has been opened. `Context::sessions` already lists it.
    Opened,
    /// The client has closed the session. `Context::sessions` no longer lists it.
    Closed,
    /// The session has ended without being closed. For example, its client was silent for too long, or replaced it with
    /// a new session. `Context::sessions` no longer lists it.
    Expired,
}

/// Gives the state machine `M` access to time, sessions, events, timers and random numbers in `apply`, `on_session` and
/// `on_timer`. Queries get no context, so they can neither publish events nor set timers.
///
/// # Examples
///
/// This machine sets a timer for a command, and publishes an event to the command's session when the timer fires:
///
/// ```
/// # use margay_machine::{Apply, Commit, Context, Machine, SessionId, TimerKey, operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # use std::time::Duration;
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Remind { seconds: u64 }
/// # #[derive(Debug, PartialEq, Serialize, Deserialize)]
/// # pub struct Due;
/// # pub struct Reminders;
/// # operations! { Reminders { command 1 Remind; stateless } }
/// impl Apply<Remind> for Reminders {
///     type Output = bool; // whether the timer is set
///     fn apply(&mut self, commit: Commit<Remind>, context: &mut Context<Self>) -> bool {
///         let Some(session) = commit.session else { return false };
///         let after = Duration::from_secs(commit.command.seconds);
///         context.schedule((0, session.number()), after, None).is_ok()
///     }
/// }
/// impl Machine for Reminders {
///     type Event = Due;
/// #     type Options = ();
/// #     fn new(_: ()) -> Self { Self }
///     fn on_timer(&mut self, (_, session): TimerKey, context: &mut Context<Self>) {
///         let _ = context.publish(SessionId::new(session), &Due); // fails if the session has ended
///     }
///     // ...
/// }
///
/// let mut host = testing::Host::<Reminders>::new();
/// let session = host.open();
/// assert!(host.call(session, &Remind { seconds: 2 }));
/// host.pass(Duration::from_secs(2));
/// assert_eq!(host.events(session), [Due]);
/// ```
pub struct Context<'a, M> {
    pub(crate) scope: CallbackScope<'a>,
    machine: PhantomData<fn(&M)>,
}

impl<'a, M> Context<'a, M> {
    pub(crate) fn new(scope: CallbackScope<'a>) -> Self {
        Self {
            scope,
            machine: PhantomData,
        }
    }

    /// Returns the index of the entry that is being applied.
    #[must_use]
    pub fn index(&self) -> Index {
        self.scope.index
    }

    /// Returns a serial number for the entry that is being applied. Use it for versions and fencing tokens that clients
    /// store and compare.
    ///
    /// The serial number is the entry's index plus a base, which is normally 0 at first. Indexes can repeat after a
    /// forced recovery, after a restore from a backup, or when a keyspace is deleted and created again. In these cases
    /// the base rises to a higher multiple of 10^13, so that serial numbers keep growing.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.scope.serial_base + self.scope.index.number()
    }

    /// Returns the cluster version that the group uses. Margay calls a cluster version *rules*. It is separate from the
    /// version of the state machine.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.scope.rules
    }

    /// Returns the log time (the group's replicated clock) of the entry that is being applied. Use it to decide what
    /// has expired. The time that a query sees is not suitable for that: see [`View::time`].
    #[must_use]
    pub fn time(&self) -> LogTime {
        self.scope.time
    }

    /// Returns the version of the state machine that the group uses, which can be older than the binary's newest
    /// version. The machine must apply this entry exactly as the returned version does.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.scope.version
    }

    /// Returns the open sessions, in the order in which they were opened.
    pub fn sessions(&self) -> impl Iterator<Item = SessionId> + use<'a, M> {
        self.scope.sessions.ids()
    }

    /// Returns whether `session` is open.
    #[must_use]
    pub fn is_open(&self, session: SessionId) -> bool {
        self.scope.sessions.find(session).is_some()
    }

    /// Returns whether the group supports both events and timers. If the cluster was upgraded from a release that lacks
    /// these features, this is false until `margay upgrade finalize`.
    #[must_use]
    pub fn has_events(&self) -> bool {
        self.scope.rules >= Rules::EVENTS
    }

    /// Sets a timer, replacing any timer with the same key. `on_timer` is called with `key` when `after` has passed in
    /// log time. If `repeat` is given, the timer then fires again with that period.
    ///
    /// The minimum period is 10 ms, and a shorter one is raised to that. The same minimum applies to `after` if the
    /// timer is set from `on_timer`.
    ///
    /// # Errors
    /// See [`TimerError`].
    pub fn schedule(
        &mut self,
        key: TimerKey,
        after: Duration,
        repeat: Option<Duration>,
    ) -> Result<(), TimerError> {
        self.scope.set_timer(key, after, repeat)
    }

    /// Cancels a timer. Returns whether it was set.
    pub fn cancel(&mut self, key: TimerKey) -> bool {
        self.scope.cancel_timer(key)
    }

    /// In `on_timer`, returns how many of the timer's deadlines have passed since it was set or last fired. The number
    /// is 1, unless a repeating timer has missed periods. Returns 0 in other callbacks.
    #[must_use]
    pub fn periods(&self) -> u64 {
        self.scope.elapsed_periods
    }

    /// Asks to split a long callback into steps, so that heartbeats and other groups are not held up. If this returns
    /// true, save your progress in the machine and return at once, with any output. Margay then repeats the callback
    /// with the same command or timer, for the same entry.
    ///
    /// Until a step returns without pausing, the group applies no other entry, answers no query and takes no
    /// checkpoint. The saved progress therefore need not go into checkpoints. All steps see the same log time and draw
    /// the same random numbers.
    ///
    /// `on_session` cannot pause, and neither can a machine that has an `ApplyKept` command. In these cases the method
    /// returns false, and the callback must continue its work.
    #[must_use]
    pub fn pause(&mut self) -> bool {
        self.scope.effects.is_paused = self.scope.may_pause;
        self.scope.may_pause
    }

    /// Returns a random number that is the same on every replica. It is derived from the log, so it is not a secret.
    pub fn random(&mut self) -> u64 {
        self.scope.next_random()
    }
}

/// The context of a query: the log position of the state that it reads, and its session.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// The index of the last entry that was applied.
    pub index: Index,
    /// The log time (the group's replicated clock) of the last entry that was applied. **This is not the current
    /// time.** It does not advance while no entries are written, so it can be arbitrarily old, even in a linearizable
    /// query. For example, a lease of one second can still appear to be held after thirty seconds. So decide in
    /// commands what has expired, and do not let the answer to a query depend on the current time.
    pub time: LogTime,
    /// The session of the query, if it has one.
    pub session: Option<SessionId>,
}
