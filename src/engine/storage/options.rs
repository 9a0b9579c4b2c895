//! Defines the sizes and limits of a log. All Raft groups of a *shard* (one core of a node) share one log.
//!
//! A log is written in *batches*, each of which is one durable write. Batches are stored in files of a fixed size, the
//! *segments*. Besides its records, a batch contains:
//!
//! * A *directory*, which lists the records. Each element of the directory describes a *run* of adjacent records.
//! * Optionally a *witness*, a record that confirms that earlier batches became durable. It holds copies of their
//!   directories.

use crate::limits;
use crate::storage::batches::open_batch::OpenBatch;
use crate::storage::format::directory::{DIRECTORY_HEADER_BYTES, RUN_BYTES, directory_bytes};
use crate::storage::format::record::record_bytes;
use crate::storage::format::witness::ITEM_HEADER_BYTES;
use margay_raft::WriteId;
use std::time::Duration;

/// A directory may take at most `1 / DIRECTORY_DIVISOR` of the largest batch size.
const DIRECTORY_DIVISOR: usize = 64;
const _: () = assert!(limits::BATCH_BYTES_MAX / DIRECTORY_DIVISOR == limits::DIRECTORY_BYTES_MAX);

/// Settings of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of each segment of a new log. An existing log keeps the size with which it was created.
    pub segment_bytes: u64,
    /// Size of the largest batch.
    pub batch_bytes_max: usize,
    /// Size of the largest payload of a record.
    pub record_bytes_max: usize,
    /// The size of the buffer pool for all batches in memory, including written batches that are still cached.
    pub pool_bytes: usize,
    /// How many bytes of written batches may stay cached in memory.
    pub cached_bytes_max: usize,
    /// How many writes of batches with records may be in progress at once. A batch that has only a witness is not
    /// counted.
    pub writes_in_flight: usize,
    /// The minimum time between the starts of two durable writes. The shard's `WritePacer` enforces it. Some writes are
    /// exempt, such as full batches and votes.
    pub write_interval_ns: u64,
    /// The minimum number of *spares* (preallocated, unused segments) that the log tries to keep ready. It also keeps
    /// one more unused segment, the *reserve*, so that it can still write votes and checkpoints (snapshots) on a full
    /// disk.
    pub spares: usize,
    /// Whether the log sets aside extra spares for the next checkpoints of its groups. It does so only if these
    /// checkpoints together need more than half a segment. When the disk fills up, clients' commands are refused before
    /// they would use the extra spares.
    pub reserves_checkpoints: bool,
    /// The most segments that the log may have, including spares and the reserve.
    pub segments_max: usize,
    /// The idle time that a caller of `Log::on_idle` must report before the log writes a witness to confirm its last
    /// batches.
    ///
    /// The shard does not measure that time, and always reports 10 ms. So a greater value disables the writes of an
    /// idle log, and all other values have the same effect.
    pub witness_idle: Duration,
    /// The pause between two steps in which an unneeded segment is deleted, unless its space is needed urgently.
    pub removal_pause: Duration,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: limits::SEGMENT_BYTES,
            batch_bytes_max: limits::BATCH_BYTES_MAX,
            record_bytes_max: limits::RECORD_BYTES_MAX,
            pool_bytes: limits::BATCH_POOL_BYTES,
            cached_bytes_max: limits::BATCH_RETAINED_BYTES,
            writes_in_flight: limits::WRITES_IN_FLIGHT,
            write_interval_ns: 0,
            spares: limits::SPARE_SEGMENTS,
            reserves_checkpoints: false,
            segments_max: limits::SEGMENTS_MAX,
            witness_idle: Duration::from_millis(limits::WITNESS_IDLE_MS),
            removal_pause: Duration::from_millis(limits::REMOVE_PAUSE_MS),
        }
    }
}

impl LogOptions {
    /// Returns options for tests: segments of 256 KiB, batches of 64 KiB, and records of 16 KiB.
    #[must_use]
    pub fn small() -> Self {
        Self {
            segment_bytes: 256 << 10,
            batch_bytes_max: 64 << 10,
            record_bytes_max: 16 << 10,
            pool_bytes: 2 << 20,
            cached_bytes_max: 512 << 10,
            ..Self::default()
        }
    }

    /// Returns the size of one buffer in the pool, which fits a segment header followed by the largest batch.
    #[must_use]
    pub fn block_bytes(&self) -> usize {
        self.batch_bytes_max + limits::SEGMENT_HEADER_BYTES
    }

    /// Returns these options adapted to a log whose segments have `segment_bytes`. The limits for batches and records
    /// are lowered as far as needed to fit into a segment.
    ///
    /// Beware that the shard does not check records against the lowered `record_bytes_max`. Appending a record that
    /// does not fit into a batch makes the log panic.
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
        let overhead = OpenBatch::bytes_for_one_record(0, fitted.witness_bytes_max());
        let record = batch_bytes_max.saturating_sub(overhead + limits::WRITE_UNIT_BYTES);
        Self {
            record_bytes_max: self.record_bytes_max.min(record),
            ..fitted
        }
    }

    /// Returns the maximum number of runs in one directory. This limits the directory to 1/64 of the largest batch. A
    /// batch accepts no more records once its directory is full.
    #[must_use]
    pub fn runs_max(&self) -> usize {
        let bytes = (self.batch_bytes_max / DIRECTORY_DIVISOR).min(limits::DIRECTORY_BYTES_MAX);
        (bytes - DIRECTORY_HEADER_BYTES) / RUN_BYTES
    }

    /// Returns the size in bytes of the largest possible witness, which describes `WITNESSED_BATCHES_MAX` batches that
    /// each have a full directory.
    #[must_use]
    pub fn witness_bytes_max(&self) -> usize {
        let item = ITEM_HEADER_BYTES + directory_bytes(self.runs_max());
        record_bytes(limits::WITNESSED_BATCHES_MAX * item)
    }

    /// Returns the number of segments in an almost empty log: one in use, the spares, and the reserve.
    fn segments_min(&self) -> usize {
        self.spares + limits::RESERVE_SEGMENTS + 1
    }

    /// Returns the disk space that an almost empty log takes once all its spare segments exist.
    #[must_use]
    pub fn empty_log_bytes(&self) -> u64 {
        self.segments_min() as u64 * self.segment_bytes
    }

    /// Returns the least disk space with which a full log can recover once its data is deleted.
    #[must_use]
    pub fn disk_bytes_min(&self) -> u64 {
        self.segments_min().max(limits::DISK_SEGMENTS_MIN) as u64 * self.segment_bytes
    }

    /// Checks that the options are consistent.
    ///
    /// # Panics
    /// Panics if they are not. The program sets these options, so an inconsistency is a bug and not a user's mistake.
    pub fn assert_valid(&self) {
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
        let batch_bytes_min = OpenBatch::bytes_for_one_record(record, self.witness_bytes_max());
        assert!(
            batch_bytes_min <= self.batch_bytes_max,
            "the largest record needs a batch of {batch_bytes_min}"
        );
        let allowed_writes = 1..=limits::WRITES_IN_FLIGHT_MAX;
        assert!(
            allowed_writes.contains(&self.writes_in_flight),
            "{} writes",
            self.writes_in_flight
        );
        let needed = self.cached_bytes_max + 4 * self.block_bytes();
        assert!(
            needed <= self.pool_bytes,
            "a pool of {} bytes, {needed} needed",
            self.pool_bytes
        );
        assert!(
            self.segments_max >= self.segments_min(),
            "no room for spares and a segment in use"
        );
        assert!(
            self.segments_max <= limits::SEGMENTS_MAX,
            "more than a manifest holds"
        );
    }
}

/// The sequence number of a batch in its log. If a log is "durable up to" a sequence, that batch and all earlier
/// batches are durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

/// Says whether the log sends a notification when a record becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// The log reports this id to the Raft protocol logic (the *core*) of the record's group. If several writes of the
    /// group become durable at once, only the latest id is reported.
    Core(WriteId),
    /// The log reports nothing. The caller can still poll the sequence up to which the log is durable.
    Nobody,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_and_small_options_are_valid() {
        LogOptions::default().assert_valid();
        LogOptions::small().assert_valid();
    }

    #[test]
    fn options_fitted_to_small_segments_are_valid() {
        for segment_bytes in [limits::SEGMENT_BYTES_MIN, 256 << 10, 1 << 20] {
            let fitted = LogOptions::default().fitted_to(segment_bytes);
            fitted.assert_valid();
            assert!(fitted.record_bytes_max > 16 << 10, "{fitted:?}");
        }
        let default = LogOptions::default();
        assert_eq!(default.fitted_to(default.segment_bytes), default);
    }
}
