//! The session of a group, which opens when it is needed.

use super::client::Client;
use super::sessions::OwnSessionGuard;
use crate::error::ClientError;
use core::fmt;
use core::marker::PhantomData;
use margay_machine::Machine;
use margay_types::{GroupId, Index};
use margay_wire::Refusal;
use std::sync::Arc;
use std::time::Duration;

/// The session of a client in one group, whose machine is `M`. All clones, and all handles of the client, share it.
///
/// Its commands are applied in the order in which they got their turn, each exactly once, even when connections break
/// and leaders change. The session opens with the first call. If it ends because nothing reached the cluster for longer
/// than its timeout, the next call opens a new one, without the locks and watches of the old one. If that matters, use
/// [`Self::open`].
pub struct Session<M> {
    pub(super) client: Client,
    pub(super) group: GroupId,
    /// Takes the place of the shared session.
    pub(super) own: Option<Arc<OwnSessionGuard>>,
    /// Whether a command that nobody waits for any more is cancelled. Only the client on Tokio can be told so.
    pub(super) gives_up: bool,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Session<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Session");
        shown.field("group", &self.group).finish_non_exhaustive()
    }
}

impl<M> Clone for Session<M> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            group: self.group,
            own: self.own.clone(),
            gives_up: self.gives_up,
            machine: PhantomData,
        }
    }
}

impl<M: Machine> Session<M> {
    pub(super) const fn new(client: Client, group: GroupId) -> Self {
        Self {
            client,
            group,
            own: None,
            gives_up: false,
            machine: PhantomData,
        }
    }

    /// The group of this session.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// A handle to the same session whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        self.with_client(self.client.within(timeout))
    }

    /// A handle to the same session whose `Causal` and `Sequential` queries reflect all that was committed `age` before
    /// they were asked.
    #[must_use]
    pub fn no_staler_than(&self, age: Duration) -> Self {
        self.with_client(self.client.no_staler_than(age))
    }

    /// A handle to the same session whose queries wait until the group has applied an entry after `index`, which is
    /// usually that of the last answer. Asking again and again then follows a machine as fast as events do.
    ///
    /// If no entry comes, the answer comes after 0.1 to 0.2 seconds all the same. It comes at once from a node of an
    /// older version, and with a bound on staleness. So pause if the index of a quick answer has not moved.
    #[must_use]
    pub fn after(&self, index: Index) -> Self {
        self.with_client(self.client.with(|strategy| strategy.after = Some(index)))
    }

    fn with_client(&self, client: Client) -> Self {
        Self {
            client,
            group: self.group,
            own: self.own.clone(),
            gives_up: self.gives_up,
            machine: PhantomData,
        }
    }

    /// Why a session of the program's own has refused a call: it has ended, and no other takes its place.
    pub(super) fn own_session_error(&self) -> Option<ClientError> {
        let facts = self.own.as_ref()?.status.value();
        Some(ClientError::Refused(
            facts.end.unwrap_or(Refusal::SessionClosed),
        ))
    }
}
