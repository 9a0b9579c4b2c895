//! Reads and verifies a stored checkpoint (a snapshot).
//!
//! A checkpoint is a *stream* of bytes, which is stored as records called *chunks*. A final *pointer* record completes
//! it.
//!
//! Each chunk has its own checksum. The pointer has a hash of the whole stream, which also detects intact chunks in the
//! wrong order. The running log makes the same check in `ChunkReader`.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::disk::Disk;
use crate::storage::format::payload::ChunkHeader;
use crate::storage::format::record::RecordView;
use crate::storage::recovery::analysis::merge::FoundCheckpoint;
use crate::storage::recovery::reading::fact::FoundAddress;
use crate::storage::recovery::reading::window::{Extent, ReadWindow};
use std::collections::VecDeque;
use xxhash_rust::xxh3::Xxh3;

/// Reads all chunks of a checkpoint. Returns `None` if a chunk is missing or damaged, or the hash over all chunks
/// differs from the hash in the checkpoint's pointer record.
pub async fn read<D: Disk>(
    checkpoint: &FoundCheckpoint,
    window: &mut ReadWindow<'_, D>,
) -> Option<VecDeque<Vec<u8>>> {
    let (mut chunks, mut hash) = (VecDeque::new(), Xxh3::new());
    for number in 0..checkpoint.pointer.chunk_count {
        let address = checkpoint.chunks.get(&number)?;
        let (extent, record_offset) = aligned_extent_of(address);
        let bytes = window.bytes(&extent).await;
        let record = RecordView::parse(bytes.get(record_offset..)?).ok()?;
        let (_, chunk) = ChunkHeader::parse(&record)?;
        hash.update(chunk);
        chunks.push_back(chunk.to_vec());
    }
    let hash_matches = hash.digest128().to_le_bytes() == checkpoint.pointer.stream_hash;
    hash_matches.then_some(chunks)
}

/// Returns the smallest range of the log file that contains the record at `address` and is aligned to
/// `WRITE_UNIT_BYTES`. Also returns the record's offset in that range.
fn aligned_extent_of(address: &FoundAddress) -> (Extent, usize) {
    let unit = u32::try_from(WRITE_UNIT_BYTES).expect("a few kibibytes");
    let record_offset = address.offset % unit;
    let extent = Extent {
        segment: address.segment,
        offset: address.offset - record_offset,
        length: (record_offset + address.bytes).next_multiple_of(unit),
    };
    (
        extent,
        usize::try_from(record_offset).expect("less than a unit"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Block;
    use crate::storage::device::disk::OpenMode;
    use crate::storage::device::test_disk::{TestDisk, run};
    use crate::storage::format::log_manifest::LogManifest;
    use crate::storage::format::names::SegmentName;
    use crate::storage::format::payload::{CheckpointPointer, TailAction};
    use crate::storage::format::record;
    use crate::storage::format::record::{RecordFields, RecordKind, encode};
    use crate::storage::format::segment::segment_path;
    use margay_raft::Position;
    use margay_types::{GroupId, Index, ReplicaNumber, Term};
    use std::collections::BTreeMap;
    use std::path::Path;
    use xxhash_rust::xxh3::xxh3_128;

    const SEGMENT: SegmentName = SegmentName {
        number: 1,
        generation: 1,
    };
    const CHUNKS: [&[u8]; 2] = [&[1; 5000], &[2; 300]];
    const FIRST_CHUNK_OFFSET: usize = 4200;

    /// A segment with the records of both chunks, one after the other.
    fn segment() -> Vec<u8> {
        let mut bytes = vec![0; FIRST_CHUNK_OFFSET];
        for (number, chunk) in (0..).zip(CHUNKS) {
            let header = ChunkHeader {
                stream_epoch: 0,
                number,
            };
            let fields = RecordFields {
                kind: RecordKind::CheckpointChunk,
                group: GroupId::new(1),
                term: Term::ZERO,
                index: Index::new(9),
                time: 3,
            };
            bytes.extend(encode(&fields, &[&header.encode()[..], chunk].concat()));
        }
        bytes.resize(64 << 10, 0);
        bytes
    }

    fn checkpoint() -> FoundCheckpoint {
        let address = |offset: usize, chunk: &[u8]| FoundAddress {
            segment: SEGMENT,
            offset: u32::try_from(offset).unwrap(),
            bytes: u32::try_from(record::record_bytes(16 + chunk.len())).unwrap(),
            sequence: 3,
        };
        let first = address(FIRST_CHUNK_OFFSET, CHUNKS[0]);
        let second = address(FIRST_CHUNK_OFFSET + first.bytes as usize, CHUNKS[1]);
        let at = Position {
            term: Term::new(1),
            index: Index::new(9),
        };
        let pointer = CheckpointPointer {
            at,
            floor: at,
            stream_epoch: 0,
            install_sequence: 0,
            stream_bytes: 5300,
            chunk_count: 2,
            replica: ReplicaNumber::new(1),
            tail_action: TailAction::Keep,
            stream_hash: xxh3_128(&CHUNKS.concat()).to_le_bytes(),
            live_hash: [0; 16],
            effect_chain: [0; 16],
        };
        FoundCheckpoint {
            pointer,
            address: second,
            chunks: BTreeMap::from([(0, first), (1, second)]),
        }
    }

    fn reads_back(segment: &[u8], checkpoint: &FoundCheckpoint) -> bool {
        let (disk, directory) = (TestDisk::new(), Path::new("data/log-1"));
        let path = segment_path(directory, SEGMENT.number);
        let file = run(disk.open(&path, OpenMode::New)).unwrap();
        run(disk.write(&file, 0, Block::copy_of(segment).as_slice())).unwrap();
        let manifest = LogManifest {
            log_id: 1,
            segment_bytes: segment.len() as u64,
            segments: Vec::new(),
        };
        let mut window = ReadWindow::new(&disk, directory, &manifest);
        run(read(checkpoint, &mut window)) == Some(CHUNKS.map(<[u8]>::to_vec).into())
    }

    #[test]
    fn an_intact_checkpoint_reads_back() {
        assert!(reads_back(&segment(), &checkpoint()));
    }

    #[test]
    fn damaged_missing_and_swapped_chunks_are_detected() {
        let mut damaged = segment();
        damaged[FIRST_CHUNK_OFFSET + 100] ^= 1;
        assert!(!reads_back(&damaged, &checkpoint()));
        let mut missing = checkpoint();
        missing.chunks.remove(&1);
        assert!(!reads_back(&segment(), &missing));
        let mut swapped = checkpoint();
        let (first, second) = (swapped.chunks[&0], swapped.chunks[&1]);
        swapped.chunks = BTreeMap::from([(0, second), (1, first)]);
        assert!(!reads_back(&segment(), &swapped));
    }
}
