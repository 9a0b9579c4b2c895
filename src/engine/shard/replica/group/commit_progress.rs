//! Checks a leader's commit index once a second, to detect members that are behind and groups whose commits have
//! stalled.

use margay_types::Index;

/// A group counts as stalled after this many consecutive checks that found uncommitted entries and an unchanged commit
/// index.
const STALLED_CHECKS: u8 = 5;

/// The results of the latest checks of the commit index.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommitProgress {
    /// The commit index at the second to last check.
    previous_commit: Index,
    /// The commit index at the last check.
    latest_commit: Index,
    has_checked: bool,
    /// The number of consecutive checks that found uncommitted entries and an unchanged commit index.
    stalled_checks: u8,
}

impl CommitProgress {
    /// Creates the state for a new leader whose commit index is `commit`.
    pub(super) const fn new(commit: Index) -> Self {
        let (previous_commit, latest_commit) = (commit, commit);
        let has_checked = false;
        Self {
            previous_commit,
            latest_commit,
            has_checked,
            stalled_checks: 0,
        }
    }

    /// Returns whether a member with this match index lacks entries that were already committed at the second to last
    /// check.
    ///
    /// Before the first check, a match index of 0 does not count as behind. A new leader uses 0 until it learns which
    /// entries the member has.
    pub(super) fn is_member_behind(&self, match_index: Index) -> bool {
        match_index < self.previous_commit && (match_index > Index::ZERO || self.has_checked)
    }

    /// Returns whether the checks have found the group stalled, and the commit index `commit` has not moved since.
    pub(super) fn is_stalled_at(&self, commit: Index) -> bool {
        self.stalled_checks >= STALLED_CHECKS && commit == self.latest_commit
    }

    /// Performs one check, given the current commit index and the index of the last entry in the log.
    pub(super) fn check_commit(&mut self, commit: Index, last_entry: Index) {
        self.stalled_checks = match commit == self.latest_commit && commit < last_entry {
            true => self.stalled_checks.saturating_add(1),
            false => 0,
        };
        self.previous_commit = self.latest_commit;
        self.latest_commit = commit;
        self.has_checked = true;
    }
}
