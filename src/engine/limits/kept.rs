//! Limits of the work on entries that machines keep.

use super::{KIB, RECORD_BYTES_MAX};

/// Bytes of kept entries that are read, sent or copied at a time, but at least one entry.
pub const KEPT_PIECE_BYTES: usize = 256 * KIB;
const _: () = assert!(KEPT_PIECE_BYTES <= RECORD_BYTES_MAX);
/// Most entries in one piece or question, and most that a replica names as lost. The others have their turn then.
/// Test: `members_are_asked_for_all_entries_however_many_are_lost`.
pub const KEPT_IDS_MAX: usize = 4_096;
/// Largest gap between two kept entries that one read includes.
pub const KEPT_GAP_BYTES_MAX: usize = 16 * KIB;
/// Most pieces under way for one rebuild, for one incoming state, and from one shard to all members.
pub const KEPT_READS_MAX: usize = 4;
/// Most questions of members that wait for their read. Further ones are not answered, and come again.
pub const KEPT_REQUESTS_WAITING_MAX: usize = 64;
/// Most machines of a shard that are rebuilt at a time. The others wait.
/// Test: `many_groups_are_rebuilt_in_turn`.
pub const REBUILDS_MAX: usize = 4;
/// A rebuild that lacks an entry reads it again after this time.
pub const REBUILD_RETRY_NS: u64 = 1_000_000_000;
/// A kept entry that no member has sent for this long counts as lost. The replica goes on asking.
/// Test: `an_entry_that_is_damaged_everywhere_is_named`.
pub const KEPT_REPAIR_TIMEOUT_NS: u64 = 2_000_000_000;
/// Entries of a state that did not arrive whole stay for this long, so that the next stream need not bring them again.
pub const STREAM_RESUME_NS: u64 = 30_000_000_000;
/// The log that stays for a member that is behind grows by this fraction of the kept entries: 1 in this many.
pub const LAG_KEPT_SHARE: u64 = 4;
/// Segments that kept entries may hold beyond twice their size, before any is copied.
/// Test: `one_old_entry_holds_no_other_segment`.
pub const KEPT_ALLOWANCE_SEGMENTS: usize = 2;
/// The pause between two pieces of copies, unless garbage grows faster: 25 MB/s.
pub const RELOCATION_PAUSE_NS: u64 = 10_000_000;
/// A segment that could not be emptied is tried again after this time.
pub const RELOCATION_RETRY_NS: u64 = 2_000_000_000;
/// Copying waits this long for checkpoints that would save some of it, and asks for them at most once in
/// [`RELOCATION_CHECKPOINT_PAUSE_NS`].
pub const RELOCATION_CHECKPOINT_WAIT_NS: u64 = 300_000_000;
/// See [`RELOCATION_CHECKPOINT_WAIT_NS`].
pub const RELOCATION_CHECKPOINT_PAUSE_NS: u64 = 5_000_000_000;
/// Pages of 512 places that one step of a sweep looks at.
pub const SWEEP_PAGES_PER_STEP: usize = 16;
/// Places that one step of copying looks at.
pub const RELOCATION_SLOTS_PER_STEP: usize = 65_536;
/// Values of a machine that was thrown away which one step drops.
pub const DROPPED_VALUES_PER_STEP: usize = 4_096;
