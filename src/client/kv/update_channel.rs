//! Carries updates from the follower of a `kv` watch to its program, and keeps the revision of what the program has
//! taken.
//!
//! It holds one page at most. The store keeps the rest, so the follower asks for the next when this one is taken.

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
    /// Each with the revision that the program has reached when it takes it.
    items: VecDeque<(Result<Update, WatchError>, u64)>,
    /// The changes up to this revision are taken.
    taken: u64,
    /// Those up to this one are taken, or among the items.
    sent: u64,
    /// The session in which the follower has caught up, until it is interrupted.
    session: Option<SessionStatus>,
    /// What the program was last told, so that an outage does not repeat it.
    interruption: Option<Interruption>,
    has_ended: bool,
    program_waker: Option<Waker>,
    follower_waker: Option<Waker>,
}

/// The side of the program. Dropping it ends the follower.
#[derive(Debug)]
pub(crate) struct UpdateReceiver(Arc<Mutex<State>>);

/// The side of the follower.
#[derive(Debug)]
pub(crate) struct UpdateSender(Arc<Mutex<State>>);

/// No code that can panic runs while the lock is held.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UpdateReceiver {
    pub(crate) fn after(revision: u64) -> (Self, UpdateSender) {
        let state = Arc::new(Mutex::new(State {
            taken: revision,
            sent: revision,
            ..State::default()
        }));
        (Self(Arc::clone(&state)), UpdateSender(state))
    }

    /// The next update. An error comes once, and then there is `None`.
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
        state.taken = revision;
        if state.items.is_empty() {
            state.taken = state.sent;
            state
                .follower_waker
                .take()
                .into_iter()
                .for_each(Waker::wake);
        }
        Poll::Ready(Some(item))
    }

    pub(crate) fn is_current(&self) -> bool {
        let state = lock(&self.0);
        let is_open = |it: &SessionStatus| it.value().state() == SessionState::Open;
        let is_change = |(item, _): &(_, u64)| matches!(item, Ok(Update::Changed(_)));
        !state.has_ended
            && state.session.as_ref().is_some_and(is_open)
            && state.items.iter().all(is_change)
    }

    pub(crate) fn revision(&self) -> u64 {
        lock(&self.0).taken
    }
}

impl Drop for UpdateReceiver {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.has_ended = true;
        state
            .follower_waker
            .take()
            .into_iter()
            .for_each(Waker::wake);
    }
}

impl State {
    fn push(&mut self, item: Result<Update, WatchError>) {
        self.items.push_back((item, self.sent));
        self.program_waker.take().into_iter().for_each(Waker::wake);
    }
}

impl UpdateSender {
    /// Passes on the update of a revision, if it has one. There is no other up to that revision.
    pub(crate) fn advance(&self, revision: u64, update: Option<Update>) {
        let mut state = lock(&self.0);
        state.sent = revision;
        match update {
            Some(update) => state.push(Ok(update)),
            None if state.items.is_empty() => state.taken = revision,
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

    /// Ends the watch. The first reason counts.
    pub(crate) fn fail(&self, error: WatchError) {
        let mut state = lock(&self.0);
        if !core::mem::replace(&mut state.has_ended, true) {
            state.push(Err(error));
        }
    }

    /// Ready when the program has taken all, and with an error when it has gone.
    pub(crate) fn poll_capacity(&self, context: &Context<'_>) -> Poll<Result<(), WatchError>> {
        // This stores the waker first, so room that is made in between is not missed.
        let end = self.poll_end(context);
        match end.is_pending() && lock(&self.0).items.is_empty() {
            true => Poll::Ready(Ok(())),
            false => end.map(Err),
        }
    }

    /// Ready when the program has gone.
    pub(crate) fn poll_end(&self, context: &Context<'_>) -> Poll<WatchError> {
        let mut state = lock(&self.0);
        state.follower_waker = Some(context.waker().clone());
        match state.has_ended {
            true => Poll::Ready(closed()),
            false => Poll::Pending,
        }
    }
}

impl Drop for UpdateSender {
    /// A follower ends only after its watch, unless its runtime has gone. Then the program must not wait for ever.
    fn drop(&mut self) {
        self.fail(closed());
    }
}

fn closed() -> WatchError {
    ClientError::Refused(Refusal::SessionClosed).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revision_covers_only_what_the_program_has_taken() {
        let (updates, sender) = UpdateReceiver::after(1);
        let context = Context::from_waker(Waker::noop());
        sender.advance(2, None);
        sender.advance(4, Some(Update::Changed(Vec::new())));
        sender.advance(6, Some(Update::Changed(Vec::new())));
        sender.advance(9, None);
        for revision in [2, 4] {
            assert_eq!(updates.revision(), revision);
            assert!(sender.poll_capacity(&context).is_pending());
            assert!(updates.poll_next(&context).is_ready());
        }
        assert_eq!(updates.revision(), 9);
        assert_eq!(sender.poll_capacity(&context), Poll::Ready(Ok(())));
        drop(sender);
        assert_eq!(
            updates.poll_next(&context),
            Poll::Ready(Some(Err(closed())))
        );
        assert_eq!(updates.poll_next(&context), Poll::Ready(None));
    }
}
