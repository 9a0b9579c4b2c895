//! Defines the server's fixed limits, and asserts the relations that must hold between them.
//!
//! Queues, batches, windows, tables and caches have limits, so that overload cannot exhaust a node. The comment of a
//! limit usually says what happens when the limit is reached, and names a test that shows this. Names such as
//! `Overloaded` are the refusals (error responses) of `margay_wire`.
//!
//! The comments use these terms:
//!
//! * A *shard* is the thread of one core. It has one log on disk, which all its Raft groups share. A *turn* is one
//!   iteration of its event loop, and a *tick* is 10 ms.
//! * A log consists of *segment* files. A segment holds *batches* of records, and each batch is one durable write.
//!   *Spares* are empty segments that are prepared in advance.
//! * A *machine* is a state machine, and a *checkpoint* is a snapshot of its state.
//! * A *hard state* is a record with a replica's term and vote.
//! * *Group 0* is the Raft group that stores the cluster's metadata. A *keyspace* is a named set of other groups.
//!
//! Some components define their own limits:
//!
//! * `margay_node::runtime::limits` — sockets, mailboxes and threads.
//! * `margay_machine::Limits` — the sessions of one group, and their outputs.
//! * `margay_raft` and `margay_wire` — members and nodes.
//! * `admin::system` — the names and options of all keyspaces.
//!
//! Margay does not limit the state of an application's own machine; that machine must do so, as the built-in `map`
//! does. Nor does it limit the queries and sessions that one thread opens with the client's `epoll` driver.
//!
//! Numbers that affect the file format (`*_BYTES_MAX` of batches, directories and records) must not change: a smaller
//! number would reject data that an earlier version wrote. The other numbers may be tuned, as long as the assertions
//! hold.

mod access;
mod background;
mod backup;
mod disk;
mod journal;
mod kept;
mod memory;
pub mod monitor;
mod operators;
mod stop;

pub use self::{
    access::*, background::*, backup::*, disk::*, journal::*, kept::*, memory::*, operators::*,
    stop::*,
};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

// Commands and frames.

/// The alignment of direct writes. They start and end at multiples of this, even if the device allows a smaller unit.
pub const WRITE_UNIT_BYTES: usize = 4 * KIB;
/// Maximum size of a client's command, including its operation and payload. A larger command is refused with
/// `CommandTooLarge`.
/// Test: `a_command_that_is_too_large_is_refused_and_the_session_goes_on`.
pub const COMMAND_BYTES_MAX: usize = MIB;
/// Maximum size of a network frame. A larger frame closes the connection before any part of it is stored.
/// Test: `a_length_above_the_limit_is_refused_before_anything_is_kept`.
pub const FRAME_BYTES_MAX: usize = MIB + 4 * KIB;
/// Maximum payload size of a log record. It equals the maximum size of a frame.
pub const RECORD_BYTES_MAX: usize = FRAME_BYTES_MAX;
const _: () = assert!(
    COMMAND_BYTES_MAX + 4 * KIB <= FRAME_BYTES_MAX,
    "a command must fit into a frame with all headers"
);

// Batches: one durable write carries one batch.

/// Maximum size of a batch, including its header and metadata. When a batch is full, it is written and the next batch
/// begins.
/// Test: `full_batches_carry_heads_too`.
pub const BATCH_BYTES_MAX: usize = 2 * MIB;
/// Maximum size of a batch's directory (the list of its records). A batch is closed when its directory is full.
pub const DIRECTORY_BYTES_MAX: usize = 32 * KIB;
/// Lower bound on a batch's quota of head records. The quota is larger in a log with very many groups. Head records
/// beyond the quota go into later batches.
///
/// A *head record* holds the term, vote and log position of one group. It is repeated in each segment.
pub const HEADS_PER_BATCH_MIN: usize = 64;
/// Maximum number of batches that one witness can list. A *witness* is a record that lists earlier batches as durable.
///
/// The number covers `WRITES_IN_FLIGHT_MAX` batches, plus one batch that holds only a witness. Recovery assumes that a
/// crash can affect this many batches, even if fewer writes in flight are configured.
pub const WITNESSED_BATCHES_MAX: usize = WRITES_IN_FLIGHT_MAX + 1;
/// When the log has been idle for this long after a durable batch, it writes a witness for that batch.
pub const WITNESS_IDLE_MS: u64 = 5;
/// Default number of durable writes in flight. A single write in flight costs the least processor time, because batches
/// grow while they wait.
/// Test: `full_batches_wait_for_their_slot_and_keep_their_places`.
pub const WRITES_IN_FLIGHT: usize = 1;
/// Maximum number of durable writes in flight that can be configured.
pub const WRITES_IN_FLIGHT_MAX: usize = 4;
const _: () = assert!(WRITES_IN_FLIGHT >= 1 && WRITES_IN_FLIGHT <= WRITES_IN_FLIGHT_MAX);
const _: () = assert!(
    RECORD_BYTES_MAX + (2 + WITNESSED_BATCHES_MAX) * (DIRECTORY_BYTES_MAX + 4 * KIB)
        <= BATCH_BYTES_MAX,
    "the largest record must fit into a batch whatever its witness has to tell"
);

// Memory for batches.

/// Size of a shard's memory pool for batches. When the pool is used up, commands are refused with `Overloaded`, and
/// followers drop appends.
/// Tests: `memory_is_bounded_when_writes_do_not_return`, `a_follower_without_memory_refuses_entries_and_goes_on`.
pub const BATCH_POOL_BYTES: usize = 64 * MIB;
/// Size of the cache of written batches, from which entries are sent to followers and applied without a disk read. At
/// the limit, the oldest batch is evicted. It is read from disk if it is needed again.
/// Test: `a_node_that_was_away_catches_up_from_the_disks_of_the_others`.
pub const BATCH_RETAINED_BYTES: usize = 32 * MIB;
const _: () = assert!(
    BATCH_RETAINED_BYTES + (WITNESSED_BATCHES_MAX + 2) * BATCH_BYTES_MAX <= BATCH_POOL_BYTES,
    "writes in flight, a waiting batch and an open one need memory beside what is kept"
);
/// Number of small records per group for which batch memory is reserved, up to a quarter of the pool. Elections need
/// this reserve, because they write records without checking for free memory. The number covers a hard state for each
/// of several consecutive elections, plus a truncation and a no-op entry for the last election.
/// Test: `memory_for_elections_of_all_groups_is_kept_back`.
pub const RESERVED_RECORDS_PER_GROUP: usize = 8;

// Segments: the files of a log.

/// Size of a segment's header. It is one write unit, so that it can be written together with the first batch.
pub const SEGMENT_HEADER_BYTES: usize = WRITE_UNIT_BYTES;
/// Default size of a segment.
pub const SEGMENT_BYTES: u64 = 64 * MIB as u64;
/// Minimum size of a segment. Tests and simulations use it to switch segments often.
pub const SEGMENT_BYTES_MIN: u64 = 64 * KIB as u64;
/// Maximum size of a segment, because offsets in a segment have 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 31;
const _: () = assert!(
    (SEGMENT_HEADER_BYTES + BATCH_BYTES_MAX) as u64 <= SEGMENT_BYTES,
    "the largest batch must fit into a fresh segment"
);
/// Maximum number of segments in one log. The log's manifest (the file that lists its segments) is allocated for this
/// number from the start. At the limit, the log behaves as on a full disk.
/// Tests: `a_full_disk_passes_the_marks_one_by_one_and_hard_states_still_go`,
/// `commands_are_refused_while_no_quorum_has_room`,
/// `a_node_on_a_full_disk_restarts_and_makes_room_by_itself`.
pub const SEGMENTS_MAX: usize = 4096;
/// Default number of spare segments that a log keeps ready, in addition to `RESERVE_SEGMENTS`.
pub const SPARE_SEGMENTS: usize = 2;
/// Number of spare segments that are held in reserve for a full disk. The reserve is for hard states, head records, the
/// writes of a restart, and records that free space, such as checkpoints.
///
/// To free the oldest segment, every group with data in it must write a checkpoint. These checkpoints must fit into the
/// reserve and the rest of the current segment. Otherwise the node waits for free space.
/// Test: `the_reserve_is_for_upkeep_even_while_it_is_written_to`.
pub const RESERVE_SEGMENTS: usize = 1;
/// The number of segments for each log that a disk must be able to hold. A node's first start refuses a smaller disk.
///
/// A log accepts commands only while it has three spares, or four if a state machine keeps entries. It also needs the
/// segment in use, and one to continue in while a checkpoint frees the previous one. With fewer segments, a log can
/// stay full although all data was deleted.
/// Test: `the_smallest_disk_that_a_first_start_accepts_recovers_by_deleting`.
pub const DISK_SEGMENTS_MIN: usize = 6;
/// The head records of all groups may take at most `1 / HEAD_DIVISOR` of a segment. This limits the number of groups in
/// a log: at the limit, no more groups are created.
/// Test: `groups_that_the_log_cannot_take_are_refused`.
pub const HEAD_DIVISOR: u64 = 16;
/// On a full disk, checkpoints leave `1 / LAST_SEGMENT_RESERVE_DIVISOR` of the last available segment free. While a
/// checkpoint waits for space, the log can then still write hard states, and the node can still restart.
/// Test: `a_checkpoint_that_is_larger_than_the_reserve_leaves_room_for_promises`.
pub const LAST_SEGMENT_RESERVE_DIVISOR: u64 = 8;
/// Maximum number of items in the in-memory index of a log. At the limit, the log behaves as on a full disk.
///
/// The index has one item for each pair of a batch and a group with entries in that batch. An item takes 16 bytes, or
/// 32 during startup, so a full index needs less than 2 GiB.
/// Test: `a_full_index_passes_the_marks_as_a_full_disk_does`.
pub const INDEX_ITEMS_MAX: usize = 48 * MIB;
/// Leaders refuse ordinary commands while `1 / INDEX_SOFT_DIVISOR` or less of the log's index is free.
pub const INDEX_SOFT_DIVISOR: usize = 16;
/// Maximum number of logs that a node's identity file can list. The list has the logs of the current shards, and logs
/// that remain from an earlier layout of shards.
pub const LOGS_MAX: usize = 256;
/// Maximum number of shards of a node. The cluster's initial configuration records how many shards a node has.
pub const SHARDS_MAX: u16 = 256;
const _: () = assert!(SHARDS_MAX as usize <= LOGS_MAX, "every shard has a log");
/// Maximum length of a cluster's name.
pub const CLUSTER_NAME_BYTES_MAX: usize = 64;

// Filling and removing segments, in the background. A segment is filled with zeros before its first use, because the
// first write to each part of a file costs an extra write in the file system.

/// A log may have to write to a segment that was not filled with zeros. Once the log has used `1 / UNFILLED_DIVISOR` of
/// that segment, it switches to a filled spare if there is one.
pub const UNFILLED_DIVISOR: u64 = 16;
/// Number of segment switches for which filling with zeros is suspended, after the log has used spares faster than they
/// could be filled.
/// Test: `filling_stops_while_the_log_outruns_it`.
pub const FILL_SUSPEND_SEGMENTS: usize = 8;

/// Longest time for which the filling of a spare waits for the allowance for background I/O while other work on spares
/// waits behind it. The rest of the file is then filled at once.
pub const FILL_DELAY_NS_MAX: u64 = 4_000_000_000;
/// Size of one unsynced write while a spare is filled with zeros. Larger writes would slow down the next durable write.
pub const FILL_STEP_BYTES: usize = 128 * KIB;
/// Period, in segment switches, after which a log removes the spares that it did not need during that period. The
/// period covers several checkpoints of a busy group, because the number of segments in use rises and falls between
/// checkpoints.
/// Tests: `spares_that_nobody_needed_for_long_are_removed_piece_by_piece`,
/// `segments_that_come_and_go_are_neither_removed_nor_filled`.
pub const SPARES_REVIEW_SEGMENTS: usize = 8;
/// Number of bytes that are freed at a time when a segment is removed. With the mount option `discard`, the file system
/// passes freed space on to the device, which does nothing else meanwhile. Freeing a whole segment at once would
/// therefore delay durable writes.
pub const REMOVE_STEP_BYTES: u64 = 256 * KIB as u64;
/// Usual pause between two steps of a segment's removal, which frees 11 MB/s.
pub const REMOVE_PAUSE_MS: u64 = 24;
/// When space is needed urgently, the pause of a removal is divided by this number, which frees 170 MB/s.
/// Test: `spares_are_removed_slowly_unless_their_room_is_missed`.
pub const REMOVE_HURRY_FACTOR: u32 = 16;
/// Surplus spares are removed at the urgent rate (see `REMOVE_HURRY_FACTOR`) while they take more than
/// `1 / SURPLUS_DIVISOR` of the free disk space.
pub const SURPLUS_DIVISOR: u64 = 16;

// Checkpoints.

/// At startup, a machine is built in the background if its checkpoint is larger than `1 / DEFERRED_BUILD_DIVISOR` of a
/// segment, so that other groups need not wait. This does not apply to group 0, or to a checkpoint that does not fit
/// into the memory that is left for machines.
/// Test: `a_small_group_answers_while_the_machine_of_a_large_one_is_built`.
pub const DEFERRED_BUILD_DIVISOR: u64 = 32;
/// Size of the chunks in which a checkpoint is written and sent.
pub const CHECKPOINT_CHUNK_BYTES: usize = 256 * KIB;
const _: () = assert!(CHECKPOINT_CHUNK_BYTES + 4 * KIB <= RECORD_BYTES_MAX);
/// Minimum number of bytes that a group appends before its next regular checkpoint is due.
/// [`CHECKPOINT_TRIGGER_FACTOR`] and `CHECKPOINT_TRIGGER_BYTES_PER_SESSION` can raise this threshold. A checkpoint may
/// be taken earlier for another reason, for example to free disk space.
pub const CHECKPOINT_TRIGGER_BYTES: u64 = 64 * MIB as u64;
/// A regular checkpoint is not due until a group has appended this multiple of the size of its last checkpoint, so
/// larger states are written less often. See also [`CHECKPOINT_TRIGGER_BYTES`].
pub const CHECKPOINT_TRIGGER_FACTOR: u64 = 2;
/// A regular checkpoint is not due until a group has appended this many bytes per client session, because sessions are
/// small but slow to encode. [`SEGMENTS_BEFORE_CHECKPOINT`] can still force an earlier checkpoint.
/// Test: `many_sessions_make_checkpoints_rarer`.
pub const CHECKPOINT_TRIGGER_BYTES_PER_SESSION: u64 = 4 * KIB as u64;
/// Maximum time for which a checkpoint is postponed while the machine has overdue timers. This applies to checkpoints
/// whose only purpose is to free disk space.
/// Test: `a_checkpoint_for_room_waits_a_while_for_a_backlog_of_timers`.
pub const CHECKPOINT_DELAY_NS_MAX: u64 = 10_000_000_000;
/// A checkpoint is not postponed for overdue timers once the log holds this many bytes of entries. This keeps the
/// delays of several groups from adding up.
pub const CHECKPOINT_DELAY_BYTES_MAX: u64 = 1_024 * MIB as u64;
/// When more segments than this are in use, the groups with data in the oldest segment can be asked for a checkpoint.
/// Otherwise an idle group would keep that segment from being freed forever. `Log::groups_to_checkpoint` selects the
/// groups. It also compares the size of their entries with the size of their checkpoints.
/// Test: `an_idle_group_does_not_hold_the_oldest_segment_for_ever`.
pub const SEGMENTS_BEFORE_CHECKPOINT: usize = 3;
/// The limit that replaces `SEGMENTS_BEFORE_CHECKPOINT` when the log is short of space. With a limit of 1, any segment
/// but the current one can trigger checkpoints, so even a very small disk can free space.
/// Tests: `a_follower_on_a_full_disk_makes_room_once_nobody_needs_what_it_holds`,
/// `a_follower_that_starts_alone_on_a_full_disk_makes_room`.
pub const SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT: usize = 1;

/// Interval at which a shard checks whether its next checkpoints fit into the free disk space. The shard checks sooner
/// if its log has grown by half a segment.
pub const HEADROOM_POLL_TICKS: u64 = 100;

// Groups.

/// Maximum number of replicas on one node. At the limit, no further replica is placed on the node.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub const GROUPS_PER_NODE_MAX: usize = 16_384;
/// Maximum number of groups in one keyspace, because a single response lists them all. More are refused with
/// `BadGroupCount`.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub const GROUPS_PER_KEYSPACE_MAX: u32 = 2_048;
/// Number of replicas of each group if the creator of the keyspace does not specify it. In a smaller cluster, the
/// groups begin with fewer replicas, and gain more as nodes join.
pub const REPLICAS_DEFAULT: u16 = 3;

// Time.

/// Length of a tick of the shard's clock. The Raft core counts its timeouts in ticks.
pub const TICK_NS: u64 = 10_000_000;
/// Heartbeat interval of a leader with the default election timeout: 6 ticks.
pub const HEARTBEAT_NS: u64 = 6 * TICK_NS;
/// Length of a leader's read lease, as a percentage of the time for which its followers promise not to elect another
/// leader. The margin allows for a leader whose clock runs slower than theirs. By default, chrony slews a clock
/// by up to a twelfth, so one clock can run at 11/13 (84.6 %) of the rate of another.
pub const LEASE_PERCENT: u64 = 83;
/// Interval, in ticks, of a shard's periodic work, such as timing out reads that have waited too long.
pub const HOUSEKEEPING_TICKS: u64 = 10;
const _: () = assert!(
    HOUSEKEEPING_TICKS * TICK_NS / 1_000_000 < WAITING_READ_MS,
    "a read that waits too long must be found in time"
);
/// A group may become quiescent when nothing was appended for this many ticks. Its leader then sends no heartbeats.
pub const QUIESCE_AFTER_TICKS: u64 = 100;

// Limits on the requests that a leader accepts from clients.

/// Maximum number of a group's entries that are appended but not yet applied. At the limit, the leader refuses commands
/// with `Overloaded`, or with `NoSpace` if space is short too.
/// Test: `closing_without_end_does_not_bring_a_shard_down`.
pub const PROPOSALS_MAX: usize = 16_384;
/// Maximum total size of a group's commands that are appended but not yet applied. More are refused with `Overloaded`.
/// A lower limit applies when little memory is free: see `shard::capacity::marks`.
/// Test: `bytes_in_flight_are_bounded`.
pub const PROPOSAL_BYTES_MAX: usize = 64 * MIB;

/// Maximum age of a group's oldest command that is appended but not yet applied. While that command is older, new
/// commands are refused with `Overloaded`, because their clients would give up before the response. This bounds the
/// queueing delay even on a slow disk. A longer election timeout extends the limit.
/// Test: `a_leader_that_is_behind_takes_nothing_that_would_wait_too_long`.
pub const PROPOSAL_AGE_MS_MAX: u64 = 500;
/// Maximum number of requests of one group that wait for an entry to be applied. A retry of a waiting request counts as
/// another request. More are refused with `Overloaded`.
///
/// A second queue has the same limit: applied commands whose response waits until listening clients acknowledge an
/// event that the command emitted. When that queue is full, the response is `NotReady`.
/// Test: `repeating_without_end_finds_an_end`.
pub const WAITERS_MAX: usize = 2 * PROPOSALS_MAX;
/// Maximum number of sessions attached to one connection. More are refused with `TooManySessions`.
/// Test: `attachments_per_connection_are_limited`.
pub const SESSIONS_PER_CONNECTION_MAX: usize = 65_536;
/// Maximum number of sessions attached to all connections of a shard. A session that is attached to two connections
/// counts twice. More are refused with `TooManySessions`.
/// Test: `attachments_per_shard_are_limited`.
pub const ATTACHMENTS_MAX: usize = 1 << 20;
const _: () = assert!(SESSIONS_PER_CONNECTION_MAX <= ATTACHMENTS_MAX);
/// Maximum number of waiting reads of one group. More are refused with `Overloaded`.
/// Test: `reads_that_wait_are_bounded`.
pub const WAITING_READS_MAX: usize = 16_384;
/// Maximum total payload size of the waiting reads of one group. More are refused with `Overloaded`.
/// Test: `what_waiting_reads_ask_is_bounded_in_bytes`.
pub const WAITING_READ_BYTES_MAX: usize = 64 * MIB;
const _: () = assert!(
    FRAME_BYTES_MAX <= WAITING_READ_BYTES_MAX,
    "any read can wait alone"
);
/// Time for which a read may wait with the default election timeout. The read is then refused with `NotReady`, so that
/// its client retries.
/// Test: `a_read_waits_so_long_and_no_longer`.
pub const WAITING_READ_MS: u64 = 1_000;
/// Time for which a long-polling query waits for a newer entry. After this time, the next periodic work (see
/// `HOUSEKEEPING_TICKS`) answers the query, so that the client does not suspect a failed node.
/// Test: `a_query_can_wait_for_the_next_entry`.
pub const LONG_POLL_MS: u64 = 100;
/// Maximum number of committed entries that a follower may have left to apply, and still serve reads. A follower that
/// is further behind refuses reads.
/// Test: `a_follower_that_falls_far_behind_sends_its_readers_away`.
pub const READER_LAG_ENTRIES_MAX: u64 = 65_536;
/// Maximum number of waiting renewals of one session. A *renewal* is a keep-alive that is confirmed through the log. At
/// the limit, a further renewal replaces the newest waiting renewal.
/// Test: `renewals_that_wait_are_bounded`.
pub const WAITING_RENEWALS_MAX: usize = 4;
/// Time for which a node waits for group 0 to confirm that the cluster map (the locations of the groups) is current.
/// The node then answers the client with the map that it has.
pub const MAP_CONFIRMATION_MS: u64 = 300;
/// Upper bound on `MAP_CONFIRMATION_MS` after it is scaled up for a longer election timeout. Waiting longer would be
/// useless, because the client soon asks another node.
pub const MAP_CONFIRMATION_MS_MAX: u64 = 600;

// Retry delays for refused clients.

/// Retry delay at a leader that cannot answer yet.
pub const NOT_READY_RETRY_MS: u32 = 20;
/// Retry delay at an overloaded leader while it refuses few commands. The delay grows with the share of refused
/// commands.
pub const OVERLOADED_RETRY_MS: u32 = 10;
/// Maximum retry delay at an overloaded leader, however many clients are refused.
/// Test: `the_retry_delay_never_exceeds_its_maximum`.
pub const OVERLOADED_RETRY_MS_MAX: u32 = 500;
/// Minimum period over which a leader counts accepted and refused commands to adjust the retry delay.
pub const REFUSAL_WINDOW_NS: u64 = 100_000_000;
/// The retry delay grows while a leader accepts fewer than this many commands for each command that it refuses.
pub const ACCEPTED_PER_REFUSAL: u64 = 4;
/// Retry delay after a `NoSpace` refusal, which means that disks or memory are full.
pub const NO_SPACE_RETRY_MS: u32 = 500;
/// `margay node stop-check` still treats a shard's log or memory as full for this long after space has become free.
/// The node's text log waits as long before it says that a log or the memory has space again.
/// Test: `a_log_that_has_room_again_counts_as_full_for_a_while`.
pub const RECENTLY_FULL_NS: u64 = 10_000_000_000;

// Limits on the entries that a shard applies in one turn.

/// Number of groups with entries to send, or to apply, at which a shard does that work early. With fewer groups, the
/// work waits for the end of the turn. The shard also prefetches data for this many groups at a time before applying.
pub const GROUPS_AT_ONCE: usize = 32;
/// Maximum bytes of entries that one group applies at a time, so that other groups get their share. The remaining
/// entries are applied later. An entry that is larger than this limit is still applied.
/// Test: `groups_with_much_to_apply_starve_no_other`.
pub const APPLY_BYTES_PER_TURN: usize = MIB / 2;
/// Budget for the bytes of entries that all groups of a shard together apply. When it is used up, the remaining groups
/// wait, so that the shard can handle input and send heartbeats. Those groups are served first next time.
///
/// A turn gets this budget twice: once for the results of background tasks, and once for the rest of its work.
/// Test: `groups_with_much_to_apply_starve_no_other`.
pub const SHARD_APPLY_BYTES_PER_TURN: usize = MIB;
const _: () = assert!(
    APPLY_BYTES_PER_TURN < SHARD_APPLY_BYTES_PER_TURN,
    "a group with much to apply leaves something to the others"
);

// Data in flight to followers.

/// Maximum bytes of entries that are read from disk or sent for one append.
pub const APPEND_BYTES_MAX: usize = MIB;
const _: () = assert!(
    APPEND_BYTES_MAX + 4 * KIB <= FRAME_BYTES_MAX,
    "an append fits in a frame"
);
/// No more entries are sent to a peer (a shard of another node) while its send queue holds this many bytes or more. All
/// groups that use the connection share the queue.
/// Test: `the_backlog_of_a_stuck_peer_is_bounded`.
pub const PEER_APPEND_BACKLOG_BYTES_MAX: usize = 8 * MIB;
/// Maximum number of unanswered appends to one follower of one group. Further appends wait for responses.
/// Test: `a_full_window_closes_and_a_proof_opens_it`.
pub const FOLLOWER_WINDOW_MESSAGES: usize = 256;
/// Limit on the bytes of unacknowledged entries in flight to one follower of one group. Once it is reached, further
/// entries wait for responses. The append that reaches the limit may exceed it.
/// Test: `a_window_closes_on_bytes_too`.
pub const FOLLOWER_WINDOW_BYTES: usize = MIB;
/// The size to which that window grows while a follower acknowledges entries quickly. With the smaller window, the
/// network would be idle while the follower writes, and the follower's disk would be idle while the entries travel.
/// Test: `the_window_grows_only_while_a_follower_acknowledges_quickly`.
pub const FOLLOWER_FAST_WINDOW_BYTES: usize = 4 * MIB;
const _: () = assert!(FOLLOWER_FAST_WINDOW_BYTES <= PEER_APPEND_BACKLOG_BYTES_MAX);
/// Size of the send queue to a peer at which even small messages are dropped, as a network may drop them. It is larger
/// than `PEER_APPEND_BACKLOG_BYTES_MAX`, so that appends never cause votes and heartbeats to be dropped.
/// Test: `the_backlog_of_a_stuck_peer_is_bounded`.
pub const PEER_BACKLOG_BYTES_MAX: u64 = 2 * PEER_APPEND_BACKLOG_BYTES_MAX as u64;

// Loads: reads of entries from disk.

/// Maximum number of concurrent loads with which a shard reads entries to apply or replicate them. All its groups share
/// the limit, and further loads wait for a free slot. Each load needs up to about [`APPEND_BYTES_MAX`] of memory for
/// its result, plus read buffers (see [`LOAD_STRIDE_BYTES`]) while it runs.
/// Tests: `a_read_without_a_slot_waits_for_another_to_finish`,
/// `groups_that_wait_to_read_what_they_must_apply_all_have_their_turn`.
pub const LOADS_MAX: usize = 32;
/// A read for a follower starts only while fewer than this many of the `LOADS_MAX` read slots are in use. The other
/// slots are reserved for reading committed entries for the machines of this shard.
/// Test: `the_followers_of_many_groups_all_have_their_turn`.
pub const LOADS_FOR_FOLLOWERS_MAX: usize = LOADS_MAX / 4 * 3;
const _: () = assert!(LOADS_FOR_FOLLOWERS_MAX < LOADS_MAX);
/// Maximum size of one disk read of entries from a segment, unless a single batch is larger. The rest needs another
/// read. Reads must be short, because durable writes wait in the device's queue behind up to [`LOAD_READS_MAX`] reads
/// of each load.
/// Test: `neighbouring_batches_are_read_at_once`.
pub const LOAD_SPAN_BYTES_MAX: usize = 128 * KIB;
/// Largest gap between two batches that are still fetched with a single read. Skipping a smaller gap with a second read
/// would take longer than reading it.
pub const LOAD_GAP_BYTES_MAX: usize = 64 * KIB;
/// A load plans no further disk read once its reads amount to this size, or to twice its limit for the result if that
/// is more. It then returns fewer entries. So groups with few and with many entries advance through the log in similar
/// steps, and can share their reads.
/// Test: `groups_that_replay_together_read_the_log_once`.
pub const LOAD_STRIDE_BYTES: usize = MIB;
/// Maximum number of disk reads that one load has in flight.
pub const LOAD_READS_MAX: usize = 4;
/// Maximum total size of the recent reads that a log keeps for other loads. Beyond this, the oldest are dropped.
/// Test: `cached_reads_are_bounded_and_expire`.
pub const LOAD_CACHE_BYTES_MAX: usize = 8 * MIB;
const _: () = assert!(LOAD_STRIDE_BYTES + BATCH_BYTES_MAX <= LOAD_CACHE_BYTES_MAX / 2);
/// Time without a load after which a log frees the reads that it has kept.
pub const LOAD_CACHE_IDLE_NS: u64 = 1_000_000_000;
/// Maximum number of chunks that are being read, or wait to be used, while one checkpoint is read in order.
pub const CHUNK_READS_MAX: usize = 4;

// Scans: reads of whole segments, by recovery and by scrubbing.

/// Size of one read of a scan. It is large enough to use the full bandwidth of a device.
pub const SCAN_READ_BYTES: usize = MIB;
const _: () = assert!(SCAN_READ_BYTES.is_multiple_of(WRITE_UNIT_BYTES));
/// Maximum number of reads that recovery has in flight for one log. Besides their buffers, it holds the reads that
/// contain the current batch, and one copy of that batch: 8 MiB in all, whatever the size of a segment.
/// Test: `a_scan_overlaps_a_bounded_number_of_reads`.
pub const SCAN_READS_MAX: usize = 4;

// Catch-ups: the paced sending of old entries to a follower that is far behind.

/// Size of the pieces in which a catch-up reads and sends entries. Reading, sending and storing a larger piece would
/// delay the commands of clients.
pub const CATCH_UP_PIECE_BYTES: usize = 64 * KIB;
/// Maximum number of catch-up pieces in flight to one follower of one group. Further pieces wait for responses.
/// Test: `a_catch_up_waits_when_enough_is_under_way`.
pub const CATCH_UP_PIECES_MAX: usize = FOLLOWER_WINDOW_BYTES / CATCH_UP_PIECE_BYTES;
const _: () = assert!(
    CATCH_UP_PIECES_MAX > 1,
    "one is read while another is stored"
);
/// A catch-up ignores the allowance for background I/O when the group's commit index has been stalled for this long.
/// The group then probably needs the follower for a quorum.
/// Test: `a_follower_without_which_nothing_is_committed_is_not_kept_waiting`.
pub const CATCH_UP_STALL_NS: u64 = 100_000_000;
/// A leader compares at this interval how much it has sent to a member that is behind with how much its log has grown.
/// If the member has lost ground because of the disk budget, clients yield.
/// Test: `clients_yield_until_a_follower_has_caught_up`.
pub const CATCH_UP_SAMPLE_NS: u64 = 2_000_000_000;
/// A catch-up starts for a follower that lacks more committed entries than this, even if those entries are still in
/// memory.
pub const CATCH_UP_START_ENTRIES: u64 = 16 * 1024;
/// A catch-up can end when the follower lacks no more than this many entries. Normal replication then takes over.
pub const CATCH_UP_END_ENTRIES: u64 = 1024;

/// Interval between two checks that the files of all segments still exist. If a check finds a file missing, the next
/// check is due at once.
/// Test: `a_deleted_segment_is_written_again_from_memory`.
pub const SEGMENT_FILES_POLL_NS: u64 = 1_000_000_000;
/// Period within which every segment of a log is read again to detect damage: a week.
pub const SCRUB_PERIOD_NS: u64 = 7 * 24 * 3_600 * 1_000_000_000;

/// Maximum number of damaged replicas for which a shard requests replacements at a time. A replica is *damaged* if some
/// of its data on disk is corrupt or missing. Further damaged replicas wait for a later round of requests.
pub const REPLACEMENT_REQUESTS_MAX: usize = 256;

/// Maximum number of repairs that a shard runs at a time. In a *repair*, a damaged replica requests its missing entries
/// from other members. Further damaged replicas wait for a later round of requests.
pub const REPAIRS_MAX: usize = 16;
/// Number of requests for missing entries, sent a second apart, after which a damaged replica also asks to be replaced.
/// Test: `a_replica_whose_entries_nobody_has_is_replaced`.
pub const REPAIR_TRIES: u32 = 2;
/// Maximum bytes of entries in one response to a damaged replica. A response always has at least one entry.
pub const REPAIR_RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Maximum number of concurrent disk reads with which a shard answers requests for missing entries. Further requests
/// are ignored, and their senders repeat them.
///
/// The limit lets two other nodes run `REPAIRS_MAX` repairs each. A lower limit could cause needless replacements,
/// because a damaged replica that gets no response asks to be replaced.
/// Test: `many_damaged_replicas_are_repaired_at_once`.
pub const REPAIR_READS_MAX: usize = 2 * REPAIRS_MAX;

// Streams: the transfer of a checkpoint to a member that needs entries that the log has dropped (InstallSnapshot).

/// Base number of segments that a log retains for members that are behind. Entries that a checkpoint already covers are
/// retained up to an *allowance*. The allowance includes this many segments, and [`LAG_CHECKPOINT_FACTOR`] times the
/// size of the checkpoint. A member that needs dropped entries receives the checkpoint instead.
/// Test: `a_member_that_was_away_for_long_gets_the_state`.
pub const LAG_SEGMENTS_MIN: usize = 2;
/// Multiple of a checkpoint's size that the log retains for members that are behind, in addition to
/// [`LAG_SEGMENTS_MIN`]. The allowance grows with the checkpoint, because sending a checkpoint takes as long as sending
/// the same number of bytes of entries.
pub const LAG_CHECKPOINT_FACTOR: u64 = 2;
/// Multiple of the allowance (see `LAG_SEGMENTS_MIN`) that a log may retain for a member that has just received a
/// checkpoint. The extra entries let the member catch up without another checkpoint. Beyond this multiple, the leader
/// retains them only while the member's lag is shrinking.
/// Tests: `the_log_behind_a_state_stays_until_the_member_has_it`,
/// `a_member_that_cannot_keep_up_does_not_fill_the_disks_of_the_others`.
pub const LAG_STREAMED_FACTOR: usize = 3;
/// Interval at which a leader checks whether a member that has received a checkpoint is catching up with the log.
pub const LAG_SAMPLE_NS: u64 = 1_000_000_000;
/// Maximum number of checkpoint chunks in flight to one member.
/// Test: `a_state_of_many_chunks_arrives_whole`.
pub const STREAM_CHUNKS_MAX: u32 = 4;
/// A member that is receiving a checkpoint repeats its request when nothing has arrived for this long.
pub const STREAM_REPEAT_NS: u64 = 500_000_000;
/// A member drops an incoming checkpoint when its log has had no space for this long. It waits equally long before it
/// accepts a checkpoint again.
/// Test: `a_full_disk_delays_a_stream_and_keeps_its_reserve`.
pub const STREAM_NO_SPACE_TIMEOUT_NS: u64 = 1_000_000_000;
/// After receiving a checkpoint that this binary cannot read, a member waits this long before it accepts a checkpoint
/// again.
pub const STREAM_UNREADABLE_RETRY_NS: u64 = 60_000_000_000;
/// If the receiver of a checkpoint makes no progress for this long, the leader stops retaining the checkpoint and the
/// entries after it for that receiver.
/// Test: `nobody_keeps_a_checkpoint_for_a_member_that_is_gone_again`.
pub const STREAM_TIMEOUT_NS: u64 = 10_000_000_000;
/// Before a leader sends its checkpoint, it waits for most voters to confirm that they computed the same results from
/// the log. This timeout ends the wait, because those voters may be down.
/// Test: `a_wrong_state_and_its_copy_do_not_outvote_the_replica_that_is_right`.
pub const STATE_CONFIRMATION_TIMEOUT_NS: u64 = 1_000_000_000;
/// Initial backoff for a member that received a checkpoint, and then fell so far behind that it needs another
/// checkpoint. The backoff doubles each time.
/// Test: `a_member_that_cannot_keep_up_does_not_fill_the_disks_of_the_others`.
pub const STREAM_BACKOFF_NS_MIN: u64 = 1_000_000_000;
/// Maximum backoff before a member receives another checkpoint. See [`STREAM_BACKOFF_NS_MIN`].
pub const STREAM_BACKOFF_NS_MAX: u64 = 64_000_000_000;
/// A machine state below this size is deallocated on the shard's thread. A larger state is deallocated on a background
/// thread. For data that the shard frees in several steps instead, see [`DROPPED_VALUES_PER_STEP`].
pub const INLINE_DROP_BYTES_MAX: u64 = 1 << 20;

// Returning leadership to the preferred leader of each group, so that leaders are spread evenly.

/// Ticks that a leader waits before it hands leadership over to its group's preferred leader: half a minute.
pub const REBALANCE_DELAY_TICKS: u64 = 3_000;
/// Maximum number of times that `REBALANCE_DELAY_TICKS` is doubled, which gives a quarter of an hour. The delay doubles
/// when a replica becomes leader again soon after it handed leadership over.
pub const REBALANCE_DOUBLINGS_MAX: u32 = 5;
/// Ticks between two handovers to preferred leaders on one shard: four per second.
pub const REBALANCE_PAUSE_TICKS: u64 = 25;
/// Maximum number of groups that a shard examines in each search for a group to hand over to its preferred leader.
pub const REBALANCE_SCAN_GROUPS_MAX: usize = 64;
/// Pause between two invitations to a node that does not answer. An *invitation* is a leader's request to create a
/// replica. It can be large, because it contains the options of the group's machine.
/// Test: `a_node_that_is_away_is_invited_when_it_is_back`.
pub const INVITATION_PAUSE_NS: u64 = 1_000_000_000;

// Forwarding of requests that arrive at one shard, but whose group is on another shard of the node.

/// Maximum bytes of frames that were forwarded to another shard of the node, and that it has not handled yet. Further
/// requests for that shard are refused with `Overloaded`.
/// Test: `each_shard_has_its_own_limit_until_it_acknowledges`.
pub const FORWARDED_BYTES_MAX: usize = 8 * MIB;
const _: () = assert!(FRAME_BYTES_MAX <= FORWARDED_BYTES_MAX, "any frame can hop");
/// A response up to this size is sent even under backpressure. For a larger response, the client can be told to ask
/// again later. Responses that a client cannot request again are all below this size: refusals, new sessions, and the
/// results of an operator's changes.
pub const ANSWER_AT_ONCE_BYTES_MAX: usize = KIB;
/// Maximum bytes of responses that wait for another shard to pass them on to its clients. At the limit, a further
/// response is not queued, and its client is disconnected.
/// Test: `answers_forwarded_to_a_hung_sibling_are_limited`.
pub const FORWARDED_ANSWER_BYTES_MAX: usize = 64 * MIB;
/// The part of [`FORWARDED_ANSWER_BYTES_MAX`] that is reserved for responses that cannot be postponed. When only this
/// part is left, a response above `ANSWER_AT_ONCE_BYTES_MAX` is replaced by a refusal that tells the client to retry.
pub const FORWARDED_ANSWER_BYTES_RESERVED: usize = 8 * MIB;
/// A shard acknowledges the responses that it received from another shard once they add up to this size. They are
/// acknowledged in bulk because each acknowledgement wakes the other shard.
pub const FORWARDED_ANSWER_ACK_BYTES: usize = FORWARDED_ANSWER_BYTES_MAX / 8;
const _: () = assert!(
    FORWARDED_ANSWER_ACK_BYTES + FRAME_BYTES_MAX + FORWARDED_ANSWER_BYTES_RESERVED
        <= FORWARDED_ANSWER_BYTES_MAX,
    "any answer finds room when all others are taken"
);

/// Maximum number of stamps in one frame to a peer. More go into further frames. A *stamp* tells two groups with the
/// same id apart. An id can be assigned twice if group 0 has lost entries.
/// Test: `many_stamps_go_in_several_frames`.
pub const STAMPS_PER_FRAME_MAX: usize = 4_096;
