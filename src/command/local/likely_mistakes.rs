//! Detects settings that are valid, but are probably mistakes.

use super::identity::{self, fixed_shard_count};
use margay_node::config::{Config, Layers};
use std::path::Path;

/// The settings that are checked for an unexpanded `~` or `$` at the start of a path.
const PATH_SETTINGS: [&str; 4] = ["data", "security.ca", "security.cert", "security.key"];

/// Returns a warning for each setting that is probably a mistake.
pub(super) fn likely_mistakes(layers: &Layers) -> Vec<String> {
    let value = |key: &str| layers.get(key).map_or("", |(text, _)| text.trim());
    let mut warnings: Vec<String> = Vec::new();
    // A single number names a core, but may have been meant as a count. Warn only while the first start has not yet
    // fixed the number of shards (worker threads).
    if let Ok(core @ 1..) = value("shards.cores").parse::<usize>()
        && !identity::read(Path::new(value("data")))
            .is_ok_and(|it| fixed_shard_count(&it).is_some())
    {
        warnings.push(format!(
            "`shards.cores` = {core} means one shard, on core number {core}, and the directory keeps its number of \
             shards. For a count write \"anywhere:{core}\"; for that core, \"{core}-{core}\""
        ));
    }
    for key in PATH_SETTINGS
        .into_iter()
        .filter(|it| value(it).starts_with(['~', '$']))
    {
        warnings.push(format!(
            "`{key}` is taken as it is written: nothing expands `~` or variables"
        ));
    }
    for name in value("security.admin").split(',').map(str::trim) {
        if name.contains('=') {
            warnings.push(format!(
                "`security.admin` has the name \"{name}\": write a common name without `CN=`"
            ));
        } else if name.contains([' ', ';']) {
            warnings.push(format!(
                "`security.admin` has \"{name}\" as one name: commas part several"
            ));
        }
    }
    warnings.extend(unlisted_port_warning(layers));
    warnings
}

/// Returns a warning if no entry of `cluster.nodes` has the port on which this node listens. The nodes that form the
/// cluster would then wait for this node at the wrong port. It is not an error, because this node may be meant to join
/// later, or the port may be forwarded, as for a container.
///
/// Warns only if the deadline for forming the cluster (`cluster.found_until`) is set and has not passed.
fn unlisted_port_warning(layers: &Layers) -> Option<String> {
    let config = Config::new(layers).ok()?;
    let (founding, port) = (config.services.founding?, config.listen.port());
    let is_listed = founding
        .nodes
        .iter()
        .any(|it| it.ends_with(&format!(":{port}")));
    (!is_listed && founding.until_seconds? > margay_tls::unix_seconds()).then(|| {
        format!(
            "`listen` has port {port}, and no node of `cluster.nodes` has: unless a port is forwarded or this node \
             is to join later, the founders will not find it"
        )
    })
}
