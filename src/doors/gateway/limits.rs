//! The limits of a gateway. That of nesting is in `margay_json::parse`.

use std::time::Duration;

/// It is also the limit of the request line with all headers.
pub(super) use crate::memory_pool::SMALL_BYTES_MAX;

/// A larger body gets `too_large`, and a larger message ends its WebSocket. The largest command fits in base64.
pub(super) const BODY_BYTES_MAX: usize = 2 << 20;

/// A body that is refused is still read up to this size, because a client that is sending would miss the refusal.
pub(super) const DRAINED_BYTES_MAX: usize = 8 * BODY_BYTES_MAX;
/// Objects and lists in one body. Each takes up to a hundred times the memory of its bytes.
pub(super) const CONTAINERS_MAX: usize = 65_536;
/// The largest output of a query. Nobody knows the size of one before it has arrived.
pub(super) const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The least of its events that a WebSocket may leave unread, however many there are.
pub(super) const UNREAD_BYTES_MIN: usize = 256 << 10;
/// A request for `/openapi.json` gets the last document for this long, unless the keyspaces have changed.
pub(super) const DOCUMENT_AGE_MAX_NS: u64 = 2_000_000_000;

/// The time for a body, and for an answer that its client does not read.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection that brings no whole head of a request for this long is closed.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// With a small budget or few descriptors, fewer. Further connections are closed.
pub(super) const CONNECTIONS_MAX: usize = 4_096;

/// Connections that are WebSockets; with a small budget, fewer. More get `unavailable`.
pub(super) const SOCKETS_MAX: usize = 1_024;

/// A longer `Idempotency-Key` gets `bad_input`.
pub(super) const KEY_BYTES_MAX: usize = 255;

/// POSTs with keys that are under way. More get `unavailable`. Each takes one of the client's 4,096 sessions meanwhile,
/// and WebSockets need theirs.
pub(super) const KEYED_POSTS_MAX: usize = 1_024;

/// Requests of one WebSocket that are not answered yet. At this many, the gateway stops reading from it.
pub(super) const UNANSWERED_MAX: usize = 256;

/// The same for their bytes. With one more message, they still fit among the waiting commands of a session.
pub(super) const UNANSWERED_BYTES_MAX: usize = 4 << 20;

/// How long a closed WebSocket is still read. A reset would destroy the last messages before the client has them.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// The timeout of the gateway's sessions. The client of a WebSocket may rely on its locks for five seconds after a
/// command, by its own clock. Those five seconds are nine tenths of this timeout, rounded down, so that the promise
/// holds while a clock is slewed: see `margay_client::clock::reliable_until_ns`.
pub(super) const SESSION_TIMEOUT_MS: u32 = 5_600;
