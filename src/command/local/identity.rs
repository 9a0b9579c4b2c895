//! Reads the identity of a node directly from the files in its data directory, and encodes a new identity for
//! `margay format`.
//!
//! * The *manifest* holds the node's cluster, its number, and its *incarnation* (the id of the data directory).
//! * A *blank* node belongs to no cluster yet.
//! * The *founders* are the nodes with which the cluster was formed. They are listed in the *genesis*, a part of the
//!   manifest.
//! * The *node table* is a separate file that records later changes of the cluster's nodes.
//!
//! The manifest and the node table are each stored in two copies.

use super::data_directory::{MANIFEST_FILES, io_failure};
use margay_client::input::{REPORT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::manifest::{
    ManifestCopy, ManifestError, ManifestKind, NODES_FILE_NAMES, choose_current,
};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_types::{ClusterId, Incarnation, NodeId};
use margay_wire::admin::{KeptNodes, NodeEnd, NodeRow, NodeTable};
use margay_wire::genesis::{Genesis, NODES_MAX};
use rustix::rand::{GetRandomFlags, getrandom};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Encodes the manifest of a blank node, which contains only its incarnation. The same bytes go into both copies of the
/// manifest.
pub(crate) fn blank_manifest(incarnation: Incarnation) -> Vec<u8> {
    let copy = ManifestCopy {
        counter: 1,
        body: NodeManifest::blank(incarnation).encode(),
    };
    copy.encode(ManifestKind::Node)
}

/// Reads the manifest of the node.
///
/// # Errors
/// * `NewerFormat` if a later version of Margay wrote the manifest.
/// * `IdentityDamaged` if neither copy is usable.
/// * The error of the file system if a file exists but cannot be read.
pub(crate) fn read(directory: &Path) -> Result<NodeManifest, Failure> {
    let [first, second] =
        MANIFEST_FILES.map(|name| read_copy(&directory.join(name), ManifestKind::Node));
    let chosen =
        choose_current(first?, second?).map_err(|error| manifest_failure(directory, error))?;
    NodeManifest::parse(&chosen.copy.body).map_err(|error| manifest_failure(directory, error))
}

/// Reads the file with the node table. Returns `None` if it has no usable copy.
fn stored_nodes(directory: &Path) -> Result<Option<KeptNodes>, Failure> {
    let [first, second] =
        NODES_FILE_NAMES.map(|name| read_copy(&directory.join(name), ManifestKind::Nodes));
    let chosen = choose_current(first?, second?).ok();
    Ok(chosen.and_then(|chosen| KeptNodes::decode(&chosen.copy.body)))
}

/// Returns the node table as the cluster has committed it. Returns `None` if none is stored, or after an I/O error.
pub(crate) fn node_table(directory: &Path) -> Option<NodeTable> {
    Some(stored_nodes(directory).ok()??.table)
}

/// Returns the rows of the node table, each with the node's newest address. There are no rows if the cluster's nodes
/// have never changed. Returns `None` after an I/O error.
fn node_rows(directory: &Path) -> Option<Vec<NodeRow>> {
    let mut stored = stored_nodes(directory).ok()?.unwrap_or_default();
    for address in &stored.addresses {
        address.apply_to(&mut stored.table.rows);
    }
    Some(stored.table.rows)
}

/// Returns the address under which this node took part in the founding of its cluster. Returns `None` for a blank node,
/// and for a node that joined the cluster later or replaced a member.
fn founder_address(node: &NodeManifest) -> Option<String> {
    let genesis = Genesis::decode(&node.genesis).ok()?;
    Some(genesis.member(node.incarnation)?.genesis.address.clone())
}

/// Returns the address by which the cluster knows the node, or `None` if the directory is unreadable or does not record
/// it.
pub(crate) fn known_address(directory: &Path) -> Option<String> {
    let node = read(directory).ok()?;
    let mut rows = node_rows(directory)?.into_iter();
    let row = rows.find(|it| it.incarnation == node.incarnation);
    row.map(|it| it.address).or_else(|| founder_address(&node))
}

/// Returns the former addresses of founders, if no member has them now. Such a founder has left, was removed or
/// replaced, or has moved. The result may also contain the address of a departed node that joined early.
pub(crate) fn departed_founders(directory: &Path) -> Vec<String> {
    let rows = node_rows(directory).unwrap_or_default();
    let manifest = read(directory).ok();
    let genesis = manifest.and_then(|it| Genesis::decode(&it.genesis).ok());
    // Report no founder if there are no rows. The table is then either unreadable, or the cluster has only its founders
    // or their replacements.
    let founders = genesis.iter().flat_map(Genesis::nodes);
    let founders = founders.filter(|_| !rows.is_empty()).map(|it| &it.address);
    // A directory of an old format has no genesis. So also treat each node numbered up to `NODES_MAX` as a possible
    // founder: that is the highest number that a founder can have.
    let early_nodes = rows
        .iter()
        .filter(|it| usize::from(it.node.number()) <= NODES_MAX)
        .map(|it| &it.address);
    let is_vacant = |address: &&String| {
        rows.iter()
            .all(|it| it.is_gone() || it.address != **address)
    };
    let vacant: BTreeSet<&String> = founders.chain(early_nodes).filter(is_vacant).collect();
    vacant.into_iter().cloned().collect()
}

/// The cluster that a node belongs to, and the node's number and address in it.
pub(crate) struct Membership {
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: String,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// The address by which the cluster knows the node.
    pub(crate) address: String,
    /// Whether this directory took part in the founding, rather than joining or replacing a member later.
    pub(crate) is_founder: bool,
}

/// Returns the node's membership in its cluster. Returns `None` while the node is blank, or does not know its address.
///
/// # Errors
/// See [`read`].
pub(crate) fn membership(directory: &Path) -> Result<Option<Membership>, Failure> {
    let node = read(directory)?;
    let address = known_address(directory).filter(|_| !node.cluster.is_zero());
    Ok(address.map(|address| Membership {
        is_founder: founder_address(&node).is_some(),
        cluster: node.cluster,
        cluster_name: node.cluster_name,
        node: node.node,
        incarnation: node.incarnation,
        address,
    }))
}

/// Checks that this node is still a member, as far as its own node table knows. For example, a node that has left or
/// was replaced must not run again.
///
/// # Errors
/// Returns `NodeGone` with the cause, or the error of the file system.
pub(crate) fn require_not_gone(directory: &Path, node: &NodeManifest) -> Result<(), Failure> {
    let Some(departure) =
        stored_nodes(directory)?.and_then(|stored| stored.end_of(node.incarnation))
    else {
        return Ok(());
    };
    let subcommand = match departure {
        NodeEnd::GivenUp => format!("replace {}", node.node),
        NodeEnd::Left | NodeEnd::Removed | NodeEnd::Replaced | NodeEnd::Forgotten | _ => {
            "join".to_owned()
        }
    };
    Err(Failure::new(Code::NodeGone)
        .with("node", format!("{} of cluster {}", node.node, node.cluster_name))
        .with("reason", departure)
        .with("directory", format!("{}, kept as it is", directory.display()))
        .remedy("do not start this directory again")
        .remedy(format!(
            "to use this host again, start it with a new directory, then: margay node {subcommand} ADDRESS"
        )))
}

/// Returns the number of shards (worker threads, each with its own log) that the node's first start has fixed. Returns
/// `None` if the node has no logs yet.
pub(crate) fn fixed_shard_count(node: &NodeManifest) -> Option<usize> {
    (!node.logs.is_empty()).then_some(usize::from(node.shard_count))
}

/// Reads one copy of the manifest or of the node table. The outer error is an I/O error. The inner error means that the
/// copy is missing or unusable.
fn read_copy(
    path: &Path,
    kind: ManifestKind,
) -> Result<Result<ManifestCopy, ManifestError>, Failure> {
    match read_file(path, REPORT_BYTES_MAX) {
        Ok(bytes) => Ok(ManifestCopy::parse(kind, &bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Err(ManifestError::NotAManifest)),
        Err(error) => Err(io_failure(path, &error)),
    }
}

fn manifest_failure(directory: &Path, error: ManifestError) -> Failure {
    let path = directory.display();
    match error {
        ManifestError::Newer { found, known } => Failure::new(Code::NewerFormat)
            .with("directory", path)
            .with("format", found)
            .with("known", format!("up to {known} by this binary"))
            .remedy("start the version that wrote it, or a later one"),
        ManifestError::NotAManifest
        | ManifestError::Checksum { .. }
        | ManifestError::InvalidBody => Failure::new(Code::IdentityDamaged)
            .with("directory", path)
            .with(
                "reason",
                format!("neither copy of the manifest can be used: {error}"),
            )
            .remedy(
                "leave this node down and check the others, which have its data: margay status",
            ),
    }
}

/// Generates a random incarnation, which is unique to one directory.
///
/// # Errors
/// Fails if the kernel returns no random bytes.
pub(crate) fn random_incarnation() -> io::Result<Incarnation> {
    let mut bytes = [0; 16];
    let count = getrandom(&mut bytes[..], GetRandomFlags::empty())?;
    assert_eq!(
        count,
        bytes.len(),
        "the kernel gives 16 random bytes at once"
    );
    Ok(Incarnation::new(bytes))
}
