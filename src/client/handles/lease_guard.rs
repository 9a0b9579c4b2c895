//! A lease of `kv` that is held, and the task or thread that renews it.

use super::keyspace::Keyspace;
use super::lock_guard::{CLOCK_POLL_INTERVAL, deadline_after};
use super::own_session::OwnSession;
use super::session::Session;
use super::waits::{self, awaitable, public_calls, spawn};
use crate::calls::status::{ClientState, SessionState};
use crate::calls::watch_cell::WatchCell;
use crate::clock::{left, now_ns};
use crate::error::ClientError;
use crate::kv::{LeaseError, LeaseLoss, LeaseValidity};
use crate::strategy::ReadAt;
use crate::watch::REOPEN_DELAY;
use margay_machine::Command;
use margay_resources::kv::{As, Caller, Grant, Kv, Refused, Renew, RenewAs, Revoke};
use margay_wire::Refusal;
use std::time::Duration;

/// A lease of the machine `kv` that renews itself, from [`Keyspace::grant_lease`]. Keys that are put with its
/// [id](Self::id) are deleted when it ends.
///
/// It counts as lost before the group can let it expire. Ask [`Self::check`] before each step of the work, or wait for
/// [`Self::lost`] beside it. If somebody else revokes the lease, the guard learns that with its next renewal.
///
/// Dropping it revokes the lease in the background. If the program or its client ends first, the lease runs out by
/// itself: only [`Self::release`] waits until it is gone.
#[derive(Debug)]
#[must_use = "dropping it revokes the lease"]
pub struct LeaseGuard {
    held: HeldLease,
}

/// What a guard and its renewer share.
#[derive(Clone, Debug)]
struct HeldLease {
    shared: Session<Kv>,
    id: i64,
    validity: WatchCell<LeaseValidity>,
    action: WatchCell<RenewerAction>,
}

/// What the guard wants of its renewer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RenewerAction {
    Renew,
    Revoke,
    /// The guard has revoked the lease itself.
    Nothing,
}

public_calls!(
    impl Keyspace<Kv> {
        /// Creates a lease, and renews it five times per `ttl` until the guard is dropped. `ttl` is rounded up to whole
        /// seconds, and to at least two. The guard has a session of its own, and a task or a thread.
        ///
        /// On Tokio, the future may be dropped at any point. At worst, a lease without keys stays until it runs out.
        ///
        /// # Errors
        /// `Refused`. `Call` if a request is not answered within the timeout of this handle. `Lost` if the answer took
        /// almost the whole `ttl`.
        pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseGuard, LeaseError> {
            let shared = self.store()?;
            let seconds = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
            let session = open(&shared, shared.client.driver().deadline_ns()).await?;
            let sent_ns = now_ns();
            let lease = call(&session, Grant::new(seconds)).await??;
            let held = HeldLease {
                shared,
                id: lease.id,
                validity: WatchCell::new(LeaseValidity::new(lease.ttl_seconds, sent_ns)),
                action: WatchCell::new(RenewerAction::Renew),
            };
            spawn("margay-lease", session.group, held.clone().run(session))?;
            let guard = LeaseGuard { held };
            guard.check()?;
            Ok(guard)
        }
    }
);

public_calls!(
    impl LeaseGuard {
        /// Revokes the lease, which deletes its keys, and waits until the group has confirmed that. `Ok` means that it
        /// was held all the time. On Tokio, dropping the future is like dropping the guard.
        ///
        /// # Errors
        /// `Lost` if it was lost. `Call` if it was held until now, but its end was not confirmed within the timeout of
        /// its keyspace's handle. It is not renewed again in either case.
        pub async fn release(self) -> Result<(), LeaseError> {
            self.check()?;
            let revoked = self.held.revoke().await?;
            self.held.action.change(|action| *action = RenewerAction::Nothing);
            Ok(revoked.map(drop).map_err(|_| LeaseLoss::Ended)?)
        }
    }
);

impl LeaseGuard {
    /// The id that binds a key to this lease: see [`Put::lease`](crate::resources::kv::Put::lease).
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.held.id
    }

    /// Checks that the lease is not lost at this moment. It asks no server but reads the clock, so it is right even in
    /// the first instant after a pause of the process.
    ///
    /// # Errors
    /// Why it is lost.
    pub fn check(&self) -> Result<(), LeaseLoss> {
        self.held.loss().map_or(Ok(()), Err)
    }

    /// Returns the time of [`crate::clock::now_ns`] before which the group cannot expire the lease, even if a clock is
    /// slewed. The lease counts as lost from then on. Each renewal moves this time on.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        self.held.validity.value().loss_ns()
    }

    pub(super) async fn until_loss(&self, timeout: Duration) -> Option<LeaseLoss> {
        let (until_ns, validity) = (deadline_after(timeout), &self.held.validity);
        while self.held.loss().is_none() && now_ns() < until_ns {
            let time = left(validity.value().loss_ns().min(until_ns)).min(CLOCK_POLL_INTERVAL);
            waits::within(time, validity.until(|it| it.loss(now_ns()))).await;
        }
        self.held.loss()
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.held.action.change(|action| {
            if *action == RenewerAction::Renew {
                *action = RenewerAction::Revoke;
            }
        });
    }
}

impl HeldLease {
    fn loss(&self) -> Option<LeaseLoss> {
        // The clock is read first. So a renewal that this does not see finds the time as late, and the loss stays.
        let now_ns = now_ns();
        self.validity.value().loss(now_ns)
    }

    /// Renews until the lease is lost. It revokes only when the guard has gone, because its holder needs time to stop.
    async fn run(self, mut session: OwnSession<Kv>) {
        let other = |action| (action != RenewerAction::Renew).then_some(action);
        let mut due_ns = self.validity.value().renewal_ns();
        while (waits::within(left(due_ns), self.action.until(other)).await).is_none()
            && self.loss().is_none()
            && self.shared.client.state() != ClientState::Closed
        {
            let sent_ns = now_ns();
            let is_renewed = match self.renew(&mut session).await {
                Ok(is_renewed) => is_renewed,
                Err(ClientError::NoGroup(_) | ClientError::Refused(Refusal::NotFound)) => false,
                Err(_) => {
                    due_ns = deadline_after(REOPEN_DELAY);
                    continue;
                }
            };
            self.validity
                .change(|it| it.on_answer(is_renewed, sent_ns, now_ns()));
            due_ns = self.validity.value().renewal_ns();
        }
        drop(session);
        if self.action.until(other).await == RenewerAction::Revoke {
            // If this fails, the lease runs out by itself.
            let _ = self.revoke().await;
        }
    }

    /// Returns whether the store still has the lease. It waits for as long as an answer is of use, so that an outage
    /// does not pile up renewals.
    async fn renew(&self, session: &mut OwnSession<Kv>) -> Result<bool, ClientError> {
        let until_ns = self.validity.value().loss_ns();
        if matches!(session.state(), SessionState::Ended(_)) {
            *session = open(&self.shared, until_ns).await?;
        }
        let (timed_session, renew) = (session.within(left(until_ns)), Renew(vec![self.id]));
        let renewed = awaitable(timed_session.call(&renew)).await?;
        if let Err(Refused::Denied(_)) = renewed {
            let renewed =
                awaitable(timed_session.call(&RenewAs(vec![(Caller::Owner, self.id)]))).await?;
            return Ok(renewed.is_ok_and(|(_, ttls)| matches!(ttls[..], [Ok(1..)])));
        }
        Ok(renewed.is_ok_and(|it| it.ttl_seconds.iter().any(|ttl| *ttl > 0)))
    }

    async fn revoke(&self) -> Result<Result<u64, Refused>, ClientError> {
        call(&self.shared, Revoke(self.id)).await
    }
}

/// Names the caller only if the store has users: older stores do not know such commands.
async fn call<C, T>(session: &Session<Kv>, command: C) -> Result<Result<T, Refused>, ClientError>
where
    C: Command<Kv, Output = Result<T, Refused>>,
    As<'static, C>: Command<Kv, Output = Result<T, Refused>>,
{
    match awaitable(session.call(&command)).await? {
        Err(Refused::Denied(_)) => awaitable(session.call(&As(Caller::Owner, command))).await,
        output => Ok(output),
    }
}

/// In the shared session, a renewal would wait behind the program's other commands.
async fn open(shared: &Session<Kv>, until_ns: u64) -> Result<OwnSession<Kv>, ClientError> {
    let client = shared.client.read_at(ReadAt::Leader).within(left(until_ns));
    awaitable(Session::new(client, shared.group).open()).await
}
