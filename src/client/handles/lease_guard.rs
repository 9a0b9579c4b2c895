//! Defines `LeaseGuard`, which holds a lease of the state machine `kv`, and the *renewer*, a background task or thread
//! that keeps the lease from expiring.
//!
//! A lease has a time to live (TTL). When the lease ends, the store deletes the keys that are attached to it.
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future.

use super::keyspace::Keyspace;
use super::lock_guard::{CLOCK_POLL_INTERVAL, deadline_after};
use super::own_session::OwnSession;
use super::session::Session;
use super::waits::{self, awaitable, public_calls, spawn};
use crate::calls::status::{ClientState, SessionState};
use crate::calls::watch_cell::WatchCell;
use crate::clock::{now_ns, time_left};
use crate::error::ClientError;
use crate::kv::{LeaseError, LeaseLoss, LeaseValidity};
use crate::strategy::ReadAt;
use crate::watch::REOPEN_DELAY;
use margay_machine::Command;
use margay_resources::kv::{As, Caller, Grant, Kv, Refused, Renew, RenewAs, Revoke};
use margay_wire::Refusal;
use std::time::Duration;

/// A lease of the state machine `kv` that is renewed in the background, created by [`Keyspace::grant_lease`]. Keys that
/// are put with its [id](Self::id) are deleted when the lease ends.
///
/// If renewals are not confirmed, the guard reports the lease as lost before the group can expire it. Call
/// [`Self::check`] before each step of the work, or wait for [`Self::lost`] concurrently with the work. If another
/// client revokes the lease, the guard notices that at its next renewal.
///
/// Dropping the guard revokes the lease in the background. If the program or its client ends before that succeeds, the
/// lease stays until it expires. Only [`Self::release`] waits until the lease is revoked.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::kv::{Kv, Put, Step, Txn};
/// use margay_client::{Keyspace, sync};
/// use std::{error::Error, time::Duration};
///
/// async fn on_tokio(store: &Keyspace<Kv>) -> Result<(), Box<dyn Error>> {
///     let lease = store.grant_lease(Duration::from_secs(10)).await?;
///     let mut put = Put::new(b"workers/7", b"10.0.0.7:80");
///     put.lease = Some(lease.id());
///     store.of(put.key).call(&Txn::from(Step::Put(put))).await??;
///     lease.check()?; // Repeat this before each step of the work.
///     lease.release().await?; // This deletes the key.
///     Ok(())
/// }
///
/// fn with_threads(store: &sync::Keyspace<Kv>) -> Result<(), Box<dyn Error>> {
///     let lease = store.grant_lease(Duration::from_secs(10))?;
///     let mut put = Put::new(b"workers/7", b"10.0.0.7:80");
///     put.lease = Some(lease.id());
///     store.of(put.key).call(&Txn::from(Step::Put(put)))??;
///     lease.check()?;
///     lease.release()?;
///     Ok(())
/// }
/// ```
#[derive(Debug)]
#[must_use = "dropping it revokes the lease"]
pub struct LeaseGuard {
    held: HeldLease,
}

/// The state that a guard and its renewer share.
#[derive(Clone, Debug)]
struct HeldLease {
    /// The client's shared session in the store's group. Renewals use a separate session.
    shared: Session<Kv>,
    id: i64,
    validity: WatchCell<LeaseValidity>,
    action: WatchCell<RenewerAction>,
}

/// The guard's instruction to its renewer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RenewerAction {
    Renew,
    Revoke,
    /// The renewer only has to stop, because `release` has already revoked the lease.
    Stop,
}

public_calls!(
    impl Keyspace<Kv> {
        /// Creates a lease, and renews it five times per `ttl` until the guard is dropped or the lease is lost. `ttl`
        /// is rounded up to whole seconds, and to at least two seconds. The guard uses a separate session, and a
        /// background task or thread.
        ///
        /// On Tokio, the future may be dropped at any point. At worst, a lease without keys remains until it expires.
        ///
        /// # Errors
        /// Returns `Refused` if the store refuses the lease, and `Call` if a request is not answered within the timeout
        /// of this handle. Returns `Lost` if the answer took almost the whole `ttl`. Also fails if the keyspace has
        /// several groups.
        pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseGuard, LeaseError> {
            let shared = self.store_session()?;
            let seconds = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
            let session = open_renewal_session(&shared, shared.client.driver().deadline_ns()).await?;
            let sent_ns = now_ns();
            let lease = call_with_owner_fallback(&session, Grant::new(seconds)).await??;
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
        /// Revokes the lease, which deletes its keys, and waits until the group has confirmed that. `Ok` means that the
        /// lease was held without interruption. On Tokio, dropping the future has the same effect as dropping the
        /// guard.
        ///
        /// # Errors
        /// Returns `Lost` if the lease was already lost, or if the store refuses the revocation. Returns `Call` if the
        /// revocation was not confirmed within the timeout of the `Keyspace` handle that granted the lease. In each
        /// case, the lease is not renewed again.
        pub async fn release(self) -> Result<(), LeaseError> {
            self.check()?;
            let revoked = self.held.revoke().await?;
            self.held.action.change(|action| *action = RenewerAction::Stop);
            Ok(revoked.map(drop).map_err(|_| LeaseLoss::Ended)?)
        }
    }
);

impl LeaseGuard {
    /// Returns the id of the lease. Set it as [`Put::lease`](crate::resources::kv::Put::lease) to attach a key to the
    /// lease.
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.held.id
    }

    /// Checks that the lease is not lost at this moment. This contacts no server. It reads the clock, so its result is
    /// correct even immediately after the process was paused.
    ///
    /// # Errors
    /// Returns the reason if the lease is lost.
    pub fn check(&self) -> Result<(), LeaseLoss> {
        self.held.loss().map_or(Ok(()), Err)
    }

    /// Returns the time at which the lease will count as lost, unless a renewal is confirmed first. The time is on the
    /// clock of [`crate::clock::now_ns`]. The group cannot expire the lease earlier, even if a time daemon slews a
    /// clock.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        self.held.validity.value().loss_ns()
    }

    /// Waits until the lease is lost, and returns the reason. Returns `None` after `timeout`.
    pub(super) async fn until_loss(&self, timeout: Duration) -> Option<LeaseLoss> {
        let (until_ns, validity) = (deadline_after(timeout), &self.held.validity);
        while self.held.loss().is_none() && now_ns() < until_ns {
            let sleep_time =
                time_left(validity.value().loss_ns().min(until_ns)).min(CLOCK_POLL_INTERVAL);
            waits::within(sleep_time, validity.until(|it| it.loss(now_ns()))).await;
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
    /// Returns why the lease counts as lost at this moment, or `None` if it is still held.
    fn loss(&self) -> Option<LeaseLoss> {
        // Read the clock before the shared state, so that a reported loss is final. If a renewal is recorded after this
        // call, `on_answer` gets a later time. It then also finds the lease lost, and ignores the renewal.
        let now_ns = now_ns();
        self.validity.value().loss(now_ns)
    }

    /// Runs the renewer. Renews the lease until it is lost, the guard is dropped or released, or the client is closed.
    ///
    /// Then waits until the guard is gone, and revokes the lease unless the store has answered the revocation in
    /// `release`. Even a lease that counts as lost is not revoked before that, because its holder needs time to stop
    /// working.
    async fn run(self, mut session: OwnSession<Kv>) {
        let unless_renew = |action| (action != RenewerAction::Renew).then_some(action);
        let mut due_ns = self.validity.value().renewal_ns();
        while (waits::within(time_left(due_ns), self.action.until(unless_renew)).await).is_none()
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
        if self.action.until(unless_renew).await == RenewerAction::Revoke {
            // If the revocation fails, the lease expires after its TTL.
            let _ = self.revoke().await;
        }
    }

    /// Sends one renewal, and returns whether the store still has the lease. Waits for the answer until the lease would
    /// count as lost, so that renewals do not pile up during an outage.
    ///
    /// If the store's access rights deny the renewal, repeats it as the store's owner. The store answers with the
    /// lease's TTL, which is 0 if the lease has ended.
    async fn renew(&self, session: &mut OwnSession<Kv>) -> Result<bool, ClientError> {
        let until_ns = self.validity.value().loss_ns();
        if matches!(session.state(), SessionState::Ended(_)) {
            *session = open_renewal_session(&self.shared, until_ns).await?;
        }
        let (timed_session, renew) = (session.within(time_left(until_ns)), Renew(vec![self.id]));
        let renewed = awaitable(timed_session.call(&renew)).await?;
        if let Err(Refused::Denied(_)) = renewed {
            let renewed =
                awaitable(timed_session.call(&RenewAs(vec![(Caller::Owner, self.id)]))).await?;
            return Ok(renewed.is_ok_and(|(_, ttls)| matches!(ttls[..], [Ok(1..)])));
        }
        Ok(renewed.is_ok_and(|it| it.ttl_seconds.iter().any(|ttl| *ttl > 0)))
    }

    async fn revoke(&self) -> Result<Result<u64, Refused>, ClientError> {
        call_with_owner_fallback(&self.shared, Revoke(self.id)).await
    }
}

/// Runs a command. If the store's access rights deny the command, repeats it as the store's owner by wrapping it in
/// `As`. The plain command is tried first, because older stores do not know `As`.
async fn call_with_owner_fallback<C, T>(
    session: &Session<Kv>,
    command: C,
) -> Result<Result<T, Refused>, ClientError>
where
    C: Command<Kv, Output = Result<T, Refused>>,
    As<'static, C>: Command<Kv, Output = Result<T, Refused>>,
{
    match awaitable(session.call(&command)).await? {
        Err(Refused::Denied(_)) => awaitable(session.call(&As(Caller::Owner, command))).await,
        output => Ok(output),
    }
}

/// Opens a separate session for the renewals. In the shared session, a renewal would wait behind the program's other
/// commands.
async fn open_renewal_session(
    shared: &Session<Kv>,
    until_ns: u64,
) -> Result<OwnSession<Kv>, ClientError> {
    let client = shared
        .client
        .read_at(ReadAt::Leader)
        .within(time_left(until_ns));
    awaitable(Session::new(client, shared.group).open()).await
}
