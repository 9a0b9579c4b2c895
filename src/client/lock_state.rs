//! How a lock stands, and why it was not granted.
//!
//! A holder that is cut off is not told that its session has expired. So it judges by its own clock, from the time at
//! which it sent the last renewal that the group has confirmed.

use crate::calls::status::SessionFacts;
use crate::clock::{nanoseconds, reliable_until_ns};
use crate::error::ClientError;
use margay_resources::lock::{NAME_BYTES_MAX, Refused};
use margay_wire::Refusal;
use std::time::Duration;
use thiserror::Error;

/// What a holder knows of its lock.
///
/// ```text
///   Held <──> Doubtful
///     └──> Lost <──┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// Nobody else can have it for at least a tenth of the session timeout.
    Held,
    /// Four fifths of the timeout have passed without a confirmation. It is still held: begin to stop.
    Doubtful,
    /// Another may have it at any moment: stop now. This is final.
    Lost(LockLoss),
}

/// Why a lock, or a place in its queue, counts as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LockLoss {
    /// The group has confirmed nothing for nine tenths of the session timeout.
    #[error("the cluster has not confirmed it in time")]
    Unconfirmed,
    /// Its session has ended for this reason: see [`crate::SessionState::Ended`].
    #[error("its session has ended: {0}")]
    SessionEnded(Refusal),
}

/// Why a lock was not granted, or its release not confirmed. No request stays behind in either case: its session is
/// closed, or expires if the cluster cannot be reached.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LockError {
    /// It was not granted within the time of the wait.
    #[error("the lock is taken")]
    Taken,
    /// The machine takes no such request. Never [`Refused::Taken`].
    #[error(fmt = fmt_refused)]
    Refused(Refused),
    /// The lock or the place in its queue was lost.
    #[error("the lock is lost: {0}")]
    Lost(#[from] LockLoss),
    /// The cluster has not answered in time, or has refused.
    #[error(transparent)]
    Call(#[from] ClientError),
}

fn fmt_refused(why: &Refused, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
    match why {
        Refused::Taken => write!(formatter, "the lock is taken"),
        Refused::NameTooLong => write!(formatter, "a name has at most {NAME_BYTES_MAX} bytes"),
        Refused::TooMany => write!(formatter, "the group has too many holders and waiters"),
        Refused::NotInForce => write!(
            formatter,
            "there are no locks before `margay upgrade finalize`"
        ),
    }
}

/// The state of a lock that was granted to this session, and the time until which it lasts without news.
pub(crate) fn evaluate_lock(session: SessionFacts, now_ns: u64) -> (LockState, u64) {
    let timeout = Duration::from_millis(session.timeout_ms.into());
    let doubt_ns = session.confirmed_ns + nanoseconds(timeout) / 5 * 4;
    let loss_ns = reliable_until_ns(session.confirmed_ns, timeout);
    match session.end {
        Some(why) => (LockState::Lost(LockLoss::SessionEnded(why)), u64::MAX),
        None if now_ns < doubt_ns => (LockState::Held, doubt_ns),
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
            recoveries: 0,
            timeout_ms: 1_000,
            confirmed_ns: 5_000 * MS,
            end: None,
            close_after_ns: u64::MAX,
        };
        assert_eq!(
            evaluate_lock(session, 5_799 * MS),
            (LockState::Held, 5_800 * MS)
        );
        let doubtful = (LockState::Doubtful, 5_900 * MS);
        assert_eq!(evaluate_lock(session, 5_800 * MS), doubtful);
        let unconfirmed = LockState::Lost(LockLoss::Unconfirmed);
        assert_eq!(evaluate_lock(session, 5_900 * MS).0, unconfirmed);
        session.end = Some(Refusal::SessionExpired);
        let ended = LockState::Lost(LockLoss::SessionEnded(Refusal::SessionExpired));
        assert_eq!(evaluate_lock(session, 5_000 * MS).0, ended);
    }
}
