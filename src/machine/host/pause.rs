//! Why the machine is called, and the call that it wants again.

use crate::entries::payload::Callback;
use crate::interface::context::SessionChange;
use crate::interface::timers::TimerKey;
use crate::results::answers::Answers;
use crate::results::effects::Effects;
use alloc::boxed::Box;
use margay_types::{OperationId, SessionId};

/// Why the machine is called.
#[derive(Clone, Copy)]
pub(crate) enum CallbackCause {
    Command(OperationId),
    Session(SessionId, SessionChange),
    /// With the number of its deadlines that have passed.
    Timer(TimerKey, u64),
}

/// A callback that has paused.
pub(crate) struct PausedCallback {
    pub(super) callback: Callback,
    pub(super) cause: CallbackCause,
    /// What the entry has come to so far, while the caller uses its own buffer for other groups.
    pub(super) answers: Answers,
}

impl PausedCallback {
    /// Takes back from `effects` what would count twice when the callback is called again.
    #[cold]
    pub(super) fn begin(
        callback: Callback,
        cause: CallbackCause,
        effects: &mut Effects,
    ) -> Box<Self> {
        effects.side.is_paused = false;
        effects.callbacks -= 1;
        effects.clear_output();
        Box::new(Self {
            callback,
            cause,
            answers: Answers::new(),
        })
    }

    /// Takes the results so far, until the entry is resumed.
    pub(super) fn stash_answers(&mut self, answers: &mut Answers) {
        core::mem::swap(&mut self.answers, answers);
    }
}
