//! The history of a replica. Each forced recovery begins a new one.
//!
//! ```text
//!   lineages       replicas compare where their logs come from
//!   lost_entries   a recovery gives up kept entries that nobody has
//!   losses         a loss is a reason of `health` until an operator acknowledges it
//! ```

pub(crate) mod lineages;
mod losses;
mod lost_entries;

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record;
use margay_types::{Ballot, History, Index};
use margay_wire::admin::LogEnd;

impl Group {
    /// The [`History::number`] of the history that this replica belongs to.
    pub(crate) fn history_number(&self) -> u32 {
        History::number_of(self.recovery_number())
    }

    /// Is this the history of the replica? It knows that even before it has the list.
    pub(crate) fn belongs_to(&self, history: &History) -> bool {
        history.number() == self.history_number()
    }

    /// The history of this replica, even if it lacks the list.
    pub(crate) fn full_history(&self) -> History {
        let last = self.entry_at(self.replica.last_index());
        full_history(self.history(), self.history_number(), last)
    }

    /// A configuration is in force. If its history is a descendant, this replica has taken over.
    pub(crate) fn sync_history<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        // The configuration says the same at the next start, so this record may be lost.
        if self.adopt_history()
            && context
                .log
                .make_space_using_reserve(record::record_bytes(0))
        {
            let written = context.log.recover_group(self.id(), self.recovery_number());
            context.fail_on_error(written);
        }
    }

    /// Takes the history of the configuration, if that is a descendant. Returns whether it was one.
    pub(crate) fn adopt_history(&mut self) -> bool {
        let since = self.history().recoveries_since(self.history_number());
        let is_descendant = since.is_some_and(|since| !since.is_empty());
        if is_descendant {
            let number = self.history().number();
            self.identity.on_recovered(number);
            self.stamps.on_recovered(number);
        }
        is_descendant
    }

    /// The entry at an index. Its term is 0 if the log does not know it.
    pub(crate) fn entry_at(&self, index: Index) -> LogEnd {
        let term = self.replica.term_at(index).unwrap_or_default();
        LogEnd { term, index }
    }

    /// Did its last recovery keep the log up to this entry? Under older rules, it is only known that there was one.
    pub(crate) fn was_recovered_at(&self, last: LogEnd) -> bool {
        let recovery = self.history().recoveries().last();
        recovery.map_or(self.recovery_number() > 0, |it| it.kept == last.index)
    }
}

/// The history with this number. If only a prefix is known, one recovery stands for all that are missing.
pub(crate) fn full_history(known: &History, number: u32, last: LogEnd) -> History {
    let missing = known.recoveries_since(number).is_none();
    let full = known.and_at(Ballot::new(number.into()), last.term, last.index);
    full.filter(|_| missing).unwrap_or_else(|| known.clone())
}
