//! Defines the calls that a watch makes to one group. The caller is the background task (`GroupWatchTask`) that fetches
//! the changes of that group.
//!
//! The blocking and the Tokio client both implement these calls, so the logic of a watch is written only once.

use crate::calls::answered::Answered;
use crate::calls::lookups::{RequestQueue, fetch_cluster_id, fetch_stamp};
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

/// Identifies the sequence of changes to which a version belongs. A *version* is the number of a change, and can be
/// compared only with versions of the same history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) cluster: ClusterId,
    /// Distinguishes groups that were given the same id.
    pub(crate) stamp: Stamp,
    /// The group's recovery number. It changes when an operator forces the group to continue without its quorum, which
    /// may discard committed changes.
    pub(crate) recovery: u32,
}

impl History {
    /// Fetches the cluster's id and the group's stamp, and combines them with `recovery`.
    pub(crate) async fn of(
        queue: &impl RequestQueue,
        group: GroupId,
        recovery: u32,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            cluster: fetch_cluster_id(queue).await?,
            stamp: fetch_stamp(queue, group).await?,
            recovery,
        })
    }

    /// Returns whether both histories belong to the same group. Older servers report no stamp, which is stored as 0. A
    /// stamp of 0 matches any other, because the servers may be upgraded while a watch runs.
    pub(super) fn is_same_group(self, other: Self) -> bool {
        let lacks_stamp = self.stamp.number() == 0 || other.stamp.number() == 0;
        self.cluster == other.cluster && (lacks_stamp || self.stamp == other.stamp)
    }
}

/// Returns the time that remains until a session is *suspended*, which means that its group may expire it at any
/// moment. `confirmed_ns` is the send time of the last request that the group has confirmed, and `timeout` is the
/// session timeout.
pub(crate) fn until_suspension(confirmed_ns: u64, timeout: Duration) -> Duration {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Duration::from_nanos(suspension_ns(confirmed_ns, timeout_ms).saturating_sub(now_ns()))
}

/// The calls that a task makes to one group. In the blocking client, the calls block, so their futures complete on
/// the first poll.
pub(crate) trait GroupAccess {
    /// A session for the exclusive use of the task. Dropping it closes the session.
    type Session;

    fn group(&self) -> GroupId;

    /// Returns whether the client was closed, in which case no later call can succeed.
    fn is_closed(&self) -> bool;

    /// Opens a session, and returns it together with a reader of its events.
    async fn open(&self) -> Result<(Self::Session, EventReader), ClientError>;

    /// Registers a watch of `keys` in the session. Returns the current version. The session gets events for the changes
    /// after that version.
    async fn register_watch(
        session: &Self::Session,
        keys: Watch<'_>,
    ) -> Result<Result<u64, NotWatched>, ClientError>;

    /// Returns the history that the group had when the session was opened.
    async fn history(&self, session: &Self::Session) -> Result<History, ClientError>;

    /// Returns another handle to the same session. Its timeout is the time from now until the session would be
    /// suspended.
    fn until_suspended(session: &Self::Session) -> Self::Session;

    async fn ask<Q: Query<Map>>(
        session: &Self::Session,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<Map, Q>, ClientError>;

    /// Waits until `poll` is ready, or returns `None` after `timeout`. Polls at least once.
    async fn wait<T>(timeout: Duration, poll: impl FnMut(&mut Context<'_>) -> Poll<T>)
    -> Option<T>;
}
