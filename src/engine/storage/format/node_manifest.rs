//! The manifest of a node: its identity and its logs.
//!
//! ```text
//!   0 cluster id, 16 bytes                   16 node incarnation, 16 bytes
//!  32 process life u64                       40 placement epoch u64
//!  48 election timeout at the start, in ticks, u32    52 node id u16   54 shard count u16
//!  56 index of group 0 up to which creations are done, u64
//!  64 log count u16   66 nodes at formation u16   68 name length u16   70 length of the places u16
//!  72 name of the cluster, 64 bytes
//! 136 logs, 16 bytes each: id u32 · zero u32 · placement epoch u64
//!   then, in format 3: the stamp of the groups that the entry at that index of group 0 created, u64 · the places
//!   · the genesis
//!   in format 4, if the highest bit of the length of the places is set, between stamp and places: the promised ballot
//!   u64 · the number of the history of that index of group 0, u32
//! ```
//!
//! It is written when the data directory is formatted, at bootstrap, at every start, after a change of placement and
//! after creations. Until the node joins a cluster, its cluster id and node id are zero. The genesis is in the first
//! log, as the `created` record of group 0. The cluster id is its hash. The places are the nodes that
//! were replaced since, from group 0. The copies here are for a node whose replica of group 0 is damaged or new:
//! without them, the node would not know whom to ask.

use crate::limits;
use crate::storage::format::manifest_header::{MANIFEST_HEADER_BYTES, ManifestError};
use margay_types::{
    Ballot, ClusterId, Incarnation, Index, NodeId, ProcessLife, Rules, Stamp, Ticks,
};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The newest format: the logs may contain records of rules 13. [`format_of`] has the older ones.
pub const FORMAT: u16 = 11;

/// The format that a manifest must have before records of these rules are written.
#[must_use]
pub const fn format_of(rules: Rules) -> u16 {
    match rules.number() {
        0 | 1 => 1,
        2 | 3 => 2,
        4 | 5 => 3,
        6 => 4,
        7 => 5,
        8 => 6,
        9 => 7,
        10 => 8,
        11 => 9,
        12 => 10,
        _ => FORMAT,
    }
}

/// Size of a copy.
pub const FILE_BYTES: usize = (MANIFEST_HEADER_BYTES
    + size_of::<HeaderLayout>()
    + limits::LOGS_MAX * LOG_BYTES
    + STAMP_BYTES
    + GENESIS_BYTES_MAX)
    .next_multiple_of(limits::WRITE_UNIT_BYTES);

const LOG_BYTES: usize = 16;
const STAMP_BYTES: usize = 8;
/// In the length of the places: a [`RecoveryLayout`] comes before them.
const HAS_RECOVERY: u16 = 1 << 15;

/// A longer genesis is not kept here. One with seven long names has some 2,000 bytes.
pub const GENESIS_BYTES_MAX: usize = 3 << 10;
const _: () = assert!(size_of::<LogLayout>() == LOG_BYTES);
const _: () = assert!(size_of::<HeaderLayout>() == 136);

/// A log of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogListing {
    /// Id of the log, and part of its directory's name. It is never reused on this node.
    pub id: u32,
    /// The placement epoch for which the log was created. Logs of earlier epochs are read-only.
    pub placement_epoch: u64,
}

/// The content of a node's manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeManifest {
    /// Id of the node's cluster; zero before it joins one.
    pub cluster: ClusterId,
    /// Name of the cluster; empty before the node joins one.
    pub cluster_name: String,
    /// Random; drawn when the data directory was formatted.
    pub incarnation: Incarnation,
    /// Number of the node in its cluster; 0 before it joins one.
    pub node: NodeId,
    /// Random; drawn at the start of the process that wrote this manifest.
    pub boot_id: ProcessLife,
    /// Counts the changes of the shard count.
    pub placement_epoch: u64,
    /// Number of shards that the groups are distributed over.
    pub shard_count: u16,
    /// The election timeout with which this node starts: no shorter than any that others may still rely on. 0 stands
    /// for the default.
    pub sticky_election_timeout: Ticks,
    /// Creations in group 0 up to this index are done. They must never create anything again.
    pub created_up_to: Index,
    /// The stamp of the groups that the entry at this index created. If they have another one now, group 0 has lost
    /// entries. 0 if it is not known.
    pub created_stamp: Stamp,
    /// The number of the history of group 0 that this index belongs to.
    pub created_history: u32,
    /// The greatest ballot of a recovery that this node has promised to obey.
    pub promised_ballot: Ballot,
    /// Number of nodes when the cluster was formed; 0 before.
    pub founders: u16,
    /// All logs of the node, by id.
    pub logs: Vec<LogListing>,
    /// The genesis of the cluster. Empty if this copy has none, as in format 1 and 2.
    pub genesis: Vec<u8>,
    /// The nodes that were replaced, encoded by the shard. Empty if there are none.
    pub replacements: Vec<u8>,
}

/// Byte layout, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeaderLayout {
    cluster: [u8; 16],
    incarnation: [u8; 16],
    boot_id: U64,
    placement_epoch: U64,
    sticky_election_timeout: U32,
    node: U16,
    shard_count: U16,
    created_up_to: U64,
    logs: U16,
    founders: U16,
    name_length: U16,
    replacements_length: U16,
    name: [u8; limits::CLUSTER_NAME_BYTES_MAX],
}

/// Byte layout, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct LogLayout {
    id: U32,
    zero: U32,
    placement_epoch: U64,
}

/// Byte layout, as drawn above.
#[derive(Clone, Copy, Default, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct RecoveryLayout {
    promised_ballot: U64,
    created_history: U32,
}

impl NodeManifest {
    /// Was the cluster formed of this node alone? The table of nodes says whether it still is.
    #[must_use]
    pub fn is_sole_founder(&self) -> bool {
        (self.founders, self.node) == (1, NodeId::new(1))
    }

    /// The manifest of a newly formatted data directory. It has only the node's incarnation.
    #[must_use]
    pub const fn blank(incarnation: Incarnation) -> Self {
        Self {
            cluster: ClusterId::ZERO,
            cluster_name: String::new(),
            incarnation,
            node: NodeId::new(0),
            boot_id: ProcessLife::new(0),
            placement_epoch: 0,
            shard_count: 0,
            sticky_election_timeout: Ticks::new(0),
            created_up_to: Index::ZERO,
            created_stamp: Stamp::new(0),
            created_history: 0,
            promised_ballot: Ballot::new(0),
            founders: 0,
            logs: Vec::new(),
            genesis: Vec::new(),
            replacements: Vec::new(),
        }
    }

    /// The bytes that a copy has left for the places. With up to 128 shards, seven long names fit.
    #[must_use]
    pub fn replacements_bytes_max(&self) -> usize {
        let others = size_of::<HeaderLayout>() + self.logs.len() * LOG_BYTES + STAMP_BYTES;
        FILE_BYTES
            - MANIFEST_HEADER_BYTES
            - others
            - size_of::<RecoveryLayout>()
            - GENESIS_BYTES_MAX
    }

    /// Encodes the body of a copy.
    ///
    /// # Panics
    /// If there are too many logs, or the name is too long, for the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        assert!(
            self.logs.len() <= limits::LOGS_MAX,
            "more logs than a manifest holds"
        );
        let length = self.cluster_name.len();
        assert!(
            length <= limits::CLUSTER_NAME_BYTES_MAX,
            "a name of {length} bytes is too long"
        );
        let mut name = [0; limits::CLUSTER_NAME_BYTES_MAX];
        name[..length].copy_from_slice(self.cluster_name.as_bytes());
        let has_recovery = self.promised_ballot != Ballot::default() || self.created_history != 0;
        let replacements_length =
            u16::try_from(self.replacements.len()).expect("they fit the file");
        let header = HeaderLayout {
            cluster: self.cluster.bytes(),
            incarnation: self.incarnation.bytes(),
            boot_id: U64::new(self.boot_id.number()),
            placement_epoch: U64::new(self.placement_epoch),
            sticky_election_timeout: U32::new(self.sticky_election_timeout.number()),
            node: U16::new(self.node.number()),
            shard_count: U16::new(self.shard_count),
            created_up_to: U64::new(self.created_up_to.number()),
            logs: U16::new(u16::try_from(self.logs.len()).expect("at most LOGS_MAX")),
            founders: U16::new(self.founders),
            name_length: U16::new(u16::try_from(length).expect("at most 64")),
            replacements_length: U16::new(
                replacements_length | if has_recovery { HAS_RECOVERY } else { 0 },
            ),
            name,
        };
        let mut bytes = header.as_bytes().to_vec();
        for log in &self.logs {
            let log = LogLayout {
                id: U32::new(log.id),
                zero: U32::ZERO,
                placement_epoch: U64::new(log.placement_epoch),
            };
            bytes.extend_from_slice(log.as_bytes());
        }
        let has_copies = !self.replacements.is_empty() || !self.genesis.is_empty();
        if self.created_stamp != Stamp::new(0) || has_copies || has_recovery {
            bytes.extend_from_slice(&self.created_stamp.number().to_le_bytes());
            if has_recovery {
                let recovery = RecoveryLayout {
                    promised_ballot: U64::new(self.promised_ballot.number()),
                    created_history: U32::new(self.created_history),
                };
                bytes.extend_from_slice(recovery.as_bytes());
            }
            bytes.extend_from_slice(&self.replacements);
            bytes.extend_from_slice(&self.genesis);
        }
        bytes
    }

    /// Reads the body of a copy.
    ///
    /// # Errors
    /// If it is not the body of a node's manifest.
    pub fn parse(body: &[u8]) -> Result<Self, ManifestError> {
        Self::try_parse(body).ok_or(ManifestError::Body)
    }

    fn try_parse(body: &[u8]) -> Option<Self> {
        let (header, behind) = HeaderLayout::ref_from_prefix(body).ok()?;
        let count = usize::from(header.logs.get());
        if count > limits::LOGS_MAX {
            return None;
        }
        let (logs, behind) = behind.split_at_checked(count * LOG_BYTES)?;
        let (created_stamp, copies) = match behind {
            [] => (0, behind),
            _ => {
                let (stamp, copies) = behind.split_first_chunk()?;
                (u64::from_le_bytes(*stamp), copies)
            }
        };
        let replacements_length = header.replacements_length.get();
        let (recovery, copies) = match replacements_length & HAS_RECOVERY {
            0 => (RecoveryLayout::default(), copies),
            _ => RecoveryLayout::read_from_prefix(copies).ok()?,
        };
        let (replacements, genesis) =
            copies.split_at_checked((replacements_length & !HAS_RECOVERY).into())?;
        let name = header.name.get(..usize::from(header.name_length.get()))?;
        let logs = logs.chunks_exact(LOG_BYTES).map(|log| {
            let log = LogLayout::ref_from_bytes(log).ok()?;
            Some(LogListing {
                id: log.id.get(),
                placement_epoch: log.placement_epoch.get(),
            })
        });
        let logs = logs.collect::<Option<Vec<_>>>()?;
        logs.is_sorted_by(|a, b| a.id < b.id).then_some(())?;
        Some(Self {
            cluster: ClusterId::new(header.cluster),
            cluster_name: std::str::from_utf8(name).ok()?.to_owned(),
            incarnation: Incarnation::new(header.incarnation),
            node: NodeId::new(header.node.get()),
            boot_id: ProcessLife::new(header.boot_id.get()),
            placement_epoch: header.placement_epoch.get(),
            shard_count: header.shard_count.get(),
            sticky_election_timeout: Ticks::new(header.sticky_election_timeout.get()),
            created_up_to: Index::new(header.created_up_to.get()),
            created_stamp: Stamp::new(created_stamp),
            created_history: recovery.created_history.get(),
            promised_ballot: Ballot::new(recovery.promised_ballot.get()),
            founders: header.founders.get(),
            logs,
            genesis: genesis.to_vec(),
            replacements: replacements.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> NodeManifest {
        NodeManifest {
            cluster: ClusterId::new([0xC1; 16]),
            cluster_name: "prod".to_owned(),
            incarnation: Incarnation::new([0x1C; 16]),
            node: NodeId::new(2),
            boot_id: ProcessLife::new(3),
            placement_epoch: 4,
            shard_count: 5,
            sticky_election_timeout: Ticks::new(30),
            created_up_to: Index::new(6),
            created_stamp: Stamp::new(0),
            created_history: 0,
            promised_ballot: Ballot::new(0),
            founders: 9,
            logs: vec![LogListing {
                id: 7,
                placement_epoch: 8,
            }],
            genesis: Vec::new(),
            replacements: Vec::new(),
        }
    }

    #[test]
    fn a_promise_and_a_history_are_read_beside_the_copies() {
        let manifest = NodeManifest {
            created_history: 1 << 31,
            promised_ballot: Ballot::new(77),
            replacements: vec![1, 2],
            genesis: vec![3],
            ..manifest()
        };
        assert_eq!(NodeManifest::parse(&manifest.encode()), Ok(manifest));
    }

    #[test]
    fn the_bytes_of_a_node_manifest_stay_as_they_were_first_written() {
        let mut golden = vec![0xC1; 16];
        golden.extend([0x1C; 16]);
        golden.extend([
            3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 30, 0, 0, 0, 2, 0, 5, 0,
        ]);
        golden.extend([6, 0, 0, 0, 0, 0, 0, 0, 1, 0, 9, 0, 4, 0, 0, 0]);
        golden.extend(b"prod");
        golden.extend([0; 60]);
        golden.extend([7, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(manifest().encode(), golden);
        assert_eq!(FILE_BYTES, 8192);
    }

    #[test]
    fn what_is_encoded_reads_back_and_cuts_are_refused() {
        let plain = manifest();
        let stamped = NodeManifest {
            created_stamp: Stamp::new(7),
            ..manifest()
        };
        let plain_length = plain.encode().len();
        let whole = NodeManifest {
            genesis: b"genesis".to_vec(),
            replacements: b"places".to_vec(),
            ..manifest()
        };
        assert_eq!(NodeManifest::parse(&whole.encode()), Ok(whole));
        for manifest in [plain, stamped] {
            let bytes = manifest.encode();
            assert_eq!(NodeManifest::parse(&bytes), Ok(manifest));
            for length in (0..bytes.len()).filter(|length| *length != plain_length) {
                let cut = NodeManifest::parse(&bytes[..length]);
                assert_eq!(cut, Err(ManifestError::Body));
            }
        }
    }

    #[test]
    fn a_name_that_leads_out_of_its_field_is_refused() {
        let mut bytes = manifest().encode();
        bytes[68] = 65;
        assert_eq!(NodeManifest::parse(&bytes), Err(ManifestError::Body));
    }
}
