//! Every limit of the runtime, by name.

use std::time::Duration;

/// Time between two ticks of a core.
pub const TICK: Duration = Duration::from_millis(10);

/// How long a start waits for the last writes of a killed process. If they take longer, the start fails.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between two looks at whether they have ended.
pub const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long a core handles completions before its turn continues. Heartbeats are due every 60 ms.
pub const COMPLETIONS_TIME_MAX: Duration = Duration::from_millis(10);

/// Longest time from a connection's start to its accepted hello, and from its last bytes to its end. Then it is closed.
/// Tests: `a_hello_that_does_not_come_in_time_ends_the_connection`, `a_hello_that_trickles_in_is_not_waited_for`.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes that the other side may send before it has proved its certificate. Then the connection is closed.
/// Test: `handshakes_without_end_and_by_the_thousand_cause_no_election`.
pub const HANDSHAKE_BYTES_MAX: usize = 24 << 10;

/// Steps of new handshakes that wait for their thread, and as many of begun ones. Then the oldest is dropped.
/// Test: `begun_handshakes_go_first_then_the_newest_and_the_oldest_are_dropped`.
pub const HANDSHAKE_STEPS_MAX: usize = 2_048;

/// Connections that a core checks again in one tick after an authority was removed. Each check verifies signatures.
pub const TRUST_CHECKS_PER_TICK: usize = 4;

/// The pause between two looks at the files of certificates. New ones are taken at the second look.
pub const CERTIFICATES_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The ticks between two reports of a node's security to its first shard.
pub const SECURITY_REPORT_TICKS: u64 = 25;

/// A door repeats its warning about an expiry after this time.
pub const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// Hosts that are listed as speaking plain text. Further ones are counted together.
/// Test: `hosts_beyond_the_limit_are_counted_together_and_closed_ones_are_remembered`.
pub const PLAINTEXT_HOSTS_MAX: usize = 256;
/// How long one stays in the list after its last connection.
pub const PLAINTEXT_HOST_RETENTION: Duration = Duration::from_mins(15);

/// How long a client that has ended its sending direction may take to read the queued answers.
pub const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Clients and operators of one shard. Fewer where descriptors are few. Others are refused with a code.
/// Test: `a_full_server_refuses_clients_with_the_code`.
pub const CLIENTS_MAX: usize = 8_192;

/// Connections above [`CLIENTS_MAX`] whose hello is still read, so that peers always find a place. If these are taken,
/// the connection that has been silent longest is closed.
/// Test: `a_newcomer_takes_the_place_of_whoever_has_been_silent_longest`.
pub const PEERS_RESERVED: usize = 256;

/// Operators above [`CLIENTS_MAX`], out of [`PEERS_RESERVED`], so that an operator can find out why there is no place.
/// Test: `an_operator_finds_a_place_where_clients_find_none`.
pub const OPERATORS_RESERVED: usize = 16;

/// Connections that had to make place for others, and that the kernel is not done with.
pub const EVICTED_CONNECTIONS_MAX: usize = 32;

/// Descriptors of a process, whatever runs in it: the standard streams, lock, signals, listing, name service.
pub const PROCESS_DESCRIPTORS: usize = 32;

/// Descriptors of a shard beside its segments and its connections: rings, bells, port, files that are open for a
/// moment, such as manifests, and connections that were just accepted.
pub const SHARD_DESCRIPTORS: usize = 64;

/// Descriptors that a shard keeps for the segments of its log, however few there are.
pub const SEGMENTS_RESERVED: usize = 128;

/// Bytes that may wait for one client. Beyond that, large answers wait until it has read. The limit is above the
/// largest answer, so an idle client can always get one. The kernel closes the connection of a client that reads
/// nothing at all, after [`margay_wire::vanishing::UNACKNOWLEDGED_MAX`]. Test:
/// `a_client_has_room_for_so_much_and_always_when_nothing_waits_for_it`.
pub const CLIENT_BACKLOG_BYTES_MAX: u64 = 8 << 20;

/// Bytes that may wait for all clients of a shard. Beyond that, the client that reads slowest is disconnected.
/// Test: `when_too_much_waits_for_all_whoever_held_most_for_longest_goes`.
pub const CLIENT_BACKLOGS_BYTES_MAX: u64 = 128 << 20;

/// Bytes of unfinished frames of all clients of a shard. Beyond that, the client that holds the most for the longest
/// time is disconnected. Test: `when_unfinished_frames_take_too_much_whoever_held_most_for_longest_goes`.
pub const PARTIAL_FRAMES_BYTES_MAX: usize = 128 << 20;

/// The longest pause within an unfinished frame. After that, its connection is closed.
/// Test: `a_frame_that_stands_still_ends_its_connection_and_a_slow_one_does_not`.
pub const FRAME_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A frame that has begun ends within this time: a line that carries 4 KiB in a second is fast enough for any.
pub const FRAME_TIME_MAX: Duration = Duration::from_mins(5);

/// Records up to this size are copied into the send buffer, because sending one piece is cheaper than sending three.
pub const COPIED_RECORDS_BYTES_MAX: usize = 4 << 10;

/// A send buffer above this size is not kept for the next send.
pub const KEPT_SEND_BUFFER_BYTES_MAX: usize = 256 << 10;

/// All send buffers that a shard keeps.
pub const KEPT_SEND_BUFFERS_BYTES_MAX: usize = 64 << 20;

/// Messages that may wait for a core. Further ones wait at their sender, where `FORWARDED_BYTES_MAX` and
/// `FORWARDED_ANSWER_BYTES_MAX` bound them. Test: `a_full_mailbox_gives_the_letter_back`.
pub const MAILBOX_MESSAGES_MAX: usize = 4_096;

/// Connections that a core accepts in one turn. Each is a request to the kernel of its own, and may open a descriptor
/// before the core knows whether it has a place for it.
pub const PENDING_ACCEPTS_MAX: usize = 32;

/// Messages that a core takes in one turn. After that come heartbeats, sends and writes.
/// Test: `letters_without_end_leave_time_for_clients`.
pub const MESSAGES_PER_TURN_MAX: usize = 1_024;

/// How long a core takes messages in one turn.
pub const MESSAGES_TIME_MAX: Duration = Duration::from_millis(1);

/// Sockets that may wait for another core, which has a full mailbox or no descriptor left. They take places of the core
/// where they wait, and must leave some to its peers. Further ones are closed, and their clients connect again.
/// Test: `a_core_that_hangs_is_handed_no_more_sockets_than_it_has_descriptors_for`.
pub const HANDED_SOCKETS_MAX: usize = PEERS_RESERVED / 2;

/// Sockets that may wait for a core that is still recovering. Further ones are closed, and their clients connect again.
/// Test: `so_many_sockets_wait_for_a_shard_that_recovers_and_no_more`.
pub const EARLY_SOCKETS_MAX: usize = 256;

/// How long a node with a greater id waits after its start for a peer to dial, before it does so itself, once.
pub const FIRST_DIAL_DELAY: Duration = Duration::from_millis(40);

/// Longest time for which a core that starts waits for an answer at its node's own address, before it dials peers.
pub const FIRST_PROBE_WAIT: Duration = Duration::from_millis(200);

/// Pause between two probes of an address: the node's own, or that of a given-up node.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// How often a core asks its shard for the addresses to probe, and for the counts of moves.
pub const LOCATIONS_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Shortest wait before a peer is dialed again.
pub const REDIAL_MIN: Duration = Duration::from_millis(20);

/// Bytes after a hello that are moved along with a socket to another core. If there are more, the connection is closed.
/// Test: `so_many_bytes_behind_a_hello_go_along_and_more_end_the_connection`.
pub const HANDOVER_BYTES_MAX: usize = 64 << 10;

/// Different reasons why a peer is not reached that are told while it stays away.
pub const LOGGED_REASONS_MAX: usize = 8;

/// Longest wait before a peer is dialed again.
pub const REDIAL_MAX: Duration = Duration::from_secs(1);

/// How long a blank node accepts connections before it may found a cluster: five seconds. It is counted in ticks, so
/// that a pause of the process does not count.
///
/// A member that knows this address needs less time to contact the node. Its pending attempt ends within
/// [`HANDSHAKE_TIMEOUT`], and the next one begins within twice [`REDIAL_MAX`].
/// Test: `a_wiped_founder_never_founds_beside_the_nodes_that_joined_it`.
pub(crate) const FOUNDING_LISTEN_TICKS: u64 = 500;

/// How long a peer must refuse this node before that is logged, if a peer that starts refuses in the same way.
/// Test: `a_peer_that_refuses_while_it_starts_gets_no_healthy_node_blamed`.
pub(crate) const REFUSAL_GRACE: Duration = Duration::from_secs(2);

/// How long cold tasks may run between two turns.
pub const COLD_SLICE_TIME: Duration = Duration::from_micros(200);

/// How long a core may take to get ready to stop. After that it is dropped.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a stopping core waits for its last bytes to be sent.
pub const LINGER: Duration = Duration::from_secs(1);

/// How long a node that stops waits for its shards. A shard that takes longer hangs, and the process ends without it.
/// Test: `sigterm_ends_a_node_whose_first_shard_hangs_and_nothing_is_lost`.
pub(crate) const END_TIMEOUT: Duration = Duration::from_secs(15);

// A shard that does not hang keeps its own limits first.
const _: () = assert!(STOP_TIMEOUT.as_secs() + LINGER.as_secs() < END_TIMEOUT.as_secs());

/// After this time the executor would preempt its tasks: never. The loop of a core slices its time by itself.
///
/// glommio 0.9.0 goes to sleep, although tasks can run, if this timer fires before the first of them has run. Nothing
/// would wake it again, and one pause of the thread is enough. Without the timer it never leaves its tasks, as long as
/// no other thread wakes one of them: other threads answer through the mailbox.
/// Test: `a_node_serves_and_stops_with_a_pause_at_each_system_call_of_its_executors`.
pub(crate) const EXECUTOR_PREEMPT_TIME: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Memory that each of the executor's three rings locks. They carry none of our I/O, and glommio takes no less.
pub const EXECUTOR_IO_MEMORY_BYTES: usize = 64 << 10;

/// The executor is used only if the limit of locked memory has this much for each shard. It takes about 220 KiB, and
/// the rings of all nodes of a user share that limit.
pub(crate) const EXECUTOR_LOCKABLE_BYTES: u64 = 1 << 20;

/// Threads of a shard for all work on files but durable writes, unless io_uring does it. Further work waits its turn.
/// Test: `a_durable_write_does_not_wait_for_cold_work`.
pub(crate) const COLD_FILE_THREADS: usize = 2;

/// The stack of a thread that only makes system calls.
pub(crate) const FILE_THREAD_STACK_BYTES: usize = 256 << 10;

/// Entries of each of the executor's rings: enough for the executor's own timers.
pub const EXECUTOR_RING_ENTRIES: usize = 8;

/// How long a start in a script waits for its address. Then it ends as it does at a terminal.
pub const ADDRESS_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a service waits for its address or its directory if it cannot tell its manager that it is not ready.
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
    OPERATORS_RESERVED < PEERS_RESERVED,
    "operators leave most of what is kept for peers"
);

const _: () = assert!(
    CLIENT_BACKLOG_BYTES_MAX > margay_wire::FRAME_BYTES_MAX as u64,
    "one answer fits into an empty backlog"
);

const _: () = assert!(
    FRAME_TIME_MAX.as_secs() * (4 << 10) > margay_wire::FRAME_BYTES_MAX as u64,
    "the largest frame gets through at 4 KiB a second"
);
