//! The limits of a door. Those of the store itself are in the machine `kv`.

use std::time::Duration;

pub(super) use crate::memory_pool::SMALL_BYTES_MAX;

/// The limits of one request, from the two flags that etcd has for them.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestLimits {
    /// A larger write gets `request is too large`.
    pub(super) write_bytes: usize,
    /// Comparisons or operations of one branch. A nested transaction gets what its parent has left.
    pub(super) operations: usize,
}

impl RequestLimits {
    pub(super) const DEFAULT: Self = Self {
        write_bytes: 3 << 19,
        operations: 128,
    };

    /// A larger message gets `ResourceExhausted`, as from etcd.
    pub(super) const fn message_bytes(self) -> usize {
        self.write_bytes.saturating_add(512 << 10)
    }

    /// The same for its JSON, which is longer.
    pub(super) const fn json_bytes(self) -> usize {
        self.message_bytes().saturating_mul(2)
    }

    /// Values in the JSON of a request, or comparisons and operations in its transactions. Each takes a hundred times
    /// the memory of its bytes, so more get `too many operations` before they are decoded.
    pub(super) fn items(self) -> usize {
        self.operations.saturating_mul(16).max(32_768)
    }
}

/// Transactions within each other. Each level takes a part of the stack.
pub(super) const TXN_DEPTH_MAX: usize = 128;

/// What a client may send on a connection before the door has read it.
pub(super) const WINDOW_BYTES: u32 = 1 << 20;

/// A stream of watches may be this far ahead of the door at any speed.
pub(super) const BACKLOG_UNPACED_BYTES: usize = 4 << 20;
/// Beyond that, its connection pauses this long for each further byte. A pause delays all streams, but no frame by more
/// than the time of `WINDOW_BYTES`: a second.
pub(super) const BACKLOG_BYTE_TIME: Duration = Duration::from_micros(1);
/// A stream of watches or renewals that gets this far ahead ends, and its client opens another.
pub(super) const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// The backlogs of each kind have this part of the budget to themselves, and room for two full ones at least.
pub(super) const BACKLOG_DIVISOR: usize = 64;
/// After this many frames of open streams, a connection lets its calls take them.
pub(super) const FRAMES_PER_TURN: usize = 256;
/// One read of HTTP/2. With the frames of a turn, that stays below the 2,000 at which the library ends a connection.
pub(super) const READ_BYTES_MAX: usize = 17 << 10;

/// About the memory of a value, a comparison or an operation that is decoded.
pub(super) const ITEM_BYTES: usize = 64;
/// A request with more of them is decoded by another thread, like a large one.
pub(super) const INLINE_ITEMS_MAX: usize = 512;

/// Large requests and answers share this part of the budget. Without room, a request gets `too many requests`.
pub(super) const POOL_DIVISOR: usize = 2;
/// The same for events on their way to watchers. Without room, a watcher waits.
pub(super) const WATCH_POOL_DIVISOR: usize = 4;
/// When small answers that nobody reads take this part, their connections get `too many requests`.
pub(super) const UNREAD_DIVISOR: usize = 16;
/// The events that are fetched for all watchers have this part.
pub(super) const PULL_DIVISOR: usize = 8;
/// The newest events have this part at most, and so have the keys of watchers.
pub(super) const RING_DIVISOR: usize = 16;
/// An event is in memory as it was fetched, and encoded.
pub(super) const EVENT_COPIES: usize = 2;

/// A client that takes this long for a request, or for the next piece of a large answer, loses its stream. A stream of
/// messages may take any time.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for such a piece, also of a stream or its backlog, while another client lacks the room that it holds.
pub(super) const CONTENDED_STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection that has no call for this long is closed, unless it speaks HTTP/2.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// With a small budget or few descriptors, fewer. Further connections are closed.
pub(super) const CONNECTIONS_MAX: usize = 16_384;

/// Threads that serve connections. A setting of more gets this many.
pub(super) const THREADS_MAX: usize = 64;
/// The same by default. One group answers all of them, so more gain little.
pub(super) const THREADS_DEFAULT_MAX: usize = 8;

/// What a connection gathers for one write.
pub(super) const WRITE_BUFFER_BYTES: usize = 16 << 10;
/// The same for a few connections at a time. The others need more writes for a large answer.
pub(super) const LARGE_WRITE_BUFFER_BYTES: usize = 128 << 10;
pub(super) const LARGE_WRITE_BUFFERS_MAX: usize = 16;

/// A larger put has a command of its own.
pub(super) const BATCHED_PUT_BYTES_MAX: usize = 4 << 10;
/// A command of several puts is not cancelled before this time. It is nearly always answered by then.
pub(super) const PUT_BATCH_GRACE: Duration = Duration::from_millis(50);

/// Commands of renewals under way at once. After an outage, all leases are due together.
pub(super) const RENEWAL_COMMANDS_MAX: usize = 8;

/// Streams of one HTTP/2 connection. Its client waits before it opens more.
pub(super) const CONNECTION_STREAMS_MAX: u32 = 8_192;

/// Calls under way, of each of three kinds: single requests, all that waits for changes, and all that renews a lease.
/// With a small budget, fewer. More get `too many requests`.
pub(super) const CALLS_MAX: usize = 16_384;

/// Watchers of a door. More are created and cancelled at once.
pub(super) const WATCHERS_MAX: usize = 200_000;

/// The same for the bytes of their keys.
pub(super) const WATCHED_BYTES_MAX: usize = 64 << 20;

/// The newest events, which the door keeps for all watchers. One that is further behind asks the store for itself.
pub(super) const RING_BYTES_MAX: usize = 64 << 20;

/// Later pages that are asked for at once. Other scans wait, so that the shard has time for short requests.
pub(super) const SCANS_MAX: usize = 4;

/// Watchers that catch up at once. The others wait, so that a storm of reconnects does not slow those that are current.
pub(super) const CATCH_UPS_MAX: usize = 2;

/// A store that has not answered for this long counts as having no leader.
pub(super) const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// Logins and new passwords that wait to be hashed. More get `too many requests`.
pub(super) const HASHES_WAITING_MAX: usize = 256;

/// The time that calls under way get when the door stops.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);
