//! Settings that are valid, but probably mistakes.

use super::identity::{self, fixed_shard_count};
use margay_node::config::{Config, Layers};
use std::path::Path;

const PATHS: [&str; 4] = ["data", "security.ca", "security.cert", "security.key"];

/// A warning for each of them.
pub(super) fn likely_mistakes(layers: &Layers) -> Vec<String> {
    let value = |key: &str| layers.get(key).map_or("", |(text, _)| text.trim());
    let mut warnings: Vec<String> = Vec::new();
    if let Ok(core @ 1..) = value("shards.cores").parse::<usize>()
        && !identity::read(Path::new(value("data")))
            .is_ok_and(|it| fixed_shard_count(&it).is_some())
    {
        warnings.push(format!(
            "`shards.cores` = {core} means one shard, on core number {core}, and the directory keeps its number of \
             shards. For a count write \"anywhere:{core}\"; for that core, \"{core}-{core}\""
        ));
    }
    for key in PATHS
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
    warnings.extend(unlisted_port(layers));
    warnings
}

/// Warns if the founders would look for this node at another port than its own, and so wait for ever. That can be
/// intended, as with a published port of a container. After the deadline of the founding, the list has no effect.
fn unlisted_port(layers: &Layers) -> Option<String> {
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
