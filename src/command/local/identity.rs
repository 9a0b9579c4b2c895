//! The identity of the node in a data directory. It is read from the manifest before a server starts, and `format`
//! writes a blank one.

use super::data_directory::{MANIFEST_FILES, failed};
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::manifest::{
    ManifestCopy, ManifestError, ManifestKind, NODES_FILE_NAMES, choose,
};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_types::{ClusterId, Incarnation, NodeId};
use margay_wire::admin::{KeptNodes, NodeEnd, NodeRow};
use margay_wire::genesis::{Genesis, NODES_MAX};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The bytes of a blank node's manifest, which has only its incarnation. Both copies are the same.
pub(crate) fn blank(incarnation: Incarnation) -> Vec<u8> {
    let copy = ManifestCopy {
        counter: 1,
        body: NodeManifest::blank(incarnation).encode(),
    };
    copy.encode(ManifestKind::Node)
}

/// Reads the identity of the node.
///
/// # Errors
/// `NewerFormat` with both versions, `IdentityDamaged` when neither copy can be used, or the error of the file system.
pub(crate) fn read(directory: &Path) -> Result<NodeManifest, Failure> {
    let [first, second] =
        MANIFEST_FILES.map(|name| read_copy(&directory.join(name), ManifestKind::Node));
    let chosen = choose(first?, second?).map_err(|error| refused(directory, error))?;
    NodeManifest::parse(&chosen.copy.body).map_err(|error| refused(directory, error))
}

fn stored_nodes(directory: &Path) -> Result<Option<KeptNodes>, Failure> {
    let [first, second] =
        NODES_FILE_NAMES.map(|name| read_copy(&directory.join(name), ManifestKind::Nodes));
    let chosen = choose(first?, second?).ok();
    Ok(chosen.and_then(|chosen| KeptNodes::decode(&chosen.copy.body)))
}

/// Returns the rows of the table of nodes in this directory, with their newest addresses. The table is empty until the
/// nodes of the cluster have changed.
fn node_rows(directory: &Path) -> Option<Vec<NodeRow>> {
    let mut kept = stored_nodes(directory).ok()?.unwrap_or_default();
    for address in &kept.addresses {
        address.apply_to(&mut kept.table.rows);
    }
    Some(kept.table.rows)
}

/// Returns the address under which this node took part in the founding of its cluster. Returns `None` for a blank node,
/// and for one that joined the cluster or replaced a member.
fn founder_address(node: &NodeManifest) -> Option<String> {
    let genesis = Genesis::decode(&node.genesis).ok()?;
    Some(genesis.member(node.incarnation)?.genesis.address.clone())
}

/// The address by which its cluster knows the node, if the directory is here and says so.
pub(crate) fn known_address(directory: &Path) -> Option<String> {
    let node = read(directory).ok()?;
    let mut rows = node_rows(directory)?.into_iter();
    let row = rows.find(|it| it.incarnation == node.incarnation);
    row.map(|it| it.address).or_else(|| founder_address(&node))
}

/// Returns the addresses that founders had, and that no member has now. Those founders have left, were removed or
/// replaced, or have moved.
pub(crate) fn departed_founders(directory: &Path) -> Vec<String> {
    let rows = node_rows(directory).unwrap_or_default();
    let manifest = read(directory).ok();
    let genesis = manifest.and_then(|it| Genesis::decode(&it.genesis).ok());
    // The table has no rows until a node has changed.
    let founders = genesis.iter().flat_map(Genesis::nodes);
    let founders = founders.filter(|_| !rows.is_empty()).map(|it| &it.address);
    // A directory of an old format has no genesis. The founders have the lowest numbers.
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

/// The place of a node in its cluster.
pub(crate) struct Membership {
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: String,
    pub(crate) node: NodeId,
    /// The address by which the cluster knows the node.
    pub(crate) address: String,
    /// Whether this directory took part in the founding, and did not join or replace a member later.
    pub(crate) is_founder: bool,
}

/// Returns the place of the node in its cluster. Returns `None` while the node is blank, or does not know its address.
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
        address,
    }))
}

/// Checks that the node has not written down its end.
///
/// # Errors
/// `NodeGone` with the cause, or the error of the file system.
pub(crate) fn require_not_gone(directory: &Path, node: &NodeManifest) -> Result<(), Failure> {
    let Some(end) = stored_nodes(directory)?.and_then(|kept| kept.end_of(node.incarnation)) else {
        return Ok(());
    };
    let verb = match end {
        NodeEnd::GivenUp => format!("replace {}", node.node),
        NodeEnd::Left | NodeEnd::Removed | NodeEnd::Replaced | NodeEnd::Forgotten | _ => {
            "join".to_owned()
        }
    };
    Err(Failure::new(Code::NodeGone)
        .with("node", format!("{} of cluster {}", node.node, node.cluster_name))
        .with("reason", end)
        .with("directory", format!("{}, kept as it is", directory.display()))
        .remedy("do not start this directory again")
        .remedy(format!("to use this host again, start it with a new directory, then: margay node {verb} ADDRESS")))
}

/// The number of shards for which the directory was created; `None` if the node was never started.
pub(crate) fn fixed_shard_count(node: &NodeManifest) -> Option<usize> {
    (!node.logs.is_empty()).then_some(usize::from(node.shard_count))
}

fn read_copy(
    path: &Path,
    kind: ManifestKind,
) -> Result<Result<ManifestCopy, ManifestError>, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(ManifestCopy::parse(kind, &bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Err(ManifestError::Absent)),
        Err(error) => Err(failed(path, &error)),
    }
}

fn refused(directory: &Path, error: ManifestError) -> Failure {
    let path = directory.display();
    match error {
        ManifestError::Newer { found, known } => Failure::new(Code::NewerFormat)
            .with("directory", path)
            .with("format", found)
            .with("known", format!("up to {known} by this binary"))
            .remedy("start the version that wrote it, or a later one"),
        ManifestError::Absent | ManifestError::Checksum { .. } | ManifestError::Body => {
            Failure::new(Code::IdentityDamaged)
                .with("directory", path)
                .with(
                    "reason",
                    format!("neither copy of the manifest can be used: {error}"),
                )
                .remedy(
                    "leave this node down and check the others, which have its data: margay status",
                )
        }
    }
}
