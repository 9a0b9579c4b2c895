//! The server's limits that are not settings, with the relations that must hold between them.
//!
//! Every queue, batch, window, table and cache that outlives a turn has a limit. The comment of a constant says what
//! happens at the limit, and names the test that shows it. Names such as `Overloaded` are refusals of `margay_wire`.
//!
//! Limits that belong to one subject are elsewhere:
//!
//! * `runtime::limits` — sockets, mailboxes and threads.
//! * `margay_machine::Limits` — sessions and their outputs; each group has its own.
//! * `margay_raft` and `margay_wire` — members and nodes, next to their formats.
//! * `admin::system` — the names and options of all keyspaces.
//!
//! Two things have no limit: the state of an application's own machine, which must limit itself as `map` does; and the
//! queries and sessions that one thread opens with the driver `epoll` of the client.
//!
//! Numbers that affect files (`*_BYTES_MAX` of batches, directories and records) are frozen: a smaller number would
//! refuse data that an earlier version wrote. The others may be tuned, within the assertions.

mod access;
mod backup;
mod disk;
mod journal;
mod kept;
mod memory;
pub mod monitor;
mod operators;
mod stop;

pub use self::{
    access::*, backup::*, disk::*, journal::*, kept::*, memory::*, operators::*, stop::*,
};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

// Commands and frames.

/// Direct writes start and end at multiples of this, even if the device allows a smaller unit.
pub const WRITE_UNIT_BYTES: usize = 4 * KIB;
/// Largest command of a client, with its operation and payload. A larger one is refused: `CommandTooLarge`.
/// Test: `a_command_that_is_too_large_is_refused_and_the_session_goes_on`.
pub const COMMAND_BYTES_MAX: usize = MIB;
/// Largest frame between processes. A larger one ends the connection before any part of it is stored.
/// Test: `a_length_above_the_limit_is_refused_before_anything_is_kept`.
pub const FRAME_BYTES_MAX: usize = MIB + 4 * KIB;
/// Largest payload of a record. The largest frame can carry it.
pub const RECORD_BYTES_MAX: usize = FRAME_BYTES_MAX;
const _: () = assert!(
    COMMAND_BYTES_MAX + 4 * KIB <= FRAME_BYTES_MAX,
    "a command must fit into a frame with all headers"
);

// Batches: one durable write carries one batch.

/// Largest batch, including all its parts. A full batch is written, and the next one begins.
/// Test: `full_batches_carry_heads_too`.
pub const BATCH_BYTES_MAX: usize = 2 * MIB;
/// Largest directory of a batch. A full directory closes its batch.
pub const DIRECTORY_BYTES_MAX: usize = 32 * KIB;
/// Most head records in one batch. The rest goes into the next batch.
pub const HEADS_PER_BATCH: usize = 64;
/// Most batches that one witness can report as durable: the maximum of writes in flight, and an idle witness. Recovery
/// assumes that a crash can affect this many batches, whatever is configured.
pub const WITNESSED_BATCHES_MAX: usize = WRITES_IN_FLIGHT_MAX + 1;
/// Idle time after an acknowledged batch before a batch with only its witness is written.
pub const WITNESS_IDLE_MS: u64 = 5;
/// Default number of durable writes in flight. One costs the least processor time, because batches grow while they
/// wait.
/// Test: `full_batches_wait_for_their_slot_and_keep_their_places`.
pub const WRITES_IN_FLIGHT: usize = 1;
/// Most durable writes in flight that may be configured.
pub const WRITES_IN_FLIGHT_MAX: usize = 4;
const _: () = assert!(WRITES_IN_FLIGHT >= 1 && WRITES_IN_FLIGHT <= WRITES_IN_FLIGHT_MAX);
const _: () = assert!(
    RECORD_BYTES_MAX + (2 + WITNESSED_BATCHES_MAX) * (DIRECTORY_BYTES_MAX + 4 * KIB)
        <= BATCH_BYTES_MAX,
    "the largest record must fit into a batch whatever its witness has to tell"
);

// Memory for batches.

/// Memory for batches, per shard. When it is used up, commands are refused (`Overloaded`), and followers drop appends.
/// Tests: `memory_is_bounded_when_writes_do_not_return`, `a_follower_without_memory_refuses_entries_and_goes_on`.
pub const BATCH_POOL_BYTES: usize = 64 * MIB;
/// Memory that written batches may keep, so that followers and machines need no read from disk. At the limit the oldest
/// batch is dropped, and read from disk if it is needed again.
/// Test: `a_node_that_was_away_catches_up_from_the_disks_of_the_others`.
pub const BATCH_RETAINED_BYTES: usize = 32 * MIB;
const _: () = assert!(
    BATCH_RETAINED_BYTES + (WITNESSED_BATCHES_MAX + 2) * BATCH_BYTES_MAX <= BATCH_POOL_BYTES,
    "writes in flight, a waiting batch and an open one need memory beside what is kept"
);
/// Small records per group for which memory is reserved, because they are written without asking for room. Several
/// elections in a row write a hard state each, and the last one also a truncation and a no-op.
/// Test: `memory_for_elections_of_all_groups_is_kept_back`.
pub const RESERVED_RECORDS_PER_GROUP: usize = 8;

// Segments: the files of a log.

/// Size of a segment's header: one write unit, so that it is written together with the first batch.
pub const SEGMENT_HEADER_BYTES: usize = WRITE_UNIT_BYTES;
/// Default size of a segment.
pub const SEGMENT_BYTES: u64 = 64 * MIB as u64;
/// Smallest size of a segment. Tests and simulations use it to switch segments often.
pub const SEGMENT_BYTES_MIN: u64 = 64 * KIB as u64;
/// Largest size of a segment: offsets in a segment have 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 31;
const _: () = assert!(
    (SEGMENT_HEADER_BYTES + BATCH_BYTES_MAX) as u64 <= SEGMENT_BYTES,
    "the largest batch must fit into a fresh segment"
);
/// Most segments of one log. Its manifest has room for all of them from the start. At the limit the log behaves as on a
/// full disk.
/// Tests: `a_full_disk_passes_the_marks_one_by_one_and_hard_states_still_go`,
/// `commands_are_refused_while_no_quorum_has_room`, `a_node_on_a_full_disk_restarts_and_makes_room_by_itself`.
pub const SEGMENTS_MAX: usize = 4096;
/// Spare segments that are kept ready in addition to the reserve.
pub const SPARE_SEGMENTS: usize = 2;
/// Spare segments that only hard states, heads, checkpoints and restarts may use. The checkpoints of all groups that
/// hold the oldest segment must fit into the reserve and the rest of the segment before it. Otherwise the node waits
/// for room.
/// Test: `the_reserve_is_for_upkeep_even_while_it_is_written_to`.
pub const RESERVE_SEGMENTS: usize = 1;
/// The head records of all groups may take at most this fraction of a segment: 1 in this many. At the limit no more
/// groups are created.
/// Test: `groups_that_the_log_cannot_take_are_refused`.
pub const HEAD_SHARE: u64 = 16;
/// Checkpoints leave this fraction of the very last segment free: 1 in this many. Hard states and restarts continue
/// there, while the checkpoint waits for room.
/// Test: `a_checkpoint_that_is_larger_than_the_reserve_leaves_room_for_promises`.
pub const LAST_SEGMENT_RESERVE_SHARE: u64 = 8;
/// Most items in the index of a log. There is one for each batch and each group with entries in it. An item takes 16
/// bytes of memory, and as much again during a start: a log at its limit starts with less than 2 GiB. At the limit the
/// log behaves as on a full disk.
/// Test: `a_full_index_passes_the_marks_as_a_full_disk_does`.
pub const INDEX_ITEMS_MAX: usize = 48 * MIB;
/// While the index is in the last part before its limit, 1 in this many, leaders accept no ordinary commands.
pub const INDEX_SOFT_SHARE: usize = 16;
/// Most logs that the manifest of a node can list: those of its shards, and of earlier placements.
pub const LOGS_MAX: usize = 256;
/// Most shards of a node. Its genesis says how many it has.
pub const SHARDS_MAX: u16 = 256;
const _: () = assert!(SHARDS_MAX as usize <= LOGS_MAX, "every shard has a log");
/// Longest name of a cluster.
pub const CLUSTER_NAME_BYTES_MAX: usize = 64;

// Filling and removing segments, in the background.

/// If a filled segment is ready, a log switches to it after writing this fraction of a segment that was never filled: 1
/// in this many.
pub const UNFILLED_SHARE: u64 = 16;
/// A log that has outrun the filling takes this many more segments before filling is tried again.
/// Test: `filling_stops_while_the_log_outruns_it`.
pub const OUTRUN_SEGMENTS: usize = 8;

/// Size of one unsynced write when a spare is filled. Larger ones would slow down the next durable write.
pub const FILL_BYTES: usize = 128 * KIB;
/// After this many new segments, spares that were not needed in that time are removed. The period covers several
/// checkpoints of a busy group, because the number of segments in use rises and falls between them.
/// Tests: `spares_that_nobody_needed_for_long_are_removed_piece_by_piece`,
/// `segments_that_come_and_go_are_neither_removed_nor_filled`.
pub const SPARES_REVIEW_SEGMENTS: usize = 8;
/// Bytes that are freed at a time when a segment is removed. With the mount option `discard` the file system passes
/// freed space on to the device, and the device does nothing else meanwhile: freeing a whole segment at once would
/// delay durable writes.
pub const REMOVE_BYTES: u64 = 256 * KIB as u64;
/// A removal waits this many times [`FILL_PAUSE_MS`] after each piece: 11 MB/s. In a hurry, the pause is divided by
/// this number instead: 170 MB/s. Test: `spares_are_removed_slowly_unless_their_room_is_missed`.
pub const REMOVE_PAUSES: u32 = 4;
/// A removal hurries while the surplus spares take more than this fraction of the free space: 1 in this many.
pub const SURPLUS_SHARE: u64 = 16;
/// The pause between two pieces, when a segment is filled: 20 MB/s leave the foreground alone.
pub const FILL_PAUSE_MS: u64 = 6;
const _: () = assert!(
    FILL_BYTES as u64 * 1000 / FILL_PAUSE_MS <= 24_000_000,
    "filling must not crowd out the foreground"
);

// Checkpoints.

/// A state above this share of a segment is read after the start, so that other groups need not wait for it.
/// Test: `a_small_group_answers_while_the_machine_of_a_large_one_is_built`.
pub const DEFERRED_BUILD_SHARE: u64 = 32;
/// Size of one chunk of a checkpoint's stream.
pub const CHECKPOINT_CHUNK_BYTES: usize = 256 * KIB;
const _: () = assert!(CHECKPOINT_CHUNK_BYTES + 4 * KIB <= RECORD_BYTES_MAX);
/// A checkpoint is due when this much was appended since the last one, and at least [`CHECKPOINT_TRIGGER_FACTOR`] times
/// its size.
pub const CHECKPOINT_TRIGGER_BYTES: u64 = 64 * MIB as u64;
/// See [`CHECKPOINT_TRIGGER_BYTES`]. The larger a state is, the less often it is written.
pub const CHECKPOINT_TRIGGER_FACTOR: u64 = 2;
/// The trigger is also at least this much for each session, because sessions are small but slow to encode.
/// [`SEGMENTS_BEFORE_CHECKPOINT`] still limits the log. Test: `many_sessions_make_checkpoints_rarer`.
pub const CHECKPOINT_TRIGGER_BYTES_PER_SESSION: u64 = 4 * KIB as u64;
/// A checkpoint that would only free room waits at most this long for a backlog of timers.
/// Test: `a_checkpoint_for_room_waits_a_while_for_a_backlog_of_timers`.
pub const CHECKPOINT_DELAY_NS_MAX: u64 = 10_000_000_000;
/// It does not wait if the log has more bytes of entries than this. So the waits of several groups do not add up.
pub const CHECKPOINT_DELAY_BYTES_MAX: u64 = 1_024 * MIB as u64;
/// With more segments than this in use, the groups that hold the oldest one are asked for a checkpoint. So an idle
/// group does not hold it for ever.
/// Test: `an_idle_group_does_not_hold_the_oldest_segment_for_ever`.
pub const SEGMENTS_BEFORE_CHECKPOINT: usize = 3;
/// The same limit when no segment can be made and few are left. It spares only the segment that is being written,
/// however small the disk is.
/// Tests: `a_follower_on_a_full_disk_makes_room_once_nobody_needs_what_it_holds`,
/// `a_follower_that_starts_on_a_full_disk_makes_room_once_nobody_needs_what_it_holds`.
pub const SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT: usize = 1;

/// A quiet shard compares its states with its free space this often.
pub const HEADROOM_POLL_TICKS: u64 = 100;

// Groups.

/// Most replicas of one node. A keyspace that needs more is refused: `BadGroupCount`.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub const GROUPS_PER_NODE_MAX: usize = 16_384;
/// Most groups of one keyspace, because one answer lists them all. More are refused: `BadGroupCount`.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub const GROUPS_PER_KEYSPACE_MAX: u32 = 2_048;
/// Replicas of each group if the creator of the keyspace does not name a number. In a smaller cluster the groups begin
/// with fewer, and grow as nodes join.
pub const REPLICAS_DEFAULT: u16 = 3;

// Time.

/// Length of a tick of the shard's clock. The core counts its timeouts in ticks.
pub const TICK_NS: u64 = 10_000_000;
/// Heartbeat interval of a leader with the default election timeout: 6 ticks.
pub const HEARTBEAT_NS: u64 = 6 * TICK_NS;
/// A lease lasts this share of what followers promise. The rest allows for a leader's clock that is slower than theirs.
pub const LEASE_PERCENT: u64 = 90;
/// Ticks between two visits to the groups with regular work, such as reads that wait.
pub const HOUSEKEEPING_TICKS: u64 = 10;
const _: () = assert!(
    HOUSEKEEPING_TICKS * TICK_NS / 1_000_000 < WAITING_READ_MS,
    "a read that waits too long must be found in time"
);
/// A group may rest when nothing was appended for this many ticks. Its leader then sends no heartbeats.
pub const QUIESCE_AFTER_TICKS: u64 = 100;

// What a leader accepts from clients.

/// Most commands of one group that are appended but not applied. More are refused: `Overloaded`.
/// Test: `closing_without_end_does_not_bring_a_shard_down`.
pub const PROPOSALS_MAX: usize = 16_384;
/// Most bytes of these commands. More are refused: `Overloaded`.
/// Test: `what_is_under_way_has_a_bound_in_bytes`.
pub const PROPOSAL_BYTES_MAX: usize = 64 * MIB;

/// Greatest age of the oldest of these commands. Beyond it new commands are refused (`Overloaded`), because their
/// clients would give up before the answer. This holds however slow the disk is.
/// Test: `a_leader_that_is_behind_takes_nothing_that_would_wait_too_long`.
pub const PROPOSAL_MS_MAX: u64 = 500;
/// Most requests of one group that wait for an entry under way, attached duplicates included. More are refused:
/// `Overloaded`.
/// Test: `repeating_without_end_finds_an_end`.
pub const WAITERS_MAX: usize = 2 * PROPOSALS_MAX;
/// Most sessions attached to one connection. More are refused: `TooManySessions`.
/// Test: `a_connection_carries_so_many_sessions_and_no_more`.
pub const SESSIONS_PER_CONNECTION_MAX: usize = 65_536;
/// Most sessions attached to all connections of a shard. A session that is attached to two connections counts twice.
/// More are refused: `TooManySessions`.
/// Test: `all_connections_of_a_shard_carry_so_many_sessions_and_no_more`.
pub const ATTACHMENTS_MAX: usize = 1 << 20;
const _: () = assert!(SESSIONS_PER_CONNECTION_MAX <= ATTACHMENTS_MAX);
/// Most waiting reads of one group. More are refused: `Overloaded`.
/// Test: `reads_that_wait_are_bounded`.
pub const WAITING_READS_MAX: usize = 16_384;
/// Most bytes in the payloads of these reads. More are refused: `Overloaded`.
/// Test: `what_waiting_reads_ask_is_bounded_in_bytes`.
pub const WAITING_READ_BYTES_MAX: usize = 64 * MIB;
const _: () = assert!(
    FRAME_BYTES_MAX <= WAITING_READ_BYTES_MAX,
    "any read can wait alone"
);
/// How long a read may wait. Then its client is asked to try again: `NotReady`.
/// Test: `a_read_waits_so_long_and_no_longer`.
pub const WAITING_READ_MS: u64 = 1_000;
/// How long a query may wait for a later entry. Then it is answered at the next visit of its group, before its client
/// begins to doubt the node. Test: `a_query_can_wait_for_the_next_entry`.
pub const LATER_QUERY_MS: u64 = 100;
/// Most committed entries that a follower may lack or not have applied. Beyond that it sends its readers away.
/// Test: `a_follower_that_falls_far_behind_sends_its_readers_away`.
pub const READER_LAG_ENTRIES_MAX: u64 = 65_536;
/// Most renewals of one session that wait for an entry. A further one takes the place of the newest.
/// Test: `renewals_that_wait_are_bounded`.
pub const WAITING_RENEWALS_MAX: usize = 4;
/// How long a node waits for group 0 to confirm the map. Then it answers with the map that it has.
pub const MAP_CONFIRMATION_MS: u64 = 300;
/// A longer election timeout adds to that, up to this time. Soon after it, a client asks another node.
pub const MAP_CONFIRMATION_MS_MAX: u64 = 600;

// When a refused client should retry.

/// Retry delay at a leader that cannot answer yet.
pub const NOT_READY_RETRY_MS: u32 = 20;
/// Retry delay at an overloaded leader while it refuses few commands. The delay grows with the share of refused ones.
pub const OVERLOADED_RETRY_MS: u32 = 10;
/// Longest retry delay, however many clients are refused.
/// Test: `nobody_is_asked_to_stay_away_longer_than_the_limit`.
pub const OVERLOADED_RETRY_MS_MAX: u32 = 500;
/// Accepted and refused commands are counted over periods of at least this length.
pub const REFUSAL_WINDOW_NS: u64 = 100_000_000;
/// While more than one command is refused for every four accepted, the retry delay keeps growing.
pub const ACCEPTED_PER_REFUSAL: u64 = 4;
/// Retry delay at a leader whose disks are full.
pub const NO_SPACE_RETRY_MS: u32 = 500;
/// `node stop-check` does not count on a log for this long after it was full.
/// Test: `a_log_that_has_room_again_counts_as_full_for_a_while`.
pub const RECENTLY_FULL_NS: u64 = 10_000_000_000;

// What a shard applies in one turn.

/// When this many groups wait for the end of a turn, to send or to apply, they are served at once.
pub const GROUPS_AT_ONCE: usize = 32;
/// Bytes of entries that one group applies in one turn, so that other groups get their share. The rest is applied in
/// the next turn.
/// Test: `groups_with_much_to_apply_starve_no_other`.
pub const APPLY_BYTES_PER_TURN: usize = MIB / 2;
/// Bytes of entries that all groups of a shard apply in one turn. Then input is handled and heartbeats are sent. Groups
/// that had no share come first in the next turn.
/// Test: `groups_with_much_to_apply_starve_no_other`.
pub const SHARD_APPLY_BYTES_PER_TURN: usize = MIB;
const _: () = assert!(
    APPLY_BYTES_PER_TURN < SHARD_APPLY_BYTES_PER_TURN,
    "a group with much to apply leaves something to the others"
);

// Data in flight to followers.

/// Most bytes of entries that are read from disk, or sent, at a time.
pub const APPEND_BYTES_MAX: usize = MIB;
const _: () = assert!(
    APPEND_BYTES_MAX + 4 * KIB <= FRAME_BYTES_MAX,
    "an append fits in a frame"
);
/// Most unacknowledged bytes to one follower, over all groups of a pair of cores. Further entries wait.
/// Test: `what_waits_for_a_peer_that_takes_nothing_is_bounded`.
pub const FOLLOWER_WINDOW_BYTES: usize = 8 * MIB;
/// Most unanswered messages to one follower, over all groups of a pair of cores. Further messages wait for answers.
/// Test: `a_full_window_closes_and_a_proof_opens_it`.
pub const FOLLOWER_WINDOW_MESSAGES: usize = 256;
/// Most unanswered bytes to one follower of one group. Further entries wait for answers.
/// Test: `a_window_closes_on_bytes_too`.
pub const GROUP_WINDOW_BYTES: usize = MIB;
const _: () = assert!(GROUP_WINDOW_BYTES <= FOLLOWER_WINDOW_BYTES);
/// Most bytes that may wait to leave for a peer. Beyond it small messages to that peer are dropped, as a network may
/// do. It is larger than the window for appends, so that appends never crowd out votes and heartbeats.
/// Test: `what_waits_for_a_peer_that_takes_nothing_is_bounded`.
pub const PEER_BACKLOG_BYTES_MAX: u64 = 2 * FOLLOWER_WINDOW_BYTES as u64;

// Reads of entries from disk.

/// Most reads of entries under way, over all groups of a shard. Each takes [`APPEND_BYTES_MAX`] of memory, and
/// [`LOAD_SPAN_BYTES_MAX`] more while it runs. Further reads wait for a place.
/// Tests: `a_read_without_a_place_waits_for_the_end_of_another`,
/// `groups_that_wait_to_read_what_they_must_apply_all_have_their_turn`.
pub const LOADS_MAX: usize = 32;
/// Most of these reads that may be for followers. The other places are reserved for the machines of this shard, which
/// apply committed entries.
/// Test: `the_followers_of_many_groups_all_have_their_turn`.
pub const LOADS_FOR_FOLLOWERS_MAX: usize = LOADS_MAX / 4 * 3;
const _: () = assert!(LOADS_FOR_FOLLOWERS_MAX < LOADS_MAX);
/// Most bytes that one read takes from a segment, unless a single batch is larger. The rest needs another read. Durable
/// writes wait in the device's queue until a read is done, so reads must be short.
/// Test: `neighbouring_batches_are_read_at_once`.
pub const LOAD_SPAN_BYTES_MAX: usize = 128 * KIB;
/// Largest gap between two batches that one read includes. Skipping it with a second read would take longer.
pub const LOAD_GAP_BYTES_MAX: usize = 64 * KIB;

// Feeds: they send old entries to a follower that is far behind.

/// Size of one piece that is read from disk for a follower. A larger one would delay the commands of others on its way
/// from disk to disk.
pub const CATCH_UP_PIECE_BYTES: usize = 64 * KIB;
/// Most pieces under way to one follower of one group. Further pieces wait for answers.
/// Test: `a_catch_up_waits_when_enough_is_under_way`.
pub const CATCH_UP_PIECES_MAX: usize = GROUP_WINDOW_BYTES / CATCH_UP_PIECE_BYTES;
const _: () = assert!(
    CATCH_UP_PIECES_MAX > 1,
    "one is read while another is stored"
);
/// Lowest common speed of all feeds of a node. No device is noticeably slowed down by it.
/// Tests: `catch_ups_keep_to_the_pace_however_late_turns_come`, `two_entries_leave_for_each_new_one`.
pub const CATCH_UP_BYTES_PER_SECOND_MIN: u64 = 20_000_000;
/// Highest common speed of all feeds of a shard, even if nothing else is slowed down.
pub const CATCH_UP_BYTES_PER_SECOND_MAX: u64 = 1_000_000_000;
/// A feed may make up for this much lost time, because pauses end late and turns come late.
pub const CATCH_UP_BURST_NS: u64 = 10_000_000;
/// If a group commits nothing for this long, its commits are assumed to wait for the follower. If the log writes
/// nothing for this long, there is no foreground work to protect. Either way the follower is fed at full speed.
/// Test: `a_follower_without_which_nothing_is_committed_is_not_kept_waiting`.
pub const CATCH_UP_IDLE_TIMEOUT_NS: u64 = 100_000_000;
/// A follower that lacks more committed entries than this is fed, even with entries that are still in memory.
pub const CATCH_UP_START_ENTRIES: u64 = 16 * 1024;
/// A feed ends when the follower lacks no more than this many entries. It then gets them like all others.
pub const CATCH_UP_END_ENTRIES: u64 = 1024;

/// The pause between two looks for the files of the segments. Test: `a_deleted_segment_is_written_again_from_memory`.
pub const SEGMENT_FILES_POLL_NS: u64 = 1_000_000_000;
/// Every segment of a log is read again within this time: a week.
pub const SCRUB_PERIOD_NS: u64 = 7 * 24 * 3_600 * 1_000_000_000;

/// Most damaged replicas of a shard for which new ones are asked at a time. The others have their turn after these.
pub const REPLACEMENT_REQUESTS_MAX: usize = 256;

/// Most damaged replicas of a shard for which missing entries are asked at a time. The others have their turn after
/// these.
pub const REPAIRS_MAX: usize = 16;
/// If nobody has sent missing entries after this many questions, a second apart, a new replica is asked for as well.
/// Test: `a_replica_whose_entries_nobody_has_is_replaced`.
pub const REPAIR_TRIES: u32 = 2;
/// Bytes of missing entries in one answer, but at least one entry.
pub const MISSING_BYTES_MAX: usize = 256 << 10;
/// Most answers that a shard reads at a time. Further questions are not answered. They come again. There is room
/// for the questions of two members: one that is not answered asks for a new replica.
/// Test: `many_damaged_replicas_are_repaired_at_once`.
pub const REPAIR_READS_MAX: usize = 2 * REPAIRS_MAX;

// Streams: they send the state to a member that needs released entries.

/// Entries that a checkpoint replaces stay for members that lack them while they hold no more segments than this, and
/// [`LAG_CHECKPOINT_FACTOR`] times the size of the checkpoint. A member that needs them later gets the state.
/// Test: `a_member_that_was_away_for_long_gets_the_state`.
pub const LAG_SEGMENTS_MIN: usize = 2;
/// See [`LAG_SEGMENTS_MIN`]. To send the state takes as long as to send as many bytes of entries.
pub const LAG_CHECKPOINT_FACTOR: u64 = 2;
/// For a member that has just got the state, more is kept, because otherwise it needs it again. It loses that if the
/// log holds this many times as much, and grows faster than the member receives it.
/// Tests: `the_log_behind_a_state_stays_until_the_member_has_it`,
/// `a_member_that_cannot_keep_up_does_not_fill_the_disks_of_the_others`.
pub const LAG_STREAMED_FACTOR: usize = 3;
/// How often is seen whether it comes nearer.
pub const LAG_SAMPLE_NS: u64 = 1_000_000_000;
/// Most chunks of a checkpoint under way to one member.
/// Test: `a_state_of_many_chunks_arrives_whole`.
pub const STREAM_CHUNKS_MAX: u32 = 4;
/// When nothing of a stream has arrived for this long, the member asks again.
pub const STREAM_REPEAT_NS: u64 = 500_000_000;
/// A stream that finds no room for this long is dropped, and begins again after as long.
/// Test: `a_full_disk_delays_a_stream_and_keeps_its_reserve`.
pub const STREAM_NO_SPACE_TIMEOUT_NS: u64 = 1_000_000_000;
/// A state that this binary cannot read is not received again before this time has passed.
pub const STREAM_UNREADABLE_RETRY_NS: u64 = 60_000_000_000;
/// A checkpoint, and the log behind it, are kept for a member that makes no progress for this long.
/// Test: `nobody_keeps_a_checkpoint_for_a_member_that_is_gone_again`.
pub const STREAM_TIMEOUT_NS: u64 = 10_000_000_000;
/// A state is offered when most voters have had the same results. If they do not say so for this long, it is offered
/// all the same: they may be away. Test: `a_wrong_state_and_its_copy_do_not_outvote_the_replica_that_is_right`.
pub const STATE_CONFIRMATION_TIMEOUT_NS: u64 = 1_000_000_000;
/// A member that got the state, and then falls so far behind that it needs another one, waits for that: first this
/// long, and each time twice as long.
/// Test: `a_member_that_cannot_keep_up_does_not_fill_the_disks_of_the_others`.
pub const STREAM_BACKOFF_NS_MIN: u64 = 1_000_000_000;
/// See [`STREAM_BACKOFF_NS_MIN`].
pub const STREAM_BACKOFF_NS_MAX: u64 = 64_000_000_000;
/// A state up to this size is dropped where it ends. That of a larger one takes a thread.
pub const INLINE_DROP_BYTES_MAX: u64 = 1 << 20;

// Handing over leadership.

/// Ticks that a leader away from its group's home keeps leading before it hands over: half a minute.
pub const REBALANCE_DELAY_TICKS: u64 = 3_000;
/// When leadership returns soon after it was handed over, the wait doubles, but at most this many times: up to a
/// quarter of an hour.
pub const REBALANCE_DOUBLINGS_MAX: u32 = 5;
/// Ticks between two groups that a shard sends home: four per second.
pub const REBALANCE_PAUSE_TICKS: u64 = 25;
/// Most groups that a shard checks each time to find one to send home.
pub const REBALANCE_SCAN_GROUPS_MAX: usize = 64;
/// The pause between two invitations of a new replica that does not answer. Each may be as large as the options of its
/// machine.
/// Test: `a_node_that_is_away_is_invited_when_it_is_back`.
pub const INVITATION_PAUSE_NS: u64 = 1_000_000_000;

// Requests that arrive at a shard of the node that does not have their group.

/// Most bytes of frames that hopped to another shard of the node and were not taken there yet. Further requests for
/// that shard are refused: `Overloaded`.
/// Test: `what_is_not_taken_leaves_no_room_for_more_to_that_shard`.
pub const FORWARDED_BYTES_MAX: usize = 8 * MIB;
const _: () = assert!(FRAME_BYTES_MAX <= FORWARDED_BYTES_MAX, "any frame can hop");
/// An answer up to this size is always sent. Answers that a client cannot ask for again are smaller: refusals, new
/// sessions, and results for operators who change something.
pub const ANSWER_AT_ONCE_BYTES_MAX: usize = KIB;
/// Most bytes of answers that wait for clients of another shard of the node and were not taken there yet. At the limit,
/// a client that should get another answer loses its connection, like a client that does not read.
/// Test: `a_sibling_that_takes_no_answers_is_given_so_many_and_no_more`.
pub const FORWARDED_ANSWER_BYTES_MAX: usize = 64 * MIB;
/// The part of [`FORWARDED_ANSWER_BYTES_MAX`] that is reserved for answers that cannot be postponed. When the rest is
/// used up, clients must ask again for larger answers.
pub const FORWARDED_ANSWER_BYTES_RESERVED: usize = 8 * MIB;
/// A shard reports the answers that it took when they add up to this size. Each report wakes the other shard.
pub const FORWARDED_ANSWER_ACK_BYTES: usize = FORWARDED_ANSWER_BYTES_MAX / 8;
const _: () = assert!(
    FORWARDED_ANSWER_ACK_BYTES + FRAME_BYTES_MAX + FORWARDED_ANSWER_BYTES_RESERVED
        <= FORWARDED_ANSWER_BYTES_MAX,
    "any answer finds room when all others are taken"
);

/// Most stamps in one frame to a peer. More go into further frames.
/// Test: `many_stamps_go_in_several_frames`.
pub const STAMPS_PER_FRAME_MAX: usize = 4_096;
