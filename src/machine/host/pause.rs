//! An entry that takes several turns, because a callback has called [`Context::pause`](crate::Context::pause).
//!
//! The machine chooses where it pauses, so all replicas make the same calls. Only the time between them differs.

use crate::entries::input::Input;
use crate::entries::payload::Callback;
use crate::host::callbacks::Cause;
use crate::host::host::{Entry, Host, Mode};
use crate::host::stopped::Stopped;
use crate::results::answers::Answers;
use crate::results::effects::Effects;
use alloc::boxed::Box;
use margay_types::{Index, LogTime, Term};

/// The callback that is to be called again.
pub(crate) struct Pause {
    callback: Callback,
    cause: Cause,
    /// What the entry has come to so far, while the caller uses its own buffer for other groups.
    answers: Answers,
}

impl Pause {
    pub(crate) const fn callback(&self) -> Callback {
        self.callback
    }

    /// Takes the results so far, until the entry is resumed.
    pub(crate) fn keep(&mut self, answers: &mut Answers) {
        core::mem::swap(&mut self.answers, answers);
    }
}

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
        let entry = self.enter(index, log_time, term, Mode::Apply)?;
        self.apply_entry(entry, input, answers)?;
        if let Some(pause) = &mut self.pause {
            pause.keep(answers);
        }
        Ok(())
    }

    /// Is the entry after the applied index begun, but not finished?
    #[inline]
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Takes back what would count twice when the callback is called again.
    #[cold]
    pub(crate) fn on_paused(&mut self, callback: Callback, cause: Cause, effects: &mut Effects) {
        effects.side.is_paused = false;
        effects.callbacks -= 1;
        effects.clear_output();
        let answers = Answers::new();
        self.pause = Some(Box::new(Pause {
            callback,
            cause,
            answers,
        }));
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
        if let Cause::Timer(key, _) = pause.cause {
            self.call(
                entry,
                pause.cause,
                &mut answers.effects,
                |machine, around, _| {
                    machine.on_timer(key, around);
                },
            )?;
            self.fire_timers(entry, &mut answers.effects)?;
        }
        Ok(())
    }
}
