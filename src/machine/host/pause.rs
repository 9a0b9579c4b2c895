//! Describes a callback (a call into the state machine) that has paused.
//!
//! A machine can pause long work with `Context::pause`, so that other groups on the thread can run. The same callback
//! is then called again at the same entry, which `resuming.rs` implements.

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
    /// The results of the entry so far. They are stored here because the caller reuses its own buffer for other groups.
    pub(super) answers: Answers,
}

impl PausedCallback {
    /// Records that `callback` has paused. Removes the callback from the count in `effects` and discards its output,
    /// because the next call would add both again.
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
