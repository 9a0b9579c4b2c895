//! The limits and timeouts of a gateway (the JSON proxy). The limit on the nesting of JSON is in `margay_json::parse`.

use std::time::Duration;

/// The size up to which a message counts as small, and is converted without the worker thread. It also limits the head
/// of an HTTP request (the request line and the headers).
pub(super) use crate::memory_pool::SMALL_BYTES_MAX;

/// The maximum size of a request body or a WebSocket message. It is enough for the largest command, even in base64. A
/// larger body gets the error `too_large`, and a larger message closes its WebSocket.
pub(super) const BODY_BYTES_MAX: usize = 2 << 20;

/// How much of a refused body is still read and discarded. A client that is still sending would otherwise miss the
/// error response. If `Content-Length` exceeds this limit, the body is not read at all.
pub(super) const DRAINED_BYTES_MAX: usize = 8 * BODY_BYTES_MAX;
/// The maximum number of JSON objects and lists in one body. A parsed object or list takes up to a hundred times as
/// much memory as its text.
pub(super) const CONTAINERS_MAX: usize = 65_536;
/// The size that the memory budget assumes for the output of each query in flight, because the actual size is not known
/// in advance. It is about the maximum size of an output. The gateway does not enforce it.
pub(super) const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The minimum for each WebSocket's share of the memory for unread events.
pub(super) const UNREAD_BYTES_MIN: usize = 256 << 10;
/// The maximum age of the cached `/openapi.json`. It is rebuilt earlier if the cluster map, which lists the keyspaces,
/// has changed.
pub(super) const DOCUMENT_AGE_MAX_NS: u64 = 2_000_000_000;

/// How long a client may take to send a body, and how long it may leave a response unread.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection is closed if it does not send the complete headers of a request within this time.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum number of client connections. A small memory budget or a low file descriptor limit reduces it. At the
/// limit, an idle connection is closed to make room for a new one. If none can be closed, the new one is.
pub(super) const CONNECTIONS_MAX: usize = 4_096;

/// The maximum number of WebSockets. A small memory budget reduces it. Further WebSockets get `unavailable`.
pub(super) const SOCKETS_MAX: usize = 1_024;

/// The maximum length of an `Idempotency-Key`. A longer key gets `bad_input`.
pub(super) const KEY_BYTES_MAX: usize = 255;

/// The maximum number of POSTs with an `Idempotency-Key` in flight. Further ones get `unavailable`. Each such POST
/// needs its own session, as each WebSocket does, and the gateway's client for the cluster has at most 4,096 sessions.
pub(super) const KEYED_POSTS_MAX: usize = 1_024;

/// The maximum number of unanswered requests on one WebSocket. At the limit, the gateway stops reading from that
/// socket.
pub(super) const UNANSWERED_MAX: usize = 256;

/// The total size of unanswered requests at which the gateway stops reading from a WebSocket.
/// `UNANSWERED_BYTES_MAX + BODY_BYTES_MAX` must not exceed `session_bytes_max` (8 MiB), the limit of `margay_client`
/// for one session.
pub(super) const UNANSWERED_BYTES_MAX: usize = 4 << 20;

/// How long the gateway keeps reading from a WebSocket after it has sent the close frame. Closing a TCP socket with
/// unread data sends a reset, which can make the client lose the last messages.
///
/// This is also the timeout for sending the close frame, for waiting for a last answer, and for closing the sessions at
/// shutdown.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// The timeout of the gateway's sessions in the cluster. When a session expires, its locks are released.
///
/// A WebSocket client is promised that it keeps its locks for 5 s after a command. Because of clock drift, a client
/// can rely on only five sixths of a timeout (see `margay_client::clock::reliable_until_ns`).
pub(super) const SESSION_TIMEOUT_MS: u32 = 6_000;
