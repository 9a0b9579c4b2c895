//! Checks that a state machine obeys the basic law of replication: replicas that apply the same entries are equal.
//!
//! Two hosts run the machine and take the same steps. One of them is often *rebuilt*, as after a restart: it is
//! restored from a checkpoint and from the log entries that the machine has asked to keep. A difference between the
//! hosts reveals nondeterminism, or state that a restart would lose. All checks here fail by a panic.

use crate::interface::operations::Operations;
use crate::testing::host::{CallResult, Host, LOST_STATE, answer};
use crate::testing::workload::Drawn;
use core::time::Duration;
use margay_types::{Index, SequenceNumber, SessionId};

/// The time limit for `freeze`. In a server, `freeze` blocks a thread that many groups share.
const FREEZE_TIME_MAX: Duration = Duration::from_millis(1);
/// The number of attempts to meet `FREEZE_TIME_MAX`. One success is enough, because the computer may be busy.
const FREEZE_TRIES: usize = 50;

/// The beginning of the failure message for a slow `freeze`.
pub(super) const SLOW_FREEZE: &str = "`freeze` takes more than";

/// The part of a failure message that names the usual causes of nondeterminism.
const NONDETERMINISM: &str = "it uses the order of a hash map, a clock or a random number";

/// Two hosts of one machine, which must stay equal.
pub(super) struct Replicas<M> {
    /// The host that is never restarted.
    running: Host<M>,
    /// The host that is often rebuilt.
    rebuilt: Host<M>,
    /// The last index at which `fresh_copy` has returned a copy.
    last_copied: Option<Index>,
}

impl<M: Operations> Replicas<M> {
    pub(super) fn new(version: u32) -> Self {
        Self {
            running: Host::of_version(version, &[]),
            rebuilt: Host::of_version(version, &[]),
            last_copied: None,
        }
    }

    pub(super) const fn running(&self) -> &Host<M> {
        &self.running
    }

    pub(super) const fn rebuilt(&self) -> &Host<M> {
        &self.rebuilt
    }

    /// Takes `step` on both hosts, and returns the result of the running one.
    pub(super) fn on_both<T>(&mut self, step: impl Fn(&mut Host<M>) -> T) -> T {
        let result = step(&mut self.running);
        self.assert_receivers_open();
        step(&mut self.rebuilt);
        result
    }

    /// Applies a command on both hosts, and returns its result, which must be the same on both.
    pub(super) fn call(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        drawn: &Drawn<M>,
    ) -> CallResult {
        let first = self.running.call_encoded(session, sequence, drawn);
        self.assert_receivers_open();
        assert!(
            first == self.rebuilt.call_encoded(session, sequence, drawn),
            "the rebuilt machine answers otherwise at {sequence} of {session}: {NONDETERMINISM}, or {LOST_STATE}"
        );
        first
    }

    /// Sends `other` under the sequence number of a command whose result was `first`. Both hosts must return that
    /// result again, and one of them is rebuilt beforehand.
    pub(super) fn repeat(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        first: &CallResult,
        other: &Drawn<M>,
    ) {
        let again = self.running.call_encoded(session, sequence, other);
        assert!(
            *first == again,
            "the repetition of {sequence} of {session} was executed"
        );
        self.restart();
        let again = self.rebuilt.call_encoded(session, sequence, other);
        assert!(*first == again, "a repetition after a rebuild was executed");
    }

    pub(super) fn restart(&mut self) {
        self.rebuilt.rebuild();
    }

    /// Returns a host that is rebuilt from the running one, and has the same digest. Returns `None` if there has been
    /// no entry since the last call.
    pub(super) fn fresh_copy(&mut self) -> Option<crate::host::host::Host> {
        let index = self.running.index();
        (self.last_copied.replace(index) != Some(index)).then(|| self.running.rebuilt_copy())
    }

    /// Asserts that the running machine and a `fresh` copy of it give the same answer to a query.
    pub(super) fn assert_same_answer(
        &self,
        fresh: &crate::host::host::Host,
        query: &Drawn<M>,
        session: Option<SessionId>,
    ) {
        assert!(
            answer(&self.running.host, query, session) == answer(fresh, query, session),
            "the machine rebuilt at {} answers query {} otherwise: {NONDETERMINISM}, or {LOST_STATE}",
            self.running.index(),
            query.operation
        );
    }

    /// Asserts that both hosts have the same digest. `is_upgrade` says whether the last entry has raised the version.
    pub(super) fn assert_equal(&self, is_upgrade: bool) {
        let when = if is_upgrade {
            "after its version was raised at"
        } else {
            "at"
        };
        assert!(
            self.running.host.digest() == self.rebuilt.host.digest(),
            "the rebuilt machine differs {when} {}: {NONDETERMINISM}, or {LOST_STATE}",
            self.running.index()
        );
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "this measures a machine, and decides nothing in it"
    )]
    pub(super) fn assert_quick_freeze(&self) {
        extern crate std;
        let is_quick = (0..FREEZE_TRIES).any(|_| {
            let begun = std::time::Instant::now();
            let _frozen = self.running.host.freeze();
            begun.elapsed() <= FREEZE_TIME_MAX
        });
        assert!(
            is_quick,
            "{SLOW_FREEZE} {FREEZE_TIME_MAX:?}: keep the state in a `shared::Map`"
        );
    }

    /// Asserts that the last entry did not publish an event to a session that has ended.
    fn assert_receivers_open(&self) {
        if let Some(session) = self.running.missed_receiver() {
            panic!(
                "an event goes to session {session}, which has ended: forget it, and cancel its timers, in `on_session`"
            );
        }
    }
}
