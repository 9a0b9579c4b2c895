//! How the commit index of a leader has moved between its checks, which come once a second.

use margay_types::Index;

/// A group commits nothing if entries have waited in vain at so many checks in a row.
const STALLED_CHECKS: u8 = 5;

/// The commit index at the last two checks.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommitProgress {
    before: Index,
    last: Index,
    has_checked: bool,
    stalled_checks: u8,
}

impl CommitProgress {
    /// The state when a leader begins.
    pub(super) const fn new(commit: Index) -> Self {
        let (before, last) = (commit, commit);
        let has_checked = false;
        Self {
            before,
            last,
            has_checked,
            stalled_checks: 0,
        }
    }

    /// Before the first check, 0 does not count: a new leader does not know yet what the others have.
    pub(super) fn is_missed_by(&self, match_index: Index) -> bool {
        match_index < self.before && (match_index > Index::ZERO || self.has_checked)
    }

    pub(super) fn is_stalled_at(&self, commit: Index) -> bool {
        self.stalled_checks >= STALLED_CHECKS && commit == self.last
    }

    pub(super) fn note_commit(&mut self, commit: Index, last_entry: Index) {
        self.stalled_checks = match commit == self.last && commit < last_entry {
            true => self.stalled_checks.saturating_add(1),
            false => 0,
        };
        self.before = self.last;
        self.last = commit;
        self.has_checked = true;
    }
}
