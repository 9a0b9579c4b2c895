//! The format of a checkpoint (a snapshot of a Raft group), which is stored and sent as a *stream* of chunks.
//!
//! After a checkpoint, the log may free the group's earlier records, including those that describe the group. So the
//! checkpoint repeats that description. The stream has two parts:
//!
//! 1. The *preamble* has the group's Raft configuration, and the *creation record* with which a replica begins in the
//!    log. `CheckpointHeader` is its decoded form.
//! 2. The *host part* is the state machine with its sessions and timers, as `margay_machine::Host` encodes them.

use crate::shard::stored::identity::Description;
use crate::storage::payload::CreatedRecord;
use margay_raft::Configuration;
use margay_types::{Incarnation, Index, ReplicaNumber, Rules, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The original format version. It is still written for groups that have no stamp (see `FORMAT_WITH_STAMP`).
const FORMAT: u16 = 1;

/// The format version in which the group's stamp follows the [`Preamble`]. A stamp distinguishes groups that have the
/// same id.
const FORMAT_WITH_STAMP: u16 = 2;

/// The part of the stream before the host part. It repeats the group's creation record, because the log may have freed
/// that record by the time the stream is read.
#[derive(Debug, Serialize, Deserialize)]
struct Preamble {
    format: u16,
    /// The id of the writer's data directory. This field and `replica` may be zero; see `encode_preamble`.
    incarnation: Incarnation,
    replica: ReplicaNumber,
    /// A number that changes when an operator forces the group to continue without its quorum.
    recovery_number: u32,
    machine: String,
    description: Description,
    configuration_index: Index,
    configuration: Vec<u8>,
}

impl Preamble {
    /// Parses the preamble, and stores the stamp, if any, in its `description`. Returns:
    ///
    /// * `Some(Some(..))` with the preamble and the remaining bytes, on success.
    /// * `Some(None)` if the bytes do not decode. More bytes may be needed.
    /// * `None` if the format version is unknown.
    #[expect(clippy::option_option, reason = "to read on is not to give up")]
    fn parse(bytes: &[u8]) -> Option<Option<(Self, &[u8])>> {
        let Ok((mut preamble, remaining)) = postcard::take_from_bytes::<Self>(bytes) else {
            return Some(None);
        };
        match preamble.format {
            FORMAT => Some(Some((preamble, remaining))),
            FORMAT_WITH_STAMP => Some(remaining.split_first_chunk().map(|(stamp, remaining)| {
                preamble
                    .description
                    .restore_stamp(Stamp::new(u64::from_le_bytes(*stamp)));
                (preamble, remaining)
            })),
            _ => None,
        }
    }
}

/// Encodes the preamble of a checkpoint: the creation record, and the configuration at the checkpoint with its index.
///
/// `rules` is the group's version. From [`Rules::HEALING`] on, the preamble does not identify the replica that writes
/// it. All replicas then write the same bytes, so a member that is receiving a checkpoint can continue with another
/// sender.
pub(crate) fn encode_preamble(
    rules: Rules,
    created: &CreatedRecord,
    description: &Description,
    (configuration_index, configuration): &(Index, Configuration),
) -> Vec<u8> {
    let mut encoded = Vec::new();
    configuration.encode(&mut encoded);
    let (incarnation, replica) = match rules < Rules::HEALING {
        true => (created.incarnation, created.replica),
        false => (Incarnation::ZERO, ReplicaNumber::new(0)),
    };
    let (_, stamp) = description.origin();
    let is_stamped = stamp != Stamp::new(0);
    let preamble = Preamble {
        format: if is_stamped {
            FORMAT_WITH_STAMP
        } else {
            FORMAT
        },
        incarnation,
        replica,
        recovery_number: created.recovery_number,
        machine: created.machine.clone(),
        description: description.clone(),
        configuration_index: *configuration_index,
        configuration: encoded,
    };
    let mut bytes = postcard::to_allocvec(&preamble).expect("plain data encodes");
    if is_stamped {
        bytes.extend_from_slice(&stamp.number().to_le_bytes());
    }
    bytes
}

/// The decoded preamble of a stream.
pub(crate) struct CheckpointHeader {
    /// The creation record from the stream. Under old rules it identifies the replica that wrote the stream. Under
    /// newer rules its `incarnation` and `replica` are zero.
    pub(crate) created: CreatedRecord,
    /// The decoded `description` of the creation record.
    pub(crate) description: Description,
    /// The Raft configuration at the checkpoint, with the index of its entry.
    pub(crate) configuration: (Index, Configuration),
}

impl CheckpointHeader {
    /// Reads the preamble from the first chunks of a stream. Returns it with the rest of the last chunk that was read.
    /// Returns `None` if the preamble has an unknown format version or does not decode.
    pub(crate) fn read(chunks: &mut impl Iterator<Item = Vec<u8>>) -> Option<(Self, Vec<u8>)> {
        let mut buffer = chunks.next()?;
        let (preamble, preamble_bytes) = loop {
            if let Some((preamble, remaining)) = Preamble::parse(&buffer)? {
                break (preamble, buffer.len() - remaining.len());
            }
            // The preamble did not decode, so it may continue in the next chunk.
            buffer.extend(chunks.next()?);
        };
        buffer.drain(..preamble_bytes);
        let configuration = Configuration::decode(&preamble.configuration).ok()?;
        let created = CreatedRecord {
            incarnation: preamble.incarnation,
            replica: preamble.replica,
            recovery_number: preamble.recovery_number,
            machine: preamble.machine,
            description: preamble.description.encode(),
        };
        let header = Self {
            created,
            description: preamble.description,
            configuration: (preamble.configuration_index, configuration),
        };
        Some((header, buffer))
    }
}

/// A checkpoint's stream, split into its decoded preamble and its host part.
pub(crate) struct DecodedStream {
    pub(crate) header: CheckpointHeader,
    /// The host part, in chunks. It is still encoded.
    pub(crate) host: VecDeque<Vec<u8>>,
}

impl DecodedStream {
    /// Splits a stream. Returns `None` if its preamble has an unknown format version or does not decode. The host part
    /// may be large, and is neither checked nor copied.
    pub(crate) fn decode(chunks: VecDeque<Vec<u8>>) -> Option<Self> {
        let mut chunks = chunks.into_iter();
        let (header, buffer) = CheckpointHeader::read(&mut chunks)?;
        let mut host: VecDeque<Vec<u8>> = chunks.collect();
        host.push_front(buffer);
        Some(Self { header, host })
    }
}
