//! The settings of a client: timeouts and limits.

use margay_machine::{SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use std::time::Duration;

/// Which members of a group answer queries outside of a session.
///
/// Every answer is as fresh as the query's level demands. For a linearizable read, a follower asks the leader for its
/// commit index and answers once it has applied that far. The leader sends one small message instead of doing the read.
///
/// Programs use [`read_at`](crate::sync::Client::read_at) instead, which has more choices, applies to sessions, too,
/// and overrides this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadFrom {
    /// The leader of the group.
    #[default]
    Leader,
    /// The other members, in turn; the leader if there are no others.
    Followers,
    /// All members, in turn.
    Any,
}

/// Settings of a client. [`Options::builder`] checks them. Without the builder, values out of range are moved to the
/// nearest allowed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// A session ends when its client has been silent for this long: one second to ten minutes.
    pub session_timeout_ms: u32,
    /// Connections to each shard. Sessions are spread over them.
    pub connections_per_shard: u16,
    /// A connection is given up when a request on it gets no answer for this long. A silent leader is left
    /// sooner if its group elects another one.
    pub silence_ns: u64,
    /// Delay before the first retry.
    pub retry_ns_min: u64,
    /// Longest delay between retries.
    pub retry_ns_max: u64,
    /// Most bytes of commands that one session may have in flight.
    pub session_bytes_max: usize,
    /// Largest payload of a command or a query. Servers refuse commands above 1 MiB.
    pub command_bytes_max: usize,
    /// Which members of a group answer queries outside of a session.
    pub read_from: ReadFrom,
}

/// Longest time that a client waits for anything, one day. Larger values mean "never" and are lowered to this.
pub(crate) const NS_MAX: u64 = 24 * 3_600 * 1_000_000_000;

/// Shortest delay between repetitions, and shortest timeout: one millisecond.
pub(crate) const NS_MIN: u64 = 1_000_000;

/// Largest command that fits in a frame. Groups accept slightly less; the servers check that limit.
pub(crate) const COMMAND_BYTES_MAX: usize = (1 << 20) + (3 << 10);

/// The timeout of a call when no other is set.
pub const TIMEOUT: Duration = Duration::from_secs(5);

impl Options {
    /// The same options, within the limits of a client. An application may pass any value.
    pub(crate) fn bounded(self) -> Self {
        let retry_ns_min = self.retry_ns_min.clamp(NS_MIN, NS_MAX);
        let session_timeout_ms = self
            .session_timeout_ms
            .clamp(SESSION_TIMEOUT_MS_MIN, SESSION_TIMEOUT_MS_MAX);
        // The client must notice that a leader is gone while its sessions still live.
        let half_timeout_ns = u64::from(session_timeout_ms) * 1_000_000 / 2;
        Self {
            session_timeout_ms,
            connections_per_shard: self.connections_per_shard.max(1),
            silence_ns: self.silence_ns.clamp(NS_MIN, half_timeout_ns),
            retry_ns_min,
            retry_ns_max: self.retry_ns_max.clamp(retry_ns_min, NS_MAX),
            session_bytes_max: self.session_bytes_max.max(1),
            command_bytes_max: self.command_bytes_max.min(COMMAND_BYTES_MAX),
            read_from: self.read_from,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            session_timeout_ms: 5_000,
            connections_per_shard: 1,
            silence_ns: 2_000_000_000,
            retry_ns_min: 5_000_000,
            retry_ns_max: 100_000_000,
            session_bytes_max: 8 << 20,
            command_bytes_max: 1 << 20,
            read_from: ReadFrom::Leader,
        }
    }
}
