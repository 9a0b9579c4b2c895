//! The states and errors of a distributed lock, and the function that derives a lock's state from the client session
//! that holds the lock.
//!
//! A Raft group frees a lock when the holder's session expires. A holder that is cut off from the cluster cannot be
//! notified of that, so it measures the session timeout on its own clock. The holder renews the session periodically.
//! The timeout restarts when the holder sends a renewal, provided that the group confirms that renewal.

use crate::calls::status::SessionFacts;
use crate::clock::{nanoseconds, reliable_until_ns};
use crate::error::ClientError;
use margay_resources::lock::{NAME_BYTES_MAX, Refused};
use margay_wire::Refusal;
use std::time::Duration;
use thiserror::Error;

/// The state of a lock, as far as its holder can know it.
///
/// The state can alternate between `Held` and `Doubtful`. Both can change to `Lost`, which is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// The lock is held. At least a twelfth of the session timeout remains before it can count as lost.
    Held,
    /// The group has confirmed no renewal for three quarters of the session timeout. The lock is still held, but the
    /// holder should begin to stop its work.
    Doubtful,
    /// Another client may get the lock at any moment, so the holder must stop immediately. This state is final.
    Lost(LockLoss),
}

/// The reason why a held lock, or a request that waits for a lock, counts as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LockLoss {
    /// The group has confirmed no renewal for five sixths of the session timeout.
    #[error("the cluster has not confirmed it in time")]
    Unconfirmed,
    /// The session that held or awaited the lock has ended, for the given reason. See [`crate::SessionState::Ended`].
    #[error("its session has ended: {0}")]
    SessionEnded(Refusal),
}

/// The reason why a lock was not granted, or why its release was not confirmed.
///
/// Neither failure leaves the lock held or requested forever. The client closes the session that it used for the lock.
/// If the cluster cannot be reached, that session expires instead.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LockError {
    /// The lock was not granted within the time that the caller was willing to wait.
    #[error("the lock is taken")]
    Taken,
    /// The state machine has rejected the request. A lock that is taken is reported as `LockError::Taken`, so the
    /// reason here is never [`Refused::Taken`].
    #[error(fmt = fmt_refused)]
    Refused(Refused),
    /// The lock was lost, or the request was lost while it waited for the lock.
    #[error("the lock is lost: {0}")]
    Lost(#[from] LockLoss),
    /// The cluster has not answered the request in time, or has refused it.
    #[error(transparent)]
    Call(#[from] ClientError),
}

fn fmt_refused(reason: &Refused, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
    match reason {
        Refused::Taken => write!(formatter, "the lock is taken"),
        Refused::NameTooLong => write!(formatter, "a name has at most {NAME_BYTES_MAX} bytes"),
        Refused::TooMany => write!(formatter, "the group has too many holders and waiters"),
        Refused::NotInForce => write!(
            formatter,
            "there are no locks before `margay upgrade finalize`"
        ),
    }
}

/// Returns the state of a lock that was granted to `session`. Also returns the time at which that state will change if
/// no further renewal is confirmed.
pub(crate) fn evaluate_lock(session: SessionFacts, now_ns: u64) -> (LockState, u64) {
    let timeout = Duration::from_millis(session.timeout_ms.into());
    let doubtful_ns = session.confirmed_ns + nanoseconds(timeout) / 4 * 3;
    let loss_ns = reliable_until_ns(session.confirmed_ns, timeout);
    match session.end {
        Some(reason) => (LockState::Lost(LockLoss::SessionEnded(reason)), u64::MAX),
        None if now_ns < doubtful_ns => (LockState::Held, doubtful_ns),
        None if now_ns < loss_ns => (LockState::Doubtful, loss_ns),
        None => (LockState::Lost(LockLoss::Unconfirmed), u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::SessionId;

    #[test]
    fn a_lock_is_in_doubt_and_then_lost_before_its_session_can_expire() {
        const MS: u64 = 1_000_000;
        let mut session = SessionFacts {
            id: SessionId::new(1),
            recovery_number: 0,
            timeout_ms: 1_200,
            confirmed_ns: 5_000 * MS,
            end: None,
            close_after_ns: u64::MAX,
        };
        assert_eq!(
            evaluate_lock(session, 5_899 * MS),
            (LockState::Held, 5_900 * MS)
        );
        let doubtful = (LockState::Doubtful, 6_000 * MS);
        assert_eq!(evaluate_lock(session, 5_900 * MS), doubtful);
        let unconfirmed = LockState::Lost(LockLoss::Unconfirmed);
        assert_eq!(evaluate_lock(session, 6_000 * MS).0, unconfirmed);
        session.end = Some(Refusal::SessionExpired);
        let ended = LockState::Lost(LockLoss::SessionEnded(Refusal::SessionExpired));
        assert_eq!(evaluate_lock(session, 5_000 * MS).0, ended);
    }
}
