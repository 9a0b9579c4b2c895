//! The limits and timeouts of a gateway (the JSON proxy). The limit on the nesting of JSON is in `margay_json::parse`.

use std::time::Duration;

/// The size up to which a message counts as small. It is also the limit for an HTTP request line with all headers.
pub(super) use crate::memory_pool::SMALL_BYTES_MAX;

/// The maximum size of a request body or a WebSocket message. A larger body gets `too_large`, and a larger message ends
/// its WebSocket. The largest command fits even in base64.
pub(super) const BODY_BYTES_MAX: usize = 2 << 20;

/// A refused body is still read up to this size, because a client that is still sending would miss the error response.
/// A body that is announced to be larger is not read at all.
pub(super) const DRAINED_BYTES_MAX: usize = 8 * BODY_BYTES_MAX;
/// The maximum number of JSON objects and lists in one body. Once parsed, each takes up to a hundred times the memory
/// of its text.
pub(super) const CONTAINERS_MAX: usize = 65_536;
/// The approximate maximum size of a query's output. The gateway does not enforce it. Each query in flight is budgeted
/// at this size, because its actual size is unknown until it arrives.
pub(super) const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Each WebSocket gets a share of the memory for unread events, but at least this many bytes.
pub(super) const UNREAD_BYTES_MIN: usize = 256 << 10;
/// How long `/openapi.json` is served from the cache, unless the cluster map (which lists the keyspaces) has changed.
pub(super) const DOCUMENT_AGE_MAX_NS: u64 = 2_000_000_000;

/// How long a client may take to send a body, and how long it may leave a response unread.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection is closed if it does not send the complete headers of a request within this time.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum number of client connections. A small memory budget or a low file descriptor limit reduces it. At the
/// limit, a new connection displaces an unused one, or else is closed.
pub(super) const CONNECTIONS_MAX: usize = 4_096;

/// The maximum number of WebSockets. A small memory budget reduces it. Further WebSockets get `unavailable`.
pub(super) const SOCKETS_MAX: usize = 1_024;

/// The maximum length of an `Idempotency-Key`. A longer key gets `bad_input`.
pub(super) const KEY_BYTES_MAX: usize = 255;

/// The maximum number of POSTs with an `Idempotency-Key` in flight. Further ones get `unavailable`. Each uses one of
/// the cluster client's 4,096 sessions, and enough sessions must remain for the WebSockets.
pub(super) const KEYED_POSTS_MAX: usize = 1_024;

/// The maximum number of unanswered requests on one WebSocket. At the limit, the gateway stops reading from that
/// socket.
pub(super) const UNANSWERED_MAX: usize = 256;

/// The total size of unanswered requests at which the gateway stops reading from a WebSocket. This size plus one more
/// message must not exceed the cluster client's `session_bytes_max` (8 MiB).
pub(super) const UNANSWERED_BYTES_MAX: usize = 4 << 20;

/// How long the gateway keeps reading from a WebSocket that it has closed. Closing the socket with unread data would
/// send a TCP reset, which can destroy the last messages before the client has read them. The other steps of closing
/// use this timeout too.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// The timeout of the gateway's sessions. A WebSocket client may rely on its locks for 5 s after a command, by its own
/// clock. Only 90% of a timeout is reliable, because a time daemon may slew a clock (see
/// `margay_client::clock::reliable_until_ns`). So the timeout is 5 s / 0.9, rounded up.
pub(super) const SESSION_TIMEOUT_MS: u32 = 5_600;
