//! Tracks which *history* of its group a replica belongs to.
//!
//! In a *forced recovery*, an operator lets a group continue from one replica, without a quorum. Committed entries may
//! be lost, so replicas from before and after the recovery must not be mixed.
//!
//! A history is the list of a group's forced recoveries, and is stored in the Raft configuration. A *descendant* of a
//! history is a longer list that begins with it.
//!
//! Each history is also identified by a number, which a replica stores as its *recovery number*. A new replica knows
//! that number from the start, but learns the list only when it receives the configuration.
//!
//! The submodules:
//!
//! ```text
//!   lineages       detects logs that have diverged
//!   lost_entries   lets a recovery give up entries that no member has any more
//!   losses         reports possible data losses until an operator acknowledges them
//! ```
//!
//! Invariant: the history in a replica's configuration is never a descendant of the replica's own history, because the
//! replica adopts it (see `adopt_history`).

pub(crate) mod lineages;
mod losses;
mod lost_entries;

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record;
use margay_types::{Ballot, History, Index};
use margay_wire::admin::LogEnd;

impl Group {
    /// Returns the [`History::number`] of the history that this replica belongs to. It equals the recovery number,
    /// unless an older cluster version stored a mere count of recoveries there. Such a count gives 0.
    pub(crate) fn history_number(&self) -> u32 {
        History::number_of(self.recovery_number())
    }

    /// Returns whether this replica belongs to `history`. This compares the numbers, so it works before the replica has
    /// received the list of recoveries.
    pub(crate) fn belongs_to(&self, history: &History) -> bool {
        history.number() == self.history_number()
    }

    /// Returns the history that this replica belongs to. If the replica has not received the whole list yet, one
    /// placeholder stands for the missing recoveries.
    pub(crate) fn full_history(&self) -> History {
        let last = self.position_at(self.replica.last_index());
        full_history(self.history(), self.history_number(), last)
    }

    /// Calls `adopt_history`. If that adopts a new history, also writes the new recovery number to the log. Called when
    /// the role or the configuration has changed.
    pub(crate) fn sync_history<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        // The record is skipped if the log has no space. That is harmless, because the replica adopts the history from
        // its configuration again at the next start.
        if self.adopt_history()
            && context
                .log
                .make_space_using_reserve(record::record_bytes(0))
        {
            let written = context
                .log
                .record_forced_recovery(self.id(), self.recovery_number());
            context.fail_on_error(written);
        }
    }

    /// If the history in the current configuration is a descendant of the replica's own, makes it the replica's own.
    /// Returns whether the replica's history changed.
    pub(crate) fn adopt_history(&mut self) -> bool {
        let newer = self.history().recoveries_since(self.history_number());
        let is_descendant = newer.is_some_and(|newer| !newer.is_empty());
        if is_descendant {
            let number = self.history().number();
            self.identity.on_recovered(number);
            self.stamps.on_recovered(number);
        }
        is_descendant
    }

    /// Returns the position of the entry at `index`. The term is 0 if the log does not know it.
    pub(crate) fn position_at(&self, index: Index) -> LogEnd {
        let term = self.replica.term_at(index).unwrap_or_default();
        LogEnd { term, index }
    }

    /// Returns whether the group's last forced recovery kept the log exactly up to the index of `last`.
    ///
    /// Older cluster versions only counted their recoveries, so the index is unknown for those. If the history is
    /// empty, this returns whether that count is above 0.
    pub(crate) fn was_recovered_at(&self, last: LogEnd) -> bool {
        let recovery = self.history().recoveries().last();
        recovery.map_or(self.recovery_number() > 0, |it| it.kept == last.index)
    }
}

/// Returns the history that has this `number`, as far as it can be built from the `known` list. If `known` does not
/// reach that number, one placeholder recovery at the log position `last` is appended, unless the list is full. The
/// placeholder stands for all missing recoveries.
pub(crate) fn full_history(known: &History, number: u32, last: LogEnd) -> History {
    let is_incomplete = known.recoveries_since(number).is_none();
    let with_placeholder = known.and_at(Ballot::new(number.into()), last.term, last.index);
    with_placeholder
        .filter(|_| is_incomplete)
        .unwrap_or_else(|| known.clone())
}
