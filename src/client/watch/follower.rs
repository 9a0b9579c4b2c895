//! Defines `GroupWatchTask`, the background task that follows the changes to the watched keys of a `map` in one group.
//! In the blocking client, the task is a thread.
//!
//! The map reports changes as events, but events can be lost and sessions can expire. So the task takes these steps,
//! and returns to the first whenever it has to abandon its session:
//!
//! * Open a session, and register the watch.
//! * Fetch the missed changes with queries.
//! * Forward the events.
//!
//! Each change has a *version*, which is derived from its log index. The task sends changes to the program in the order
//! of their versions, so it can resume from the last version that it sent. The queries may also find changes that were
//! made after the registration. The task skips those, because events will deliver them.
//!
//! If the task cannot determine what has changed, it *resets* the watch. That starts a new *round*, in which the tasks
//! of all groups send the current values of all watched keys.

use super::group_access::{GroupAccess, History};
use super::missed_changes::MissedChanges;
use super::options::{Start, WatchOptions};
use super::position::Mark;
use super::update::{Interruption, ResetReason, Update, WatchError};
use super::update_channel::{Item, RoundEnd, UpdateReceiver, UpdateSender};
use crate::calls::mailbox::EventReader;
use crate::error::{ClientError, EventError, SubmitError};
use core::convert::Infallible;
use core::task::{Context, Poll};
use core::time::Duration;
use margay_machine::serial_at;
use margay_resources::map::{Change, Get, List, NotWatched};
use margay_wire::Refusal;
use std::collections::BTreeMap;

/// How long a task waits for an event before it asks the group for its current version. Without that query, an idle
/// watch would keep an old version. It might then be unable to resume, because the map forgets old deletions.
pub(crate) const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The delay before a task opens a new session after an interruption.
pub(crate) const REOPEN_DELAY: Duration = Duration::from_millis(100);

/// Large values that were fetched before their events arrived. Maps each key to the version and the value.
type PrefetchedValues = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

/// The reason why a task abandons its current session.
enum StopReason {
    RoundOver,
    Interrupted(Interruption),
    Failed(WatchError),
}

impl From<RoundEnd> for StopReason {
    fn from(_: RoundEnd) -> Self {
        Self::RoundOver
    }
}

impl From<ClientError> for StopReason {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

/// Fetches the changes of one group for a watch.
pub(crate) struct GroupWatchTask<A> {
    access: A,
    options: WatchOptions,
    sender: UpdateSender,
    /// The version from which the task resumes. The program needs no further changes up to this version. For a watch
    /// that starts at the current version, this is `None` until the watch is registered.
    resume_version: Option<u64>,
    /// The history of the version `resume_version`, if the task has learned it. A `History` identifies a group and its
    /// last *forced recovery*, in which an operator may have discarded committed entries. Versions can be compared only
    /// within one history.
    history: Option<History>,
    /// Whether the watch has been registered in this group at least once.
    has_begun: bool,
}

impl<A: GroupAccess> GroupWatchTask<A> {
    pub(crate) fn new(access: A, options: &WatchOptions, updates: &UpdateReceiver) -> Self {
        let group = access.group();
        let (resume_version, history) = match &options.start {
            Start::Now => (None, None),
            Start::AfterVersion(version) => (Some(*version), None),
            Start::After(position) => {
                let history = position.marks.get(&group).map(|mark| mark.history);
                (Some(position.version(group)), history)
            }
        };
        Self {
            access,
            options: options.without_position(),
            sender: updates.sender(group),
            resume_version,
            history,
            has_begun: false,
        }
    }

    /// Follows the group until the watch ends. Whenever `follow` abandons its session, this starts over with a new one.
    ///
    /// An error ends the task if a retry cannot fix it, if the client is closed, or if the watch has never been
    /// registered.
    pub(crate) async fn run(mut self) {
        loop {
            let Err(stop) = self.follow().await;
            let why = match stop {
                StopReason::RoundOver => None,
                StopReason::Interrupted(why) => Some(why),
                StopReason::Failed(error) => {
                    match classify_error(error, self.has_begun && !self.access.is_closed()) {
                        Ok(why) => Some(why),
                        Err(error) => return self.sender.fail(error),
                    }
                }
            };
            if let Some(why) = why
                && self.send(Item::Interrupted(why)).await.is_ok()
            {
                A::wait(REOPEN_DELAY, |context| self.sender.poll_round_end(context)).await;
            }
            match self.sender.join_round() {
                Some(true) => self.resume_version = Some(0),
                Some(false) => {}
                None => return,
            }
        }
    }

    /// Opens a session, registers the watch, catches up, and then forwards events. Returns only when the session has to
    /// be abandoned.
    async fn follow(&mut self) -> Result<Infallible, StopReason> {
        let (session, events) = self.access.open().await?;
        self.sender.on_opened(events.status.clone());
        let registered = A::register_watch(&session, self.options.keys()).await?;
        let current = registered.map_err(|why| StopReason::Failed(why.into()))?;
        let history = self.access.history(&session).await?;
        let resume_version = *self.resume_version.get_or_insert(current);
        if !core::mem::replace(&mut self.has_begun, true) {
            let is_position_set = self.history.is_some() || resume_version == 0;
            self.sender
                .on_registered(history, (!is_position_set).then_some(resume_version));
        }
        let old_history = self.history.replace(history);
        if let Some(why) = self.reason_to_reset(
            old_history.unwrap_or(history),
            history,
            resume_version,
            current,
        ) {
            return Err(self.reset(why));
        }
        let mut reached = current;
        if resume_version < current {
            let missed = MissedChanges::fetch::<A>(&session, &self.options, resume_version).await?;
            let missed = missed.ok_or_else(|| {
                self.reset(ResetReason::Forgotten {
                    version: resume_version,
                })
            })?;
            reached = serial_at(current, missed.read_index()).max(current);
            for (version, update) in missed.before(current) {
                self.deliver(update, Mark { history, version }).await?;
            }
        }
        self.resume_version = Some(current);
        self.forward_events(&session, events, history, reached)
            .await
    }

    /// Returns why the watch cannot resume from `version`, or `None` if it can.
    ///
    /// * `old_history` is the history to which `version` belongs.
    /// * `history` and `newest` are the group's current history and version.
    fn reason_to_reset(
        &self,
        old_history: History,
        history: History,
        version: u64,
        newest: u64,
    ) -> Option<ResetReason> {
        let group = self.access.group();
        if version == 0 {
            None
        } else if !old_history.is_same_group(history) {
            Some(ResetReason::OtherPosition)
        } else if old_history.recovery != history.recovery {
            Some(ResetReason::Recovered { group })
        } else if version > newest {
            Some(ResetReason::Ahead { version, newest })
        } else {
            // If the program supplied a bare version, its history is unknown, and the checks above prove nothing. So
            // compare the *eras*, which are the high parts of the versions. A version from an earlier era predates a
            // recovery, or a deletion of the keyspace. `serial_at(newest, 0)` is the start of the current era.
            (version < serial_at(newest, 0)).then_some(ResetReason::OtherPosition)
        }
    }

    /// Resets the watch, which ends the round.
    fn reset(&self, why: ResetReason) -> StopReason {
        // Sending fails if the round is already over, because another task has reset the watch or the watch has
        // ended. No further reset is needed then.
        let _ = self.sender.send(Item::Reset(why));
        StopReason::RoundOver
    }

    /// Forwards the session's events to the program, and reports `Reached` whenever the task has caught up.
    ///
    /// `reached` is the version to report next. It comes from an answer of the group, and the client delivers an answer
    /// only after the events that precede it. So the task has caught up once `events` is empty, or yields a later
    /// version.
    async fn forward_events(
        &mut self,
        session: &A::Session,
        mut events: EventReader,
        history: History,
        reached: u64,
    ) -> Result<Infallible, StopReason> {
        let (mut prefetched, mut reached, mut is_suspended) =
            (PrefetchedValues::new(), Some(reached), false);
        loop {
            let timeout = reached.map_or(IDLE_PROBE_INTERVAL, |_| Duration::ZERO);
            let next = A::wait(timeout, |context| self.poll_event(&mut events, context)).await;
            let next = next.unwrap_or(Ok(Err(EventError::TimedOut)))?;
            let has_passed = |version: &mut u64| match &next {
                Ok(change) => change.version() > *version,
                Err(error) => *error == EventError::TimedOut,
            };
            if let Some(version) = reached.take_if(has_passed) {
                let version = self
                    .resume_version
                    .map_or(version, |resume_version| resume_version.max(version));
                self.send(Item::Reached(Mark { history, version })).await?;
                self.resume_version = Some(version);
                if next.is_err() {
                    continue;
                }
            }
            match next {
                Ok(change) => {
                    let version = change.version();
                    let update = self
                        .resolve_change(session, change, &mut prefetched)
                        .await?;
                    self.deliver(update, Mark { history, version }).await?;
                }
                Err(EventError::TimedOut) if is_suspended => {}
                Err(EventError::TimedOut | EventError::Resumed) => {
                    is_suspended = false;
                    reached = Some(self.query_version(session).await?);
                }
                Err(EventError::Suspended) => {
                    (is_suspended, reached) = (true, None);
                    self.send(Item::Interrupted(Interruption::Suspended))
                        .await?;
                }
                Err(EventError::Lost(_) | EventError::Undecodable(_)) => {
                    return Err(StopReason::Interrupted(Interruption::EventsLost));
                }
                Err(EventError::SessionEnded(Refusal::NotFound)) => {
                    return Err(StopReason::Failed(WatchError::KeyspaceDeleted));
                }
                Err(EventError::SessionEnded(why)) => {
                    return Err(StopReason::Interrupted(Interruption::SessionEnded(why)));
                }
                Err(EventError::Call(error)) => return Err(error.into()),
            }
        }
    }

    /// Polls for the next event. The outer `Result` is an error if the round ends while no event is ready.
    fn poll_event(
        &self,
        events: &mut EventReader,
        context: &Context<'_>,
    ) -> Poll<Result<Result<Change, EventError>, RoundEnd>> {
        let ended = Err(EventError::SessionEnded(Refusal::SessionClosed));
        match events.poll_next(context) {
            Poll::Ready(next) => Poll::Ready(Ok(next.unwrap_or(ended))),
            Poll::Pending => self.sender.poll_round_end(context).map(Err),
        }
    }

    /// Returns the version that the group has reached. It is computed from the log index of the answer to a minimal
    /// query. A query needs no log entry, so this also works when the disk is full.
    async fn query_version(&self, session: &A::Session) -> Result<u64, ClientError> {
        let probe = List {
            prefix: self.options.keys().key,
            after: None,
            keys_max: 1,
            value_bytes_max: 0,
        };
        let answer = A::ask(&A::until_suspended(session), &probe, self.options.level).await?;
        Ok(serial_at(
            self.resume_version.unwrap_or(0),
            answer.index().number(),
        ))
    }

    /// Converts an event into an update. Fetches the value if it was too large for the event.
    ///
    /// If that fetch finds that the key has changed again, returns `Superseded`. The newer value, if there is one, is
    /// then kept in `prefetched` until the event of that newer change arrives. Otherwise a key that changes constantly
    /// might never have a value delivered.
    async fn resolve_change(
        &self,
        session: &A::Session,
        change: Change,
        prefetched: &mut PrefetchedValues,
    ) -> Result<Update, StopReason> {
        let (key, version, value) = match change {
            Change::Put {
                key,
                version,
                value,
            } => (key, version, value),
            Change::Deleted { key, version } => return Ok(Update::Deleted { key, version }),
            Change::Untold { .. } => return Err(StopReason::Interrupted(Interruption::LongKey)),
        };
        let mut fetched = prefetched.remove(&key);
        if value.is_none() && fetched.is_none() {
            let get = Get { key: &key };
            let answer = A::ask(&A::until_suspended(session), &get, self.options.level).await?;
            fetched = answer
                .value()?
                .map(|found| (found.version, found.value.to_vec()));
        }
        let matching = fetched.take_if(|(its_version, _)| *its_version == version);
        prefetched.extend(fetched.map(|later| (key.clone(), later)));
        Ok(match value.or(matching.map(|(_, value)| value)) {
            Some(value) => Update::Put {
                key,
                version,
                value,
            },
            None => Update::Superseded { key, version },
        })
    }

    /// Sends a change to the program, and advances `resume_version` to its version.
    async fn deliver(&mut self, update: Update, mark: Mark) -> Result<(), RoundEnd> {
        self.send(Item::Change(update, mark)).await?;
        self.resume_version = Some(mark.version);
        Ok(())
    }

    /// Waits until the channel to the program has capacity, and sends `item`. The wait has no overall timeout.
    async fn send(&self, item: Item) -> Result<(), RoundEnd> {
        loop {
            if let Some(capacity) = A::wait(IDLE_PROBE_INTERVAL, |context| {
                self.sender.poll_capacity(context)
            })
            .await
            {
                return capacity.and_then(|()| self.sender.send(item));
            }
        }
    }
}

/// Converts an error into an interruption if a retry may fix it. Otherwise returns the error that ends the watch. If
/// `may_retry` is false, for example because the client is closed, every error is final.
pub(crate) fn classify_error(
    error: WatchError,
    may_retry: bool,
) -> Result<Interruption, WatchError> {
    let call = match error {
        WatchError::Call(ClientError::NoGroup(_) | ClientError::Refused(Refusal::NotFound)) => {
            return Err(WatchError::KeyspaceDeleted);
        }
        _ if !may_retry => return Err(error),
        WatchError::Refused(NotWatched::TooMany) => return Ok(Interruption::Crowded),
        WatchError::Call(call) => call,
        WatchError::Refused(_)
        | WatchError::SeveralGroups
        | WatchError::KeyspaceDeleted
        | WatchError::Compacted(_)
        | WatchError::FutureRevision => {
            return Err(error);
        }
    };
    let is_final = match &call {
        ClientError::Refused(why) => {
            let is_temporary = matches!(why, Refusal::TooManySessions | Refusal::StoppedMachine);
            !(is_temporary || why.is_transient() || why.ends_session())
        }
        ClientError::Submit(why) => matches!(why, SubmitError::TooLarge { .. }),
        ClientError::BadAnswer(_)
        | ClientError::NoKeyspace(_)
        | ClientError::OtherMachine { .. }
        | ClientError::Spread(_)
        | ClientError::NoGroup(_) => true,
        ClientError::NotReached { .. }
        | ClientError::NoReplica { .. }
        | ClientError::TimedOut
        | ClientError::NoOutput(_)
        | ClientError::OutcomeUnknown(_) => false,
    };
    match is_final {
        true => Err(call.into()),
        false => Ok(Interruption::Call(call)),
    }
}
