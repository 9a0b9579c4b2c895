//! The limits and timeouts of a door (the etcd proxy). The limits of the store (the keyspace behind the door) are
//! defined by the state machine `kv`.
//!
//! The *budget* is the memory that all callers of the door may use together. Each `*_DIVISOR` constant sets the share
//! of one purpose, which is the budget divided by that constant.
//!
//! A *backlog* consists of the requests that a client has sent on a stream and that the door has not processed yet.

use std::time::Duration;

pub(super) use crate::memory_pool::SMALL_BYTES_MAX;

/// The limits of one request. They correspond to etcd's flags `--max-request-bytes` and `--max-txn-ops`.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestLimits {
    /// The maximum size of a put, a deletion, or a transaction with other operations than ranges. A larger request gets
    /// `request is too large`.
    pub(super) write_bytes: usize,
    /// The maximum number of comparisons in a transaction, and also the maximum number of operations in each branch.
    /// A nested transaction gets its parent's limit, minus the parent's largest count: that of its comparisons, or of
    /// the operations in either branch.
    pub(super) operations: usize,
}

impl RequestLimits {
    pub(super) const DEFAULT: Self = Self {
        write_bytes: 3 << 19,
        operations: 128,
    };

    /// Returns the maximum size of a gRPC message. A larger message gets `ResourceExhausted`, as in etcd.
    pub(super) const fn message_bytes(self) -> usize {
        self.write_bytes.saturating_add(512 << 10)
    }

    /// Returns the maximum size of a message in JSON, which is longer than the gRPC encoding.
    pub(super) const fn json_bytes(self) -> usize {
        self.message_bytes().saturating_mul(2)
    }

    /// Returns how much of a refused JSON body is still read and discarded, so that its client gets to read the
    /// refusal. With the default limits, this is 128 MiB.
    pub(super) const fn drained_bytes(self) -> usize {
        self.json_bytes().saturating_mul(32)
    }

    /// Returns the maximum number of items in a request. Each JSON value is an item, as is each comparison and each
    /// operation of a transaction. A request with more items gets `too many operations` before it is fully decoded,
    /// because decoding can make an item a hundred times larger.
    pub(super) fn items(self) -> usize {
        self.operations.saturating_mul(16).max(32_768)
    }
}

/// The maximum nesting depth of transactions. Each level uses stack space.
pub(super) const TXN_DEPTH_MAX: usize = 128;

/// The HTTP/2 flow control window: the bytes that a client may send on a connection before the door has read them.
pub(super) const WINDOW_BYTES: u32 = 1 << 20;

/// The size up to which the backlog of a watch stream may grow without backpressure.
pub(super) const BACKLOG_UNPACED_BYTES: usize = 4 << 20;
/// The delay for each byte by which a watch backlog grows beyond `BACKLOG_UNPACED_BYTES`. The door stops reading from
/// the connection for this long, which affects all streams of that connection. A frame that arrives behind
/// `WINDOW_BYTES` of such requests is thus delayed by about a second.
pub(super) const BACKLOG_BYTE_DELAY: Duration = Duration::from_micros(1);
/// The maximum backlog of a watch or keep-alive stream. A stream that exceeds it is ended, and its client opens
/// another.
pub(super) const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// Sets the share of the budget for all watch backlogs together. The keep-alive backlogs get a second share of the same
/// size. Each share is at least twice `BACKLOG_BYTES_MAX`.
pub(super) const BACKLOG_DIVISOR: usize = 64;
/// The task that reads a connection yields after this many HTTP/2 data frames, so that the calls can consume those
/// frames. A frame that ends its stream is not counted.
pub(super) const FRAMES_PER_YIELD: usize = 256;
/// The maximum size of one read from an HTTP/2 connection. The HTTP/2 library closes a connection that has about 2,000
/// small unconsumed data frames. So the number of frames that fit into one read, plus `FRAMES_PER_YIELD`, must stay
/// below 2,000.
pub(super) const READ_BYTES_MAX: usize = 17 << 10;

/// The approximate memory of one decoded JSON value, comparison or operation.
pub(super) const ITEM_BYTES: usize = 64;
/// The JSON request of a unary call counts as large if it has more than about this many values. It is then decoded on
/// the worker thread.
pub(super) const INLINE_ITEMS_MAX: usize = 512;

/// Sets the share of the budget for large requests and responses. When the share is used up, a call that needs memory
/// from it gets `too many requests`.
pub(super) const POOL_DIVISOR: usize = 2;
/// Sets the share of the budget for events that are being sent to watchers. When the share is used up, a watcher waits.
pub(super) const WATCH_POOL_DIVISOR: usize = 4;
/// Sets the share of the budget for small responses that clients have not read. When the share is used up, new unary
/// calls on connections with much unread data get `too many requests`.
pub(super) const UNREAD_DIVISOR: usize = 16;
/// Sets the share of the budget for the events that the door fetches at once on behalf of all watchers.
pub(super) const FETCH_DIVISOR: usize = 8;
/// Sets the share of the budget for the ring buffer of recent events. The keys that watchers watch get a second share
/// of the same size.
pub(super) const RING_DIVISOR: usize = 16;
/// The number of copies of an event that are in memory at once: one as fetched, and one encoded for the client.
pub(super) const EVENT_COPIES: usize = 2;

/// How long a client may take to send a request, or to accept the next piece of a large unary response. After that, the
/// call is ended. On a watch or keep-alive stream, the client may take longer to send or to read.
///
/// This is also the interval and the timeout of HTTP/2 pings. It limits some other waits for the client too, such as
/// sending the end of a stream.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may stall while it holds memory that another client needs. The timeout applies to each piece of a
/// large response message, even in a streaming call. It also applies to a large backlog that is not being consumed.
pub(super) const CONTENDED_STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection that has no call for this long is closed, unless it uses HTTP/2.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum number of client connections. A small budget or a low file descriptor limit reduces it. At the limit, a
/// new connection displaces an unused one, or else is closed.
pub(super) const CONNECTIONS_MAX: usize = 16_384;

/// The maximum number of threads that serve connections. A higher setting is reduced to this.
pub(super) const THREADS_MAX: usize = 64;
/// The upper limit for the default number of threads that serve connections. All threads use the same Raft group, so
/// more threads gain little.
pub(super) const THREADS_DEFAULT_MAX: usize = 8;

/// The number of bytes that a connection buffers for one write to its socket.
pub(super) const WRITE_BUFFER_BYTES: usize = 16 << 10;
/// The size of a large write buffer. At most `LARGE_WRITE_BUFFERS_MAX` connections have one at a time. The other
/// connections need more writes to send a large response.
pub(super) const LARGE_WRITE_BUFFER_BYTES: usize = 128 << 10;
pub(super) const LARGE_WRITE_BUFFERS_MAX: usize = 16;

/// The maximum size of a put that is batched with other puts. A larger put is sent as its own command.
pub(super) const BATCHED_PUT_BYTES_MAX: usize = 4 << 10;
/// If a batch of puts is still unanswered after this time, the door tries to cancel it as soon as one of its callers
/// has left. Nearly all batches are answered sooner.
///
/// This is also how long a batch waits for its session with the cluster to open.
pub(super) const PUT_BATCH_GRACE: Duration = Duration::from_millis(50);

/// The maximum number of lease renewal commands in flight. Several are needed because all leases must be renewed at
/// once after an outage.
pub(super) const RENEWAL_COMMANDS_MAX: usize = 8;

/// The maximum number of streams on one HTTP/2 connection. At the limit, the client waits before it opens another.
pub(super) const CONNECTION_STREAMS_MAX: u32 = 8_192;

/// The maximum number of calls in progress. A small budget reduces it. Further calls get `too many requests`. The limit
/// applies separately to each of these kinds:
///
/// * unary requests, together with streams of ranges and snapshots;
/// * calls that wait for changes, such as watches and locks;
/// * keep-alive streams.
pub(super) const CALLS_MAX: usize = 16_384;

/// The maximum number of watchers of a door. A request for a further watcher gets a response with both `created` and
/// `canceled` set.
pub(super) const WATCHERS_MAX: usize = 200_000;

/// The maximum total size of the keys of all watchers. A small budget reduces this limit. A new watcher that would
/// exceed the limit is cancelled immediately.
pub(super) const WATCHED_BYTES_MAX: usize = 64 << 20;

/// The maximum size of the recent events that the door keeps for all watchers. A small budget reduces this limit. A
/// watcher that needs older events reads them from the store.
pub(super) const RING_BYTES_MAX: usize = 64 << 20;

/// The maximum number of concurrent queries that fetch a range's pages after the first. Further such queries wait, so
/// that the cluster node has time for short requests.
pub(super) const SCANS_MAX: usize = 4;

/// The maximum number of lagging watchers that may read missed events at once. The others wait, so that a storm of
/// reconnects does not slow down the watchers that are up to date.
pub(super) const CATCH_UPS_MAX: usize = 2;

/// If the store has not answered for this long, the door treats it as having no leader. This is also the minimum time
/// allowed for reopening a session, and the timeout of `Attend` (the command that tells the store that a door is
/// serving).
pub(super) const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of passwords that are being hashed or are queued for hashing. Further logins and password changes
/// get `too many requests`.
pub(super) const HASHES_WAITING_MAX: usize = 256;

/// How long the calls in progress may take to finish when the door stops.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);
