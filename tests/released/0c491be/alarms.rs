//! A machine with events and timers: sessions set alarms, and tell each other things.

use margay_machine::shared::Map;
use margay_machine::{
    Answer, Apply, Commit, Context, Machine, Residual, SessionChange, SessionId, TimerError,
    TimerKey, View, operations,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Sets an alarm of this session. Returns whether it is set.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Set {
    /// Its number within the session.
    pub alarm: u64,
    /// When it rings first.
    pub after: Duration,
    /// How often it rings from then on.
    pub every: Option<Duration>,
}

/// Cancels an alarm. Returns whether it was set.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Cancel(pub u64);

/// Tells all sessions something. Returns how many they are.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Tell<'a>(pub &'a str);

/// Asks how often an alarm of a session has rung.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Rounds(pub SessionId, pub u64);

/// What a session hears.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum News {
    /// Somebody told this.
    Told(String),
    /// One of its alarms rang.
    Rang {
        /// Which one.
        alarm: u64,
        /// For which time, from 1.
        round: u64,
    },
    /// A session has ended that had alarms.
    Left(SessionId),
}

/// The machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Alarms {
    /// How often each alarm has rung, by session and number.
    rounds: Map<TimerKey, u64>,
}

operations! { Alarms {
    command 1 Set;
    command 2 Cancel;
    command 3 Tell<'_>;
    query 1 Rounds;
    residual
} }

impl Machine for Alarms {
    type Options = ();
    type Event = News;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_session(&mut self, id: SessionId, change: SessionChange, context: &mut Context<Self>) {
        if change == SessionChange::Opened {
            return;
        }
        let own = self
            .rounds
            .range((id.number(), 0)..=(id.number(), u64::MAX));
        let keys: Vec<TimerKey> = own.map(|(key, _)| *key).collect();
        for key in &keys {
            context.cancel(*key);
            self.rounds.remove(key);
        }
        if !keys.is_empty() {
            let others: Vec<SessionId> = context.sessions().collect();
            let _ = context.publish_to(others, &News::Left(id));
        }
    }

    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        let (session, alarm) = (SessionId::new(key.0), key.1);
        if context.periods() == 0 || !context.is_open(session) {
            return;
        }
        let round = self.rounds.get(&key).map_or(1, |round| round + 1);
        self.rounds.insert(key, round);
        let _ = context.publish(session, &News::Rang { alarm, round });
    }
}

impl Apply<Set> for Alarms {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Set>, context: &mut Context<Self>) -> bool {
        let Some(session) = commit.session.filter(|_| context.has_events()) else {
            return false;
        };
        let key = (session.number(), commit.command.alarm);
        let set: Result<(), TimerError> =
            context.schedule(key, commit.command.after, commit.command.every);
        if set.is_ok() {
            self.rounds.insert(key, 0);
        }
        set.is_ok()
    }
}

impl Apply<Cancel> for Alarms {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Cancel>, context: &mut Context<Self>) -> bool {
        let alarm = commit.command.0;
        commit
            .session
            .is_some_and(|session| context.cancel((session.number(), alarm)))
    }
}

impl Apply<Tell<'_>> for Alarms {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Tell<'_>>, context: &mut Context<Self>) -> u64 {
        match context.publish_all(&News::Told(commit.command.0.to_owned())) {
            Ok(()) => context.sessions().count() as u64,
            Err(_) => 0,
        }
    }
}

impl Answer<Rounds> for Alarms {
    type Output<'a> = Option<u64>;

    fn answer(&self, Rounds(session, alarm): Rounds, _: &View) -> Option<u64> {
        self.rounds.get(&(session.number(), alarm)).copied()
    }
}

impl Residual for Alarms {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore((): (), frozen: Self) -> Self {
        frozen
    }
}
