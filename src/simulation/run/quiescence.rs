//! Checks that an idle cluster writes almost nothing, and that its logs stay within a size limit. The clients keep
//! their sessions open, but send no commands or queries.
//!
//! The check measures how many bytes each node writes and stores, and compares them with allowances. The allowances are
//! based on three sizes:
//!
//! * A *segment* is one file of a log. Each shard (per-core event loop) of a node has its own log.
//! * A *large state* is the state of a machine that the run has padded on purpose.
//! * *Kept entries* are log entries that a machine retains as part of its state.

use crate::node::node::Node;
use crate::world::world::World;
use margay_machine::LiveSet;

const MS: u64 = 1_000_000;
/// How long to wait before the measurement, so that earlier work stops causing writes. Such writes come from
/// checkpoints, new segments, and transfers of leadership back to the preferred nodes.
const SETTLE_NS: u64 = 5_000 * MS;
/// How long the idle cluster is measured.
const QUIESCENCE_NS: u64 = 10_000 * MS;

/// How long the check waits for logs to free their spare segments. A log does that after ten quiet seconds, counted
/// anew after each checkpoint.
const FREE_SPARES_NS: u64 = 15_000 * MS;

/// How many bytes may be written for each new log entry. An idle cluster still appends entries that refresh or end
/// sessions. Such an entry may need two writes: the entry itself, and a later record that confirms it as durable.
const WRITTEN_PER_ENTRY_BYTES: u64 = 16 << 10;
/// How many segments each shard may write while idle. This covers preallocating segments, and a small checkpoint.
const SEGMENTS_WRITTEN: u64 = 4;
/// How much a large state may add to the writes while idle, in multiples of its size. This allows for one more
/// checkpoint, the entries around it, and the zeros with which new segments are first filled.
const STATES_WRITTEN: u64 = 4;
/// How many segments each shard may store, including spare and reserved segments.
const SEGMENTS_STORED: u64 = 10;
/// How much disk space a large state may take, in multiples of its size. This covers its checkpoint, and the entries
/// that accumulate until the next checkpoint is due.
const STATES_STORED: u64 = 4;
/// The additional disk space for a large state while its next checkpoint is written, in multiples of its size. It is 2
/// because a checkpoint is written in chunks, and one chunk may leave half of a small segment unused.
const STATES_IN_PROGRESS: u64 = 2;
/// A shard with kept entries may use twice their size, plus this many segments. The segments cover the garbage that the
/// log cleaner tolerates, and the cleaner's reserve for copying entries.
const SEGMENTS_FOR_KEEPING: u64 = 3;
/// How much disk space a log with `reserves_checkpoints` may reserve for a large state, in multiples of its size. The
/// log reserves 9/8 of the size, and more than doubles that for the unusable part of each segment.
const STATES_RESERVED: u64 = 3;
/// How many more segments each shard may reserve with `reserves_checkpoints`. One is for rounding up to whole segments,
/// and one is for deletions.
const SEGMENTS_RESERVED: u64 = 2;

/// How much a node has written so far, and how much it stores.
#[derive(Clone, Copy, Debug)]
struct DiskUsage {
    written_bytes: u64,
    used_bytes: u64,
    /// The sum of the last log indexes of the node's replicas.
    entries: u64,
    /// The allowance for the node's kept entries. It is added to both the limit on stored bytes and the limit on
    /// written bytes.
    keeping_bytes: u64,
}

impl World {
    /// Lets the cluster idle, and checks how much each node writes and stores. Call this after all faults were
    /// repaired. The stored size is not checked in a run in which a deliberate bug may stop a state machine.
    ///
    /// # Errors
    /// Fails if a node writes or stores too much, or if a checker finds another violation.
    pub fn check_quiescence(&mut self) -> Result<(), String> {
        self.advance_time(SETTLE_NS)?;
        let before = self.measure();
        self.advance_time(QUIESCENCE_NS)?;
        let after = self.measure();
        let mut oversized = Vec::new();
        for (slot, (before, after)) in before.iter().zip(&after).enumerate() {
            let node = &self.nodes[slot];
            // A node that has left the cluster or was removed has no process, so its disk does not change.
            if !node.is_listening() && self.dismissed.contains(&node.incarnation) {
                continue;
            }
            let segments_bytes = u64::from(node.shard_count) * node.log_options.segment_bytes;
            let written_bytes = after.written_bytes - before.written_bytes;
            let entries = after.entries - before.entries;
            let states_bytes = STATES_WRITTEN * self.large_states_bytes();
            let allowed_bytes = entries * WRITTEN_PER_ENTRY_BYTES
                + SEGMENTS_WRITTEN * segments_bytes
                + states_bytes
                + before.keeping_bytes;
            if written_bytes > allowed_bytes {
                return Err(format!(
                    "node {slot} has written {written_bytes} bytes at rest, for {entries} entries"
                ));
            }
            let reserved_bytes = u64::from(node.log_options.reserves_checkpoints)
                * (STATES_RESERVED * self.large_states_bytes()
                    + SEGMENTS_RESERVED * segments_bytes);
            let stored_limit = SEGMENTS_STORED * segments_bytes
                + reserved_bytes
                + STATES_STORED * self.large_states_bytes()
                + after.keeping_bytes;
            if after.used_bytes > stored_limit && !self.agreement.may_machine_stop() {
                // Tolerate a temporary excess: a checkpoint in progress, and one more segment per shard. A segment that
                // was just freed may still exist beside the spare that replaces it.
                let excess_bytes = segments_bytes + STATES_IN_PROGRESS * self.large_states_bytes();
                self.check_used_bytes(slot, stored_limit + excess_bytes)?;
                oversized.push((slot, stored_limit));
            }
        }
        // The temporary excess must disappear. Wait, and check these nodes again without it.
        if !oversized.is_empty() {
            self.advance_time(FREE_SPARES_NS)?;
        }
        let mut oversized = oversized.into_iter();
        oversized.try_for_each(|(slot, stored_limit)| self.check_used_bytes(slot, stored_limit))
    }

    fn check_used_bytes(&self, slot: usize, allowed_bytes: u64) -> Result<(), String> {
        match self.nodes[slot].disk.used_bytes() {
            used_bytes if used_bytes > allowed_bytes => Err(format!(
                "node {slot} keeps {used_bytes} bytes at rest; {allowed_bytes} should do"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the total size of the padding in all large states, in bytes.
    fn large_states_bytes(&self) -> u64 {
        let mistake_plans = self.agreement.mistake_plans.values();
        mistake_plans
            .map(|mistake_plan| u64::from(mistake_plan.padding_kib) << 10)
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

/// Returns the allowance for the node's kept entries, in bytes. A replica's `LiveSet` lists these entries.
fn keeping_bytes(node: &Node) -> u64 {
    let of_shards = node.shards().filter_map(|shard| {
        let live = shard.replicas().filter_map(|it| it.host.live());
        let live_bytes = live.map(LiveSet::bytes).reduce(u64::saturating_add)?;
        Some(2 * live_bytes + SEGMENTS_FOR_KEEPING * node.log_options.segment_bytes)
    });
    of_shards.sum()
}
