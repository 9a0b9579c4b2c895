//! What a machine is told with a call: the commit, and what surrounds it.

use crate::interface::callback_scope::{CallbackScope, TimerError};
use crate::interface::timers::TimerKey;
use core::marker::PhantomData;
use core::time::Duration;
use margay_types::Rules;
use margay_types::{Index, LogTime, SessionId};

/// The place of a command in the log, without the command itself.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    /// Index of the entry.
    pub index: Index,
    /// Log time of the entry.
    pub time: LogTime,
    /// The session of the command.
    pub session: Option<SessionId>,
}

/// A committed command with its place in the log.
#[derive(Clone, Copy, Debug)]
pub struct Commit<C> {
    /// Index of its entry.
    pub index: Index,
    /// Log time of its entry; the only clock there is.
    pub time: LogTime,
    /// The session of the command. Commands of level `None` have none.
    pub session: Option<SessionId>,
    /// The command.
    pub command: C,
}

/// The start or the end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// It has begun and is listed already.
    Opened,
    /// Its client ended it; it is listed no more.
    Closed,
    /// Its client was not heard from, or opened another one; it is listed no more.
    Expired,
}

/// What the machine `M` can use in `apply`, `on_session` and `on_timer`. Queries have no context, so they can neither
/// publish nor schedule.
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

    /// Index of the entry that is applied.
    #[must_use]
    pub fn index(&self) -> Index {
        self.scope.index
    }

    /// A number for the entry that is applied, to be used for versions and fences. It is the index, until the group is
    /// recovered or restored, or its keyspace is deleted and created again. Indexes then repeat, and this number does
    /// not: it goes on above all earlier ones, from a multiple of 10^13.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.scope.serial_base + self.scope.index.number()
    }

    /// The rules in force in the group.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.scope.rules
    }

    /// Log time of the entry that is being applied. Commands use it to decide what has expired. Queries cannot: see
    /// [`View::time`].
    #[must_use]
    pub fn time(&self) -> LogTime {
        self.scope.time
    }

    /// The version of the machine that is in force: what this entry comes to is what that version made of it.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.scope.version
    }

    /// The sessions that are open, in the order in which they were opened.
    pub fn sessions(&self) -> impl Iterator<Item = SessionId> + use<'a, M> {
        self.scope.sessions.ids()
    }

    /// Is this session open?
    #[must_use]
    pub fn is_open(&self, session: SessionId) -> bool {
        self.scope.sessions.find(session).is_some()
    }

    /// Whether the group has events and timers. A cluster that was upgraded has them after `margay upgrade finalize`.
    #[must_use]
    pub fn has_events(&self) -> bool {
        self.scope.rules >= Rules::EVENTS
    }

    /// Sets a timer: `on_timer` is called with `key` when `after` has passed in log time, and then every `repeat`. It
    /// replaces a timer with the same key. Periods, and delays that `on_timer` asks for, are at least 10 ms.
    ///
    /// # Errors
    /// See [`TimerError`].
    pub fn schedule(
        &mut self,
        key: TimerKey,
        after: Duration,
        repeat: Option<Duration>,
    ) -> Result<(), TimerError> {
        self.scope.schedule(key, after, repeat)
    }

    /// Cancels a timer. Returns whether it was set.
    pub fn cancel(&mut self, key: TimerKey) -> bool {
        self.scope.cancel(key)
    }

    /// In `on_timer`, the number of deadlines that this call stands for. It is above 1 if a repeating timer has missed
    /// periods. In other callbacks it is 0.
    #[must_use]
    pub fn periods(&self) -> u64 {
        self.scope.periods
    }

    /// Splits long work, so that heartbeats and other groups go on. If this returns true, remember how far you are and
    /// return at once, with any output. The same command or timer is then called again, at the same entry.
    ///
    /// Until a call returns without a pause, the group applies and answers nothing else, takes no checkpoint, and its
    /// log time stands still. So what you remember need not be in the residual. Each call draws the same random
    /// numbers. `on_session` and machines with kept commands cannot pause: they get false, and must go on.
    #[must_use]
    pub fn pause(&mut self) -> bool {
        self.scope.effects.is_paused = self.scope.may_pause;
        self.scope.may_pause
    }

    /// Draws a random number, the same on every replica. It follows from the log, so it is not a secret.
    pub fn random(&mut self) -> u64 {
        self.scope.next_random()
    }
}

/// The facts that come with a query.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// Index of the last entry that was applied.
    pub index: Index,
    /// Log time of that entry. **This is not the current time.** It stands still while nobody writes, so it can be
    /// arbitrarily old, even in a linearizable query: a lease of one second can still look held after thirty. So decide
    /// in commands what has expired, and do not let the answer of a query depend on the current time.
    pub time: LogTime,
    /// The session of the query, if it has one.
    pub session: Option<SessionId>,
}
