//! Compares the setting `cluster.name` with the cluster that a data directory belongs to.
//!
//! A member ignores the setting. If the two differ, the host probably has the file or the disk of another cluster.

use crate::cluster::services::name_mismatch;
use crate::local::identity;
use margay_engine::codes::Code;
use margay_node::config::Layers;
use std::path::Path;

/// Returns the setting, which a node may have without `cluster.nodes`. The result is empty if it is not set.
pub(in crate::verbs) fn configured(layers: &Layers) -> &str {
    let name = layers
        .get("cluster.name")
        .map_or("", |(value, _)| value.trim());
    if name == "none" { "" } else { name }
}

/// Returns a warning if the directory belongs to a cluster with another name than `configured`.
pub(in crate::verbs) fn warning(directory: &Path, configured: &str) -> Option<(Code, String)> {
    let node = identity::read(directory)
        .ok()
        .filter(|it| !it.cluster.is_zero())?;
    Some((
        Code::ClusterMismatch,
        name_mismatch(configured, &node.cluster_name)?,
    ))
}
