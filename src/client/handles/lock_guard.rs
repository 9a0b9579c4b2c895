//! Acquires and holds locks of the state machine `lock`. `LockRequest` is a pending request, and `LockGuard` is a
//! granted lock.
//!
//! Each request opens a separate session, which is closed when the request or its guard is dropped. Closing the session
//! removes the request from the lock's wait queue, or releases the lock. That works even if the answer to the request
//! was lost.
//!
//! A *fence* is a fencing token: a number that the group assigns to each request.
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future.

use super::keyspace::Keyspace;
use super::own_session::OwnSession;
use super::sending::Events;
use super::session::Session;
use super::waits::{self, awaitable, public_calls};
use crate::clock::{nanoseconds, now_ns, reliable_until_ns, time_left};
use crate::error::{ClientError, EventError};
use crate::lock_state::{LockError, LockLoss, LockState, evaluate_lock};
use crate::strategy::{ReadAt, Renewal};
use margay_resources::lock::{Acquire, Acquired, Locks, Outcome, Refused};
use margay_types::Overflow;
use margay_wire::Refusal;
use std::sync::OnceLock;
use std::time::Duration;

/// The longest time that a guard sleeps between readings of the clock while it waits for a loss. Timers stop while the
/// computer is suspended, so a single long timer could fire too late.
pub(super) const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A request for a lock that the group has queued, or has already granted. Dropping the request withdraws it.
#[derive(Debug)]
#[must_use = "dropping it withdraws the request"]
pub struct LockRequest {
    session: OwnSession<Locks>,
    fence: u64,
    /// The events of the session, one of which will report the grant. `None` if the lock was granted immediately.
    events: Option<Events<Outcome>>,
    /// The deadline for the grant.
    until_ns: u64,
    /// The deadline for the group's answer to `Acquire`, which says whether the request is granted or queued. It
    /// follows from the timeout of the handle.
    answer_deadline_ns: u64,
}

/// A lock that was granted. Dropping the guard releases the lock, also during a panic.
///
/// Margay cannot stop a holder that has lost its lock. Call [`Self::check`] before each step of the work, or wait for
/// [`Self::lost`] concurrently with the work. Also pass the [fence](Self::fence), a fencing token, to the resource that
/// the lock protects.
///
/// The client renews the lock's session ten times per session timeout. If the renewals are not confirmed, the guard
/// reports the lock as lost before the group can grant it to another client. The lock can end without that advance
/// warning only in these cases:
///
/// * Its keyspace is deleted.
/// * Its client is closed.
/// * An operator recovers its group by force, and the recovery discards the grant.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::lock::Locks;
/// use margay_client::{Keyspace, LockError, sync};
/// use std::time::Duration;
///
/// async fn on_tokio(locks: &Keyspace<Locks>, step: impl Fn(u64)) -> Result<(), LockError> {
///     let guard = locks.lock_within("nightly", Duration::from_secs(20)).await?;
///     for _ in 0..3 {
///         guard.check()?;
///         step(guard.fence());
///     }
///     guard.release().await
/// }
///
/// fn with_threads(locks: &sync::Keyspace<Locks>, step: impl Fn(u64)) -> Result<(), LockError> {
///     let guard = locks.lock_within("nightly", Duration::from_secs(20))?;
///     for _ in 0..3 {
///         guard.check()?;
///         step(guard.fence());
///     }
///     guard.release()
/// }
/// ```
#[derive(Debug)]
#[must_use = "dropping it releases the lock"]
pub struct LockGuard {
    session: OwnSession<Locks>,
    fence: u64,
    /// The first loss that was reported to the holder. It is kept so that a late renewal cannot make the lock count as
    /// held again.
    loss: OnceLock<LockLoss>,
}

public_calls!(
    impl Keyspace<Locks> {
        /// Acquires the lock with this name, and waits as long as necessary. Waiters get the lock in the order of their
        /// requests. Locks are not reentrant.
        ///
        /// On Tokio, dropping the future at any point withdraws the request, or releases the lock.
        ///
        /// # Errors
        /// Returns `Call` if the request is not answered within the timeout of this handle, `Lost` if its session ends
        /// during the wait, and `Refused` if the state machine rejects the request.
        pub async fn lock(&self, name: &str) -> Result<LockGuard, LockError> {
            let request = LockRequest::send(self.of(name), name, None).await?;
            awaitable(request.granted()).await
        }

        /// Acquires a lock like [`Self::lock`], but waits for at most `wait`, measured by the local clock.
        ///
        /// The call may take longer than `wait` if the cluster is slow to say whether the request is granted or queued.
        /// That answer may take up to the timeout of this handle.
        ///
        /// # Errors
        /// Returns `Taken` if the lock is not granted within `wait`. See also [`Self::lock`].
        pub async fn lock_within(
            &self,
            name: &str,
            wait: Duration,
        ) -> Result<LockGuard, LockError> {
            let request = LockRequest::send(self.of(name), name, Some(wait)).await?;
            awaitable(request.granted()).await
        }

        /// Acquires the lock with this name if it is free, without waiting for its holder.
        ///
        /// # Errors
        /// Returns `Taken` if the lock is held. See also [`Self::lock`].
        pub async fn try_lock(&self, name: &str) -> Result<LockGuard, LockError> {
            awaitable(self.lock_within(name, Duration::ZERO)).await
        }

        /// Joins the wait queue of a lock, but does not wait for the grant. Call `LockRequest::granted` to wait for it.
        /// The two calls together are the same as [`Self::lock`], or as [`Self::lock_within`] if `wait` is given.
        ///
        /// # Errors
        /// Returns `Call` if the request is not answered within the timeout of this handle, and `Refused` if the state
        /// machine rejects it. Returns `Taken` only if the lock is held and `wait` has already run out.
        pub async fn request_lock(
            &self,
            name: &str,
            wait: Option<Duration>,
        ) -> Result<LockRequest, LockError> {
            LockRequest::send(self.of(name), name, wait).await
        }
    }
);

impl LockRequest {
    /// Opens a separate session and requests the lock in it. `shared` is the shared session of the group that holds the
    /// lock `name`.
    async fn send(
        shared: Session<Locks>,
        name: &str,
        wait: Option<Duration>,
    ) -> Result<Self, LockError> {
        let until_ns = deadline_after(wait.unwrap_or(Duration::MAX));
        let answer_deadline_ns = shared.client.driver().deadline_ns();
        let client = shared.client.read_at(ReadAt::Leader);
        let client = client.renewing(Renewal::Eager);
        let client = client.on_overflow(Overflow::LoseOldest);
        let session = awaitable(Session::new(client, shared.group).open()).await?;
        // Send the remaining wait to the group, which enforces it too. Otherwise a paused process could be granted a
        // lock that it no longer wants.
        let wait = wait.map(|_| time_left(until_ns));
        let timed_session = session.within(time_left(answer_deadline_ns));
        let (acquired, events) =
            awaitable(timed_session.call_and_listen(&Acquire { name, wait })).await?;
        let (fence, events) = match acquired {
            Acquired::Granted { fence } => (fence, None),
            Acquired::Queued { fence } => (fence, Some(events)),
            Acquired::Refused(Refused::Taken) => return Err(LockError::Taken),
            Acquired::Refused(why) => return Err(LockError::Refused(why)),
        };
        Ok(Self {
            session,
            fence,
            events,
            until_ns,
            answer_deadline_ns,
        })
    }

    /// Returns whether the request had to join the wait queue, because the lock was held when the request arrived.
    #[must_use]
    pub const fn is_queued(&self) -> bool {
        self.events.is_some()
    }
}

public_calls!(
    impl LockRequest {
        /// Waits until the lock is granted, and returns its guard.
        ///
        /// # Errors
        /// Returns `Taken` if the `wait` of the request runs out. Returns `Lost` if the session of the request has
        /// ended, or if the group does not confirm in time that the session is still open.
        pub async fn granted(mut self) -> Result<LockGuard, LockError> {
            while let Some(events) = &mut self.events {
                match awaitable(events.next_within(time_left(self.until_ns))).await {
                    Ok(outcome) if outcome.is_granted => break,
                    Ok(_) | Err(EventError::TimedOut) => return Err(LockError::Taken),
                    Err(EventError::SessionEnded(why)) => return Err(session_ended_error(why)),
                    // Keep waiting. Even `Lost` cannot mean that the outcome was dropped: it is the session's only
                    // event, and a full event buffer drops only older events.
                    Err(EventError::Suspended | EventError::Resumed | EventError::Lost(_)) => {}
                    Err(error @ (EventError::Undecodable(_) | EventError::Call(_))) => {
                        return Err(ClientError::BadAnswer(error.to_string()).into());
                    }
                }
            }
            // The process may have been paused since the grant, and the session may have expired meanwhile. So wait
            // until the session is known to be open.
            let status = &self.session.own.status;
            let known = status.until(|it| match (evaluate_lock(it, now_ns()).0, it.end) {
                (_, Some(why)) => Some(Err(session_ended_error(why))),
                (state, None) => (state == LockState::Held).then_some(Ok(())),
            });
            let deadline_ns = self.until_ns.max(self.answer_deadline_ns);
            let known = waits::within(time_left(deadline_ns), known).await;
            known.unwrap_or(Err(LockLoss::Unconfirmed.into()))?;
            Ok(LockGuard {
                session: self.session,
                fence: self.fence,
                loss: OnceLock::new(),
            })
        }
    }
);

public_calls!(
    impl LockGuard {
        /// Releases the lock, and waits until the group has confirmed that. `Ok` means that the lock was held without
        /// interruption.
        ///
        /// # Errors
        /// Returns `Lost` if the lock was already lost. Returns `Call` if the lock was held until now, but the release
        /// was not confirmed in time. The lock is then freed at the latest when its session expires.
        pub async fn release(self) -> Result<(), LockError> {
            self.check()?;
            let closed = awaitable(self.session.clone().close()).await;
            match self.session.own.status.value().end {
                None | Some(Refusal::SessionClosed) => Ok(closed?),
                Some(why) => Err(session_ended_error(why)),
            }
        }
    }
);

impl LockGuard {
    /// Returns the fencing token of this grant, a number that is greater than those of all earlier grants of this lock.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Returns the current state of the lock. This reads the clock, so the result is correct even immediately after the
    /// process was paused.
    #[must_use]
    pub fn state(&self) -> LockState {
        self.evaluate().0
    }

    /// Checks that the lock is not lost at this moment. This contacts no server.
    ///
    /// # Errors
    /// Returns the reason if the lock is lost.
    pub fn check(&self) -> Result<(), LockLoss> {
        loss_of(self.state()).map_or(Ok(()), Err)
    }

    /// Returns the time at which the lock will count as lost, unless a renewal is confirmed first. The time is on the
    /// clock of [`crate::clock::now_ns`]. The group cannot expire the lock earlier, even if a time daemon slews a
    /// clock.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        reliable_until_ns(self.session.confirmed_ns(), self.session.timeout())
    }

    /// Waits until the lock is `Doubtful` (still held, but its renewals are overdue) or `Lost`, and returns that state.
    /// Returns `None` after `timeout`.
    pub(super) async fn until_doubt(&self, timeout: Duration) -> Option<LockState> {
        let unless_held = |state| (state != LockState::Held).then_some(state);
        self.until(timeout, unless_held).await
    }

    /// Waits until the lock is lost, and returns the reason. Returns `None` after `timeout`.
    pub(super) async fn until_loss(&self, timeout: Duration) -> Option<LockLoss> {
        self.until(timeout, loss_of).await
    }

    /// Waits until `select` returns `Some` for the state of the lock, and returns that value. Returns `None` after
    /// `timeout`.
    async fn until<T>(&self, timeout: Duration, select: fn(LockState) -> Option<T>) -> Option<T> {
        let until_ns = deadline_after(timeout);
        loop {
            let (state, next_change_ns) = self.evaluate();
            if select(state).is_some() || now_ns() >= until_ns {
                return select(state);
            }
            let time = time_left(next_change_ns.min(until_ns)).min(CLOCK_POLL_INTERVAL);
            waits::within(time, self.session.own.status.ended()).await;
        }
    }

    /// Returns the state of the lock, and the time at which that state changes unless a renewal is confirmed. The first
    /// time that this finds the lock lost, it records the loss and schedules the close of the session.
    fn evaluate(&self) -> (LockState, u64) {
        let (state, next_change_ns) = evaluate_lock(self.session.own.status.value(), now_ns());
        match loss_of(state).or(self.loss.get().copied()) {
            Some(loss) => (
                LockState::Lost(*self.loss.get_or_init(|| self.schedule_close(loss))),
                u64::MAX,
            ),
            None => (state, next_change_ns),
        }
    }

    /// Arranges for the session of a lost lock to be closed, and returns `loss`.
    ///
    /// A group expires no sessions while it has no leader, so the session may still exist after the lock counts as
    /// lost. Without the close, other clients could not get the lock until this guard is dropped.
    ///
    /// The close is delayed until a full session timeout has passed since the last confirmed request. The holder thus
    /// has as much time to stop as if the session expired.
    fn schedule_close(&self, loss: LockLoss) -> LockLoss {
        let timeout_end_ns = self.session.confirmed_ns() + nanoseconds(self.session.timeout());
        let status = &self.session.own.status;
        status.change(|known| known.close_after_ns = timeout_end_ns);
        loss
    }
}

const fn loss_of(state: LockState) -> Option<LockLoss> {
    match state {
        LockState::Lost(loss) => Some(loss),
        LockState::Held | LockState::Doubtful => None,
    }
}

const fn session_ended_error(why: Refusal) -> LockError {
    LockError::Lost(LockLoss::SessionEnded(why))
}

pub(super) fn deadline_after(time: Duration) -> u64 {
    now_ns().saturating_add(nanoseconds(time))
}
