//! A lock that is asked for, and one that is held.
//!
//! Each request has a session of its own. So whatever ends the request closes the session, and that takes it out of the
//! queue or releases the lock, even if its fence never arrived.

use super::keyspace::Keyspace;
use super::own_session::OwnSession;
use super::sending::Events;
use super::session::Session;
use super::waits::{self, awaitable, public_calls};
use crate::clock::{left, nanoseconds, now_ns, reliable_until_ns};
use crate::error::{ClientError, EventError};
use crate::lock_state::{LockError, LockLoss, LockState, evaluate_lock};
use crate::strategy::{ReadAt, Renewal};
use margay_resources::lock::{Acquire, Acquired, Locks, Outcome, Refused};
use margay_types::Overflow;
use margay_wire::Refusal;
use std::sync::OnceLock;
use std::time::Duration;

/// The longest wait between two looks at the clock. Timers stand still while the machine is suspended.
pub(super) const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A request for a lock that has its place in the queue. Dropping it withdraws it.
#[derive(Debug)]
#[must_use = "dropping it withdraws the request"]
pub struct LockRequest {
    session: OwnSession<Locks>,
    fence: u64,
    /// Where the grant will come from; `None` if it has come with the answer.
    events: Option<Events<Outcome>>,
    /// When the wait ends.
    until_ns: u64,
    /// When the time for the cluster's answer ends.
    answer_ns: u64,
}

/// A lock that was granted. Dropping it releases the lock, also in a panic.
///
/// Nothing can stop a holder that has lost its lock. Ask [`Self::check`] before each step of the work, or wait for
/// [`Self::lost`] beside it, and pass the [fence](Self::fence) to whatever the lock protects.
///
/// The client renews the lock ten times per session timeout. It counts as lost before the group can give it to another.
/// Only the deletion of its keyspace and the closing of its client end it without that warning.
#[derive(Debug)]
#[must_use = "dropping it releases the lock"]
pub struct LockGuard {
    session: OwnSession<Locks>,
    fence: u64,
    /// A loss that the holder was told of. A late confirmation does not take it back.
    loss: OnceLock<LockLoss>,
}

public_calls!(
    impl Keyspace<Locks> {
        /// Waits for the lock with this name. Waiters get it in the order in which they asked. It is not reentrant.
        /// On Tokio, dropping the future at any point withdraws the request, or releases the lock.
        ///
        /// # Errors
        /// `Call` if the request is not answered within the timeout of this handle. `Lost` if its session ends while it
        /// waits. `Refused`.
        pub async fn lock(&self, name: &str) -> Result<LockGuard, LockError> {
            let request = LockRequest::send(self.of(name), name, None).await?;
            awaitable(request.granted()).await
        }

        /// Like [`Self::lock`], but waits for at most `wait` by this host's clock. The cluster has the timeout of this
        /// handle for its first answer, even if that is longer.
        ///
        /// # Errors
        /// `Taken` when the time is over. See also [`Self::lock`].
        pub async fn lock_within(
            &self,
            name: &str,
            wait: Duration,
        ) -> Result<LockGuard, LockError> {
            let request = LockRequest::send(self.of(name), name, Some(wait)).await?;
            awaitable(request.granted()).await
        }

        /// Takes the lock if it is free.
        ///
        /// # Errors
        /// `Taken` if it is not. See also [`Self::lock`].
        pub async fn try_lock(&self, name: &str) -> Result<LockGuard, LockError> {
            awaitable(self.lock_within(name, Duration::ZERO)).await
        }

        /// The first half of [`Self::lock`], or of [`Self::lock_within`]: it takes a place in the queue.
        ///
        /// # Errors
        /// `Call` or `Refused`. `Taken` only if `wait` has run out already.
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
    /// `shared` is the session of the group that has the name.
    async fn send(
        shared: Session<Locks>,
        name: &str,
        wait: Option<Duration>,
    ) -> Result<Self, LockError> {
        let until_ns = deadline_after(wait.unwrap_or(Duration::MAX));
        let answer_ns = shared.client.driver().deadline_ns();
        let client = shared.client.read_at(ReadAt::Leader);
        let client = client.renewing(Renewal::Eager);
        let client = client.on_overflow(Overflow::LoseOldest);
        let session = awaitable(Session::new(client, shared.group).open()).await?;
        // The group keeps the time, too: a process that is stopped must not get a lock that it no longer wants.
        let wait = wait.map(|_| left(until_ns));
        let timed_session = session.within(left(answer_ns));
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
            answer_ns,
        })
    }

    /// Whether the lock was taken when the request arrived.
    #[must_use]
    pub const fn is_queued(&self) -> bool {
        self.events.is_some()
    }
}

public_calls!(
    impl LockRequest {
        /// Waits for the grant.
        ///
        /// # Errors
        /// `Taken` when the time of the wait is over. `Lost` if the session has ended.
        pub async fn granted(mut self) -> Result<LockGuard, LockError> {
            while let Some(events) = &mut self.events {
                match awaitable(events.next_within(left(self.until_ns))).await {
                    Ok(outcome) if outcome.is_granted => break,
                    Ok(_) | Err(EventError::TimedOut) => return Err(LockError::Taken),
                    Err(EventError::SessionEnded(why)) => return Err(ended(why)),
                    // The session gets only one event, and the newest one is never lost.
                    Err(EventError::Suspended | EventError::Resumed | EventError::Lost(_)) => {}
                    Err(error @ (EventError::Undecodable(_) | EventError::Call(_))) => {
                        return Err(ClientError::BadAnswer(error.to_string()).into());
                    }
                }
            }
            // The grant may have waited in a stopped process. It counts once the session is known to live.
            let status = &self.session.own.status;
            let known = status.until(|it| match (evaluate_lock(it, now_ns()).0, it.end) {
                (_, Some(why)) => Some(Err(ended(why))),
                (state, None) => (state == LockState::Held).then_some(Ok(())),
            });
            let known = waits::within(left(self.until_ns.max(self.answer_ns)), known).await;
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
        /// Releases the lock, and waits until the group has confirmed that. `Ok` means that it was held all the time.
        ///
        /// # Errors
        /// `Lost` if it was lost. `Call` if it was held until now, but the release was not confirmed in time: the lock
        /// is then free when its session expires.
        pub async fn release(self) -> Result<(), LockError> {
            self.check()?;
            let closed = awaitable(self.session.clone().close()).await;
            match self.session.own.status.value().end {
                None | Some(Refusal::SessionClosed) => Ok(closed?),
                Some(why) => Err(ended(why)),
            }
        }
    }
);

impl LockGuard {
    /// A number that is greater than that of all earlier grants of this lock.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// The state at this moment, by the clock: it is right even in the first instant after a pause of the process.
    #[must_use]
    pub fn state(&self) -> LockState {
        self.evaluate().0
    }

    /// Checks that the lock is not lost at this moment. It asks no server.
    ///
    /// # Errors
    /// Why it is lost.
    pub fn check(&self) -> Result<(), LockLoss> {
        loss_of(self.state()).map_or(Ok(()), Err)
    }

    /// Returns the time of [`crate::clock::now_ns`] before which the group cannot expire the lock, even if a clock is
    /// slewed. The lock counts as lost from then on. Each renewal moves this time on.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        reliable_until_ns(self.session.confirmed_ns(), self.session.timeout())
    }

    /// Waits until the lock is in doubt or lost.
    pub(super) async fn until_doubt(&self, timeout: Duration) -> Option<LockState> {
        let doubt = |state| (state != LockState::Held).then_some(state);
        self.until(timeout, doubt).await
    }

    pub(super) async fn until_loss(&self, timeout: Duration) -> Option<LockLoss> {
        self.until(timeout, loss_of).await
    }

    async fn until<T>(&self, timeout: Duration, find: fn(LockState) -> Option<T>) -> Option<T> {
        let until_ns = deadline_after(timeout);
        loop {
            let (state, lasts_ns) = self.evaluate();
            if find(state).is_some() || now_ns() >= until_ns {
                return find(state);
            }
            let time = left(lasts_ns.min(until_ns)).min(CLOCK_POLL_INTERVAL);
            waits::within(time, self.session.own.status.ended()).await;
        }
    }

    fn evaluate(&self) -> (LockState, u64) {
        let (state, lasts_ns) = evaluate_lock(self.session.own.status.value(), now_ns());
        match loss_of(state).or(self.loss.get().copied()) {
            Some(loss) => (
                LockState::Lost(*self.loss.get_or_init(|| self.give_up(loss))),
                u64::MAX,
            ),
            None => (state, lasts_ns),
        }
    }

    /// The session may live on, because time stands still without a leader. Then it must not keep the lock from all
    /// others until this guard is dropped. The session is closed only after its whole timeout, which leaves the
    /// holder as much time to stop as an expiry would.
    fn give_up(&self, loss: LockLoss) -> LockLoss {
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

const fn ended(why: Refusal) -> LockError {
    LockError::Lost(LockLoss::SessionEnded(why))
}

pub(super) fn deadline_after(time: Duration) -> u64 {
    now_ns().saturating_add(nanoseconds(time))
}
