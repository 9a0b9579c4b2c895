//! Defines the limits of the background work on kept entries.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state, instead of copying its data into a
//! checkpoint (snapshot). Kept entries cause three kinds of work, which run in bounded steps:
//!
//! * A *rebuild* passes the kept entries back to a machine that was restored from a checkpoint.
//! * A *sweep* makes the log forget the entries that are no longer kept.
//! * *Relocation* copies kept entries out of a segment (log file), so that the segment can be freed.
//!
//! A *piece* is a batch of kept entries that are read, sent or copied together.

use super::{KIB, RECORD_BYTES_MAX};

/// Maximum size of a piece. A piece has at least one entry, even if that entry is larger.
pub const KEPT_PIECE_BYTES: usize = 256 * KIB;
const _: () = assert!(KEPT_PIECE_BYTES <= RECORD_BYTES_MAX);
/// Maximum number of kept entries in one piece, in one request to another member, and in a replica's list of lost
/// entries. Any further entries are handled later.
/// Test: `members_are_asked_for_all_entries_however_many_are_lost`.
pub const KEPT_IDS_MAX: usize = 4_096;
/// Largest gap between two kept entries that are still fetched with a single disk read.
pub const KEPT_GAP_BYTES_MAX: usize = 16 * KIB;
/// Maximum number of pieces in flight. The limit applies separately to each rebuild and to each incoming checkpoint.
/// The reads that a shard does for other members share one more such limit.
pub const KEPT_READS_MAX: usize = 4;
/// Maximum number of requests from other members that wait for kept entries to be read. Further requests are ignored,
/// and their senders repeat them.
pub const KEPT_REQUESTS_WAITING_MAX: usize = 64;
/// Maximum number of machines that a shard rebuilds at a time. The other machines wait.
/// Test: `many_groups_are_rebuilt_in_turn`.
pub const REBUILDS_MAX: usize = 4;
/// Time after which a rebuild tries again to read an entry that was missing.
pub const REBUILD_RETRY_NS: u64 = 1_000_000_000;
/// An unreadable kept entry counts as lost when no member has sent it for this long. The replica continues to request
/// it.
/// Test: `an_entry_that_is_damaged_everywhere_is_named`.
pub const KEPT_REPAIR_TIMEOUT_NS: u64 = 2_000_000_000;
/// Time for which the kept entries from an interrupted checkpoint transfer stay in the log, so that the next transfer
/// need not send them again.
pub const STREAM_RESUME_NS: u64 = 30_000_000_000;
/// A log retains old entries for a member that is behind, but only up to a size limit. The limit grows by the total
/// size of the group's kept entries, divided by this number.
pub const LAG_KEPT_DIVISOR: u64 = 4;
/// The number of segments that kept entries may waste. Relocation normally starts only when the segments that are in
/// use because of kept entries are larger than this allowance plus twice the size of those entries.
/// Test: `one_old_entry_holds_no_other_segment`.
pub const KEPT_ALLOWANCE_SEGMENTS: usize = 2;
/// Time after which relocation retries a segment that it could not empty.
pub const RELOCATION_RETRY_NS: u64 = 2_000_000_000;
/// Before it copies, relocation may request checkpoints, which show the entries that are no longer kept and need no
/// copy. It waits at most this long for those checkpoints, and requests them at most once in
/// [`RELOCATION_CHECKPOINT_PAUSE_NS`].
pub const RELOCATION_CHECKPOINT_WAIT_NS: u64 = 300_000_000;
/// Minimum time between two requests for checkpoints by relocation. See [`RELOCATION_CHECKPOINT_WAIT_NS`].
pub const RELOCATION_CHECKPOINT_PAUSE_NS: u64 = 5_000_000_000;
/// Number of pages that one step of a sweep examines. A page holds the disk addresses of up to 512 kept entries.
pub const SWEEP_PAGES_PER_STEP: usize = 16;
/// Number of *slots* that one step of a relocation examines. A slot holds the disk address of one kept entry.
pub const RELOCATION_SLOTS_PER_STEP: usize = 65_536;
/// Number of values that one step deallocates when the state of a discarded machine is freed incrementally.
pub const DROPPED_VALUES_PER_STEP: usize = 4_096;
