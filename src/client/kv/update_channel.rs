//! The channel that carries the updates of a watch of the key-value store `kv`.
//!
//! The sender is the *watch task* (`KvWatchTask`), which fetches changes from the store in the background. The receiver
//! is the *program*, which takes the updates through its `KvWatcher`. The channel also tracks the store revision up to
//! which the program has taken all changes.
//!
//! The channel needs no size limit. The watch task fetches the next page of changes only when the program has emptied
//! the channel. Until then, the changes wait in the store's history.

use super::update::Update;
use crate::calls::status::{SessionState, SessionStatus};
use crate::error::ClientError;
use crate::watch::{Interruption, WatchError};
use core::task::{Context, Poll, Waker};
use margay_wire::Refusal;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug, Default)]
struct State {
    /// The queued items, each with the value of `sent_revision` at the time when it was queued.
    items: VecDeque<(Result<Update, WatchError>, u64)>,
    /// The revision up to which the program has taken all changes.
    taken_revision: u64,
    /// The revision up to which all changes are either taken or queued in `items`.
    sent_revision: u64,
    /// The status of the client session that the watch task used when it last caught up with the store. `None` if the
    /// task has not caught up yet, or was interrupted since.
    session: Option<SessionStatus>,
    /// The interruption that was queued last. Cleared when the watch task catches up. Used to avoid reporting the same
    /// interruption for each retry during an outage.
    interruption: Option<Interruption>,
    /// Whether the watch has failed, or either end of the channel was dropped.
    has_ended: bool,
    program_waker: Option<Waker>,
    task_waker: Option<Waker>,
}

/// The program's end of the channel. Dropping it stops the watch task.
#[derive(Debug)]
pub(crate) struct UpdateReceiver(Arc<Mutex<State>>);

/// The watch task's end of the channel.
#[derive(Debug)]
pub(crate) struct UpdateSender(Arc<Mutex<State>>);

/// Locks the state, ignoring poisoning.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UpdateReceiver {
    /// Creates the channel of a watch that starts after `revision`.
    pub(crate) fn channel_after(revision: u64) -> (Self, UpdateSender) {
        let state = Arc::new(Mutex::new(State {
            taken_revision: revision,
            sent_revision: revision,
            ..State::default()
        }));
        (Self(Arc::clone(&state)), UpdateSender(state))
    }

    /// Polls for the next update. An error ends the watch: later polls return `None`.
    pub(crate) fn poll_next(
        &self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Update, WatchError>>> {
        let mut state = lock(&self.0);
        let Some((item, revision)) = state.items.pop_front() else {
            state.program_waker = Some(context.waker().clone());
            return match state.has_ended {
                true => Poll::Ready(None),
                false => Poll::Pending,
            };
        };
        state.taken_revision = revision;
        if state.items.is_empty() {
            state.taken_revision = state.sent_revision;
            state.task_waker.take().into_iter().for_each(Waker::wake);
        }
        Poll::Ready(Some(item))
    }

    /// Returns whether the watch is live: the program has taken the latest `Update::CaughtUp`, no interruption has
    /// followed, and the watch task's session is still open. Changes may still be queued.
    pub(crate) fn is_current(&self) -> bool {
        let state = lock(&self.0);
        let is_open = |it: &SessionStatus| it.value().state() == SessionState::Open;
        let is_change = |(item, _): &(_, u64)| matches!(item, Ok(Update::Changed(_)));
        !state.has_ended
            && state.session.as_ref().is_some_and(is_open)
            && state.items.iter().all(is_change)
    }

    /// Returns the revision up to which the program has taken all changes.
    pub(crate) fn revision(&self) -> u64 {
        lock(&self.0).taken_revision
    }
}

impl Drop for UpdateReceiver {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.has_ended = true;
        state.task_waker.take().into_iter().for_each(Waker::wake);
    }
}

impl State {
    fn push(&mut self, item: Result<Update, WatchError>) {
        self.items.push_back((item, self.sent_revision));
        self.program_waker.take().into_iter().for_each(Waker::wake);
    }
}

impl UpdateSender {
    /// Records that the watch task has processed all changes up to `revision`, and queues `update` if there is one. The
    /// caller must already have sent the updates of all earlier revisions.
    pub(crate) fn advance(&self, revision: u64, update: Option<Update>) {
        let mut state = lock(&self.0);
        state.sent_revision = revision;
        match update {
            Some(update) => state.push(Ok(update)),
            None if state.items.is_empty() => state.taken_revision = revision,
            None => {}
        }
    }

    pub(crate) fn on_caught_up(&self, session: SessionStatus) {
        let mut state = lock(&self.0);
        (state.session, state.interruption) = (Some(session), None);
        state.push(Ok(Update::CaughtUp));
    }

    pub(crate) fn on_interrupted(&self, why: Interruption) {
        let mut state = lock(&self.0);
        state.session = None;
        if state.interruption.replace(why.clone()).as_ref() != Some(&why) {
            state.push(Ok(Update::Interrupted(why)));
        }
    }

    /// Ends the watch with `error`. Does nothing if the watch has already ended.
    pub(crate) fn fail(&self, error: WatchError) {
        let mut state = lock(&self.0);
        if !core::mem::replace(&mut state.has_ended, true) {
            state.push(Err(error));
        }
    }

    /// Returns `Ready(Ok)` once the program has taken all queued items, or `Ready(Err)` if the watch has ended.
    pub(crate) fn poll_drained(&self, context: &Context<'_>) -> Poll<Result<(), WatchError>> {
        // Call `poll_end` first, because it registers the waker. Otherwise the program could empty the queue just after
        // the check below, and the wakeup would be missed.
        let end = self.poll_end(context);
        match end.is_pending() && lock(&self.0).items.is_empty() {
            true => Poll::Ready(Ok(())),
            false => end.map(Err),
        }
    }

    /// Returns `Ready` once the watch has ended, for example because the program has dropped its watcher.
    pub(crate) fn poll_end(&self, context: &Context<'_>) -> Poll<WatchError> {
        let mut state = lock(&self.0);
        state.task_waker = Some(context.waker().clone());
        match state.has_ended {
            true => Poll::Ready(closed_error()),
            false => Poll::Pending,
        }
    }
}

impl Drop for UpdateSender {
    /// Ends the watch, so that the program does not wait forever. Normally the watch has already ended, but the watch
    /// task is also dropped when its runtime shuts down.
    fn drop(&mut self) {
        self.fail(closed_error());
    }
}

fn closed_error() -> WatchError {
    ClientError::Refused(Refusal::SessionClosed).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revision_covers_only_what_the_program_has_taken() {
        let (updates, sender) = UpdateReceiver::channel_after(1);
        let context = Context::from_waker(Waker::noop());
        sender.advance(2, None);
        sender.advance(4, Some(Update::Changed(Vec::new())));
        sender.advance(6, Some(Update::Changed(Vec::new())));
        sender.advance(9, None);
        for revision in [2, 4] {
            assert_eq!(updates.revision(), revision);
            assert!(sender.poll_drained(&context).is_pending());
            assert!(updates.poll_next(&context).is_ready());
        }
        assert_eq!(updates.revision(), 9);
        assert_eq!(sender.poll_drained(&context), Poll::Ready(Ok(())));
        drop(sender);
        assert_eq!(
            updates.poll_next(&context),
            Poll::Ready(Some(Err(closed_error())))
        );
        assert_eq!(updates.poll_next(&context), Poll::Ready(None));
    }
}
