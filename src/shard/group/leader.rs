//! The state of a leader. It begins and ends with the term in which this replica leads.

use crate::shard::catch_up::Feed;
use crate::shard::checkpoint::{Latecomers, Outgoing};
use crate::shard::divergence::Heard;
use crate::shard::requests::door::Door;
use crate::shard::requests::sequencing::Sequencing;
use crate::shard::requests::waiters::Waiters;
use crate::shard::schedule::log_clock::{LogClock, Observed};
use margay_machine::{Callback, KeepAlives};
use margay_types::{Index, LogTime, Term};

/// The state of a leader in one term.
///
/// The order of the fields is the memory layout. The fields that every command needs come first.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Reign {
    /// The term in which this replica leads.
    pub(crate) term: Term,
    /// Provides the log time of new entries.
    pub(crate) clock: LogClock,
    /// Requests that wait for outputs.
    pub(crate) waiters: Waiters,
    /// Counts accepted and refused commands, and decides when refused clients should retry.
    pub(crate) door: Door,
    /// The next sequence number of every session.
    pub(crate) sequencing: Sequencing,
    /// Keep-alives of idle sessions since the last refresh entry.
    pub(crate) keep_alives: KeepAlives,
    /// The last upkeep entry (expiry, checkpoint, settings) that this leader appended. The next one waits until this
    /// one is applied.
    pub(crate) housekeeping: Index,
    /// The last tick. It has its own place, so that busy timers hold up no checkpoint.
    pub(crate) tick: Index,
    /// The last refresh entry, for the same reason.
    pub(crate) refresh: Index,
    /// The last callback whose skip this leader appended.
    pub(crate) skipped: Option<Callback>,
    /// A skip to repeat when the machine is rebuilt. It refreshes all sessions, which could not be heard meanwhile.
    pub(crate) skip_again: Option<Callback>,
    /// When this leader began to hear sessions, if that was long after its first entry. Their timeouts count from here.
    pub(crate) hears_since: Option<LogTime>,
    /// Did a member ask for a checkpoint because its log is short of room?
    pub(crate) asked_for_checkpoint: bool,
    /// Entries on their way to followers that are far behind.
    pub(crate) feeds: Vec<Feed>,
    /// Checkpoints on their way to members that need entries which were released.
    pub(crate) streams: Vec<Outgoing>,
    /// Members that wait for the next one.
    pub(crate) latecomers: Latecomers,
    /// The effect chains that other members reported.
    pub(crate) heard: Heard,
    /// An earlier commit index, to find members that are behind.
    pub(crate) committed: Committed,
    /// When the node of a new replica was last asked to give birth to it.
    pub(crate) invited_ns: Option<u64>,
}

impl Reign {
    /// Starts a reign. `inherited` is the highest log time in the log.
    pub(crate) fn new(
        term: Term,
        inherited: LogTime,
        observed: Observed,
        sequencing: Sequencing,
        commit: Index,
    ) -> Self {
        Self {
            term,
            clock: LogClock::new(inherited, observed),
            sequencing,
            waiters: Waiters::default(),
            door: Door::default(),
            keep_alives: KeepAlives::new(),
            housekeeping: Index::ZERO,
            tick: Index::ZERO,
            refresh: Index::ZERO,
            skipped: None,
            skip_again: None,
            hears_since: None,
            asked_for_checkpoint: false,
            feeds: Vec::new(),
            streams: Vec::new(),
            latecomers: Latecomers::default(),
            heard: Heard::default(),
            committed: Committed::new(commit),
            invited_ns: None,
        }
    }
}

/// The commit index at the last two checks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committed {
    before: Index,
    last: Index,
    has_looked: bool,
}

impl Committed {
    /// The state when a leader begins.
    pub(crate) const fn new(commit: Index) -> Self {
        let (before, last) = (commit, commit);
        let has_looked = false;
        Self {
            before,
            last,
            has_looked,
        }
    }

    /// Does a member lack entries that were committed a while ago? `proved` is the last entry that it is known to have.
    /// Before the first check, 0 does not count: a new leader does not know yet what the others have.
    pub(crate) fn is_missed_by(&self, proved: Index) -> bool {
        proved < self.before && (proved > Index::ZERO || self.has_looked)
    }

    pub(crate) const fn look(&mut self, commit: Index) {
        self.before = self.last;
        self.last = commit;
        self.has_looked = true;
    }
}
