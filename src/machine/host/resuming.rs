//! An entry that takes several turns, because a callback has called [`Context::pause`](crate::Context::pause).
//!
//! The machine chooses where it pauses, so all replicas make the same calls. Only the time between them differs.

use crate::entries::input::Input;
use crate::host::host::{ApplyMode, Entry, Host};
use crate::host::pause::CallbackCause;
use crate::host::stopped::Stopped;
use crate::results::answers::Answers;
use margay_types::{Index, LogTime, Term};

impl Host {
    /// Like [`Self::apply`], but returns when the machine pauses. While [`Self::is_paused`], call it again with the
    /// same entry, and neither query nor freeze the host. Only the last call leaves its results in `answers`.
    ///
    /// # Errors
    /// As `apply`.
    ///
    /// # Panics
    /// As `apply`.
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

    /// Is the entry after the applied index begun, but not finished?
    #[inline]
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Takes all the turns that a paused entry still needs.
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

    /// Goes on with the timers of a paused entry. A paused command is simply applied again.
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
