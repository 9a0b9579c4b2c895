//! How a session or a query is carried out: where it reads, how fresh it is, and how it learns that it lives.

use margay_machine::{Open, SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use margay_types::{ClientId, Index, NodeId, Overflow};
use std::time::Duration;

/// The replica that answers queries and sends events. Commands always go to the leader.
///
/// The choice never weakens what a level promises. While the chosen replica cannot serve, another one does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadAt {
    /// The leader.
    #[default]
    Leader,
    /// Another member, which may be passive. Clients spread over them.
    Follower,
    /// The member that answered the hello of its connection in the shortest time.
    Nearest,
    /// The replica on this node.
    Node(NodeId),
}

/// How often a session has its life confirmed by the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renewal {
    /// Four times in a timeout, by entries that all sessions of the group share. The session is suspended when it has
    /// no leader for about half of its timeout.
    #[default]
    Steady,
    /// Ten times in a timeout, by at most twenty entries for all sessions of the group. The session stays open for
    /// about three quarters of its timeout without a leader.
    Eager,
}

/// These choices together, for programs that drive a [`crate::Protocol`] themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Strategy {
    /// What happens to a session that cannot keep up with its events.
    pub overflow: Overflow,
    /// Where a session reads and listens, or a query without a session is answered.
    pub read_at: ReadAt,
    /// Without one, a session is kept alive, but the client cannot tell whether that works.
    pub renewal: Option<Renewal>,
    /// A `Causal` or `Sequential` query reflects all that was committed this long before it was asked.
    pub staleness_max: Option<Duration>,
    /// A query waits briefly for an entry after this index, unless it has a bound on staleness.
    pub after: Option<Index>,
    /// The session stands for this key, and the other choices do not count.
    pub(crate) key: Option<IdempotencyKey>,
}

/// The name of one command in a group, under which any client can repeat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IdempotencyKey {
    pub(crate) client: ClientId,
    pub(crate) attempt: u64,
    pub(crate) timeout_ms: u32,
}

impl IdempotencyKey {
    /// The shortest time for which a group remembers a key.
    pub const LIFETIME_MIN: Duration = Duration::from_millis(SESSION_TIMEOUT_MS_MIN as u64);
    /// The longest one.
    pub const LIFETIME_MAX: Duration = Duration::from_millis(SESSION_TIMEOUT_MS_MAX as u64);

    /// `name` is a hash of the key, and `fingerprint` a hash of the command. The group remembers both for `lifetime`
    /// after their last use. A lifetime beyond the limits counts as the nearest one.
    #[must_use]
    pub fn new(name: u128, fingerprint: u64, lifetime: Duration) -> Self {
        let lifetime = lifetime.clamp(Self::LIFETIME_MIN, Self::LIFETIME_MAX);
        Self {
            client: ClientId::new(name.to_le_bytes()),
            attempt: Open::keyed_attempt(fingerprint),
            timeout_ms: u32::try_from(lifetime.as_millis()).expect("the limits are such numbers"),
        }
    }
}
