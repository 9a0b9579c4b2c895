//! Defines `Session`, a handle to the client's session in one Raft group. `calls.rs` has the methods that send commands
//! and queries.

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

/// A handle to the client's shared session in one Raft group, whose state machine is `M`. All clones, and all handles
/// of the same client, use the same session.
///
/// The session's commands are applied in the order in which the client accepts them for sending. The client resends
/// them when connections break and leaders change, but no command is applied twice.
///
/// The first call that needs the session opens it. The session expires if the group hears nothing from the client for
/// longer than the session timeout. The next such call then silently opens a new session, without the locks and watches
/// of the old one. If that matters, use [`Self::open`] to get a session that reports its end.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::map::{Get, Map, Put};
/// use margay_client::{Keyspace, QueryLevel, sync};
/// use std::error::Error;
///
/// async fn on_tokio(map: &Keyspace<Map>, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let session = map.of(key);
///     // The first `?` handles a failed call, and the second a map that is full.
///     session.call(&Put { key, value: b"hello" }).await??;
///     let answer = session.ask(&Get { key }, QueryLevel::Linearizable).await?;
///     println!("{:?}", answer.value()?);
///     Ok(())
/// }
///
/// fn with_threads(map: &sync::Keyspace<Map>, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let session = map.of(key);
///     session.call(&Put { key, value: b"hello" })??;
///     let answer = session.ask(&Get { key }, QueryLevel::Linearizable)?;
///     println!("{:?}", answer.value()?);
///     Ok(())
/// }
/// ```
pub struct Session<M> {
    pub(super) client: Client,
    pub(super) group: GroupId,
    /// Set if this handle is part of an `OwnSession`, a session that `open` has opened for exclusive use. Calls
    /// then use that session instead of the shared one.
    pub(super) own: Option<Arc<OwnSessionGuard>>,
    /// Whether a command is cancelled when its call times out or is dropped. The method `giving_up` sets this, and
    /// exists only in the Tokio client.
    pub(super) gives_up: bool,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Session<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = formatter.debug_struct("Session");
        debug.field("group", &self.group).finish_non_exhaustive()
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

    /// Returns the Raft group of this session.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Returns a handle to the same session with another timeout for its calls.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        self.with_client(self.client.within(timeout))
    }

    /// Returns a handle to the same session with a bound on staleness. Its `Causal` and `Sequential` queries reflect
    /// everything that was committed at least `age` before they were sent.
    #[must_use]
    pub fn no_staler_than(&self, age: Duration) -> Self {
        self.with_client(self.client.no_staler_than(age))
    }

    /// Returns a handle to the same session whose queries wait until the group has applied an entry after `index`. Use
    /// it for long polling: query in a loop, each time with the index of the previous answer. Such a loop sees changes
    /// as quickly as events would report them.
    ///
    /// If no entry is applied, the query is answered anyway after 0.1 to 0.2 seconds.
    ///
    /// The query does not wait at all if the handle has a bound on staleness. To
    /// avoid a busy loop then, sleep whenever an answer arrives quickly and its index has not advanced.
    #[must_use]
    pub fn after(&self, index: Index) -> Self {
        self.with_client(
            self.client
                .with_strategy(|strategy| strategy.after = Some(index)),
        )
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

    /// Returns the error for a call that has found its session ended. For an `OwnSession`, that is `Refused` with the
    /// reason for the end. For the shared session, returns `None`, because the call can open a new session.
    pub(super) fn own_session_error(&self) -> Option<ClientError> {
        let status = self.own.as_ref()?.status.value();
        Some(ClientError::Refused(
            status.end.unwrap_or(Refusal::SessionClosed),
        ))
    }
}
