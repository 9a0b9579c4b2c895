//! The witness: a helper process that reports which signals were sent to the whole process group of `margay lock`.
//!
//! The user's command is in that process group, so it receives Ctrl-C or the signal of `kill %1` directly.
//! `margay lock` must not forward such a signal, because many programs treat a second signal as an order to stop
//! without cleaning up. But the kernel does not reveal whether a signal was sent to one process or to its group.
//!
//! So the witness runs in the same group. Users have no reason to signal the witness individually. If it has received a
//! signal, that signal is assumed to have gone to the whole group.

use super::process_tree::Process;
use super::signals::Signals;
use super::subprocess::{Channel, ReceiveResult, Role, Subprocess};
use margay_client::operator::Deadline;
use nix::sys::signal::{SigSet, SigmaskHow};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::Signal;
use std::io;
use std::time::Duration;

/// How long to wait for the witness's answer. Without an answer, the command may receive a signal twice.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The handle through which `margay lock` queries its witness.
pub(super) struct Witness {
    subprocess: Subprocess,
    /// The number of the latest query. It is sent in a message's `kind` byte and echoed, so that late answers are
    /// ignored.
    query_number: u8,
    /// The signals from the witness's last answer that were still pending in this process. `take_seen` returns them
    /// again.
    carried_over: SignalSet,
}

/// A set of signals, with bit `n` for signal number `n`.
#[derive(Clone, Copy, Default)]
pub(super) struct SignalSet(u64);

impl SignalSet {
    pub(super) const fn has(self, signal: Signal) -> bool {
        self.0 & (1 << signal.as_raw()) != 0
    }
}

impl Witness {
    pub(super) fn start() -> io::Result<Self> {
        // The witness inherits a mask that blocks all signals, so they stay pending until it is queried.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let subprocess = Subprocess::start(Role::Witness, &["-".into()], &[]);
        before.thread_set_mask()?;
        Ok(Self {
            subprocess: subprocess?,
            query_number: 0,
            carried_over: SignalSet::default(),
        })
    }

    /// Returns the signals that the witness has received since the last call.
    ///
    /// `caught` holds the signals that this process has received but not handled yet. The caller will handle those in a
    /// later round. So if the witness reports such a signal, the next call returns it again.
    pub(super) fn take_seen(&mut self, caught: &Signals) -> SignalSet {
        let reported = self.query();
        let pending_bits = caught.pending().fold(0, |all, it| all | 1 << it.as_raw());
        let before =
            std::mem::replace(&mut self.carried_over, SignalSet(reported.0 & pending_bits));
        SignalSet(reported.0 | before.0)
    }

    /// Queries the witness for the signals that it has received. Returns an empty set if it does not answer in time.
    fn query(&mut self) -> SignalSet {
        self.query_number = self.query_number.wrapping_add(1);
        self.subprocess.channel.send(self.query_number, 0, None);
        let deadline = Deadline::after(ANSWER_TIMEOUT);
        while let Some(left) = deadline.left() {
            match self.subprocess.channel.receive(left) {
                ReceiveResult::Message { kind, number, .. } if kind == self.query_number => {
                    return SignalSet(number);
                }
                ReceiveResult::Message { .. } | ReceiveResult::Nothing => {}
                ReceiveResult::Closed => break,
            }
        }
        SignalSet::default()
    }
}

/// Returns whether `process` is the witness of any `margay lock` or `margay queue work`.
pub(super) fn is_witness(process: &Process) -> bool {
    let cmdline = std::fs::read(format!("/proc/{}/cmdline", process.id));
    cmdline.is_ok_and(|it| it.starts_with(b"witness\0lock\0"))
}

/// Runs the witness process, which answers each query with the set of signals that it has received since the previous
/// query.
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
