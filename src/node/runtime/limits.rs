//! Defines the limits and timeouts of the runtime. The comments use these terms:
//!
//! * A *shard* is a part of a node with its own log and connections.
//! * A *core* is the thread that runs one shard. So a limit per core is also a limit per shard.
//! * A *turn* is one iteration of a core's event loop.
//! * A *peer* is a shard of another node.
//! * An *operator* is a client that connects for administration.
//! * A *hello* is the first message on a connection, and identifies its sender.

use std::time::Duration;

/// The interval of a shard's periodic timer, which is called the tick.
pub const TICK: Duration = Duration::from_millis(10);

/// How long a starting node waits for a killed process to release the lock on the data directory. The lock is held
/// until the last writes of that process have completed. If they take longer, the start fails.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval at which a starting node checks whether a killed process has released the lock on the data directory.
pub const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The time after which a core stops handling I/O completions in one turn. It is short enough not to hold up
/// heartbeats, which are due every 60 ms by default.
pub const COMPLETIONS_TIME_MAX: Duration = Duration::from_millis(10);

/// How long a new connection may take until its hello is accepted. After that, the connection is closed.
///
/// A graceful close uses the same timeout. After sending the last queued bytes, the core waits this long for the other
/// side to close.
/// Tests: `a_hello_that_does_not_come_in_time_ends_the_connection`, `a_hello_that_trickles_in_is_not_waited_for`.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an accepted connection may take until its hello is accepted, once it has begun a TLS handshake. This
/// replaces [`HANDSHAKE_TIMEOUT`], because the handshakes of a crowd of clients wait for each other. If they timed out
/// and started over, the crowd would only grow. A client waits equally long for a shard, unless that
/// would endanger a session.
/// Test: `a_slow_handshake_outlasts_the_timeout_of_a_hello`.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of bytes that the other side may send before its TLS handshake is complete. If it sends more, the
/// connection is closed.
/// Test: `handshakes_without_end_and_by_the_thousand_cause_no_election`.
pub const HANDSHAKE_BYTES_MAX: usize = 24 << 10;

/// The capacity, in steps, of each queue of the TLS handshake threads. A *step* is one batch of received handshake
/// bytes. A full queue drops its oldest step.
/// Test: `the_newest_handshake_goes_first_and_overflow_drops_the_oldest_of_its_own_queue`.
pub const HANDSHAKE_STEPS_MAX: usize = 8_192;

/// The number of TLS connections that a core revalidates per tick, after a certificate authority was removed. The
/// number is small because each check verifies signatures.
pub const TRUST_CHECKS_PER_TICK: usize = 4;

/// The interval at which the certificate files are checked for changes. A changed file is loaded once two successive
/// checks have found it in the same state.
pub const CERTIFICATES_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval, in ticks, at which the node's TLS state is reported to its first shard.
pub const SECURITY_REPORT_TICKS: u64 = 25;

/// The interval at which a proxy such as `margay etcd` repeats its warning about an expiring certificate.
pub const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// The maximum number of hosts in the node's report of who connects without TLS. Further hosts are counted together.
/// Test: `hosts_beyond_the_limit_are_counted_together_and_closed_ones_are_remembered`.
pub const PLAINTEXT_HOSTS_MAX: usize = 256;
/// How long a client's host stays in the report of who connects without TLS. The time starts when the host's last
/// plaintext connection closes.
pub const PLAINTEXT_HOST_RETENTION: Duration = Duration::from_mins(15);

/// How long a client that has shut down its sending direction may take to read the queued responses.
pub const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of clients per shard. A low limit on open files reduces it. Further clients are refused with an
/// error code. Operators count as clients, but may exceed the limit by `OPERATORS_RESERVED`.
/// Test: `a_full_server_refuses_clients_with_the_code`.
pub const CLIENTS_MAX: usize = 8_192;

/// The number of sockets per shard that a node reserves beyond those of clients, if its limit on open files allows
/// that. With them, peers can connect even when clients have reached their limit. All shards share the reserve. If it
/// is used up too, a new connection evicts an old one. The victim is the oldest among the shard's connections that are
/// closing or have sent no hello.
/// Test: `a_newcomer_takes_the_place_of_whoever_has_been_silent_longest`.
pub const PEERS_RESERVED: usize = 256;

/// The number of shards for which a node needs the whole of [`PEERS_RESERVED`] in order to start.
/// Test: `sixty_four_shards_fit_into_twenty_thousand_descriptors`.
pub const FULLY_RESERVED_SHARDS: usize = 4;

/// The smallest number of reserved sockets for each shard beyond [`FULLY_RESERVED_SHARDS`]. A shard usually has only
/// one peer on each other node. The rest of [`PEERS_RESERVED`] is for connections that have sent no hello yet, and
/// those gather on the few shards that accept them.
pub const PEERS_RESERVED_MIN: usize = 32;

/// The number of operator connections that a shard admits beyond [`CLIENTS_MAX`], so that an operator can investigate
/// why clients are refused. They use sockets of [`PEERS_RESERVED`].
/// Test: `an_operator_finds_a_place_where_clients_find_none`.
pub const OPERATORS_RESERVED: usize = 16;

/// The number of descriptors that a node reserves for evicted connections (see [`PEERS_RESERVED`]). An evicted
/// connection keeps its descriptor until the kernel has completed its operations.
pub const EVICTED_DESCRIPTORS: usize = 32;

/// The number of descriptors per shard that only connections to peers can take, when this node dials them. They are a
/// part of [`SHARD_DESCRIPTORS`].
/// Test: `the_last_descriptors_are_left_for_dialing`.
pub const DIALING_DESCRIPTORS: usize = 8;

/// The number of descriptors that are reserved for the process as a whole: for the standard streams, the directory
/// lock, signals, directory listings and DNS lookups.
pub const PROCESS_DESCRIPTORS: usize = 32;

/// The number of descriptors that are reserved for each shard, in addition to those of its log segments and
/// connections. They cover I/O rings, eventfds, the listening socket, briefly opened files such as manifests,
/// connections that were just accepted, and [`DIALING_DESCRIPTORS`].
pub const SHARD_DESCRIPTORS: usize = 64;

/// The minimum number of descriptors that each shard reserves for the segment files of its log. It applies even if the
/// log has fewer segments.
pub const SEGMENT_DESCRIPTORS_MIN: usize = 128;

/// The limit on one client's *backlog*, which is the bytes that wait to be sent to it. If a large response would exceed
/// the limit, the client is told to retry later instead. The effective limit shrinks when the total backlog of all
/// clients is large. A client with an empty backlog can always get a response.
///
/// If a client reads nothing at all, the kernel closes its connection once the client's socket buffer has been full for
/// [`margay_wire::vanishing::UNACKNOWLEDGED_MAX`].
/// Test: `a_client_has_capacity_up_to_its_limit_or_with_no_backlog`.
pub const CLIENT_BACKLOG_BYTES_MAX: u64 = 8 << 20;

/// The maximum number of unsent bytes for all clients of a shard together. Beyond it, the slowest reader is
/// disconnected: the client with the greatest product of backlog size and time without progress.
/// Test: `the_slowest_reader_is_evicted_beyond_the_total_limit`.
pub const TOTAL_BACKLOG_BYTES_MAX: u64 = 128 << 20;

/// The maximum number of bytes that a shard buffers for partly received frames of clients. Beyond it, the client with
/// the greatest product of buffered bytes and frame age is disconnected.
/// Test: `when_unfinished_frames_take_too_much_whoever_held_most_for_longest_goes`.
pub const PARTIAL_FRAMES_BYTES_MAX: usize = 128 << 20;

/// While the reassembly buffers of a shard's clients take less memory than this, a frame's announced length is reserved
/// at once, and large buffers are reused. Beyond it, buffers grow as bytes arrive, which costs further copies.
/// Test: `announced_lengths_reserve_memory_only_within_the_budget`.
pub const TRUSTED_BUFFERS_BYTES_MAX: usize = 16 << 20;

/// The longest pause that a client may make in the middle of sending a frame. After that, its connection is closed.
/// Test: `a_frame_that_stands_still_ends_its_connection_and_a_slow_one_does_not`.
pub const FRAME_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The maximum time that a client may take to send one frame. It is enough for the largest frame at 4 KiB per second.
pub const FRAME_TIME_MAX: Duration = Duration::from_mins(5);

/// The size up to which a slice of log records is copied into a connection's send buffer. A larger slice is queued as a
/// reference to the log's own buffer. That splits the send into several parts, which for small slices costs more than a
/// copy.
pub const COPIED_RECORDS_BYTES_MAX: usize = 4 << 10;

/// The maximum capacity of a send buffer that is kept for reuse by the connection's next send.
pub const SPARE_BUFFER_BYTES_MAX: usize = 256 << 10;

/// The maximum total capacity of the send buffers that a shard keeps for reuse.
pub const TOTAL_SPARE_BYTES_MAX: usize = 64 << 20;

/// The capacity of a core's mailbox, the queue for messages from other threads. While a mailbox is full, other shards
/// keep their messages for it. The engine's `FORWARDED_BYTES_MAX` and `FORWARDED_ANSWER_BYTES_MAX` limit the client
/// requests and answers among those messages.
/// Test: `send_returns_the_message_if_the_mailbox_is_full`.
pub const MAILBOX_MESSAGES_MAX: usize = 4_096;

/// The maximum number of accept operations that a core has in flight. It is also the maximum number of connections
/// accepted in one turn. Each operation may open a descriptor before the core has checked its connection limit.
pub const PENDING_ACCEPTS_MAX: usize = 32;

/// The maximum number of mailbox messages that a core handles in one turn. The limit leaves time for heartbeats, sends
/// and writes.
/// Test: `letters_without_end_leave_time_for_clients`.
pub const MESSAGES_PER_TURN_MAX: usize = 1_024;

/// The time after which a core stops handling mailbox messages in one turn. The time starts when the turn's first
/// message has been handled.
pub const MESSAGES_TIME_MAX: Duration = Duration::from_millis(1);

/// The maximum number of accepted sockets that wait at a core to be handed to other cores. A socket waits if its target
/// core has a full mailbox or too many sockets. Further sockets are closed, and their clients reconnect.
///
/// A waiting socket counts against the node's sockets. The limit is half of [`PEERS_RESERVED`], so that sockets remain
/// for peers.
/// Test: `a_core_that_hangs_is_handed_no_more_sockets_than_it_has_descriptors_for`.
pub const HANDED_SOCKETS_MAX: usize = PEERS_RESERVED / 2;

/// The maximum number of sockets that a core buffers while its shard is still recovering. Further sockets are closed,
/// and their clients reconnect.
/// Test: `the_sockets_queued_for_a_starting_shard_are_limited`.
pub const EARLY_SOCKETS_MAX: usize = 256;

/// How long a node waits before its first attempt to connect to a node with a smaller id. Of two nodes, the one with
/// the smaller id should normally connect, and this delay gives it a head start.
pub const FIRST_DIAL_DELAY: Duration = Duration::from_millis(40);

/// The longest time for which a starting core delays connecting to peers while it waits for its first *probe*. That
/// probe is a test connection to the node's own address, and detects whether another process is already running as this
/// node.
pub const FIRST_PROBE_WAIT: Duration = Duration::from_millis(200);

/// The pause between two probes (test connections) of an address, in addition to the reconnection backoff. For example,
/// a node probes its own address. It also probes the nodes that an operator has excluded from the cluster in order to
/// recover from a lost quorum.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The interval at which a core refreshes its copy of the shard's `NodeLocations`. They contain the addresses to probe,
/// and the number of times that the node has changed its address.
pub const LOCATIONS_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The initial backoff before reconnecting to a peer. Jitter shortens each wait by up to half.
pub const REDIAL_BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The maximum number of already received bytes that may accompany a socket when it is handed to another core. These
/// are the bytes that followed the hello. If more have arrived, the connection is closed.
/// Test: `early_bytes_move_with_the_socket_and_too_many_close_it`.
pub const HANDOVER_BYTES_MAX: usize = 64 << 10;

/// The maximum number of distinct connection errors that are logged for a peer during one outage.
pub const LOGGED_REASONS_MAX: usize = 8;

/// The longest backoff before reconnecting to a peer.
///
/// It also serves as an extra delay. Of two nodes, the one with the smaller id normally reconnects. The other node
/// waits this long on top of its backoff, and tries to reach only the remote node's first shard.
pub const REDIAL_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How long a node that belongs to no cluster must listen before it may create a new cluster: five seconds. The time is
/// counted in ticks, so that it does not advance while the process is suspended.
///
/// An existing cluster may already know this node's address. The wait gives a member of that cluster enough time to
/// connect: its current attempt ends within [`HANDSHAKE_TIMEOUT`], and its next attempt begins within twice
/// [`REDIAL_BACKOFF_MAX`].
/// Test: `a_wiped_founder_never_founds_beside_the_nodes_that_joined_it`.
pub(crate) const FOUNDING_LISTEN_TICKS: u64 = 500;

/// How long a peer must keep refusing this node's connections before that is logged. The delay applies only to those
/// refusals that are normal while a peer is starting.
/// Test: `a_peer_that_refuses_while_it_starts_gets_no_healthy_node_blamed`.
pub(crate) const REFUSAL_GRACE: Duration = Duration::from_secs(2);

/// The period over which a shard's utilisation is measured.
pub const UTILISATION_PERIOD: Duration = Duration::from_secs(1);

/// The time after which a core stops running its background tasks (*cold* tasks), and begins the next turn.
pub const COLD_SLICE_TIME: Duration = Duration::from_micros(200);

/// How long a shard may take to get ready to stop, unless it requests more time. After that, it is stopped anyway.
pub const SHARD_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time for which a stopping core waits for its connections to send their remaining bytes.
pub const LINGER: Duration = Duration::from_secs(1);

/// How long a stopping node waits for its shards, unless a shard requests more time. A shard that takes longer is
/// considered hung, and the process exits without it.
/// Test: `sigterm_ends_a_node_whose_first_shard_hangs_and_nothing_is_lost`.
pub(crate) const NODE_STOP_TIMEOUT: Duration = Duration::from_secs(15);

// A shard's own timeouts must expire before the node considers the shard hung.
const _: () =
    assert!(SHARD_STOP_TIMEOUT.as_secs() + LINGER.as_secs() < NODE_STOP_TIMEOUT.as_secs());

/// The interval of the preemption timer of glommio, the async executor. The interval is so long that the timer never
/// fires. The event loop itself limits the run time of background tasks.
///
/// This avoids a bug in glommio 0.9.0. If the timer fires before the first task has run, glommio goes to sleep although
/// tasks are ready, and is never woken. Suspending the thread once can trigger that.
///
/// Without the timer, other threads must not wake glommio's tasks directly. They send a message to the core's mailbox
/// instead.
/// Test: `a_node_serves_and_stops_with_a_pause_at_each_system_call_of_its_executors`.
pub(crate) const EXECUTOR_PREEMPT_TIME: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The amount of locked memory for each of glommio's three io_uring rings. It is the minimum that glommio allows,
/// because these rings carry none of Margay's I/O.
pub const EXECUTOR_IO_MEMORY_BYTES: usize = 64 << 10;

/// The locked memory (`RLIMIT_MEMLOCK`) that must be allowed per shard for glommio to be used. An executor locks only
/// about 220 KiB. The rest is a margin, because all nodes that run under the same user share one limit.
pub(crate) const EXECUTOR_LOCKABLE_BYTES: u64 = 1 << 20;

/// The number of worker threads that run a shard's file operations when io_uring does not. While all workers are busy,
/// further operations wait in a queue. Durable writes have separate threads.
/// Test: `a_durable_write_does_not_wait_for_cold_work`.
pub(crate) const COLD_FILE_THREADS: usize = 2;

/// The maximum number of shards whose helper threads and file I/O share one hardware thread. It fits the one core in
/// eight that `shards.cores = auto` leaves free. Test: `the_file_io_of_many_shards_is_not_moved_to_one_core`.
pub(crate) const SHARDS_PER_HELPER_CORE_MAX: usize = 8;

/// The stack size of a worker thread for file operations. It is small because the thread only makes system calls.
pub(crate) const FILE_THREAD_STACK_BYTES: usize = 256 << 10;

/// The number of entries in each ring of glommio (the async executor). The rings only need to hold glommio's own
/// timers.
pub const EXECUTOR_RING_ENTRIES: usize = 8;

/// How long a node that was started by a script waits for its listening address to be assigned to a network interface.
/// After that, the start fails. A node does not wait if its standard error is a terminal, or if it was started with
/// `--parent`.
pub const ADDRESS_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a node that runs as a systemd service waits for its listening address or its data directory to become
/// available. It applies if the node logs to the journal and `NOTIFY_SOCKET` is not set. If that variable is set, the
/// node waits without a limit.
pub const SERVICE_WAIT_TIMEOUT: Duration = Duration::from_mins(5);

const _: () = assert!(
    margay_wire::genesis::SHARDS_MAX == margay_engine::limits::SHARDS_MAX,
    "a genesis takes what a node may have"
);

const _: () = assert!(
    margay_wire::genesis::NAME_BYTES_MAX == margay_engine::limits::CLUSTER_NAME_BYTES_MAX,
    "a manifest takes the name that a genesis gives"
);

const _: () = assert!(
    margay_wire::FRAME_BYTES_MAX == margay_engine::limits::FRAME_BYTES_MAX,
    "what the wire takes is what the log is made for"
);

const _: () = assert!(
    2 * PENDING_ACCEPTS_MAX <= SHARD_DESCRIPTORS,
    "what was just accepted leaves descriptors for files"
);

const _: () = assert!(
    2 * OPERATORS_RESERVED <= PEERS_RESERVED_MIN,
    "operators leave at least half of the reserved sockets to peers"
);

const _: () = assert!(
    CLIENT_BACKLOG_BYTES_MAX > margay_wire::FRAME_BYTES_MAX as u64,
    "one answer fits into an empty backlog"
);

const _: () = assert!(
    FRAME_TIME_MAX.as_secs() * (4 << 10) > margay_wire::FRAME_BYTES_MAX as u64,
    "the largest frame gets through at 4 KiB a second"
);
