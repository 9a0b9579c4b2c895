//! A process that tells which signals were sent to the whole process group.
//!
//! The command shares the group of `margay lock`. So it has got Ctrl-C, or the signal of `kill %1`, by itself, and many
//! programs take a second one as an order to stop without cleaning up. The kernel does not say whom else a signal was
//! sent to. The witness is a member of the group that nobody signals alone.

use super::process_tree::Process;
use super::signals::Signals;
use super::subprocess::{Channel, ReceiveResult, Role, Subprocess};
use margay_client::operator::Deadline;
use nix::sys::signal::{SigSet, SigmaskHow};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::Signal;
use std::io;
use std::time::Duration;

/// How long an answer may take. Without one, the command may get a signal twice.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The witness, as `margay lock` sees it.
pub(super) struct Witness {
    subprocess: Subprocess,
    questions: u8,
    /// What it has told of signals that the caller had not taken yet.
    early: SignalSet,
}

/// A set of signals.
#[derive(Clone, Copy, Default)]
pub(super) struct SignalSet(u64);

impl SignalSet {
    pub(super) const fn has(self, signal: Signal) -> bool {
        self.0 & (1 << signal.as_raw()) != 0
    }
}

impl Witness {
    pub(super) fn start() -> io::Result<Self> {
        // It is born with all signals blocked, so they wait until it is asked.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let subprocess = Subprocess::start(Role::Witness, &["-".into()], &[]);
        before.thread_set_mask()?;
        Ok(Self {
            subprocess: subprocess?,
            questions: 0,
            early: SignalSet::default(),
        })
    }

    /// The signals that it has got since it was last asked.
    /// One that still waits in `caught` is told again next time, when the caller passes it on.
    pub(super) fn take_seen(&mut self, caught: &Signals) -> SignalSet {
        let reported = self.ask();
        let waiting = caught.waiting().fold(0, |all, it| all | 1 << it.as_raw());
        let before = std::mem::replace(&mut self.early, SignalSet(reported.0 & waiting));
        SignalSet(reported.0 | before.0)
    }

    fn ask(&mut self) -> SignalSet {
        self.questions = self.questions.wrapping_add(1);
        self.subprocess.channel.send(self.questions, 0, None);
        let deadline = Deadline::after(ANSWER_TIMEOUT);
        while let Some(left) = deadline.left() {
            match self.subprocess.channel.receive(left) {
                ReceiveResult::Message { kind, number, .. } if kind == self.questions => {
                    return SignalSet(number);
                }
                ReceiveResult::Message { .. } | ReceiveResult::Nothing => {}
                ReceiveResult::Closed => break,
            }
        }
        SignalSet::default()
    }
}

/// Whether this process is the witness of some `margay lock`.
pub(super) fn is_witness(process: &Process) -> bool {
    let words = std::fs::read(format!("/proc/{}/cmdline", process.id));
    words.is_ok_and(|it| it.starts_with(b"witness\0lock\0"))
}

/// What the witness's process does.
pub(super) fn run() -> io::Result<()> {
    let channel = Channel::inherited()?;
    let mut pending = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_NONBLOCK)?;
    loop {
        match channel.receive(Duration::MAX) {
            ReceiveResult::Message { kind, .. } => {
                let bits = pending
                    .by_ref()
                    .filter_map(|it| 1u64.checked_shl(it.ssi_signo));
                channel.send(kind, bits.fold(0, |all, bit| all | bit), None);
            }
            ReceiveResult::Nothing => {}
            ReceiveResult::Closed => return Ok(()),
        }
    }
}
