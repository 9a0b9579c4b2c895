//! The channel that carries the updates of a `map` watch to the program. It also tracks the position up to which the
//! program has taken the updates.
//!
//! The senders are background tasks (or threads), one for each watched group. A task that cannot determine what has
//! changed sends a *reset*, which makes the program discard its copy of the keys. A reset applies to all groups,
//! because the program does not know which keys belong to which group. So each reset starts a new *round*. The channel
//! accepts no more items of earlier rounds, and each task starts over with all current values.

use super::group_access::History;
use super::options::{Start, WatchOptions};
use super::position::{Mark, Position};
use super::update::{Interruption, ResetReason, Update, WatchError};
use crate::calls::status::{SessionState, SessionStatus};
use crate::error::ClientError;
use core::task::{Context, Poll, Waker};
use margay_types::GroupId;
use margay_wire::Refusal;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The limit on the total size of the queued updates. Tasks wait when it is reached. If they lose events while they
/// wait, they catch up afterwards.
/// Test: `a_task_waits_for_a_program_that_does_not_read`.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// The size that each item counts towards `QUEUED_BYTES_MAX`, in addition to its key and value.
const OVERHEAD_BYTES: usize = 256;

/// A message from a task to the program's end of the channel.
#[derive(Debug)]
pub(super) enum Item {
    /// A change of a key. The `Mark` is the watch's position in the group after this change.
    Change(Update, Mark),
    /// The task is in contact with its group, and has sent all changes up to the mark.
    Reached(Mark),
    Interrupted(Interruption),
    Reset(ResetReason),
    Failed(WatchError),
}

/// The error that a task gets when its round is over, because of a reset or because the watch has ended.
#[derive(Debug)]
pub(super) struct RoundEnd;

#[derive(Debug)]
struct State {
    /// The fingerprint (hash) of the watched key or prefix.
    keys_fingerprint: u64,
    groups: Vec<GroupId>,
    items: VecDeque<(GroupId, Item)>,
    bytes: usize,
    /// The number of the current round, or `None` once the watch has ended.
    round: Option<u64>,
    /// The groups in which the watch has not yet been registered for the first time.
    unregistered: BTreeSet<GroupId>,
    /// The position after the last item that the program has taken.
    position: Position,
    /// The groups that have not caught up, according to the items that the program has taken.
    lagging: BTreeSet<GroupId>,
    /// The last interruption that was reported to the program since the last `CaughtUp`.
    interruption: Option<Interruption>,
    program_waker: Option<Waker>,
    task_wakers: BTreeMap<GroupId, Waker>,
    /// The status of each task's current session. The receiver checks these itself, because after a pause of the
    /// process it may run before a task has noticed that its session is in doubt.
    sessions: BTreeMap<GroupId, SessionStatus>,
}

/// The program's end of the channel. Dropping it stops the tasks.
#[derive(Debug)]
pub(crate) struct UpdateReceiver(Arc<Mutex<State>>);

/// One task's end of the channel.
#[derive(Debug)]
pub(super) struct UpdateSender {
    state: Arc<Mutex<State>>,
    group: GroupId,
    round: u64,
}

/// Locks the state and ignores poisoning.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UpdateReceiver {
    /// Creates the channel. If the starting position belongs to other keys or groups, the first update is a reset.
    pub(crate) fn new(options: &WatchOptions, groups: &[GroupId]) -> Result<Self, WatchError> {
        let (fingerprint, marks) = (options.fingerprint(), BTreeMap::new());
        let position = match &options.start {
            Start::AfterVersion(1..) if groups.len() > 1 => return Err(WatchError::SeveralGroups),
            Start::After(position) => position.clone(),
            Start::Now | Start::AfterVersion(_) => Position { fingerprint, marks },
        };
        let watched: BTreeSet<GroupId> = groups.iter().copied().collect();
        let position_matches = position.fingerprint == fingerprint
            && position.marks.keys().all(|it| watched.contains(it));
        let mut state = State {
            keys_fingerprint: fingerprint,
            groups: groups.to_vec(),
            items: VecDeque::new(),
            bytes: 0,
            round: Some(0),
            unregistered: watched.clone(),
            position,
            lagging: watched,
            interruption: None,
            program_waker: None,
            task_wakers: BTreeMap::new(),
            sessions: BTreeMap::new(),
        };
        if let Some(&group) = groups.first().filter(|_| !position_matches) {
            state.push(group, Item::Reset(ResetReason::OtherPosition));
        }
        Ok(Self(Arc::new(Mutex::new(state))))
    }

    pub(super) fn sender(&self, group: GroupId) -> UpdateSender {
        UpdateSender {
            state: Arc::clone(&self.0),
            group,
            round: 0,
        }
    }

    /// Polls until the watch is registered in all groups. Returns an error if a task fails before that.
    pub(crate) fn poll_registered(&self, context: &Context<'_>) -> Poll<Result<(), WatchError>> {
        let mut state = lock(&self.0);
        if state.unregistered.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if let Some((_, Item::Failed(error))) = state.items.back() {
            return Poll::Ready(Err(error.clone()));
        }
        state.program_waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Polls for the next update. An error is returned once, and all later polls return `None`.
    pub(crate) fn poll_next(
        &self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Update, WatchError>>> {
        let mut state = lock(&self.0);
        while let Some((group, item)) = state.pop() {
            if let Some(next) = state.apply_item(group, item) {
                return Poll::Ready(Some(next));
            }
        }
        if state.round.is_none() {
            return Poll::Ready(None);
        }
        if let Some((group, why)) = state.unreported_interruption()
            && let Some(next) = state.apply_item(group, Item::Interrupted(why))
        {
            return Poll::Ready(Some(next));
        }
        state.program_waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Returns whether the watch is running, all groups have caught up, and all sessions are open. Returns `false` if
    /// an interruption, a reset or an error is still queued.
    pub(crate) fn is_current(&self) -> bool {
        let state = lock(&self.0);
        let is_disruption =
            |(_, item): &(GroupId, Item)| !matches!(item, Item::Change(..) | Item::Reached(_));
        let are_open = state
            .sessions
            .values()
            .all(|it| it.value().state() == SessionState::Open);
        state.round.is_some()
            && state.lagging.is_empty()
            && are_open
            && !state.items.iter().any(is_disruption)
    }

    pub(crate) fn position(&self) -> Position {
        lock(&self.0).position.clone()
    }
}

impl Drop for UpdateReceiver {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.round = None;
        state.wake_tasks();
    }
}

impl State {
    /// Queues an item. A reset starts the next round, and a failure ends the watch.
    fn push(&mut self, group: GroupId, item: Item) {
        if matches!(item, Item::Reset(_) | Item::Failed(_)) {
            let is_reset = matches!(item, Item::Reset(_));
            self.round = self.round.filter(|_| is_reset).map(|round| round + 1);
            self.wake_tasks();
        }
        self.bytes += item.bytes();
        self.items.push_back((group, item));
        self.program_waker.take().into_iter().for_each(Waker::wake);
    }

    fn pop(&mut self) -> Option<(GroupId, Item)> {
        let (group, item) = self.items.pop_front()?;
        let before = self.bytes;
        self.bytes -= item.bytes();
        // Wake the blocked tasks only when the size falls below half the limit, instead of after each item.
        if (self.bytes + 1..=before).contains(&(QUEUED_BYTES_MAX / 2)) {
            self.wake_tasks();
        }
        Some((group, item))
    }

    /// Updates the state for an item that the program takes. Returns the update or error to report for it, if any.
    fn apply_item(&mut self, group: GroupId, item: Item) -> Option<Result<Update, WatchError>> {
        let update = match item {
            Item::Change(update, mark) => {
                self.position.marks.insert(group, mark);
                update
            }
            Item::Reached(mark) => {
                self.position.marks.insert(group, mark);
                (self.lagging.remove(&group) && self.lagging.is_empty()).then_some(())?;
                self.interruption = None;
                Update::CaughtUp
            }
            Item::Interrupted(why) => {
                self.lagging.insert(group);
                let before = self.interruption.replace(why.clone());
                (before.as_ref() != Some(&why)).then_some(Update::Interrupted(why))?
            }
            Item::Reset(why) => {
                self.position = Position {
                    fingerprint: self.keys_fingerprint,
                    marks: BTreeMap::new(),
                };
                self.lagging.extend(&self.groups);
                Update::Reset(why)
            }
            Item::Failed(error) => return Some(Err(error)),
        };
        Some(Ok(update))
    }

    /// Finds a group whose task has yet to report an interruption. Such a group counts as caught up, although its
    /// session has expired, or is *suspended* (may expire at any moment).
    fn unreported_interruption(&self) -> Option<(GroupId, Interruption)> {
        let mut sessions = self
            .sessions
            .iter()
            .filter(|(group, _)| !self.lagging.contains(group));
        sessions.find_map(|(group, session)| match session.value().state() {
            SessionState::Suspended => Some((*group, Interruption::Suspended)),
            SessionState::Ended(why @ Refusal::SessionExpired) => {
                Some((*group, Interruption::SessionEnded(why)))
            }
            SessionState::Open | SessionState::Ended(_) => None,
        })
    }

    fn wake_tasks(&mut self) {
        core::mem::take(&mut self.task_wakers)
            .into_values()
            .for_each(Waker::wake);
    }
}

impl Item {
    fn bytes(&self) -> usize {
        let Self::Change(update, _) = self else {
            return OVERHEAD_BYTES;
        };
        let payload = match update {
            Update::Put { key, value, .. } => key.len() + value.len(),
            Update::Deleted { key, .. }
            | Update::Superseded { key, .. }
            | Update::DeletedLongKey { beginning: key, .. } => key.len(),
            Update::CaughtUp | Update::Interrupted(_) | Update::Reset(_) => 0,
        };
        OVERHEAD_BYTES + payload
    }
}

impl UpdateSender {
    /// Records the status of the session that this task has just opened.
    pub(super) fn on_opened(&self, session: Option<SessionStatus>) {
        lock(&self.state)
            .sessions
            .extend(session.map(|it| (self.group, it)));
    }

    /// Records that the watch is registered in this group for the first time. `version` is the version after which the
    /// watch starts, and is stored in the position. It is `None` if the initial position is already correct.
    pub(super) fn on_registered(&self, history: History, version: Option<u64>) {
        let mut state = lock(&self.state);
        let mark = version.map(|version| (self.group, Mark { history, version }));
        state.position.marks.extend(mark);
        state.unregistered.remove(&self.group);
        state.program_waker.take().into_iter().for_each(Waker::wake);
    }

    /// Polls until the queue has capacity for an item. Returns an error if the queue is full and this task's round
    /// is over.
    pub(super) fn poll_capacity(&self, context: &Context<'_>) -> Poll<Result<(), RoundEnd>> {
        if lock(&self.state).bytes < QUEUED_BYTES_MAX {
            return Poll::Ready(Ok(()));
        }
        let round_end = self.poll_round_end(context).map(Err);
        // Check again, because the program may have drained the queue before the waker was stored.
        match lock(&self.state).bytes < QUEUED_BYTES_MAX {
            true => Poll::Ready(Ok(())),
            false => round_end,
        }
    }

    /// Polls until this task's round is over.
    pub(super) fn poll_round_end(&self, context: &Context<'_>) -> Poll<RoundEnd> {
        let mut state = lock(&self.state);
        if state.round != Some(self.round) {
            return Poll::Ready(RoundEnd);
        }
        state
            .task_wakers
            .insert(self.group, context.waker().clone());
        Poll::Pending
    }

    pub(super) fn send(&self, item: Item) -> Result<(), RoundEnd> {
        let mut state = lock(&self.state);
        if state.round != Some(self.round) {
            return Err(RoundEnd);
        }
        state.push(self.group, item);
        Ok(())
    }

    /// Ends the watch with `error`, even if this task's round is over. Does nothing if the watch has already ended.
    pub(super) fn fail(&self, error: WatchError) {
        let mut state = lock(&self.state);
        if state.round.is_some() {
            state.push(self.group, Item::Failed(error));
        }
    }

    /// Moves this task to the current round. Returns whether its round has changed, or `None` if the watch has
    /// ended.
    pub(super) fn join_round(&mut self) -> Option<bool> {
        let round = lock(&self.state).round?;
        Some(core::mem::replace(&mut self.round, round) != round)
    }
}

impl Drop for UpdateSender {
    /// Ends the watch if it is still running, for example when the task's runtime shuts down. Otherwise the program
    /// would wait forever.
    fn drop(&mut self) {
        self.fail(ClientError::Refused(Refusal::SessionClosed).into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{ClusterId, Stamp};

    const GROUPS: [GroupId; 2] = [GroupId::new(1), GroupId::new(2)];

    fn mark(version: u64) -> Mark {
        let history = History {
            cluster: ClusterId::new([7; 16]),
            stamp: Stamp::new(5),
            recovery: 1,
        };
        Mark { history, version }
    }

    fn put(version: u64, bytes: usize) -> Item {
        let (key, value) = (Vec::new(), vec![0; bytes]);
        Item::Change(
            Update::Put {
                key,
                version,
                value,
            },
            mark(version),
        )
    }

    fn updates(options: &WatchOptions) -> (UpdateReceiver, [UpdateSender; 2]) {
        let updates = UpdateReceiver::new(options, &GROUPS).expect("it begins at no version");
        let senders = GROUPS.map(|group| updates.sender(group));
        (updates, senders)
    }

    fn next(updates: &UpdateReceiver) -> Option<Update> {
        match updates.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(next) => next?.ok(),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_position_covers_only_what_the_program_has_taken() {
        let (updates, [one, other]) = updates(&WatchOptions::prefix("a"));
        one.send(put(3, 0)).unwrap();
        one.send(Item::Reached(mark(9))).unwrap();
        assert_eq!(updates.position().version(GROUPS[0]), 0);
        assert!(next(&updates).is_some());
        assert_eq!(updates.position().version(GROUPS[0]), 3);
        assert_eq!(next(&updates), None, "the other group is behind");
        other.send(Item::Reached(mark(4))).unwrap();
        assert_eq!(next(&updates), Some(Update::CaughtUp));
        let (position, text) = (updates.position(), updates.position().to_string());
        assert_eq!(GROUPS.map(|group| position.version(group)), [9, 4]);
        assert_eq!(text.parse(), Ok(position));
        for cut in 1..text.len() {
            assert!(
                text[..cut].parse::<Position>().is_err()
                    && text[cut..].parse::<Position>().is_err()
            );
        }
    }

    #[test]
    fn nothing_from_before_a_reset_follows_it() {
        let (updates, [one, mut other]) = updates(&WatchOptions::prefix("a"));
        other.send(put(3, 0)).unwrap();
        let why = ResetReason::Forgotten { version: 1 };
        one.send(Item::Reset(why)).unwrap();
        assert!(other.send(put(4, 0)).is_err());
        assert_eq!(other.join_round(), Some(true));
        assert!(next(&updates).is_some());
        assert_eq!(
            (next(&updates), next(&updates)),
            (Some(Update::Reset(why)), None)
        );
        assert_eq!(updates.position().version(GROUPS[1]), 0);
        drop(updates);
        assert_eq!(other.join_round(), None);
    }

    #[test]
    fn a_task_waits_for_a_program_that_does_not_read() {
        let (updates, [one, _other]) = updates(&WatchOptions::prefix("a"));
        let has_capacity = || {
            one.poll_capacity(&Context::from_waker(Waker::noop()))
                .is_ready()
        };
        one.send(put(3, QUEUED_BYTES_MAX)).unwrap();
        assert!(!has_capacity());
        assert!(next(&updates).is_some() && has_capacity());
    }
}
