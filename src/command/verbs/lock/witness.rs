//! A process that tells which signals were sent to the whole process group.
//!
//! The command shares the group of `margay lock`. So it has got Ctrl-C, or the signal of `kill %1`, by itself, and many
//! programs take a second one as an order to stop without cleaning up. The kernel does not say whom else a signal was
//! sent to. The witness is a member of the group that nobody signals alone.

use super::family::Process;
use super::helper::{Heard, Helper, Line, Role};
use super::signals::Signals;
use margay_client::operator::Deadline;
use nix::sys::signal::{SigSet, SigmaskHow};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::Signal;
use std::io;
use std::time::Duration;

/// How long an answer may take. Without one, the command may get a signal twice.
const PATIENCE: Duration = Duration::from_secs(1);

/// The witness, as `margay lock` sees it.
pub(super) struct Witness {
    helper: Helper,
    questions: u8,
    /// What it has told of signals that the caller had not taken yet.
    early: Seen,
}

/// A set of signals.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen(u64);

impl Seen {
    pub(super) const fn has(self, signal: Signal) -> bool {
        self.0 & (1 << signal.as_raw()) != 0
    }
}

impl Witness {
    pub(super) fn start() -> io::Result<Self> {
        // It is born with all signals blocked, so they wait until it is asked.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let helper = Helper::start(Role::Witness, &["-".into()], &[]);
        before.thread_set_mask()?;
        Ok(Self {
            helper: helper?,
            questions: 0,
            early: Seen::default(),
        })
    }

    /// The signals that it has got since it was last asked.
    /// One that still waits in `caught` is told again next time, when the caller passes it on.
    pub(super) fn take_seen(&mut self, caught: &Signals) -> Seen {
        let told = self.ask();
        let waiting = caught.waiting().fold(0, |all, it| all | 1 << it.as_raw());
        let before = std::mem::replace(&mut self.early, Seen(told.0 & waiting));
        Seen(told.0 | before.0)
    }

    fn ask(&mut self) -> Seen {
        self.questions = self.questions.wrapping_add(1);
        self.helper.line.say(self.questions, 0, None);
        let deadline = Deadline::after(PATIENCE);
        while let Some(left) = deadline.left() {
            match self.helper.line.hear(left) {
                Heard::Message { kind, number, .. } if kind == self.questions => {
                    return Seen(number);
                }
                Heard::Message { .. } | Heard::Nothing => {}
                Heard::Closed => break,
            }
        }
        Seen::default()
    }
}

/// Whether this process is the witness of some `margay lock`.
pub(super) fn is_witness(process: &Process) -> bool {
    let words = std::fs::read(format!("/proc/{}/cmdline", process.id));
    words.is_ok_and(|it| it.starts_with(b"witness\0lock\0"))
}

/// What the witness's process does.
pub(super) fn run() -> io::Result<()> {
    let line = Line::inherited()?;
    let mut pending = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_NONBLOCK)?;
    loop {
        match line.hear(Duration::MAX) {
            Heard::Message { kind, .. } => {
                let bits = pending
                    .by_ref()
                    .filter_map(|it| 1u64.checked_shl(it.ssi_signo));
                line.say(kind, bits.fold(0, |all, bit| all | bit), None);
            }
            Heard::Nothing => {}
            Heard::Closed => return Ok(()),
        }
    }
}
