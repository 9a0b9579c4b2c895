//! Describes a callback (a call into the state machine) that has paused.
//!
//! A machine can pause long work with `Context::pause`, so that other Raft groups on the thread can run. The callback
//! then returns, and is called again later for the same log entry (see `resuming.rs`).

use crate::entries::payload::Callback;
use crate::interface::context::SessionChange;
use crate::interface::timers::TimerKey;
use crate::results::answers::Answers;
use crate::results::effects::Effects;
use alloc::boxed::Box;
use margay_types::{OperationId, SessionId};

/// The reason for a call into the state machine.
#[derive(Clone, Copy)]
pub(crate) enum CallbackCause {
    Command(OperationId),
    Session(SessionId, SessionChange),
    /// A timer has fired. The number is how many of its deadlines have passed, which can exceed 1 for a repeating
    /// timer.
    Timer(TimerKey, u64),
}

/// A callback that has paused, and must be called again.
pub(crate) struct PausedCallback {
    pub(super) callback: Callback,
    pub(super) cause: CallbackCause,
    /// The results that the entry has produced so far. They cannot stay in the caller's buffer, which other groups use
    /// during the pause.
    pub(super) answers: Answers,
}

impl PausedCallback {
    /// Creates the record of a paused `callback`, and resets the pause flag in `effects`.
    ///
    /// The callback will be called again, and must count only once. So this also undoes its increment of
    /// `callback_count`, and discards its output.
    #[cold]
    pub(super) fn begin(
        callback: Callback,
        cause: CallbackCause,
        effects: &mut Effects,
    ) -> Box<Self> {
        effects.side.is_paused = false;
        effects.callback_count -= 1;
        effects.clear_output();
        Box::new(Self {
            callback,
            cause,
            answers: Answers::new(),
        })
    }

    /// Takes the results so far out of `answers`, and stores them until the entry is resumed.
    pub(super) fn stash_answers(&mut self, answers: &mut Answers) {
        core::mem::swap(&mut self.answers, answers);
    }
}
