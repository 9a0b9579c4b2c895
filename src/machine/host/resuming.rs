//! Applies an entry in several steps, when the state machine has called [`Context::pause`](crate::Context::pause) so
//! that other work on the thread can run.
//!
//! The paused callback (the machine's handler of a command or a timer) is called again until it finishes. The machine
//! chooses where it pauses, so all replicas make the same calls. Only the time between the calls differs.

use crate::entries::input::Input;
use crate::host::host::{ApplyMode, Entry, Host};
use crate::host::pause::CallbackCause;
use crate::host::stopped::Stopped;
use crate::results::answers::Answers;
use margay_types::{Index, LogTime, Term};

impl Host {
    /// Applies an entry like [`Self::apply`], but returns early if the state machine pauses.
    ///
    /// While [`Self::is_paused`] returns true, call this method again with the same entry. In between, run no query and
    /// take no checkpoint. Only the last call leaves the results in `answers`.
    ///
    /// # Errors
    /// Fails if the host has stopped, at this entry or before.
    ///
    /// # Panics
    /// Panics if `index` does not directly follow the applied index.
    #[inline]
    pub fn apply_until_pause(
        &mut self,
        index: Index,
        log_time: LogTime,
        term: Term,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let entry = self.begin_entry(index, log_time, term, ApplyMode::Apply)?;
        self.apply_entry(entry, input, answers)?;
        if let Some(pause) = &mut self.pause {
            pause.stash_answers(answers);
        }
        Ok(())
    }

    /// Returns whether the state machine has paused, so that the entry after the applied index is only partly applied.
    #[inline]
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Resumes a paused entry repeatedly, until it is completely applied.
    #[cold]
    #[inline(never)]
    pub(super) fn resume_to_end(
        &mut self,
        entry: Entry,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        while let Some(pause) = &mut self.pause {
            pause.stash_answers(answers);
            self.apply_entry(entry, input, answers)?;
        }
        Ok(())
    }

    /// Ends the pause, and moves the results from before the pause back into `answers`.
    ///
    /// If a timer's callback had paused, also calls it again, and then fires the other due timers. A paused command is
    /// not called here, so the caller must apply it again.
    #[cold]
    #[inline(never)]
    pub(crate) fn resume(&mut self, entry: Entry, answers: &mut Answers) -> Result<(), Stopped> {
        let pause = self.pause.take().expect("only a paused host resumes");
        assert!(
            pause.callback.index() == entry.index,
            "entry {} does not resume {:?}",
            entry.index,
            pause.callback
        );
        *answers = pause.answers;
        if let CallbackCause::Timer(key, _) = pause.cause {
            self.call(
                entry,
                pause.cause,
                &mut answers.effects,
                |machine, scope, _| {
                    machine.on_timer(key, scope);
                },
            )?;
            self.fire_timers(entry, &mut answers.effects)?;
        }
        Ok(())
    }
}
