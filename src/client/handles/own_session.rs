//! Defines `OwnSession`, a session that a program opens for its exclusive use.
//!
//! The blocking and the Tokio client both compile this file. The methods whose signatures differ between the clients
//! are in each client's `own.rs`.

use super::session::Session;
use super::sessions::OwnSessionGuard;
use crate::calls::status::SessionState;
use core::fmt;
use core::ops::Deref;
use margay_machine::Machine;
use margay_types::SessionId;
use std::sync::Arc;
use std::time::Duration;

/// A session for the exclusive use of its owner, opened by [`Session::open`]. It has all methods of [`Session`]. A
/// plain `Session` is shared by all handles of a client, and an `OwnSession` differs from it in three ways:
///
/// * Only its clones share it. It is closed when the last clone is dropped.
/// * It is never reopened. After it has ended, each call that needs the session fails with `Refused` and the reason.
/// * It has a [`SessionState`], and readers of its events are notified when that changes. The state becomes `Suspended`
///   as a warning before the group can expire the session.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::map::{Map, Reach, Watch};
/// use margay_client::{Keyspace, sync};
/// use std::{error::Error, time::Duration};
///
/// async fn on_tokio(map: &Keyspace<Map>, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let session = map.of(key).open().await?;
///     let mut events = session.events().await?;
///     session.call(&Watch { key, reach: Reach::Key }).await??;
///     println!("{:?}", events.next_within(Duration::from_secs(30)).await?);
///     session.close().await?; // This also ends the watch.
///     Ok(())
/// }
///
/// fn with_threads(map: &sync::Keyspace<Map>, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let session = map.of(key).open()?;
///     let mut events = session.events()?;
///     session.call(&Watch { key, reach: Reach::Key })??;
///     println!("{:?}", events.next_within(Duration::from_secs(30))?);
///     session.close()?;
///     Ok(())
/// }
/// ```
pub struct OwnSession<M> {
    session: Session<M>,
    /// Holds the status of the session, and keeps the session open while any clone exists.
    pub(super) own: Arc<OwnSessionGuard>,
}

impl<M> fmt::Debug for OwnSession<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = self.own.status.value();
        let mut debug = formatter.debug_struct("OwnSession");
        debug
            .field("group", &self.session.group)
            .field("id", &status.id);
        debug.field("state", &status.state()).finish()
    }
}

impl<M> Clone for OwnSession<M> {
    fn clone(&self) -> Self {
        Self {
            session: self.session.clone(),
            own: Arc::clone(&self.own),
        }
    }
}

impl<M> Deref for OwnSession<M> {
    type Target = Session<M>;

    fn deref(&self) -> &Session<M> {
        &self.session
    }
}

impl<M: Machine> OwnSession<M> {
    /// Creates the handle of a newly opened session. The handle inherits the settings of `opener`, such as its timeout.
    pub(super) fn new(opener: &Session<M>, own: OwnSessionGuard) -> Self {
        let (mut session, own) = (opener.clone(), Arc::new(own));
        session.own = Some(Arc::clone(&own));
        Self { session, own }
    }

    /// Returns the id by which the state machine knows this session.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.own.status.value().id
    }

    /// Returns the recovery number that the group had when this session was opened. A group's number changes whenever
    /// an operator recovers the group by force, which may lose log entries. Log indexes, and values that a state
    /// machine derives from them, can be compared only if their recovery numbers are equal.
    #[must_use]
    pub fn recoveries(&self) -> u32 {
        self.own.status.value().recovery_number
    }

    /// Returns the current state of the session. The state depends on the time since the group's last confirmation.
    /// This method reads the clock itself, so the result is correct even immediately after the process was paused.
    #[must_use]
    pub fn state(&self) -> SessionState {
        self.own.status.value().state()
    }

    /// Returns the time at which the client sent its last confirmed request, on the clock of [`crate::clock::now_ns`].
    ///
    /// The group cannot expire the session until [`Self::timeout`] has passed since then. The group measures the
    /// timeout with its own clock, so use [`crate::clock::reliable_until_ns`] to allow for clock drift.
    #[must_use]
    pub fn confirmed_ns(&self) -> u64 {
        self.own.status.value().confirmed_ns
    }

    /// Returns the session timeout, which is how long the group keeps the session without hearing from the client. This
    /// is not the timeout of calls, which `within` sets.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.own.status.value().timeout_ms.into())
    }

    /// Returns a handle to the same session with another timeout for its calls.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            session: self.session.within(timeout),
            own: Arc::clone(&self.own),
        }
    }
}
