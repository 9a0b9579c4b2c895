//! Writes the *restart batch*, the first batch that a new run of the process appends to the log.
//!
//! A *batch* is one write of the log, stored in a file called a *segment*. A crash can leave unacknowledged batches
//! after the end of the log. The restart batch records where the log ends, so that later recoveries never accept those
//! leftovers. It also raises the *epoch*, a number that each batch carries to show which run wrote it.
//!
//! The restart has three steps:
//!
//! 1. Sync the segments that contain the last batches, because data that is readable may not be durable yet. With
//!    buffered I/O, the batches that may not be durable are first written again (see `buffered`).
//! 2. Clean the *spares* (unused segments). A torn segment header is overwritten with zeros. A spare with leftovers
//!    gets a new *generation* number, which invalidates its old contents.
//! 3. Write and sync the restart batch, either after the last batch of the log or in a spare. If a spare is needed and
//!    none is left, one is created.
//!
//! The restart batch also contains a *witness*: a record that describes earlier batches and confirms that they are
//! durable. Normally a batch gets its witness from a later batch, but the last batches before a crash have none yet.
//!
//! After a crash at any point, the next start repeats the three steps. Steps 1 and 2 do not change where the log ends.

use crate::limits::{SEGMENT_HEADER_BYTES, SEGMENTS_MAX};
use crate::storage::batches::open_batch::{BatchPrefix, OpenBatch, SealContext, SealedBatch};
use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::directory;
use crate::storage::format::log_manifest::SegmentEntry;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::payload::RestartRecord;
use crate::storage::format::record::{RecordFields, RecordKind, record_bytes};
use crate::storage::format::segment::segment_path;
use crate::storage::format::witness::{Witness, WitnessItem};
use crate::storage::recovery::analysis::chain::{
    Chain, IN_FLIGHT_WINDOW, Link, ScannedSegment, SegmentCondition,
};
use crate::storage::recovery::reading::scan::FoundBatch;
use crate::storage::recovery::reading::window::ReadWindow;
use crate::storage::recovery::restarting::buffered::rewrite_tail;
use crate::storage::recovery::restarting::files::LogFiles;
use crate::storage::recovery::restarting::options::{RecoveryError, RecoveryOptions};
use crate::storage::recovery::restarting::roles::{SegmentRoles, assign_roles};
use crate::storage::segments::filling::{FillPace, fill};
use crate::storage::segments::spare_state::first_unused_number;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Term};
use std::io;

/// The restart batch, and the state of the log after it.
pub(crate) struct RestartOutcome {
    pub(crate) batch: SealedBatch,
    pub(crate) recovery_epoch: u64,
    pub(crate) roles: SegmentRoles,
}

impl<D: Disk> LogFiles<D> {
    /// Performs the three steps that the module's documentation lists. The restart batch is durable when this returns.
    ///
    /// `chain` lists the batches that belong to the log. `scanned` describes each segment in the *manifest*, the log's
    /// on-disk list of segments.
    pub(crate) async fn restart(
        &mut self,
        chain: &Chain,
        scanned: &[ScannedSegment],
        options: &RecoveryOptions,
    ) -> Result<RestartOutcome, RecoveryError> {
        let mut roles = assign_roles(chain, scanned);
        rewrite_tail(self, chain).await?;
        self.sync_tail(chain).await?;
        self.clean_spares(&mut roles, scanned).await?;
        let epoch_max = greatest_epoch(chain, scanned);
        let epoch_max = if mutant::is(Mutant::EpochNotRaised) {
            epoch_max.saturating_sub(1)
        } else {
            epoch_max
        };
        let recovery_epoch = epoch_max + 1;
        let batch = self
            .write_restart(chain, &mut roles, recovery_epoch, options)
            .await?;
        Ok(RestartOutcome {
            batch,
            recovery_epoch,
            roles,
        })
    }

    /// Syncs the segments that contain the last `2 * IN_FLIGHT_WINDOW` batches. These include all batches whose writes
    /// may have been in flight when the previous run ended.
    async fn sync_tail(&self, chain: &Chain) -> Result<(), StorageError> {
        let recent = chain
            .links
            .iter()
            .rev()
            .take_while(|link| link.sequence() + 2 * IN_FLIGHT_WINDOW >= chain.tail.sequence);
        let found_batches = recent.filter_map(Link::kept);
        let mut numbers: Vec<u32> = found_batches
            .map(|batch| batch.header.segment.number)
            .collect();
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            self.sync(number).await?;
        }
        Ok(())
    }

    /// Gives a new generation to each spare that contains leftovers of earlier writes, so that no later recovery
    /// accepts them. If such a spare has no valid segment header, also overwrites the header with zeros.
    async fn clean_spares(
        &mut self,
        roles: &mut SegmentRoles,
        scanned: &[ScannedSegment],
    ) -> Result<(), StorageError> {
        let mut is_changed = false;
        for segment in scanned {
            let name = segment.entry.name;
            let Some(spare) = roles.spares.iter_mut().find(|spare| **spare == name) else {
                continue;
            };
            // Skip a spare that is already clean: the scan found no leftovers of its current generation.
            if segment.condition == SegmentCondition::Spare {
                continue;
            }
            if segment.header.is_none() {
                let zeros = Block::copy_of(&[0; SEGMENT_HEADER_BYTES]);
                self.write(name.number, 0, zeros.as_slice()).await?;
            }
            spare.generation += 1;
            let entry = self
                .manifest
                .segments
                .iter_mut()
                .find(|entry| entry.name == name);
            let entry = entry.expect("live segments are those of the manifest");
            *entry = SegmentEntry {
                name: *spare,
                full: None,
            };
            is_changed = true;
        }
        if is_changed {
            self.manifest_files.replace(self.manifest.encode()).await?;
        }
        Ok(())
    }

    /// Builds the restart batch, writes it durably, and records its segment in `roles`.
    async fn write_restart(
        &mut self,
        chain: &Chain,
        roles: &mut SegmentRoles,
        recovery_epoch: u64,
        options: &RecoveryOptions,
    ) -> Result<SealedBatch, RecoveryError> {
        // `chain.tail.sequence` is the sequence of the next batch, not of the last one.
        let sequence = chain.tail.sequence;
        let last_hash = chain.tail.previous.unwrap_or(HeaderHash::ZERO);
        assert!(
            recovery_epoch > chain.epoch_max,
            "epoch {recovery_epoch} begins, and {} was seen",
            chain.epoch_max
        );
        let restart = RestartRecord {
            last_kept: sequence - 1,
            last_hash,
            boot_id: options.boot_id,
            recovery_epoch,
        };
        let witness = Witness {
            durable_sequence: sequence - 1,
            items: self.read_witness_items(chain).await?,
        };
        let witness_bytes = witness.encode(sequence).len();
        let payload = restart.encode();
        let length = OpenBatch::bytes_for_one_record(record_bytes(payload.len()), witness_bytes);
        let (segment, offset, prefix) = self.choose_address(chain, roles, length).await?;
        let block = Block::with_capacity(prefix.bytes() + length);
        let mut batch = OpenBatch::new(block, prefix, sequence, length, witness_bytes);
        let fields = RecordFields {
            kind: RecordKind::Restart,
            group: GroupId::LOG,
            term: Term::ZERO,
            index: Index::new(restart.last_kept),
            // A record that is not an entry stores the sequence of its batch in `time`.
            time: sequence,
        };
        batch.append(&fields, &[&payload]);
        let context = SealContext {
            log_id: self.manifest.log_id,
            recovery_epoch,
            segment,
            offset,
            segment_bytes: self.manifest.segment_bytes,
            durable_sequence: sequence - 1,
            previous_hash: last_hash,
            length: None,
        };
        let (sealed, _) = batch.seal(&context, Some(&witness));
        self.write(segment.number, sealed.write_offset, sealed.write.clone())
            .await?;
        roles.record_batch(segment, sequence, sealed.item.hash);
        Ok(sealed)
    }

    /// Returns the content of the restart batch's witness: one item for each batch that no later batch has confirmed as
    /// durable. An item includes its batch's directory (list of records), which is read from disk again. A batch whose
    /// directory is invalid is left out.
    async fn read_witness_items(&self, chain: &Chain) -> Result<Vec<WitnessItem>, StorageError> {
        let found_batches = || chain.links.iter().filter_map(Link::kept);
        let last_durable = found_batches()
            .map(|batch| batch.header.durable_sequence)
            .max();
        let last_durable = last_durable.unwrap_or(0);
        let mut window = ReadWindow::new(&self.disk, &self.directory, &self.manifest);
        let mut items = Vec::new();
        for batch in found_batches().filter(|batch| batch.header.sequence > last_durable) {
            let bytes = window.bytes(&batch.extent()).await;
            items.extend(witness_item_of(batch, bytes));
        }
        window.process_error().map_or(Ok(items), Err)
    }

    /// Chooses and prepares the segment and offset of the restart batch, and returns whether a segment header must
    /// precede it. May rewrite the manifest, to clear the mark that the segment is full or to add a new spare.
    ///
    /// The restart batch follows the log's last batch, provided that the end of that batch is known, and its segment is
    /// still in use and has enough space. Otherwise the restart batch starts a spare.
    async fn choose_address(
        &mut self,
        chain: &Chain,
        roles: &mut SegmentRoles,
        length: usize,
    ) -> Result<(SegmentName, u32, BatchPrefix), RecoveryError> {
        if let Some((segment, offset)) = chain.tail.address
            && u64::from(offset) + length as u64 <= self.manifest.segment_bytes
            && roles.is_last_used(segment)
        {
            self.clear_full_mark(segment).await?;
            return Ok((segment, offset, BatchPrefix::Nothing));
        }
        if roles.spares.is_empty() {
            self.make_spare(roles).await?;
        }
        let offset = u32::try_from(SEGMENT_HEADER_BYTES).expect("one write unit");
        Ok((roles.spares.remove(0), offset, BatchPrefix::SegmentHeader))
    }

    /// Clears the manifest's mark that `segment` is full, if there is one. A marked segment can become the end of the
    /// log again if recovery has discarded all later batches.
    ///
    /// The mark says that batch N is the last in this segment. Suppose that batch N + 1 were appended here and then
    /// lost. Recovery would assume that it had been in a later segment that the log has freed, and would report no
    /// loss. So the mark must be cleared first.
    async fn clear_full_mark(&mut self, segment: SegmentName) -> Result<(), StorageError> {
        let mut entries = self.manifest.segments.iter_mut();
        let full = entries.find(|entry| entry.name == segment && entry.full.is_some());
        let Some(entry) = full else { return Ok(()) };
        entry.full = None;
        self.manifest_files.replace(self.manifest.encode()).await
    }

    /// Creates a spare, fills it with zeros, and adds it to the manifest. This is necessary if the spares were used up,
    /// for example while the disk was full. Returns `NoSpare` if there is no space, or if the log already has
    /// `SEGMENTS_MAX` segments.
    async fn make_spare(&mut self, roles: &mut SegmentRoles) -> Result<(), RecoveryError> {
        let no_spare = || RecoveryError::NoSpare {
            directory: self.directory.clone(),
        };
        let segments = &mut self.manifest.segments;
        if segments.len() >= SEGMENTS_MAX {
            return Err(no_spare());
        }
        let number = first_unused_number(segments.iter().map(|entry| entry.name.number));
        let path = segment_path(&self.directory, number);
        let filled = fill(&self.disk, &path, self.manifest.segment_bytes, || {
            FillPace::AtOnce
        })
        .await;
        match filled {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                let _ = self.disk.remove(&path).await;
                return Err(no_spare());
            }
            Err(error) => return Err(StorageError::io("fill", &path, error).into()),
        }
        let synced = self.disk.sync_directory(&self.directory).await;
        synced.map_err(|error| StorageError::io("sync", &self.directory, error))?;
        let name = SegmentName {
            number,
            generation: 1,
        };
        let at = segments.partition_point(|entry| entry.name.number < number);
        segments.insert(at, SegmentEntry { name, full: None });
        self.manifest_files.replace(self.manifest.encode()).await?;
        roles.spares.push(name);
        Ok(())
    }
}

/// Returns the highest epoch in the segments' headers and in all batches found, including those cut off the end of the
/// log.
fn greatest_epoch(chain: &Chain, scanned: &[ScannedSegment]) -> u64 {
    let headers = scanned.iter().filter_map(|segment| segment.header);
    headers
        .map(|header| header.recovery_epoch)
        .fold(chain.epoch_max, u64::max)
}

/// Describes `batch` for a witness. `bytes` is the batch as read from disk. Returns `None` if its directory is invalid.
fn witness_item_of(batch: &FoundBatch, bytes: &[u8]) -> Option<WitnessItem> {
    let header = &batch.header;
    let start = usize::try_from(header.directory_offset).ok()?;
    let end = start.checked_add(usize::try_from(header.directory_length).ok()?)?;
    let directory = bytes.get(start..end)?;
    directory::Directory::parse(directory, header.sequence).ok()?;
    Some(WitnessItem {
        sequence: header.sequence,
        recovery_epoch: header.recovery_epoch,
        segment: header.segment,
        offset: header.offset,
        length: header.length,
        directory_offset: header.directory_offset,
        hash: batch.hash,
        directory: directory.to_vec(),
    })
}
