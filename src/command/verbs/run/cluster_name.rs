//! Compares the setting `cluster.name` with the name of the cluster that a data directory belongs to.
//!
//! A node that is already a member stays in its cluster regardless of the setting. If the two names differ, the host
//! probably has the configuration file or the disk of another cluster, which deserves a warning.

use crate::cluster::services::name_mismatch;
use crate::local::identity;
use margay_engine::codes::Code;
use margay_node::config::Layers;
use std::path::Path;

/// Returns the value of `cluster.name`, or an empty string if it is unset or `none`. A node may have this setting
/// without `cluster.nodes`.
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
