//! A session that the program has opened itself.
//!
//! Each client adds the calls whose signatures differ, in its `own.rs`.

use super::session::Session;
use super::sessions::OwnSessionGuard;
use crate::calls::status::SessionState;
use core::fmt;
use core::ops::Deref;
use margay_machine::Machine;
use margay_types::SessionId;
use std::sync::Arc;
use std::time::Duration;

/// A session of the program's own, from [`Session::open`]. It has all calls of a [`Session`], but:
///
/// * It is shared only with its clones. When the last handle is dropped, it is closed.
/// * It never opens again. After its end, each call fails with `Refused` and the reason.
/// * It has a [`SessionState`], and its events tell of each change: it is suspended before its group can expire it.
pub struct OwnSession<M> {
    session: Session<M>,
    pub(super) own: Arc<OwnSessionGuard>,
}

impl<M> fmt::Debug for OwnSession<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let facts = self.own.status.value();
        let mut shown = formatter.debug_struct("OwnSession");
        shown
            .field("group", &self.session.group)
            .field("id", &facts.id);
        shown.field("state", &facts.state()).finish()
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
    pub(super) fn new(opener: &Session<M>, own: OwnSessionGuard) -> Self {
        let (mut session, own) = (opener.clone(), Arc::new(own));
        session.own = Some(Arc::clone(&own));
        Self { session, own }
    }

    /// The id by which the machine knows the session.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.own.status.value().id
    }

    /// The recovery number of its group. Indexes, and what a machine derives from them, compare only within one.
    #[must_use]
    pub fn recoveries(&self) -> u32 {
        self.own.status.value().recoveries
    }

    /// The state at this moment, by the clock: it is right even in the first instant after a pause of the process.
    #[must_use]
    pub fn state(&self) -> SessionState {
        self.own.status.value().state()
    }

    /// Returns when the last confirmed request was sent, as a time of [`crate::clock::now_ns`]. The group counts
    /// [`Self::timeout`] from then with its own clock: see [`crate::clock::reliable_until_ns`].
    #[must_use]
    pub fn confirmed_ns(&self) -> u64 {
        self.own.status.value().confirmed_ns
    }

    /// How long the session lives without a sign of its client.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.own.status.value().timeout_ms.into())
    }

    /// A handle to the same session whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            session: self.session.within(timeout),
            own: Arc::clone(&self.own),
        }
    }
}
