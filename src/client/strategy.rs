//! The options that can differ between the sessions and queries of one client: which replica serves reads, how fresh
//! the reads must be, and how often a session is renewed.

use margay_machine::{Open, SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use margay_types::{ClientId, Index, NodeId, Overflow};
use std::time::Duration;

/// The replica that answers queries and sends events. Commands always go to the leader, and so do the
/// `BoundedLinearizable` queries of a session.
///
/// The choice never weakens the guarantees of a query level. While the chosen replica cannot serve, another replica
/// serves instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadAt {
    /// The default. A session reads at the leader. A query without a session follows `Options::read_from`, which also
    /// defaults to the leader.
    #[default]
    Leader,
    /// A member other than the leader, which may be a passive (non-voting) replica. Clients spread their reads over
    /// these members.
    Follower,
    /// The member with the lowest latency, measured by the handshake of its connection.
    Nearest,
    /// The replica on this node. If the node has no replica of the group, opening a session or sending a query may fail
    /// with `NotReached`.
    Node(NodeId),
}

/// Selects how often the client renews a session. A renewal is confirmed through the group's log, and proves that the
/// session has not expired. Without confirmations, the session becomes `SessionState::Suspended`, which means that it
/// may expire at any moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renewal {
    /// The client renews the session eight times per session timeout. The leader confirms the renewals of all sessions
    /// of the group in batches, with about one log entry per quarter of the timeout. The session may be suspended once
    /// the group has had no leader for about half of the timeout.
    #[default]
    Steady,
    /// The client renews the session ten times per session timeout. The leader confirms the renewals of all sessions of
    /// the group in batches, with up to about one log entry per twentieth of the timeout. The session may be suspended
    /// once the group has had no leader for about two thirds of the timeout.
    Eager,
}

/// The options for opening a session or sending a query, for programs that drive a [`crate::Protocol`] directly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Strategy {
    /// What happens to a session that cannot keep up with its events.
    pub overflow: Overflow,
    /// The replica that serves a session's queries and events, or that answers a query without a session.
    pub read_at: ReadAt,
    /// How often a session is renewed. If this is `None`, a session that reads at the leader is not renewed, and other
    /// sessions use `Steady`.
    ///
    /// A session without renewals still sends keep-alives, but the client cannot tell whether they take effect.
    pub renewal: Option<Renewal>,
    /// A bound on the staleness of a `Causal` or `Sequential` query. The answer reflects every command that was
    /// committed more than this time before the query was sent.
    pub staleness_max: Option<Duration>,
    /// If set, a query is a long poll: it waits briefly for an entry after this index to be applied. Ignored if
    /// `staleness_max` is set.
    pub after: Option<Index>,
    /// If set, the session is opened for the one command with this idempotency key, and the other options are ignored.
    pub(crate) key: Option<IdempotencyKey>,
}

/// Identifies one command in a group, so that any client can retry the command without applying it twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IdempotencyKey {
    // A key is implemented as a session, which is opened with these three fields. `client` holds the hash of the
    // application's key, `attempt` is derived from the hash of the command, and `timeout_ms` is the key's lifetime.
    pub(crate) client: ClientId,
    pub(crate) attempt: u64,
    pub(crate) timeout_ms: u32,
}

impl IdempotencyKey {
    /// The shortest time for which a group remembers a key.
    pub const LIFETIME_MIN: Duration = Duration::from_millis(SESSION_TIMEOUT_MS_MIN as u64);
    /// The longest time for which a group remembers a key.
    pub const LIFETIME_MAX: Duration = Duration::from_millis(SESSION_TIMEOUT_MS_MAX as u64);

    /// Creates an idempotency key. `name` is a hash of the application's key, and `fingerprint` is a hash of the
    /// command. The group remembers both for `lifetime` after their last use. `lifetime` is clamped to the range from
    /// `LIFETIME_MIN` to `LIFETIME_MAX`.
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
