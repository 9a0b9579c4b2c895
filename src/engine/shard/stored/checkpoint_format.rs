//! The stream of a checkpoint: the creation of the group, the members in force, and the machine's host part.

use crate::shard::stored::identity::Description;
use crate::storage::payload::CreatedRecord;
use margay_raft::Configuration;
use margay_types::{Incarnation, Index, ReplicaNumber, Rules, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The version of the format of [`DecodedStream`].
const FORMAT: u16 = 1;

/// The version in which the stamp of the group follows the [`Preamble`].
const FORMAT_WITH_STAMP: u16 = 2;

/// The part of the stream before the machine's host part. It repeats the `created` record, because the log may have
/// released that record by the time the stream is read.
#[derive(Debug, Serialize, Deserialize)]
struct Preamble {
    format: u16,
    incarnation: Incarnation,
    replica: ReplicaNumber,
    recovery_number: u32,
    machine: String,
    description: Description,
    configuration_index: Index,
    configuration: Vec<u8>,
}

impl Preamble {
    /// Reads the preamble and its stamp, and returns them with the bytes that follow. `Some(None)` if the bytes are
    /// cut, and `None` if they have another version.
    #[expect(clippy::option_option, reason = "to read on is not to give up")]
    fn take(bytes: &[u8]) -> Option<Option<(Self, &[u8])>> {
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

/// Encodes the part before the machine's host part: the creation of the replica, and the members in force. Since
/// [`Rules::HEALING`] it names no replica, so that all have the same bytes and a member can go on with another sender.
pub(crate) fn preamble(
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

/// The decoded beginning of a stream.
pub(crate) struct CheckpointHeader {
    /// The creation of the replica that wrote the stream.
    pub(crate) created: CreatedRecord,
    /// The decoded description of the creation.
    pub(crate) description: Description,
    /// The members in force, and the index of the entry that agreed on them.
    pub(crate) configuration: (Index, Configuration),
}

impl CheckpointHeader {
    /// Reads the beginning of a stream. Returns it with the bytes behind it in the same chunk. `None` if the stream has
    /// another version or is damaged.
    pub(crate) fn read(chunks: &mut impl Iterator<Item = Vec<u8>>) -> Option<(Self, Vec<u8>)> {
        let mut head = chunks.next()?;
        let (preamble, head_bytes) = loop {
            if let Some((preamble, remaining)) = Preamble::take(&head)? {
                break (preamble, head.len() - remaining.len());
            }
            // Long options continue in the next chunk.
            head.extend(chunks.next()?);
        };
        head.drain(..head_bytes);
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
        Some((header, head))
    }
}

/// The decoded stream of a checkpoint.
pub(crate) struct DecodedStream {
    /// What comes first.
    pub(crate) header: CheckpointHeader,
    /// The machine's host part, in pieces.
    pub(crate) host: VecDeque<Vec<u8>>,
}

impl DecodedStream {
    /// Decodes a stream. `None` if it has another version or is damaged. The machine's part may be large, and is not
    /// copied.
    pub(crate) fn decode(chunks: VecDeque<Vec<u8>>) -> Option<Self> {
        let mut chunks = chunks.into_iter();
        let (header, head) = CheckpointHeader::read(&mut chunks)?;
        let mut host: VecDeque<Vec<u8>> = chunks.collect();
        host.push_front(head);
        Some(Self { header, host })
    }
}
