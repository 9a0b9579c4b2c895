//! Checks a cluster at rest. Clients keep their sessions but send no requests. The nodes must write almost nothing,
//! and no log may grow.

use crate::node::node::Node;
use crate::world::world::World;
use margay_machine::LiveSet;

const MS: u64 = 1_000_000;
/// How long earlier work may still cause writes: checkpoints, segments, leaders that move home.
const CALM_NS: u64 = 5_000 * MS;
/// How long the rest is measured.
const QUIESCENCE_NS: u64 = 10_000 * MS;

/// A log gives spare segments back after ten quiet seconds, which begin anew with a checkpoint.
const GIVE_BACK_NS: u64 = 15_000 * MS;

/// Most bytes written per entry. An entry that refreshes or ends a session costs its batch and a witness, and each may
/// be written alone.
const ENTRY_BYTES: u64 = 16 << 10;
/// How many segments each shard may write at rest. This includes preparing them, and a small checkpoint.
const SEGMENTS_WRITTEN: u64 = 4;
/// How many times its size a large state may add to the writes at rest. It is written once more, into segments that
/// are filled with zeros before, together with the entries around it.
const STATES_WRITTEN: u64 = 4;
/// How many segments each shard may keep: in use, spare and in reserve.
const SEGMENTS_KEPT: u64 = 10;
/// How much room a large state may take, in multiples of its size: its checkpoint, and the entries that make the next
/// one due.
const STATES_KEPT: u64 = 4;
/// How much more it may take while the next one is written. Only one chunk fits into the smallest segments of the
/// simulator, so half of each stays unused.
const STATES_UNDER_WAY: u64 = 2;
/// How many more segments a shard with kept entries may have, beyond twice their size: the cleaner's allowance, and the
/// reserve for its copies.
const SEGMENTS_FOR_KEEPING: u64 = 3;
/// The room that a log with `reserves_checkpoints` keeps on purpose, in multiples of the states: nine eighths, in
/// segments of which it counts on less than half.
const STATES_RESERVED: u64 = 3;
/// The same in segments of each shard: one from rounding up, and one for deletions.
const SEGMENTS_RESERVED: u64 = 2;

/// What a node has written so far, and what it stores.
#[derive(Clone, Copy, Debug)]
struct DiskUsage {
    written_bytes: u64,
    used_bytes: u64,
    entries: u64,
    /// The room that its kept entries may take. Copying them may also write that much.
    keeping_bytes: u64,
}

impl World {
    /// Lets a healed world rest, and measures what its nodes write and keep.
    ///
    /// # Errors
    /// A node that writes or keeps too much, or another broken promise.
    pub fn check_quiescence(&mut self) -> Result<(), String> {
        self.advance_time(CALM_NS)?;
        let before = self.measure();
        self.advance_time(QUIESCENCE_NS)?;
        let after = self.measure();
        let mut oversized = Vec::new();
        for (slot, (before, after)) in before.iter().zip(&after).enumerate() {
            let node = &self.nodes[slot];
            // The process of a node that is gone has ended, and its disk stays as it was.
            if !node.is_listening() && self.dismissed.contains(&node.incarnation) {
                continue;
            }
            let segments_bytes = u64::from(node.shard_count) * node.log_options.segment_bytes;
            let written_bytes = after.written_bytes - before.written_bytes;
            let entries = after.entries - before.entries;
            let states_bytes = STATES_WRITTEN * self.state_bytes();
            let allowed_bytes = entries * ENTRY_BYTES
                + SEGMENTS_WRITTEN * segments_bytes
                + states_bytes
                + before.keeping_bytes;
            if written_bytes > allowed_bytes {
                return Err(format!(
                    "node {slot} has written {written_bytes} bytes at rest, for {entries} entries"
                ));
            }
            let reserved_bytes = u64::from(node.log_options.reserves_checkpoints)
                * (STATES_RESERVED * self.state_bytes() + SEGMENTS_RESERVED * segments_bytes);
            let kept_bytes = SEGMENTS_KEPT * segments_bytes
                + reserved_bytes
                + STATES_KEPT * self.state_bytes()
                + after.keeping_bytes;
            if after.used_bytes > kept_bytes && !self.agreement.may_keep_entries() {
                // A segment that was just freed is there beside the spare that was made for it.
                let under_way_bytes = segments_bytes + STATES_UNDER_WAY * self.state_bytes();
                self.check_used_bytes(slot, kept_bytes + under_way_bytes)?;
                oversized.push((slot, kept_bytes));
            }
        }
        // The rest may have ended within a checkpoint. Its room must come back.
        if !oversized.is_empty() {
            self.advance_time(GIVE_BACK_NS)?;
        }
        let mut oversized = oversized.into_iter();
        oversized.try_for_each(|(slot, kept_bytes)| self.check_used_bytes(slot, kept_bytes))
    }

    fn check_used_bytes(&self, slot: usize, allowed_bytes: u64) -> Result<(), String> {
        match self.nodes[slot].disk.used_bytes() {
            used_bytes if used_bytes > allowed_bytes => Err(format!(
                "node {slot} keeps {used_bytes} bytes at rest; {allowed_bytes} should do"
            )),
            _ => Ok(()),
        }
    }

    /// The size of all padded states together, in bytes.
    fn state_bytes(&self) -> u64 {
        let mistake_plans = self.agreement.mistake_plans.values();
        mistake_plans
            .map(|mistake_plan| u64::from(mistake_plan.ballast_kib) << 10)
            .sum()
    }

    pub(super) fn advance_time(&mut self, time_ns: u64) -> Result<(), String> {
        let end_ns = self.now_ns + time_ns;
        while self.now_ns < end_ns {
            self.step(end_ns)?;
        }
        Ok(())
    }

    fn measure(&self) -> Vec<DiskUsage> {
        let measure = self.nodes.iter().map(|node| DiskUsage {
            written_bytes: node.disk.written_bytes(),
            used_bytes: node.disk.used_bytes(),
            keeping_bytes: keeping_bytes(node),
            entries: node
                .replicas()
                .map(|it| it.replica.last_index().number())
                .sum(),
        });
        measure.collect()
    }
}

fn keeping_bytes(node: &Node) -> u64 {
    let of_shards = node.shards().filter_map(|shard| {
        let live = shard.replicas().filter_map(|it| it.host.live());
        let live_bytes = live.map(LiveSet::bytes).reduce(u64::saturating_add)?;
        Some(2 * live_bytes + SEGMENTS_FOR_KEEPING * node.log_options.segment_bytes)
    });
    of_shards.sum()
}
