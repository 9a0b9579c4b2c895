//! The limits of a gateway. That of nesting is in `margay_json::parse`.

use std::time::Duration;

/// A larger body gets `too_large`, and a larger message ends its WebSocket. The largest command fits in base64.
pub(super) const BODY_BYTES_MAX: usize = 2 << 20;

/// The request line with all headers. Bodies up to this size take nothing of the room.
pub(super) const SMALL_BYTES_MAX: usize = 32 << 10;

/// The room that all larger bodies share until they are answered. Without room, a request gets `unavailable`.
pub(super) const ROOM_BYTES_MAX: usize = 256 << 20;

/// The time for a body, and for an answer that its client does not read.
pub(super) const STALL: Duration = Duration::from_secs(30);

/// A connection that brings no whole head of a request for this long is closed.
pub(super) const IDLE: Duration = Duration::from_secs(120);

/// Further connections wait in the kernel's queue.
pub(super) const CONNECTIONS_MAX: u32 = 4_096;

/// Connections that are WebSockets. More get `unavailable`.
pub(super) const SOCKETS_MAX: usize = 1_024;

/// Requests of one WebSocket that are not answered yet. At this many, the gateway stops reading from it.
pub(super) const UNANSWERED_MAX: usize = 256;

/// The same for their bytes. With one more message, they still fit among the waiting commands of a session.
pub(super) const UNANSWERED_BYTES_MAX: usize = 4 << 20;

/// How long a closed WebSocket is still read. A reset would destroy the last messages before the client has them.
pub(super) const LINGER: Duration = Duration::from_secs(1);
