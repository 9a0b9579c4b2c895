//! Tracks the handles by which a state machine keeps log entries.
//!
//! A machine can leave some of its state in the log entries that produced it. Such a *kept entry* consists of one or
//! more numbered parts. The machine owns a handle for each part that it needs, and releases the part by dropping the
//! handle.
//!
//! The *live set* lists the kept parts. After a restore from a checkpoint, each entry in the set is *reinstated*: it is
//! passed to the machine again, which creates new handles.
//!
//! Invariant: between entries, the live set of a running host contains exactly the parts for which the machine has a
//! handle. After a restore, this holds only for the entries that have been reinstated so far. A faulty machine can
//! break the invariant by dropping a handle in a read-only call, which `check_no_handle_dropped` detects.

use crate::guard::Guard;
use crate::host::any_machine::AnyMachine;
use crate::kept::handle::{DropMode, HandleChanges, Leftover, PartId};
use crate::kept::live_set::{LiveEntry, LiveSet};
use crate::results::effects::SideEffects;
use alloc::boxed::Box;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;
use margay_types::Index;

/// The additional state of a `Host` whose state machine can keep entries.
#[derive(Default)]
pub(crate) struct KeptState {
    /// The handles that were created and dropped since the live set was last updated.
    pub(super) changes: Rc<HandleChanges>,
    pub(super) live: LiveSet,
    /// The entry that is being applied, if the machine may keep it.
    pub(super) keepable_entry: Option<LiveEntry>,
    /// The next entry to reinstate, or `None` if the machine has all its entries.
    pub(super) next_to_reinstate: Option<LiveEntry>,
    /// The live parts of the entry that is being reinstated.
    pub(super) parts: Vec<u16>,
    /// The total size of the entries whose parts have all been released.
    pub(super) released_bytes: u64,
    /// The name of the first read-only call, such as a query, in which the machine wrongly dropped a handle.
    misuse: Cell<Option<&'static str>>,
    /// The values of a discarded machine that have yet to be dropped.
    pub(super) leftovers: Vec<Leftover>,
}

impl KeptState {
    /// Creates the state for a machine that was restored from a checkpoint. All entries in `live` still have to be
    /// reinstated.
    pub(crate) fn restored(live: LiveSet) -> Self {
        let mut kept_state = Self::default();
        kept_state.next_to_reinstate = live.from(Index::ZERO).next();
        kept_state.live = live;
        kept_state
    }

    /// Checks that the machine has dropped no handle in a read-only call. `call_name` is the call that the error
    /// message blames. Once this check has failed, it keeps failing with the same message.
    pub(super) fn check_no_handle_dropped(&self, call_name: &'static str) -> Result<(), String> {
        if self.misuse.get().is_none() && !self.changes.dropped.borrow().is_empty() {
            self.misuse.set(Some(call_name));
        }
        self.check_no_misuse()
    }

    fn check_no_misuse(&self) -> Result<(), String> {
        self.misuse.get().map_or(Ok(()), |call_name| {
            Err(format!(
                "a kept entry was dropped in {call_name}; only `apply`, `on_session` and `on_timer` may release"
            ))
        })
    }

    /// Drops the machine without removing its entries from the live set. The values in each `kept::Map` that it owns
    /// are moved to `leftovers`, to be dropped later.
    pub(crate) fn tear_down(&mut self, guard: Guard, mut machine: Option<Box<dyn AnyMachine>>) {
        self.changes.drop_mode.set(DropMode::Deferred);
        let _ = guard(&mut || drop(machine.take()));
        self.changes.drop_mode.set(DropMode::Ignored);
        self.leftovers.append(&mut self.changes.leftovers.take());
    }

    /// Updates the live set with the handles that the machine created and dropped during one entry, and records these
    /// changes in `effects`. `version` is the machine's current version, which the live set stores with a newly kept
    /// entry.
    pub(super) fn apply_changes(
        &mut self,
        version: u32,
        effects: &mut SideEffects,
    ) -> Result<(), String> {
        self.check_no_misuse()?;
        let keepable_entry = self.keepable_entry.take();
        let mut kept = self.changes.kept.borrow_mut();
        let mut dropped = self.changes.dropped.borrow_mut();
        if kept.is_empty() && dropped.is_empty() {
            return Ok(());
        }
        kept.sort_unstable();
        dropped.sort_unstable();
        if let Some(duplicate) = kept.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("part {} is kept twice", duplicate[0].part()));
        }
        effects.note_kept_and_released(&kept, &dropped);
        if let Some(entry) = keepable_entry.filter(|_| !kept.is_empty()) {
            self.live.keep(entry, &kept, version);
        }
        kept.clear();
        for id in dropped.drain(..) {
            self.released_bytes += u64::from(self.live.release(id));
        }
        Ok(())
    }

    /// Checks that the machine's `reinstate` has created a handle for exactly the live parts of its entry, and has
    /// dropped no handle.
    pub(super) fn check_reinstated(&self) -> Result<(), String> {
        if let Some(id) = self.changes.dropped.borrow().first() {
            return Err(format!(
                "part {} of entry {} was dropped, although it is still kept: `reinstate` must not decide",
                id.part(),
                id.index()
            ));
        }
        let mut kept = self.changes.kept.borrow_mut();
        kept.sort_unstable();
        let parts = || kept.iter().map(|id| id.part());
        if !parts().eq(self.parts.iter().copied()) {
            return Err(format!(
                "the parts {:?} live, and {:?} were kept: `reinstate` must keep each of `live.parts`, and must not \
                 decide",
                self.parts,
                parts().collect::<Vec<u16>>()
            ));
        }
        kept.clear();
        Ok(())
    }

    /// Selects the first live entry after `index` as the next one to reinstate.
    pub(super) fn advance_past(&mut self, index: Index) {
        self.next_to_reinstate = self.live.from(index.next()).next();
    }
}

/// Stops dropped handles from releasing their parts. The host drops its `KeptState` before its machine, so the
/// machine's handles then release nothing.
impl Drop for KeptState {
    fn drop(&mut self) {
        self.changes.drop_mode.set(DropMode::Ignored);
    }
}

/// The remaining values of a discarded state machine. They can be dropped in small steps, so that a large state does
/// not block the thread.
#[must_use = "dropping it at once may take long"]
pub struct Remains {
    pub(super) leftovers: Vec<Leftover>,
    pub(super) guard: Guard,
}

impl Remains {
    /// Drops up to `count` values. Returns whether any may be left.
    pub fn drop_some(&mut self, count: usize) -> bool {
        let mut budget = count;
        while budget > 0
            && let Some(mut leftover) = self.leftovers.pop()
        {
            let mut dropped = 0;
            let _ = (self.guard)(&mut || dropped = leftover.by_ref().take(budget).count());
            if dropped == budget {
                self.leftovers.push(leftover);
            }
            budget -= dropped;
        }
        !self.leftovers.is_empty()
    }
}

impl SideEffects {
    /// Records the ids of the kept parts, a zero as a separator, and the ids of the released parts. They become part of
    /// the hash that replicas compare to detect divergence.
    fn note_kept_and_released(&mut self, kept: &[PartId], released: &[PartId]) {
        self.may_be_nonempty = true;
        let all = kept.iter().chain(&[PartId(0)]).chain(released);
        self.kept_changes
            .extend(all.flat_map(|id| id.0.to_le_bytes()));
    }
}
