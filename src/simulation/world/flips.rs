//! Bits flip on the disk of one node, and its next process finds them.
//!
//! Only what a later batch covers can be told from a torn write. So the bit is drawn first, and flips when its bytes
//! are old enough. The other nodes are well at that moment: with two damaged ones, an operator may have to decide.

use crate::disk::fault::{Fate, Loss};
use crate::faults::flip::Flip;
use crate::network::Place;
use crate::world::world::{Repair, World};
use margay::storage::Disk;
use std::path::Path;

const MS: u64 = 1_000_000;

/// Bytes that are in use if one of them is not zero.
const LINE_BYTES: usize = 32;

impl World {
    /// Chooses a bit of a log.
    pub(crate) fn plan_flip(&mut self, place: Place) {
        let disk = self.nodes[place].disk.clone();
        let shard = self.random.below(u64::from(self.nodes[place].shard_count));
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
            let flip = Flip {
                place,
                path,
                offset,
                line,
            };
            self.repair_after(300 * MS, Repair::Flip(flip));
        }
    }

    /// Flips the bit while the node is down, if the line is still there and all nodes are well.
    pub(crate) fn flip(&mut self, flip: &Flip) {
        let are_well = self.nodes.iter().all(|node| node.is_well());
        let bytes = self.nodes[flip.place].disk.bytes(&flip.path);
        let line = bytes.ok().and_then(|bytes| {
            let line = bytes.get(flip.offset..flip.offset + LINE_BYTES)?;
            Some(line.to_vec())
        });
        if !are_well || line.as_ref() != Some(&flip.line) {
            return;
        }
        self.lose(flip.place, &Loss::All(Fate::Kept), 50 * MS);
        let (byte, bit) = (self.random.below(LINE_BYTES as u64), self.random.below(8));
        let at = flip.offset as u64 + byte;
        let bit = u32::try_from(bit).unwrap_or(0);
        let node = &mut self.nodes[flip.place];
        node.is_flipped = true;
        let flipped = node.disk.flip_bit(&flip.path, at, bit);
        let text = format!(
            "node {}: bit {bit} of {:?} at {at} flips: {flipped:?}",
            flip.place, flip.path
        );
        self.trace.note(self.now_ns, &text);
    }
}
