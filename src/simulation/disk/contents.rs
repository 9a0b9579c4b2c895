//! Models the bytes of one file on a virtual disk, so that a simulated power cut loses what a real one could lose.
//!
//! A file has the *visible* bytes that reads return, the *durable* bytes that survive a power cut, and a list of
//! *pending* writes, which are not durable yet. A write starts in the stage `InFlight`, and moves on as follows:
//!
//! | From       | Call             | To                                                     |
//! |------------|------------------|--------------------------------------------------------|
//! | `InFlight` | `finish_durable` | durable and visible                                    |
//! | `InFlight` | `finish_write`   | `Written`: visible, but only in the cache              |
//! | `Written`  | `sync`           | durable and visible                                    |
//! | `Written`  | `fail_sync`      | `SyncFailed`: visible until a power cut, and then lost |
//!
//! A power cut splits the `InFlight` and `Written` writes into sectors. Each sector is separately kept, lost, or left
//! in the cache (`CrashOutcome::Readable`). A sector that is left in the cache is `Written` after the restart. The next
//! sync makes it durable, but another power cut may lose it first.

use crate::disk::fault::{CrashOutcome, CrashOutcomes};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

/// The stage of a write that is not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteStage {
    InFlight,
    Written,
    SyncFailed,
}

/// A write that is not durable yet.
#[derive(Clone, Debug)]
struct PendingWrite {
    /// Identifies the write for `finish_write` and `finish_durable`.
    number: u64,
    offset: usize,
    bytes: Vec<u8>,
    stage: WriteStage,
}

impl PendingWrite {
    fn range(&self) -> Range<usize> {
        self.offset..self.offset + self.bytes.len()
    }
}

/// The contents of one file. The file's name is kept in `Namespace`.
#[derive(Clone, Debug)]
pub(crate) struct FileContents {
    sector_bytes: usize,
    visible: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<PendingWrite>,
    /// The numbers of the sectors whose reads fail.
    unreadable: BTreeSet<usize>,
}

impl FileContents {
    pub(crate) fn new(sector_bytes: usize) -> Self {
        Self {
            sector_bytes,
            visible: Vec::new(),
            durable: Vec::new(),
            pending: Vec::new(),
            unreadable: BTreeSet::new(),
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.visible.len()
    }

    /// Returns the bytes that reads see, including those of sectors that are marked unreadable.
    pub(crate) fn visible(&self) -> &[u8] {
        &self.visible
    }

    /// Grows the file to at least `size_bytes`. The new part reads as zeros.
    pub(crate) fn extend(&mut self, size_bytes: usize) {
        if self.visible.len() < size_bytes {
            self.visible.resize(size_bytes, 0);
        }
    }

    pub(crate) fn read(&self, offset: usize, into: &mut [u8]) -> io::Result<usize> {
        let end = self.visible.len().min(offset.saturating_add(into.len()));
        let Some(found) = self.visible.get(offset..end) else {
            return Ok(0);
        };
        let sectors = offset / self.sector_bytes..end.div_ceil(self.sector_bytes);
        if self.unreadable.range(sectors).next().is_some() {
            return Err(io::Error::other("unreadable sector"));
        }
        if let Some(target) = into.get_mut(..found.len()) {
            target.copy_from_slice(found);
        }
        Ok(found.len())
    }

    pub(crate) fn begin_write(&mut self, number: u64, offset: usize, bytes: Vec<u8>) {
        self.pending.push(PendingWrite {
            number,
            offset,
            bytes,
            stage: WriteStage::InFlight,
        });
    }

    /// Completes the write `number` into the cache: its bytes can be read, but are not durable.
    pub(crate) fn finish_write(&mut self, number: u64) {
        let Some(at) = self
            .pending
            .iter()
            .position(|pending| pending.number == number)
        else {
            return;
        };
        let pending = &mut self.pending[at];
        pending.stage = WriteStage::Written;
        let (range, bytes) = (pending.range(), pending.bytes.clone());
        self.make_visible(range, &bytes);
    }

    /// Completes the write `number` onto the medium: its bytes are durable, and can be read.
    pub(crate) fn finish_durable(&mut self, number: u64) {
        let Some(at) = self
            .pending
            .iter()
            .position(|pending| pending.number == number)
        else {
            return;
        };
        let pending = self.pending.remove(at);
        self.make_visible(pending.range(), &pending.bytes);
        self.make_durable(pending.range());
        self.supersede(&pending.range());
    }

    /// Removes the sectors that overlap `range` from the pending writes, because a durable write has just replaced
    /// them. Writes that are still in flight are left alone.
    fn supersede(&mut self, range: &Range<usize>) {
        let (start, end, sector_bytes) = (range.start, range.end, self.sector_bytes);
        let is_outside = |offset: usize, length: usize| offset + length <= start || end <= offset;
        let split = std::mem::take(&mut self.pending)
            .into_iter()
            .flat_map(|pending| {
                let is_unaffected = pending.stage == WriteStage::InFlight
                    || is_outside(pending.offset, pending.bytes.len());
                if is_unaffected {
                    return vec![pending];
                }
                let PendingWrite {
                    number,
                    offset,
                    bytes,
                    stage,
                } = pending;
                let sectors = bytes.chunks(sector_bytes).enumerate();
                let sectors = sectors.map(|(at, sector)| PendingWrite {
                    number,
                    offset: offset + at * sector_bytes,
                    bytes: sector.to_vec(),
                    stage,
                });
                sectors
                    .filter(|sector| is_outside(sector.offset, sector.bytes.len()))
                    .collect()
            });
        self.pending = split.collect();
    }

    /// Makes the `Written` writes and the file's length durable.
    pub(crate) fn sync(&mut self) {
        let (written, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.pending)
            .into_iter()
            .partition(|pending| pending.stage == WriteStage::Written);
        self.pending = rest;
        for pending in written {
            self.make_durable(pending.range());
        }
        if self.durable.len() < self.visible.len() {
            self.durable.resize(self.visible.len(), 0);
        }
    }

    /// Handles a failed sync. The bytes that were written but not synced stay readable, but will never become durable.
    pub(crate) fn fail_sync(&mut self) {
        for pending in &mut self.pending {
            if pending.stage == WriteStage::Written {
                pending.stage = WriteStage::SyncFailed;
            }
        }
    }

    /// Simulates a power cut. If the file's growth is not durable, the first outcome from `outcomes` decides the file's
    /// length. Each further outcome decides one pending sector, in the order of the writes. `SyncFailed` sectors are
    /// always lost, and consume no outcome.
    pub(crate) fn crash(&mut self, outcomes: &mut CrashOutcomes) {
        let mut size = self.durable.len();
        if self.visible.len() > size {
            match outcomes.next_outcome() {
                CrashOutcome::Kept => {
                    size = self.visible.len();
                    self.durable.resize(size, 0);
                }
                CrashOutcome::Readable => size = self.visible.len(),
                CrashOutcome::Lost => {}
            }
        }
        if self.pending.is_empty() && size == self.visible.len() {
            // The power cut changes no bytes. This is the common case.
            return;
        }
        let mut readable: BTreeMap<usize, Vec<u8>> = BTreeMap::new();
        for pending in std::mem::take(&mut self.pending) {
            for (number, sector) in pending.bytes.chunks(self.sector_bytes).enumerate() {
                let offset = pending.offset + number * self.sector_bytes;
                let outcome = match pending.stage {
                    WriteStage::SyncFailed => CrashOutcome::Lost,
                    WriteStage::InFlight | WriteStage::Written => outcomes.next_outcome(),
                };
                match outcome {
                    CrashOutcome::Kept if offset + sector.len() <= self.durable.len() => {
                        readable.remove(&offset);
                        self.durable[offset..offset + sector.len()].copy_from_slice(sector);
                    }
                    CrashOutcome::Kept | CrashOutcome::Readable
                        if offset + sector.len() <= size =>
                    {
                        readable.insert(offset, sector.to_vec());
                    }
                    CrashOutcome::Kept | CrashOutcome::Readable | CrashOutcome::Lost => {}
                }
            }
        }
        self.visible = self.durable.clone();
        self.visible.resize(size, 0);
        for (offset, bytes) in readable {
            self.make_visible(offset..offset + bytes.len(), &bytes);
            self.pending.push(PendingWrite {
                number: u64::MAX,
                offset,
                bytes,
                stage: WriteStage::Written,
            });
        }
    }

    /// Returns how many outcomes `crash` would consume now: one for each sector of an `InFlight` or `Written` write,
    /// and one more if the file's growth is not durable.
    pub(crate) fn undecided_count(&self) -> usize {
        let sectors = self
            .pending
            .iter()
            .filter(|pending| pending.stage != WriteStage::SyncFailed);
        sectors
            .map(|pending| pending.bytes.len().div_ceil(self.sector_bytes))
            .sum::<usize>()
            + usize::from(self.visible.len() > self.durable.len())
    }

    /// Flips one bit in both the visible and the durable bytes.
    pub(crate) fn flip_bit(&mut self, offset: usize, bit: u32) {
        for bytes in [&mut self.visible, &mut self.durable] {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }

    /// Replaces both the visible and the durable bytes at `offset`, to simulate a replaced sector or a misdirected
    /// write.
    pub(crate) fn overwrite(&mut self, offset: usize, bytes: &[u8]) {
        for target in [&mut self.visible, &mut self.durable] {
            if let Some(range) = target.get_mut(offset..offset + bytes.len()) {
                range.copy_from_slice(bytes);
            }
        }
    }

    /// Makes reads of the sectors in `range` fail until those sectors are written again.
    pub(crate) fn mark_unreadable(&mut self, range: Range<usize>) {
        let sectors = range.start / self.sector_bytes..range.end.div_ceil(self.sector_bytes);
        self.unreadable.extend(sectors);
    }

    /// Truncates both the visible and the durable bytes to `size_bytes`.
    pub(crate) fn truncate(&mut self, size_bytes: usize) {
        self.visible.truncate(size_bytes);
        self.durable.truncate(size_bytes);
    }

    /// Writes `bytes` to the visible bytes at `range`. Unreadable sectors that the range covers completely become
    /// readable.
    fn make_visible(&mut self, range: Range<usize>, bytes: &[u8]) {
        self.extend(range.end);
        for sector in range.start.div_ceil(self.sector_bytes)..range.end / self.sector_bytes {
            self.unreadable.remove(&sector);
        }
        self.visible[range].copy_from_slice(bytes);
    }

    /// Makes the visible bytes in `range` durable, and extends the durable length to cover them.
    fn make_durable(&mut self, range: Range<usize>) {
        if self.durable.len() < range.end {
            self.durable.resize(range.end, 0);
        }
        self.durable[range.clone()].copy_from_slice(&self.visible[range]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::fault::CrashLoss;

    fn written(fills: &[u8]) -> FileContents {
        let mut contents = FileContents::new(4);
        contents.extend(4 * fills.len());
        contents.sync();
        for (number, fill) in fills.iter().enumerate() {
            let id = u64::try_from(number).expect("small");
            contents.begin_write(id, number * 4, vec![*fill; 4]);
            contents.finish_write(id);
        }
        contents
    }

    #[test]
    fn a_power_cut_decides_sector_by_sector() {
        let mut contents = written(&[1, 2, 3]);
        assert_eq!(contents.undecided_count(), 3);
        contents.crash(&mut CrashLoss::Mask(0b101).outcomes());
        assert_eq!(contents.visible(), &[1, 1, 1, 1, 0, 0, 0, 0, 3, 3, 3, 3]);
        assert_eq!(contents.undecided_count(), 0);
    }

    #[test]
    fn a_cached_sector_is_lost_at_the_second_cut_unless_synced() {
        let mut contents = written(&[7]);
        contents.crash(&mut CrashLoss::All(CrashOutcome::Readable).outcomes());
        assert_eq!(contents.visible(), &[7; 4]);
        let mut synced = contents.clone();
        synced.sync();
        synced.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert_eq!(synced.visible(), &[7; 4]);
        contents.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert_eq!(contents.visible(), &[0; 4]);
    }

    #[test]
    fn a_failed_sync_is_not_healed_by_the_next_one() {
        let mut contents = written(&[7]);
        contents.fail_sync();
        contents.sync();
        assert_eq!(contents.visible(), &[7; 4]);
        contents.crash(&mut CrashLoss::All(CrashOutcome::Kept).outcomes());
        assert_eq!(contents.visible(), &[0; 4]);
    }

    #[test]
    fn a_sync_does_not_restore_bytes_that_a_durable_write_replaced() {
        let mut contents = FileContents::new(4);
        contents.extend(4);
        contents.sync();
        contents.begin_write(1, 0, vec![1; 4]);
        contents.finish_write(1);
        contents.begin_write(2, 0, vec![2; 4]);
        contents.finish_durable(2);
        contents.sync();
        contents.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert_eq!(contents.visible(), &[2; 4]);
    }

    #[test]
    fn a_durable_write_supersedes_older_cached_sectors() {
        let mut contents = written(&[1, 2]);
        contents.begin_write(9, 0, vec![8; 4]);
        contents.finish_durable(9);
        contents.crash(&mut CrashLoss::All(CrashOutcome::Kept).outcomes());
        assert_eq!(contents.visible(), &[8, 8, 8, 8, 2, 2, 2, 2]);
    }

    #[test]
    fn an_unreadable_sector_is_healed_by_writing_it() {
        let mut contents = written(&[1, 2]);
        contents.mark_unreadable(4..8);
        assert_eq!(contents.read(0, &mut [0; 4]).ok(), Some(4));
        assert!(contents.read(0, &mut [0; 8]).is_err());
        contents.begin_write(9, 4, vec![5; 4]);
        contents.finish_write(9);
        assert_eq!(contents.read(0, &mut [0; 8]).ok(), Some(8));
    }
}
