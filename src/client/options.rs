//! The settings of a client: timeouts and limits.

use margay_machine::{SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use std::time::Duration;

/// Selects which members of a Raft group answer the queries that are sent without a session.
///
/// The choice does not weaken the consistency level of a query. For a linearizable read, a follower asks the leader for
/// its commit index, and answers once it has applied the log up to that index. The leader then only sends one small
/// message, instead of running the query.
///
/// Prefer [`read_at`](crate::sync::Client::read_at), which has more choices and also applies to sessions. `ReadFrom` is
/// used only while `read_at` has its default, `ReadAt::Leader`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadFrom {
    /// The leader of the group.
    #[default]
    Leader,
    /// The members other than the leader, in rotation. The leader answers if there are no other members, or if all of
    /// them have refused or are unreachable.
    Followers,
    /// All members, in rotation.
    Any,
}

/// The settings of a client. [`Options::builder`] rejects values that are out of range. If you set the fields directly,
/// the client clamps such values to the allowed range instead.
///
/// # Examples
///
/// ```no_run
/// use margay_client::Options;
/// use margay_client::sync::Client;
/// use std::time::Duration;
///
/// fn connect(addresses: &str) -> Result<Client, Box<dyn std::error::Error>> {
///     let options = Options::builder().session_timeout(Duration::from_secs(30)).build()?;
///     Ok(Client::connect_with(addresses, options, Duration::from_secs(10))?)
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The session timeout, from one second to ten minutes. A group expires a session when it has not heard from the
    /// client for this long.
    pub session_timeout_ms: u32,
    /// The number of connections to each shard. A shard is the part of a node that runs on one core. Sessions are
    /// spread over these connections.
    pub connections_per_shard: u16,
    /// The response timeout. If a connection delivers no bytes for this long after a request, the client abandons the
    /// connection. The client leaves a silent leader sooner if it learns that the group has elected a new leader.
    pub silence_ns: u64,
    /// The backoff before the first retry. The actual delay is chosen at random, normally between half of the backoff
    /// and all of it.
    pub retry_ns_min: u64,
    /// The largest backoff. The backoff doubles with each retry until it reaches this value. An actual delay can be
    /// longer, for example if a server asks for a longer one.
    pub retry_ns_max: u64,
    /// Limits the total size of the commands that one session has in flight. The session sends no new command while the
    /// total is at or above this size, so the total can exceed it by up to one command.
    pub session_bytes_max: usize,
    /// The maximum payload size of a command or a query. Servers refuse commands above 1 MiB.
    pub command_bytes_max: usize,
    /// The members of a group that answer the queries that are sent without a session.
    pub read_from: ReadFrom,
}

/// The upper limit for `retry_ns_min` and `retry_ns_max`, one day. A program may pass a huge value to mean "never
/// retry"; such a value is clamped to this limit.
pub(crate) const DELAY_NS_MAX: u64 = 24 * 3_600 * 1_000_000_000;

/// The lower limit for `retry_ns_min` and `silence_ns`, one millisecond.
pub(crate) const DELAY_NS_MIN: u64 = 1_000_000;

/// The upper limit for `Options::command_bytes_max`. It leaves 1 KiB of a frame for headers. The servers enforce a
/// slightly lower limit of their own.
pub(crate) const COMMAND_BYTES_MAX: usize = (1 << 20) + (3 << 10);

/// The default timeout of a call.
pub const TIMEOUT: Duration = Duration::from_secs(5);

impl Options {
    /// Returns these options with each value clamped to its allowed range. The fields are public, so a program may have
    /// set any value.
    pub(crate) fn clamped(self) -> Self {
        let retry_ns_min = self.retry_ns_min.clamp(DELAY_NS_MIN, DELAY_NS_MAX);
        let session_timeout_ms = self
            .session_timeout_ms
            .clamp(SESSION_TIMEOUT_MS_MIN, SESSION_TIMEOUT_MS_MAX);
        // The client must notice a failed leader before its sessions expire.
        let half_timeout_ns = u64::from(session_timeout_ms) * 1_000_000 / 2;
        Self {
            session_timeout_ms,
            connections_per_shard: self.connections_per_shard.max(1),
            silence_ns: self.silence_ns.clamp(DELAY_NS_MIN, half_timeout_ns),
            retry_ns_min,
            retry_ns_max: self.retry_ns_max.clamp(retry_ns_min, DELAY_NS_MAX),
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
