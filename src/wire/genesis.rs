//! Encodes and validates the *genesis*, a cluster's initial configuration: its name and its first nodes.
//!
//! The cluster id is the 128-bit XXH3 hash of the encoded genesis, little-endian. Each genesis has exactly one
//! (canonical) encoding, so repeating a bootstrap with the same list of nodes forms the same cluster.
//!
//! The encoding is a `Head` and the cluster's name. Then, for each node in the order of the node ids, it has a
//! `NodeHead` and the node's address.
//!
//! An *incarnation* is the id of a node's data directory. The *rules* (`Rules`) are the cluster version, which
//! determines the features that the nodes may use. A cluster starts with the newest rules that all its nodes support.
//!
//! The genesis also defines the first Raft configuration of group 0, the cluster's metadata group. Every node of the
//! genesis is a voter. Node ids and replica numbers count from 1, in the order of the nodes. That order depends on the
//! rules:
//!
//! * Before [`Rules::MEMBERS`], the nodes are sorted by their incarnations.
//! * With `Rules::MEMBERS` or later, the operator chooses the order. A different order forms a different cluster.

use crate::error::WireError;
use crate::layout;
use margay_types::{ClusterId, Incarnation, NodeId, ReplicaNumber, Rules};
use xxhash_rust::xxh3::xxh3_128;
use zerocopy::little_endian::U16;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The maximum number of nodes in a new cluster. All of them are voters of group 0, the metadata group.
pub const NODES_MAX: usize = 7;

/// The maximum length of the name of a cluster or a keyspace.
pub const NAME_BYTES_MAX: usize = 64;

/// The maximum number of shards of a node.
pub const SHARDS_MAX: u16 = 256;

/// The maximum length of a `host:port` address. A host name has at most 253 bytes.
pub const ADDRESS_BYTES_MAX: usize = 260;

const FORMAT_NAME: &str = "genesis";
const MAGIC: [u8; 8] = *b"MGGENES\0";
/// The version of the encoding. It is unrelated to the cluster version.
const VERSION: u16 = 2;

/// One of the nodes with which a cluster is formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GenesisNode {
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The `host:port` at which the other nodes reach this node.
    pub address: String,
    /// The node's number of shards. The node divides its Raft groups among its shards.
    pub shards: u16,
}

/// A voter in the initial configuration of group 0, the metadata group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GenesisMember<'a> {
    /// The node's id.
    pub node: NodeId,
    /// The number of the node's replica of group 0.
    pub replica: ReplicaNumber,
    /// The node's entry in the genesis, with its incarnation and its address.
    pub genesis: &'a GenesisNode,
}

/// The initial configuration of a cluster: its name, its cluster version (`Rules`), and its first nodes in the order of
/// their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    name: String,
    rules: Rules,
    nodes: Vec<GenesisNode>,
}

/// The layout of the fields before the cluster's name. `name_bytes` is the length of that name.
///
/// `rules` is zero for `Rules::FIRST`, so that nodes that know no later rules can read the genesis.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Head {
    magic: [u8; 8],
    version: U16,
    node_count: U16,
    name_bytes: U16,
    rules: U16,
}

/// The layout of the fields before the address of a node. `address_bytes` is the length of that address.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct NodeHead {
    incarnation: [u8; 16],
    address_bytes: U16,
    shards: U16,
}

impl Genesis {
    /// Creates a genesis with the oldest cluster version, `Rules::FIRST`. The nodes are sorted by their incarnations.
    ///
    /// # Errors
    /// Fails in these cases:
    /// * There are no nodes, or too many.
    /// * An incarnation is zero, or occurs twice.
    /// * The name, an address or a number of shards is invalid.
    pub fn new(name: String, nodes: Vec<GenesisNode>) -> Result<Self, WireError> {
        Self::listed(name, nodes, Rules::FIRST)
    }

    /// Creates a genesis with the cluster version `rules`. With `Rules::MEMBERS` or later, the nodes are numbered in
    /// the order in which `nodes` lists them. With an older version, they are first sorted by their incarnations.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Self::new`].
    pub fn listed(name: String, nodes: Vec<GenesisNode>, rules: Rules) -> Result<Self, WireError> {
        let genesis = Self { name, rules, nodes }.with_rules(rules);
        genesis.check()?;
        Ok(genesis)
    }

    /// Returns this genesis with the cluster version `rules`, which all its nodes must support. If `rules` is older
    /// than [`Rules::MEMBERS`], this also sorts the nodes by their incarnations.
    #[must_use]
    pub fn with_rules(mut self, rules: Rules) -> Self {
        if rules < Rules::MEMBERS {
            self.nodes.sort_by_key(|node| node.incarnation);
        }
        Self { rules, ..self }
    }

    /// Returns the cluster version with which the cluster starts.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns the cluster's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the nodes, in the order of their ids.
    #[must_use]
    pub fn nodes(&self) -> &[GenesisNode] {
        &self.nodes
    }

    /// Returns the initial members of group 0, the metadata group. Their node ids and replica numbers count from 1, in
    /// the order of the nodes.
    pub fn members(&self) -> impl Iterator<Item = GenesisMember<'_>> {
        (1_u16..)
            .zip(&self.nodes)
            .map(|(number, genesis)| GenesisMember {
                node: NodeId::new(number),
                replica: ReplicaNumber::new(number),
                genesis,
            })
    }

    /// Returns the initial member whose data directory has the id `incarnation`, if there is one.
    #[must_use]
    pub fn member(&self, incarnation: Incarnation) -> Option<GenesisMember<'_>> {
        self.members()
            .find(|member| member.genesis.incarnation == incarnation)
    }

    /// Returns the cluster's id, which is the hash of the encoded genesis.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        ClusterId::new(xxh3_128(&self.encode()).to_le_bytes())
    }

    /// Returns the canonical encoding of this genesis.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let head = Head {
            magic: MAGIC,
            version: U16::new(VERSION),
            node_count: length(self.nodes.len()),
            name_bytes: length(self.name.len()),
            rules: match self.rules {
                Rules::FIRST => U16::ZERO,
                newer => newer.number().into(),
            },
        };
        let mut bytes = head.as_bytes().to_vec();
        bytes.extend_from_slice(self.name.as_bytes());
        for node in &self.nodes {
            let head = NodeHead {
                incarnation: node.incarnation.bytes(),
                address_bytes: length(node.address.len()),
                shards: U16::new(node.shards),
            };
            bytes.extend_from_slice(head.as_bytes());
            bytes.extend_from_slice(node.address.as_bytes());
        }
        bytes
    }

    /// Decodes a genesis. Accepts only bytes that `encode` could have written.
    ///
    /// # Errors
    /// Fails if the bytes are not a genesis, have an unknown encoding version or cluster version, are not canonical, or
    /// exceed a limit.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (head, rest) = layout::take::<Head>(FORMAT_NAME, bytes)?;
        if head.magic != MAGIC {
            return Err(WireError::NotThisFormat { what: FORMAT_NAME });
        }
        if head.version.get() != VERSION {
            let number = u64::from(head.version.get());
            return Err(WireError::BadNumber {
                what: "genesis version",
                number,
            });
        }
        let rules = match head.rules.get() {
            0 => Rules::FIRST,
            newer => Rules::new(newer),
        };
        if head.rules.get() == Rules::FIRST.number() || rules > Rules::NEWEST {
            let number = u64::from(rules.number());
            return Err(WireError::BadNumber {
                what: "genesis rules",
                number,
            });
        }
        let (name, mut rest) = text("genesis name", rest, head.name_bytes)?;
        let mut nodes = Vec::new();
        for _ in 0..head.node_count.get() {
            let (node, remainder) = layout::take::<NodeHead>("genesis node", rest)?;
            let (address, remainder) = text("genesis address", remainder, node.address_bytes)?;
            nodes.push(GenesisNode {
                incarnation: Incarnation::new(node.incarnation),
                address,
                shards: node.shards.get(),
            });
            rest = remainder;
        }
        layout::end(FORMAT_NAME, rest)?;
        let genesis = Self { name, rules, nodes };
        genesis.check()?;
        Ok(genesis)
    }

    /// Validates the name and the nodes. Incarnations must be distinct and not zero. Before `Rules::MEMBERS`, they must
    /// also be in ascending order.
    fn check(&self) -> Result<(), WireError> {
        check_name("cluster name", &self.name)?;
        let count = self.nodes.len();
        if count > NODES_MAX {
            return Err(WireError::TooLong {
                what: "genesis nodes",
                have: count,
                max: NODES_MAX,
            });
        }
        let mut incarnations: Vec<_> = self.nodes.iter().map(|node| node.incarnation).collect();
        if self.rules >= Rules::MEMBERS {
            incarnations.sort_unstable();
        }
        let Some(first) = incarnations.first() else {
            return Err(WireError::Short {
                what: "genesis nodes",
                need: 1,
                have: 0,
            });
        };
        if first.is_zero() {
            return Err(WireError::BadNumber {
                what: "genesis incarnation",
                number: 0,
            });
        }
        if !incarnations.is_sorted_by(|one, next| one < next) {
            return Err(WireError::NotSorted {
                what: "genesis incarnations",
            });
        }
        for node in &self.nodes {
            check_address("genesis address", &node.address)?;
            if node.shards == 0 || node.shards > SHARDS_MAX {
                return Err(WireError::BadNumber {
                    what: "genesis shards",
                    number: u64::from(node.shards),
                });
            }
        }
        Ok(())
    }
}

/// Checks that `name` consists of 1 to [`NAME_BYTES_MAX`] characters from `a-z A-Z 0-9 . _ -`. `what` names the field
/// in the error.
///
/// # Errors
/// Fails if the name is empty, is too long, or contains another character.
pub fn check_name(what: &'static str, name: &str) -> Result<(), WireError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    check_text(what, name, NAME_BYTES_MAX, is_legal)
}

/// Checks that `address` consists of 1 to [`ADDRESS_BYTES_MAX`] visible ASCII characters. The address is not parsed
/// here. `what` names the field in the error.
///
/// # Errors
/// Fails if the address is empty, is too long, or contains another character.
pub fn check_address(what: &'static str, address: &str) -> Result<(), WireError> {
    check_text(what, address, ADDRESS_BYTES_MAX, |byte| {
        byte.is_ascii_graphic()
    })
}

fn check_text(
    what: &'static str,
    text: &str,
    max: usize,
    is_legal: impl Fn(u8) -> bool,
) -> Result<(), WireError> {
    if text.len() > max {
        return Err(WireError::TooLong {
            what,
            have: text.len(),
            max,
        });
    }
    if text.is_empty() || !text.bytes().all(is_legal) {
        return Err(WireError::BadText { what });
    }
    Ok(())
}

/// Decodes the first `length` bytes as UTF-8. Returns that text and the remaining bytes.
fn text<'a>(
    what: &'static str,
    bytes: &'a [u8],
    length: U16,
) -> Result<(String, &'a [u8]), WireError> {
    let need = usize::from(length.get());
    let (text, remainder) = bytes.split_at_checked(need).ok_or(WireError::Short {
        what,
        need,
        have: bytes.len(),
    })?;
    let text = core::str::from_utf8(text).map_err(|_| WireError::BadText { what })?;
    Ok((text.to_owned(), remainder))
}

/// Encodes a length or a count as a 16-bit field.
fn length(bytes: usize) -> U16 {
    U16::new(u16::try_from(bytes).expect("`check` bounds every length far below 65,536"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn node(byte: u8, address: &str) -> GenesisNode {
        GenesisNode {
            incarnation: Incarnation::new([byte; 16]),
            address: address.to_owned(),
            shards: u16::from(byte),
        }
    }

    fn genesis() -> Genesis {
        let nodes = vec![node(9, "c:7400"), node(1, "a:7400"), node(5, "b:7400")];
        Genesis::new("prod".to_owned(), nodes).expect("a legal genesis")
    }

    #[test]
    fn under_older_rules_the_order_of_the_nodes_does_not_matter() {
        let nodes = vec![node(5, "b:7400"), node(1, "a:7400"), node(9, "c:7400")];
        let other = Genesis::new("prod".to_owned(), nodes).expect("a legal genesis");
        assert_eq!(other.cluster_id(), genesis().cluster_id());
        let ids: Vec<_> = other
            .members()
            .map(|m| (m.node.number(), m.genesis.address.as_str()))
            .collect();
        assert_eq!(ids, [(1, "a:7400"), (2, "b:7400"), (3, "c:7400")]);
        assert_eq!(
            other
                .member(Incarnation::new([5; 16]))
                .map(|m| m.replica.number()),
            Some(2)
        );
    }

    #[test]
    fn under_newer_rules_the_order_determines_node_ids_and_cluster_id() {
        let listed = |bytes: [u8; 3], rules| {
            let nodes = bytes.map(|byte| node(byte, "a:1")).to_vec();
            Genesis::listed("prod".to_owned(), nodes, rules)
        };
        let unsorted = listed([9, 1, 5], Rules::MEMBERS).expect("legal");
        let first = unsorted.member(Incarnation::new([9; 16]));
        assert_eq!(first.map(|it| it.node), Some(NodeId::new(1)));
        assert_eq!(Genesis::decode(&unsorted.encode()).as_ref(), Ok(&unsorted));
        let sorted = listed([1, 5, 9], Rules::MEMBERS).expect("legal");
        assert_ne!(unsorted.cluster_id(), sorted.cluster_id());
        assert_eq!(
            listed([9, 1, 5], Rules::EVENTS),
            listed([1, 5, 9], Rules::EVENTS)
        );
        assert!(listed([9, 1, 9], Rules::MEMBERS).is_err());
        assert!(listed([9, 0, 5], Rules::MEMBERS).is_err());
        let rules = Rules::EVENTS;
        assert!(Genesis::decode(&Genesis { rules, ..unsorted }.encode()).is_err());
    }

    #[test]
    fn a_different_address_or_name_changes_the_cluster_id() {
        let nodes = vec![node(9, "c:7400"), node(1, "a:7400"), node(5, "b:7401")];
        let other = Genesis::new("prod".to_owned(), nodes).expect("a legal genesis");
        assert_ne!(other.cluster_id(), genesis().cluster_id());
    }

    /// Existing data directories identify their cluster by this hash, so it must never change.
    #[test]
    fn the_encoding_and_its_hash_never_change() {
        let genesis = Genesis::new("one".to_owned(), vec![node(1, "a:1")]).expect("legal");
        let mut bytes = b"MGGENES\0\x02\0\x01\0\x03\0\0\0one".to_vec();
        bytes.extend_from_slice(&[1; 16]);
        bytes.extend_from_slice(b"\x03\0\x01\0a:1");
        assert_eq!(genesis.encode(), bytes);
        assert_eq!(
            u128::from_le_bytes(genesis.cluster_id().bytes()),
            0x695b_b6ad_19bf_b630_3eab_e7af_886b_6931
        );
        assert_eq!(Genesis::decode(&bytes), Ok(genesis));
    }

    #[test]
    fn a_non_canonical_genesis_is_refused() {
        let twice = vec![node(1, "a:1"), node(1, "b:1")];
        assert!(Genesis::new("x".to_owned(), twice).is_err());
        assert!(Genesis::new("x".to_owned(), vec![]).is_err());
        assert!(Genesis::new("x".to_owned(), vec![node(0, "a:1")]).is_err());
        assert!(Genesis::new("a b".to_owned(), vec![node(1, "a:1")]).is_err());
        assert!(Genesis::new("x".to_owned(), vec![node(1, "")]).is_err());
        let many = (1..=8).map(|byte| node(byte, "a:1")).collect();
        assert!(Genesis::new("x".to_owned(), many).is_err());
        let mut longer = genesis().encode();
        longer.push(0);
        assert!(Genesis::decode(&longer).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic_and_what_decodes_is_canonical(
            keep in 0_usize..100,
            tail in proptest::collection::vec(any::<u8>(), 0..60),
        ) {
            let mut bytes = genesis().encode();
            bytes.truncate(keep);
            bytes.extend(tail);
            if let Ok(genesis) = Genesis::decode(&bytes) {
                prop_assert_eq!(genesis.encode(), bytes);
            }
        }
    }
}
