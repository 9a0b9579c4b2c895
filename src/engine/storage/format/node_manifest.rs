//! Encodes and parses the body of a node's manifest, which holds the node's identity and lists its logs.
//!
//! A starting node needs these facts before it can read any log. The manifest is written when the data directory is
//! formatted, at every start, and whenever a field changes.
//!
//! *Group 0* is the Raft group that holds the cluster's metadata. A node whose replica of group 0 is damaged or new
//! must still know which peers to contact. So the manifest has copies of two things from group 0:
//!
//! * The *genesis* is the cluster's initial configuration: its name and its first nodes. Its hash is the cluster id.
//!   The original is stored with each replica of group 0.
//! * The *replacements* list the nodes that were replaced since the cluster was formed. Only older cluster versions
//!   need this copy.
//!
//! The body starts with these fields, which `NodeManifest` explains:
//!
//! ```text
//!  offset  size  field
//!       0    16  cluster id
//!      16    16  incarnation
//!      32     8  boot id
//!      40     8  placement epoch
//!      48     4  sticky election timeout, in ticks
//!      52     2  node id
//!      54     2  shard count
//!      56     8  created up to
//!      64     2  number of logs
//!      66     2  number of founders
//!      68     2  length of the cluster's name
//!      70     2  length of the replacements; the highest bit is the flag `HAS_RECOVERY`
//!      72    64  name of the cluster
//!     136    16  for each log: id u32, zero u32, placement epoch u64
//! ```
//!
//! From format 3 on, the following may come after the logs, in this order:
//!
//! 1. The created stamp, a u64.
//! 2. If `HAS_RECOVERY` is set (from format 4 on): the promised ballot, a u64, and the created history, a u32.
//! 3. The replacements.
//! 4. The genesis, which takes the rest of the body.

use crate::limits;
use crate::storage::format::manifest_header::{MANIFEST_HEADER_BYTES, ManifestError};
use margay_types::{Ballot, BootId, ClusterId, Incarnation, Index, NodeId, Rules, Stamp, Ticks};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The newest format of a node's manifest. It corresponds to cluster version 14; see [`format_of`].
pub const FORMAT: u16 = 12;

/// Returns the manifest format for the cluster version `rules`. The cluster version determines which kinds of records
/// the nodes may write.
///
/// A node must raise its manifest to this format before it writes records of that version. A binary that is too old to
/// read those records then refuses the data directory.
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
        13 => 11,
        _ => FORMAT,
    }
}

/// The size of each of the manifest's two files, in bytes.
pub const FILE_BYTES: usize = (MANIFEST_HEADER_BYTES
    + size_of::<HeaderLayout>()
    + limits::LOGS_MAX * LOG_BYTES
    + STAMP_BYTES
    + GENESIS_BYTES_MAX)
    .next_multiple_of(limits::WRITE_UNIT_BYTES);

const LOG_BYTES: usize = 16;
const STAMP_BYTES: usize = 8;
/// A flag in the field `replacements_length`. If it is set, the body includes a [`RecoveryLayout`], which precedes the
/// replacements.
const HAS_RECOVERY: u16 = 1 << 15;

/// The size in bytes of the largest genesis (the cluster's initial configuration) that the manifest stores. A genesis
/// with seven long node addresses takes about 2,000 bytes.
pub const GENESIS_BYTES_MAX: usize = 3 << 10;
const _: () = assert!(size_of::<LogLayout>() == LOG_BYTES);
const _: () = assert!(size_of::<HeaderLayout>() == 136);

/// The entry for one log in a node's manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogListing {
    /// The number of the log on this node, which is part of its directory's name. A node never reuses a number. This is
    /// not the random log id that the log writes into its own files.
    pub id: u32,
    /// The value of `NodeManifest::placement_epoch` when the log was created.
    pub placement_epoch: u64,
}

/// The content of a node's manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeManifest {
    /// Id of the node's cluster; zero before it joins one.
    pub cluster: ClusterId,
    /// Name of the cluster; empty before the node joins one.
    pub cluster_name: String,
    /// The identity of the data directory, chosen at random when the directory was formatted.
    pub incarnation: Incarnation,
    /// Number of the node in its cluster; 0 before it joins one.
    pub node: NodeId,
    /// The random id of the process run that wrote this manifest.
    pub boot_id: BootId,
    /// A counter that is reserved for changes of the shard count. This version never raises it, because a node refuses
    /// to start with a different shard count.
    pub placement_epoch: u64,
    /// The number of shards (threads) over which the node distributes its Raft groups.
    pub shard_count: u16,
    /// The election timeout that this node assumes to have been in force before its start; 0 means the default.
    ///
    /// After hearing from its leader, a follower refuses to vote for other nodes for one election timeout (*leader
    /// stickiness*). The leader's read lease relies on this promise. The stored timeout is at least as long as any
    /// promise that may still be in force, so that a restart cannot break one.
    pub sticky_election_timeout: Ticks,
    /// An index in the log of group 0. Some entries of that log tell nodes to create replicas. This node has done so
    /// for all entries up to this index, and must not do it again when it replays them.
    pub created_up_to: Index,
    /// The *stamp* of the groups that were created by the entry at `created_up_to`, or 0 if it is unknown. A stamp
    /// distinguishes groups that were given the same id. If the entry at that index later has a different stamp, group
    /// 0 has lost entries.
    pub created_stamp: Stamp,
    /// The number of the *history* of group 0 in which `created_up_to` is valid. A new history starts with each *forced
    /// recovery*, in which an operator forces the group to continue without its quorum. The same index can name
    /// different entries in different histories.
    pub created_history: u32,
    /// A *ballot* is the unique number of one attempt at a forced recovery (see `created_history`). This is the
    /// greatest ballot that this node has promised to follow.
    pub promised_ballot: Ballot,
    /// The number of nodes with which the cluster was formed; 0 before the node joins a cluster.
    pub founders: u16,
    /// All logs of the node, sorted by id.
    pub logs: Vec<LogListing>,
    /// The encoded initial configuration of the cluster. Empty if the manifest does not store it, as in formats 1 and
    /// 2.
    pub genesis: Vec<u8>,
    /// The list of replaced nodes, in an encoding that storage does not interpret. Empty if there are none.
    pub replacements: Vec<u8>,
}

/// The on-disk layout of the fixed start of the body, as drawn in the module documentation.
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

/// The on-disk layout of one log's entry, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct LogLayout {
    id: U32,
    zero: U32,
    placement_epoch: U64,
}

/// The on-disk layout of the two optional fields that concern forced recoveries.
#[derive(Clone, Copy, Default, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct RecoveryLayout {
    promised_ballot: U64,
    created_history: U32,
}

impl NodeManifest {
    /// Returns whether this is node 1 of a cluster that was formed with a single node. Other nodes may have joined
    /// since.
    #[must_use]
    pub fn is_sole_founder(&self) -> bool {
        (self.founders, self.node) == (1, NodeId::new(1))
    }

    /// Returns the manifest of a newly formatted data directory, in which only the incarnation is set.
    #[must_use]
    pub const fn blank(incarnation: Incarnation) -> Self {
        Self {
            cluster: ClusterId::ZERO,
            cluster_name: String::new(),
            incarnation,
            node: NodeId::new(0),
            boot_id: BootId::new(0),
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

    /// Returns how many bytes of the file are left for `replacements`. On a node with up to 128 shards, this is enough
    /// to list seven replaced nodes with long addresses.
    #[must_use]
    pub fn replacements_bytes_max(&self) -> usize {
        let other_bytes = size_of::<HeaderLayout>() + self.logs.len() * LOG_BYTES + STAMP_BYTES;
        FILE_BYTES
            - MANIFEST_HEADER_BYTES
            - other_bytes
            - size_of::<RecoveryLayout>()
            - GENESIS_BYTES_MAX
    }

    /// Encodes the manifest's body, without the header that all manifests share.
    ///
    /// # Panics
    /// Panics if there are more than `LOGS_MAX` logs, if the cluster's name is too long, or if the length of the
    /// replacements exceeds a `u16`. The caller must keep that length within `replacements_bytes_max`.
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

    /// Parses the body of a node's manifest.
    ///
    /// # Errors
    /// Returns `ManifestError::InvalidBody` if the bytes are not a valid body.
    pub fn parse(body: &[u8]) -> Result<Self, ManifestError> {
        Self::try_parse(body).ok_or(ManifestError::InvalidBody)
    }

    fn try_parse(body: &[u8]) -> Option<Self> {
        let (header, rest) = HeaderLayout::ref_from_prefix(body).ok()?;
        let count = usize::from(header.logs.get());
        if count > limits::LOGS_MAX {
            return None;
        }
        let (logs, rest) = rest.split_at_checked(count * LOG_BYTES)?;
        let (created_stamp, trailer) = match rest {
            [] => (0, rest),
            _ => {
                let (stamp, trailer) = rest.split_first_chunk()?;
                (u64::from_le_bytes(*stamp), trailer)
            }
        };
        let replacements_length = header.replacements_length.get();
        let (recovery, trailer) = match replacements_length & HAS_RECOVERY {
            0 => (RecoveryLayout::default(), trailer),
            _ => RecoveryLayout::read_from_prefix(trailer).ok()?,
        };
        let (replacements, genesis) =
            trailer.split_at_checked((replacements_length & !HAS_RECOVERY).into())?;
        let name = header.name.get(..usize::from(header.name_length.get()))?;
        let logs = logs.as_chunks::<LOG_BYTES>().0.iter().map(|log| {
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
            boot_id: BootId::new(header.boot_id.get()),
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
            boot_id: BootId::new(3),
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
    fn recovery_fields_round_trip_with_genesis_and_replacements() {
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
    fn the_node_manifest_encoding_is_stable() {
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
    fn a_manifest_round_trips_and_truncations_are_refused() {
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
                assert_eq!(cut, Err(ManifestError::InvalidBody));
            }
        }
    }

    #[test]
    fn a_name_longer_than_its_field_is_refused() {
        let mut bytes = manifest().encode();
        bytes[68] = 65;
        assert_eq!(NodeManifest::parse(&bytes), Err(ManifestError::InvalidBody));
    }
}
