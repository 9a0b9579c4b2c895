//! Sizes and limits of a log. The defaults are those of the product; tests use small ones.

use crate::limits;
use crate::storage::batches::open_batch::OpenBatch;
use crate::storage::format::directory::{DIRECTORY_HEADER_BYTES, RUN_BYTES, directory_bytes};
use crate::storage::format::record::record_bytes;
use crate::storage::format::witness::ITEM_HEADER_BYTES;
use margay_raft::WriteId;
use std::time::Duration;

/// The largest batch is this many times as large as its directory may be.
const DIRECTORY_SHARE: usize = 64;
const _: () = assert!(limits::BATCH_BYTES_MAX / DIRECTORY_SHARE == limits::DIRECTORY_BYTES_MAX);

/// Settings of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// Size of new segments. An existing log keeps its own.
    pub segment_bytes: u64,
    /// Size of the largest batch.
    pub batch_bytes_max: usize,
    /// Size of the largest payload of a record.
    pub record_bytes_max: usize,
    /// Memory for all batches, open or written.
    pub pool_bytes: usize,
    /// Memory that written batches may keep.
    pub retained_bytes: usize,
    /// How many durable writes may be in progress at once.
    pub writes_in_flight: usize,
    /// The least time between the beginnings of two of them, unless a batch is full.
    pub write_interval_ns: u64,
    /// Number of spare segments to keep ready, without the reserve.
    pub spares: usize,
    /// Whether the log also keeps spares for the next checkpoints, and refuses commands instead of using them up.
    pub reserves_checkpoints: bool,
    /// The most segments that the log may have, including spares and the reserve.
    pub segments_max: usize,
    /// How long the shard must be idle before a batch with only a witness is written.
    pub witness_idle: Duration,
    /// Pause after each write while a spare is filled. The pace of removals derives from it.
    pub fill_pause: Duration,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: limits::SEGMENT_BYTES,
            batch_bytes_max: limits::BATCH_BYTES_MAX,
            record_bytes_max: limits::RECORD_BYTES_MAX,
            pool_bytes: limits::BATCH_POOL_BYTES,
            retained_bytes: limits::BATCH_RETAINED_BYTES,
            writes_in_flight: limits::WRITES_IN_FLIGHT,
            write_interval_ns: 0,
            spares: limits::SPARE_SEGMENTS,
            reserves_checkpoints: false,
            segments_max: limits::SEGMENTS_MAX,
            witness_idle: Duration::from_millis(limits::WITNESS_IDLE_MS),
            fill_pause: Duration::from_millis(limits::FILL_PAUSE_MS),
        }
    }
}

impl LogOptions {
    /// Small sizes for tests and simulations: segments of 256 KiB, batches of 64 KiB, records of 16 KiB.
    #[must_use]
    pub fn small() -> Self {
        Self {
            segment_bytes: 256 << 10,
            batch_bytes_max: 64 << 10,
            record_bytes_max: 16 << 10,
            pool_bytes: 2 << 20,
            retained_bytes: 512 << 10,
            ..Self::default()
        }
    }

    /// Size of one block of the pool: the largest batch with a segment header before it.
    #[must_use]
    pub fn block_bytes(&self) -> usize {
        self.batch_bytes_max + limits::SEGMENT_HEADER_BYTES
    }

    /// Adapts the options to a log with another segment size: batches and records shrink until they fit. The shard
    /// refuses larger records before they reach the log.
    #[must_use]
    pub fn fitted_to(self, segment_bytes: u64) -> Self {
        let space = usize::try_from(segment_bytes).unwrap_or(usize::MAX);
        let space = space.saturating_sub(limits::SEGMENT_HEADER_BYTES);
        let batch_bytes_max = self.batch_bytes_max.min(space);
        let fitted = Self {
            segment_bytes,
            batch_bytes_max,
            ..self
        };
        let frame = OpenBatch::bytes_min(0, fitted.witness_bytes_max());
        let record = batch_bytes_max.saturating_sub(frame + limits::WRITE_UNIT_BYTES);
        Self {
            record_bytes_max: self.record_bytes_max.min(record),
            ..fitted
        }
    }

    /// The most runs in one directory. A full directory closes its batch. It takes at most 1/64 of the largest batch.
    #[must_use]
    pub fn runs_max(&self) -> usize {
        let bytes = (self.batch_bytes_max / DIRECTORY_SHARE).min(limits::DIRECTORY_BYTES_MAX);
        (bytes - DIRECTORY_HEADER_BYTES) / RUN_BYTES
    }

    /// Bytes of the largest possible witness: as many batches as it may describe, each with a full directory.
    #[must_use]
    pub fn witness_bytes_max(&self) -> usize {
        let item = ITEM_HEADER_BYTES + directory_bytes(self.runs_max());
        record_bytes(limits::WITNESSED_BATCHES_MAX * item)
    }

    /// Number of segments in a log that is almost empty and has all its spares.
    fn segments_ready(&self) -> usize {
        self.spares + limits::RESERVE_SEGMENTS + 1
    }

    /// Size of a log that is almost empty and has all its spares.
    #[must_use]
    pub fn ready_bytes(&self) -> u64 {
        self.segments_ready() as u64 * self.segment_bytes
    }

    /// Checks that the options are consistent.
    ///
    /// # Panics
    /// If they are not. The program sets these options, not its users.
    pub fn check(&self) {
        let segment = limits::SEGMENT_BYTES_MIN..=limits::SEGMENT_BYTES_MAX;
        assert!(
            segment.contains(&self.segment_bytes),
            "segments of {}",
            self.segment_bytes
        );
        let unit = limits::WRITE_UNIT_BYTES;
        assert!(
            self.segment_bytes.is_multiple_of(unit as u64),
            "segments of whole write units"
        );
        assert!(
            self.batch_bytes_max.is_multiple_of(unit),
            "batches of whole write units"
        );
        assert!(
            self.batch_bytes_max <= limits::BATCH_BYTES_MAX,
            "larger than the format allows"
        );
        assert!(
            self.block_bytes() as u64 <= self.segment_bytes,
            "a batch must fit in a segment"
        );
        assert!(
            self.record_bytes_max <= limits::RECORD_BYTES_MAX,
            "larger than a frame"
        );
        let record = record_bytes(self.record_bytes_max);
        let least = OpenBatch::bytes_min(record, self.witness_bytes_max());
        assert!(
            least <= self.batch_bytes_max,
            "the largest record needs a batch of {least}"
        );
        let flights = 1..=limits::WRITES_IN_FLIGHT_MAX;
        assert!(
            flights.contains(&self.writes_in_flight),
            "{} writes",
            self.writes_in_flight
        );
        let needed = self.retained_bytes + 4 * self.block_bytes();
        assert!(
            needed <= self.pool_bytes,
            "a pool of {} bytes, {needed} needed",
            self.pool_bytes
        );
        assert!(
            self.segments_max >= self.segments_ready(),
            "no room for spares and a segment in use"
        );
        assert!(
            self.segments_max <= limits::SEGMENTS_MAX,
            "more than a manifest holds"
        );
    }
}

/// Sequence of a batch. "Durable up to a sequence" includes all batches before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

/// Who is notified when a record is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// The core of the group, which receives this write's id.
    Core(WriteId),
    /// Nobody. The caller may still ask for the durable sequence.
    Nobody,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_and_the_small_numbers_keep_to_the_rules() {
        LogOptions::default().check();
        LogOptions::small().check();
    }

    #[test]
    fn a_log_with_small_segments_keeps_them_under_large_options() {
        for segment_bytes in [limits::SEGMENT_BYTES_MIN, 256 << 10, 1 << 20] {
            let fitted = LogOptions::default().fitted_to(segment_bytes);
            fitted.check();
            assert!(fitted.record_bytes_max > 16 << 10, "{fitted:?}");
        }
        let default = LogOptions::default();
        assert_eq!(default.fitted_to(default.segment_bytes), default);
    }
}
