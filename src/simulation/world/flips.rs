//! Bits flip on the disk of one node, and its next process finds them.
//!
//! Only what a later batch covers can be told from a torn write. So the bit is drawn first, and flips a little later
//! if it is covered by then. The other nodes are well at that moment: with two damaged ones, an operator may have to
//! decide.

use crate::disk::VirtualDisk;
use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::faults::flip::PlannedFlip;
use crate::network::NetworkSlot;
use crate::world::world::{ScheduledAction, World};
use margay_engine::limits::{SEGMENT_HEADER_BYTES, WRITE_UNIT_BYTES};
use margay_engine::storage::Disk;
use margay_engine::storage::batch::BatchHeader;
use margay_engine::storage::segment::segment_path;
use std::path::Path;

const MS: u64 = 1_000_000;

/// Bytes that are in use if one of them is not zero.
const LINE_BYTES: usize = 32;

/// No simulated log has a segment with a greater number.
const SEGMENT_NUMBER_MAX: u32 = 256;

impl World {
    /// Chooses a bit of a log.
    pub fn plan_flip(&mut self, slot: NetworkSlot) {
        let disk = self.nodes[slot].disk.clone();
        let shard = self.random.below(u64::from(self.nodes[slot].shard_count));
        let directory = Path::new("data").join(format!("log-{shard}"));
        let Ok(files) = disk.run(disk.list(&directory)) else {
            return;
        };
        let segments = files.iter().filter(|file| file.ends_with(".segment"));
        let mut lines = Vec::new();
        for path in segments.map(|file| directory.join(file)) {
            let bytes = disk.bytes(&path).unwrap_or_default();
            let used = bytes.chunks(LINE_BYTES).enumerate();
            let used = used.filter(|(_, line)| line.iter().any(|byte| *byte != 0));
            lines.extend(used.map(|(at, line)| (path.clone(), at * LINE_BYTES, line.to_vec())));
        }
        let at = self.random.below(lines.len().max(1) as u64);
        let at = usize::try_from(at).unwrap_or(0);
        if at < lines.len() {
            let (path, offset, line) = lines.swap_remove(at);
            let flip = PlannedFlip {
                slot,
                path,
                offset,
                line,
            };
            self.schedule_after(300 * MS, ScheduledAction::Flip(flip));
        }
    }

    /// Flips the bit while the node is down, if the line is still there and all nodes are well.
    pub(crate) fn flip(&mut self, flip: &PlannedFlip) {
        let are_healthy = self.nodes.iter().all(|node| node.is_healthy());
        let bytes = self.nodes[flip.slot].disk.bytes(&flip.path);
        let line = bytes.ok().and_then(|bytes| {
            let line = bytes.get(flip.offset..flip.offset + LINE_BYTES)?;
            Some(line.to_vec())
        });
        let disk = &self.nodes[flip.slot].disk;
        if !are_healthy || line.as_ref() != Some(&flip.line) || !is_covered(disk, flip) {
            return;
        }
        self.crash_and_restart(flip.slot, &CrashLoss::All(CrashOutcome::Kept), 50 * MS);
        let (byte, bit) = (self.random.below(LINE_BYTES as u64), self.random.below(8));
        let at = flip.offset as u64 + byte;
        let bit = u32::try_from(bit).unwrap_or(0);
        self.agreement.on_flip(flip.slot);
        let node = &mut self.nodes[flip.slot];
        node.is_flipped = true;
        let flipped = node.disk.flip_bit(&flip.path, at, bit);
        let text = format!(
            "node {}: bit {bit} of {:?} at {at} flips: {flipped:?}",
            flip.slot, flip.path
        );
        self.trace.note(self.now_ns, &text);
    }
}

/// Does a later batch cover the one with this line? A node that was paused may have written none.
fn is_covered(disk: &VirtualDisk, flip: &PlannedFlip) -> bool {
    let headers = |path: &Path| -> Vec<BatchHeader> {
        let bytes = disk.bytes(path).unwrap_or_default();
        let units = bytes.chunks(WRITE_UNIT_BYTES);
        units
            .filter_map(|unit| Some(BatchHeader::parse(unit).ok()?.0))
            .collect()
    };
    // The header of a segment is written with its first batch.
    let offset = flip.offset.max(SEGMENT_HEADER_BYTES) as u64;
    let holds_it = |it: &BatchHeader| {
        (u64::from(it.offset)..u64::from(it.offset + it.length)).contains(&offset)
    };
    let Some(own) = headers(&flip.path).into_iter().find(holds_it) else {
        return true;
    };
    let directory = flip.path.parent().expect("a segment is in a log");
    let paths = (1..=SEGMENT_NUMBER_MAX).map(|number| segment_path(directory, number));
    paths
        .flat_map(|path| headers(&path))
        .any(|it| it.durable_sequence >= own.sequence)
}
