//! Verifies the two files that a backup has for one Raft group, and reads them for a restore.
//!
//! One file has the group's state. The other has its *kept entries*, the log entries that the state machine keeps as
//! part of that state. The state includes the *live set*, which identifies each kept entry by its index and checksum.
//!
//! A restore creates a new group with its own id, and the checksum of a log record covers the group's id. The checksums
//! must therefore be recomputed, both in the records of the kept entries and in the live set. The two files list the
//! entries in the same order, so they can be read side by side.

use super::files::{RecordReader, require_unchanged, stream};
use super::manifest::{SavedGroup, damaged, format_hash};
use super::pacer::{AttemptError, Pacer};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::{CHECKPOINT_CHUNK_BYTES, KEPT_PIECE_BYTES};
use margay_machine::{LiveEntry, Outline, Sink};
use margay_types::GroupId;
use std::path::Path;

/// A callback that receives a state, or its kept entries, piece by piece.
pub(super) type ChunkConsumer<'a> = dyn FnMut(Vec<u8>) -> Result<(), AttemptError> + 'a;

impl SavedGroup {
    /// Reads and verifies both files of the group. Returns the outline, which is the summary at the beginning of the
    /// state.
    pub(super) fn verify(
        &self,
        directory: &Path,
        pacer: &mut Pacer<'_>,
    ) -> Result<Outline, Failure> {
        require_unchanged(directory, &self.state, pacer)?;
        require_unchanged(directory, &self.kept, pacer)?;
        let path = directory.join(&self.state.name);
        // The hashes have matched, so a parse error means an incompatible version rather than damage.
        let outline = Outline::read(&mut stream(&path)?.0).map_err(|_| {
            Failure::new(Code::BackupUnfit)
                .with("file", path.display())
                .with("reason", "this version cannot read the state in it")
                .remedy("use a binary of the version that the nodes ran, or a later one")
        })?;
        let mut count_bytes = |chunk: Vec<u8>| Ok(pacer.add_progress(chunk.len())?);
        match self.read_state(directory, GroupId::new(self.group), &mut count_bytes) {
            Ok(()) => Ok(outline),
            Err(AttemptError::Fatal(failure)) => Err(failure),
            Err(AttemptError::Retry(reason)) => Err(damaged(&path, reason)),
        }
    }

    /// Passes the state to `consume` in chunks, with the checksums in the live set recomputed for the group
    /// `new_group`.
    ///
    /// The size and the hash of the state are checked at the end, when most chunks have already been consumed. That is
    /// safe: a replica installs the chunks only on a separate, final request, and the restore does not send that
    /// request after an error.
    pub(super) fn read_state(
        &self,
        directory: &Path,
        new_group: GroupId,
        consume: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        let (path, kept_path) = (
            directory.join(&self.state.name),
            directory.join(&self.kept.name),
        );
        let (mut state, digest) = stream(&path)?;
        let (mut records, mut read_failure) = (RecordReader::open(kept_path.clone())?, None);
        let mut new_checksum_of = |entry: LiveEntry| {
            let record = records
                .read()
                .map_err(|failure| read_failure = Some(failure))
                .ok()??;
            let actual = (record.index(), record.checksum(), record.bytes().len());
            (actual == (entry.index, entry.checksum, entry.bytes as usize))
                .then(|| record.checksum_for_group(new_group))
        };
        let mut chunks = ChunkSink::new(consume);
        let copied = Outline::copy_head(&mut state, &mut chunks, &mut new_checksum_of);
        read_failure.map_or(Ok(()), Err)?;
        if copied.is_err() || records.read()?.is_some() {
            return Err(
                damaged(&kept_path, "its entries are not those that the state keeps").into(),
            );
        }
        while let Some(bytes) = state.take_some().filter(|_| chunks.result.is_ok()) {
            chunks.put(bytes);
        }
        std::mem::replace(&mut chunks.result, Ok(()))?;
        let Some((_, hash)) = digest
            .get()
            .filter(|(bytes, _)| *bytes == self.state.plain_bytes)
        else {
            return Err(damaged(&path, "it cannot be read to its end").into());
        };
        if self
            .state_hash
            .as_ref()
            .is_some_and(|it| *it != format_hash(hash))
        {
            return Err(damaged(&path, "it is not the state that the node had").into());
        }
        chunks.finish()
    }

    /// Passes the records of the kept entries to `consume` in batches, with each record rewritten for the group
    /// `new_group`.
    pub(super) fn read_entries(
        &self,
        directory: &Path,
        new_group: GroupId,
        consume: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        let (mut records, mut batch) = (
            RecordReader::open(directory.join(&self.kept.name))?,
            Vec::new(),
        );
        while let Some(record) = records.read()? {
            if !batch.is_empty() && batch.len() + record.bytes().len() > KEPT_PIECE_BYTES {
                consume(std::mem::take(&mut batch))?;
            }
            batch.extend(record.encode_for_group(new_group));
        }
        match batch.is_empty() {
            true => Ok(()),
            false => consume(batch),
        }
    }
}

/// A sink that splits a state into chunks for a consumer. After the consumer has failed, the remaining bytes are
/// discarded.
pub(super) struct ChunkSink<'a, 'b> {
    chunk: Vec<u8>,
    consume: &'a mut ChunkConsumer<'b>,
    result: Result<(), AttemptError>,
}

impl<'a, 'b> ChunkSink<'a, 'b> {
    pub(super) fn new(consume: &'a mut ChunkConsumer<'b>) -> Self {
        Self {
            chunk: Vec::new(),
            consume,
            result: Ok(()),
        }
    }

    /// Passes the last, partial chunk to the consumer. Returns the consumer's error if it has failed.
    pub(super) fn finish(self) -> Result<(), AttemptError> {
        self.result?;
        match self.chunk.is_empty() {
            true => Ok(()),
            false => (self.consume)(self.chunk),
        }
    }
}

impl Sink for ChunkSink<'_, '_> {
    fn put(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.result.is_ok() {
            let (fitting, rest) =
                bytes.split_at(bytes.len().min(CHECKPOINT_CHUNK_BYTES - self.chunk.len()));
            self.chunk.extend_from_slice(fitting);
            bytes = rest;
            if self.chunk.len() == CHECKPOINT_CHUNK_BYTES {
                self.result = (self.consume)(std::mem::take(&mut self.chunk));
            }
        }
    }
}
