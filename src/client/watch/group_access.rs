//! What a follower needs of a client. Each of the two clients implements it, so that the logic exists once.

use crate::calls::answered::Answered;
use crate::calls::lookups::{RequestQueue, cluster_of, stamp_of};
use crate::calls::mailbox::EventReader;
use crate::clock::now_ns;
use crate::error::ClientError;
use crate::protocol::suspension_ns;
use core::task::{Context, Poll};
use core::time::Duration;
use margay_machine::Query;
use margay_resources::map::{Map, NotWatched, Watch};
use margay_types::{ClusterId, GroupId, Stamp};
use margay_wire::client::QueryLevel;

/// Versions can be compared only within one history of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) cluster: ClusterId,
    pub(crate) stamp: Stamp,
    pub(crate) recovery: u32,
}

impl History {
    pub(crate) async fn of(
        queue: &impl RequestQueue,
        group: GroupId,
        recovery: u32,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            cluster: cluster_of(queue).await?,
            stamp: stamp_of(queue, group).await?,
            recovery,
        })
    }

    /// Whether both are of the same group. Servers that do not tell stamps may be upgraded while a watch runs.
    pub(super) fn has_group_of(self, other: Self) -> bool {
        let lacks_stamp = self.stamp.number() == 0 || other.stamp.number() == 0;
        self.cluster == other.cluster && (lacks_stamp || self.stamp == other.stamp)
    }
}

/// The time until a session with this confirmation and timeout is suspended.
pub(crate) fn until_suspension(confirmed_ns: u64, timeout: Duration) -> Duration {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Duration::from_nanos(suspension_ns(confirmed_ns, timeout_ms).saturating_sub(now_ns()))
}

/// The way to one group. The futures of the blocking client are ready when they are first polled.
pub(crate) trait GroupAccess {
    /// A session that nobody else uses. Dropping it closes it.
    type Session;

    fn group(&self) -> GroupId;

    /// Whether the client was closed, so that no later call can succeed.
    fn is_closed(&self) -> bool;

    /// Opens a session, with the reader of its events.
    async fn open(&self) -> Result<(Self::Session, EventReader), ClientError>;

    /// Sets a watch. Returns the version after which its events begin.
    async fn set(
        session: &Self::Session,
        keys: Watch<'_>,
    ) -> Result<Result<u64, NotWatched>, ClientError>;

    /// The history to which the session belongs.
    async fn history(&self, session: &Self::Session) -> Result<History, ClientError>;

    /// The same session, whose calls end before it is suspended.
    fn until_suspended(session: &Self::Session) -> Self::Session;

    async fn ask<Q: Query<Map>>(
        session: &Self::Session,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<Map, Q>, ClientError>;

    /// Waits until `poll` is ready; `None` after `timeout`. It polls at least once.
    async fn wait<T>(timeout: Duration, poll: impl FnMut(&mut Context<'_>) -> Poll<T>)
    -> Option<T>;
}
