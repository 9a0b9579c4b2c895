//! Flips a bit in the log on one node's disk, to test how the node handles damage when it restarts.
//!
//! The log is written in batches. A later batch *covers* an earlier one if its header records the earlier one as
//! durable. Recovery takes damage in an uncovered batch for a torn write. A flip therefore has two steps: its position
//! is chosen first, and the flip is scheduled for 300 ms later. It is skipped if the batch is still uncovered then.
//!
//! A bit flips only while all nodes are healthy, because a group with two damaged replicas may need an operator's
//! decision.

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

/// The size of a *line*, an aligned range of bytes in a log file. A flip is planned for a line that is not all zeros.
const LINE_BYTES: usize = 32;

/// The highest segment number at which `is_covered` looks for a log file.
const SEGMENT_NUMBER_MAX: u32 = 256;

impl World {
    /// Chooses a range of bytes that is not all zeros in one of this node's logs, and schedules a bit flip in that
    /// range.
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
            let (path, offset, expected_bytes) = lines.swap_remove(at);
            let flip = PlannedFlip {
                slot,
                path,
                offset,
                expected_bytes,
            };
            self.schedule_after(300 * MS, ScheduledAction::Flip(flip));
        }
    }

    /// Crashes the node, and flips a bit of the planned line while the node is down. Does nothing unless all nodes are
    /// healthy, the line is unchanged, and its batch is covered.
    pub(crate) fn flip(&mut self, flip: &PlannedFlip) {
        let are_healthy = self.nodes.iter().all(|node| node.is_healthy());
        let bytes = self.nodes[flip.slot].disk.bytes(&flip.path);
        let line = bytes.ok().and_then(|bytes| {
            let line = bytes.get(flip.offset..flip.offset + LINE_BYTES)?;
            Some(line.to_vec())
        });
        let disk = &self.nodes[flip.slot].disk;
        if !are_healthy || line.as_ref() != Some(&flip.expected_bytes) || !is_covered(disk, flip) {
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

/// Returns whether the planned line is in a batch that a later batch covers, or in no batch at all. The later batch may
/// be missing, for example, if the node was paused.
fn is_covered(disk: &VirtualDisk, flip: &PlannedFlip) -> bool {
    let headers = |path: &Path| -> Vec<BatchHeader> {
        let bytes = disk.bytes(path).unwrap_or_default();
        let units = bytes.chunks(WRITE_UNIT_BYTES);
        units
            .filter_map(|unit| Some(BatchHeader::parse(unit).ok()?.0))
            .collect()
    };
    // A line in the segment's header counts as part of the first batch, because the two are written together.
    let offset = flip.offset.max(SEGMENT_HEADER_BYTES) as u64;
    let contains_line = |it: &BatchHeader| {
        (u64::from(it.offset)..u64::from(it.offset + it.length)).contains(&offset)
    };
    let Some(target_batch) = headers(&flip.path).into_iter().find(contains_line) else {
        return true;
    };
    let directory = flip.path.parent().expect("a segment is in a log");
    let paths = (1..=SEGMENT_NUMBER_MAX).map(|number| segment_path(directory, number));
    paths
        .flat_map(|path| headers(&path))
        .any(|it| it.durable_sequence >= target_batch.sequence)
}
