//! What a host knows of the handles that its machine owns. `kept_state.rs` drives it.
//!
//! Invariant: between two entries, the live set has exactly the parts for which the machine has a handle. While it is
//! rebuilt, that holds below `next`.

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

/// The state of a host whose machine can keep entries.
#[derive(Default)]
pub(crate) struct KeptState {
    pub(super) changes: Rc<HandleChanges>,
    pub(super) live: LiveSet,
    /// The entry that is being applied, if it may be kept.
    pub(super) offered: Option<LiveEntry>,
    /// The next entry to reinstate.
    pub(super) next: Option<LiveEntry>,
    /// The parts of that entry.
    pub(super) parts: Vec<u16>,
    pub(super) released_bytes: u64,
    /// Where the machine has dropped a handle although it was only to be read.
    misuse: Cell<Option<&'static str>>,
    pub(super) leftovers: Vec<Leftover>,
}

impl KeptState {
    /// The state of a machine that has its residual, and lacks these entries.
    pub(crate) fn restored(live: LiveSet) -> Self {
        let mut kept_state = Self::default();
        kept_state.next = live.from(Index::ZERO).next();
        kept_state.live = live;
        kept_state
    }

    /// The machine was only to be read in `context`. Returns what is wrong if it has dropped a handle there or before.
    pub(super) fn check_unchanged(&self, context: &'static str) -> Result<(), String> {
        if self.misuse.get().is_none() && !self.changes.dropped.borrow().is_empty() {
            self.misuse.set(Some(context));
        }
        self.check_use()
    }

    fn check_use(&self) -> Result<(), String> {
        self.misuse.get().map_or(Ok(()), |context| {
            Err(format!(
                "a kept entry was dropped in {context}; only `apply`, `on_session` and `on_timer` may release"
            ))
        })
    }

    /// Drops the machine. Its handles release nothing, and its large collections are left for later.
    pub(crate) fn tear_down(&mut self, guard: Guard, mut machine: Option<Box<dyn AnyMachine>>) {
        self.changes.drop_mode.set(DropMode::Deferred);
        let _ = guard(&mut || drop(machine.take()));
        self.changes.drop_mode.set(DropMode::Ignored);
        self.leftovers.append(&mut self.changes.leftovers.take());
    }

    /// Enters what the handles have done at one entry.
    pub(super) fn apply_changes(
        &mut self,
        version: u32,
        effects: &mut SideEffects,
    ) -> Result<(), String> {
        self.check_use()?;
        let offered = self.offered.take();
        let mut kept = self.changes.kept.borrow_mut();
        let mut dropped = self.changes.dropped.borrow_mut();
        if kept.is_empty() && dropped.is_empty() {
            return Ok(());
        }
        kept.sort_unstable();
        dropped.sort_unstable();
        if let Some(twice) = kept.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("part {} is kept twice", twice[0].part()));
        }
        effects.note_releases(&kept, &dropped);
        if let Some(entry) = offered.filter(|_| !kept.is_empty()) {
            self.live.keep(entry, &kept, version);
        }
        kept.clear();
        for id in dropped.drain(..) {
            self.released_bytes += u64::from(self.live.release(id));
        }
        Ok(())
    }

    /// Has `reinstate` kept exactly the living parts, and dropped nothing?
    pub(super) fn check_reinstated(&self) -> Result<(), String> {
        if let Some(id) = self.changes.dropped.borrow().first() {
            return Err(format!(
                "part {} of entry {} was dropped, although it lives: `reinstate` must not decide",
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

    pub(super) fn advance_past(&mut self, index: Index) {
        self.next = self.live.from(index.next()).next();
    }
}

/// The host drops this before its machine.
impl Drop for KeptState {
    fn drop(&mut self) {
        self.changes.drop_mode.set(DropMode::Ignored);
    }
}

/// What is left of a machine that was thrown away.
#[must_use = "dropping it at once may take long"]
pub struct Remains {
    pub(super) leftovers: Vec<Leftover>,
    pub(super) guard: Guard,
}

impl Remains {
    /// Drops up to `count` values. Returns whether any may be left.
    pub fn drop_some(&mut self, count: usize) -> bool {
        let mut left = count;
        while left > 0
            && let Some(mut leftover) = self.leftovers.pop()
        {
            let mut dropped = 0;
            let _ = (self.guard)(&mut || dropped = leftover.by_ref().take(left).count());
            if dropped == left {
                self.leftovers.push(leftover);
            }
            left -= dropped;
        }
        !self.leftovers.is_empty()
    }
}

impl SideEffects {
    /// Notes the parts that were kept, and then those that were released.
    fn note_releases(&mut self, kept: &[PartId], released: &[PartId]) {
        self.is_used = true;
        let all = kept.iter().chain(&[PartId(0)]).chain(released);
        self.releases.extend(all.flat_map(|id| id.0.to_le_bytes()));
    }
}
