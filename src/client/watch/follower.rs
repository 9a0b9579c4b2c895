//! Follows the changes of some keys in one group.
//!
//! ```text
//!   open a session ──> set the watch ──> fetch what was missed ──> pass events on ── interrupted, or reset ──┐
//!         ^──────────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Changes are sent in the order of their versions. So the version of the last one is safe to go on from: each key that
//! was not sent yet has a later one. A version that a query finds beyond the start of the events is left to its event.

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

/// After this time without a change, a follower asks how far the group has come. The map forgets old deletions, so the
/// watch could not go on from a version of long ago.
pub(crate) const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The pause before the next session.
pub(crate) const REOPEN_DELAY: Duration = Duration::from_millis(100);

/// Large values that were fetched before their events came, with their versions, by key.
type PrefetchedValues = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

/// Why a follower gives up its session.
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

/// The watch of one group.
pub(crate) struct Follower<L> {
    access: L,
    options: WatchOptions,
    sender: UpdateSender,
    /// The changes up to this version are sent, or not wanted. `None` stands for now.
    known: Option<u64>,
    /// The history to which `known` belongs, if that is known.
    history: Option<History>,
    has_begun: bool,
}

impl<L: GroupAccess> Follower<L> {
    pub(crate) fn new(access: L, options: &WatchOptions, updates: &UpdateReceiver) -> Self {
        let group = access.group();
        let (known, history) = match &options.start {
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
            known,
            history,
            has_begun: false,
        }
    }

    /// Runs until the watch is dropped, or something fails that waiting does not mend.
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
                L::wait(REOPEN_DELAY, |context| self.sender.poll_over(context)).await;
            }
            match self.sender.join() {
                Some(true) => self.known = Some(0),
                Some(false) => {}
                None => return,
            }
        }
    }

    /// Follows in one session, until that cannot go on.
    async fn follow(&mut self) -> Result<Infallible, StopReason> {
        let (session, events) = self.access.open().await?;
        self.sender.on_opened(events.status.clone());
        let set = L::set(&session, self.options.keys()).await?;
        let now = set.map_err(|why| StopReason::Failed(why.into()))?;
        let history = self.access.history(&session).await?;
        let known = *self.known.get_or_insert(now);
        if !core::mem::replace(&mut self.has_begun, true) {
            let is_given = self.history.is_some() || known == 0;
            self.sender.begin(history, (!is_given).then_some(known));
        }
        let before = self.history.replace(history);
        if let Some(why) = self.discontinuity(before.unwrap_or(history), history, known, now) {
            return Err(self.reset(why));
        }
        let mut reached = now;
        if known < now {
            let missed = MissedChanges::fetch::<L>(&session, &self.options, known).await?;
            let missed =
                missed.ok_or_else(|| self.reset(ResetReason::Forgotten { version: known }))?;
            reached = serial_at(now, missed.read_at()).max(now);
            for (version, update) in missed.before(now) {
                self.deliver(update, Mark { history, version }).await?;
            }
        }
        self.known = Some(now);
        self.forward_events(&session, events, history, reached)
            .await
    }

    /// Why the versions that were sent say nothing about the group as it is now.
    fn discontinuity(
        &self,
        before: History,
        history: History,
        version: u64,
        newest: u64,
    ) -> Option<ResetReason> {
        let group = self.access.group();
        if version == 0 {
            None
        } else if !before.has_group_of(history) {
            Some(ResetReason::OtherPosition)
        } else if before.recovery != history.recovery {
            Some(ResetReason::Recovered { group })
        } else if version > newest {
            Some(ResetReason::Ahead { version, newest })
        } else {
            // A bare version has no history, but its era tells that it is from before a recovery or a deletion.
            (version < serial_at(newest, 0)).then_some(ResetReason::OtherPosition)
        }
    }

    fn reset(&self, why: ResetReason) -> StopReason {
        // If the round is over already, another follower has done the same.
        let _ = self.sender.send(Item::Reset(why));
        StopReason::RoundOver
    }

    /// Passes events on. Those up to the version `reached` have arrived: they precede the answer that named it.
    async fn forward_events(
        &mut self,
        session: &L::Session,
        mut events: EventReader,
        history: History,
        reached: u64,
    ) -> Result<Infallible, StopReason> {
        let (mut prefetched, mut reached, mut is_suspended) =
            (PrefetchedValues::new(), Some(reached), false);
        loop {
            let timeout = reached.map_or(IDLE_PROBE_INTERVAL, |_| Duration::ZERO);
            let next = L::wait(timeout, |context| self.poll_event(&mut events, context)).await;
            let next = next.unwrap_or(Ok(Err(EventError::TimedOut)))?;
            let is_beyond = |version: &mut u64| match &next {
                Ok(change) => change.version() > *version,
                Err(error) => *error == EventError::TimedOut,
            };
            if let Some(version) = reached.take_if(is_beyond) {
                let version = self.known.map_or(version, |known| known.max(version));
                self.send(Item::Reached(Mark { history, version })).await?;
                self.known = Some(version);
                if next.is_err() {
                    continue;
                }
            }
            match next {
                Ok(change) => {
                    let version = change.version();
                    let update = self.update_of(session, change, &mut prefetched).await?;
                    self.deliver(update, Mark { history, version }).await?;
                }
                Err(EventError::TimedOut) if is_suspended => {}
                Err(EventError::TimedOut | EventError::Resumed) => {
                    is_suspended = false;
                    reached = Some(self.present_version(session).await?);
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

    fn poll_event(
        &self,
        events: &mut EventReader,
        context: &Context<'_>,
    ) -> Poll<Result<Result<Change, EventError>, RoundEnd>> {
        let ended = Err(EventError::SessionEnded(Refusal::SessionClosed));
        match events.poll_next(context) {
            Poll::Ready(next) => Poll::Ready(Ok(next.unwrap_or(ended))),
            Poll::Pending => self.sender.poll_over(context).map(Err),
        }
    }

    /// How far the group has come. A query needs no entry, so this works on a full disk, too.
    async fn present_version(&self, session: &L::Session) -> Result<u64, ClientError> {
        let probe = List {
            prefix: self.options.keys().key,
            after: None,
            keys_max: 1,
            value_bytes_max: 0,
        };
        let answer = L::ask(&L::until_suspended(session), &probe, self.options.level).await?;
        Ok(serial_at(self.known.unwrap_or(0), answer.index().number()))
    }

    /// Completes an event. A value that did not fit is fetched. If it is gone, the one that was found instead is kept
    /// for its own event, so that a key that changes all the time still has some of its values delivered.
    async fn update_of(
        &self,
        session: &L::Session,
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
            let answer = L::ask(&L::until_suspended(session), &get, self.options.level).await?;
            fetched = answer
                .value()?
                .map(|found| (found.version, found.value.to_vec()));
        }
        let own = fetched.take_if(|(of, _)| *of == version);
        prefetched.extend(fetched.map(|later| (key.clone(), later)));
        Ok(match value.or(own.map(|(_, value)| value)) {
            Some(value) => Update::Put {
                key,
                version,
                value,
            },
            None => Update::Superseded { key, version },
        })
    }

    async fn deliver(&mut self, update: Update, mark: Mark) -> Result<(), RoundEnd> {
        self.send(Item::Change(update, mark)).await?;
        self.known = Some(mark.version);
        Ok(())
    }

    async fn send(&self, item: Item) -> Result<(), RoundEnd> {
        loop {
            if let Some(capacity) = L::wait(IDLE_PROBE_INTERVAL, |context| {
                self.sender.poll_capacity(context)
            })
            .await
            {
                return capacity.and_then(|()| self.sender.send(item));
            }
        }
    }
}

/// Whether waiting may mend an error. Only a watch that has begun, in a client that is not closed, `may_wait`.
pub(crate) fn classify_error(
    error: WatchError,
    may_wait: bool,
) -> Result<Interruption, WatchError> {
    let call = match error {
        WatchError::Call(ClientError::NoGroup(_) | ClientError::Refused(Refusal::NotFound)) => {
            return Err(WatchError::KeyspaceDeleted);
        }
        _ if !may_wait => return Err(error),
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
            let passes = matches!(why, Refusal::TooManySessions | Refusal::StoppedMachine);
            !(passes || why.is_transient() || why.ends_session())
        }
        ClientError::Submit(why) => matches!(why, SubmitError::TooLarge { .. }),
        ClientError::BadAnswer(_) | ClientError::NoKeyspace(_) | ClientError::NoGroup(_) => true,
        ClientError::NotReached { .. }
        | ClientError::TimedOut
        | ClientError::NoOutput(_)
        | ClientError::OutcomeUnknown(_) => false,
    };
    match is_final {
        true => Err(call.into()),
        false => Ok(Interruption::Call(call)),
    }
}
