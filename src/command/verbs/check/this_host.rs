//! Gathers the input of `check host` and `check disk`: the cores, the directory and the port that a node with the given
//! settings would use on this host.

use crate::local::capacity::ShardPlan;
use crate::local::data_directory::{has_manifest, io_failure};
use crate::local::identity::{self, fixed_shard_count};
use margay_engine::codes::Failure;
use margay_node::config::{Config, DirectIo, Driver, Fact, Layers, Profile};
use margay_node::runtime::host::inspection::{HostRoot, InspectedHost, interfaces_of};
use margay_node::runtime::{HostCores, ShardPlacement};
use std::io::{self, ErrorKind};
use std::path::{self, Path, PathBuf};

/// Describes this host. The node's shards (worker threads) are assigned to cores as they would be at startup. `data` is
/// the data directory, if the user has named one.
///
/// If `data` is given, `log_space` in the result says whether the shards' logs fit on the disk. Neither io_uring nor
/// the disk's speed is tested here, so `io_uring_test` and `disk_probe` are `None`.
pub(super) fn this_host(config: &Config, data: Option<&Path>) -> Result<InspectedHost, Failure> {
    let cores = HostCores::detect();
    let ShardPlan {
        shards, disk_error, ..
    } = ShardPlan::new(config, &cores, shard_count_of(data)?)
        .map_err(|error| error.into_failure(&config.cores))?;
    let pinned_cores = shards.iter().map(|shard| match shard {
        ShardPlacement::Core(core) => Some(*core),
        ShardPlacement::Anywhere => None,
    });
    let directory = data.map(|data| nearest_folder(data).map_err(|error| io_failure(data, &error)));
    let required = [
        (config.driver == Driver::Uring).then_some(Fact::IoUring),
        (config.direct_io == DirectIo::On).then_some(Fact::DirectIo),
    ];
    Ok(InspectedHost {
        root: HostRoot::real(),
        cores: pinned_cores.collect::<Option<_>>().unwrap_or(cores.allowed),
        shard_count: shards.len(),
        port: config.listen.port(),
        interfaces: interfaces_of(config.listen.ip()),
        directory: directory.transpose()?,
        io_uring_test: None,
        disk_probe: None,
        log_space: data.map(|_| disk_error.map_or(Ok(()), |it| Err(it.reason))),
        reserved_descriptors: config.http_descriptors(),
        required_facts: required.into_iter().flatten().collect(),
    })
}

/// Returns the number of shards that a first start has fixed for the data directory `data`, if any.
pub(super) fn shard_count_of(data: Option<&Path>) -> Result<Option<usize>, Failure> {
    let formatted = data.filter(|data| has_manifest(data));
    let manifest = formatted.map(identity::read).transpose()?;
    Ok(manifest.as_ref().and_then(fixed_shard_count))
}

/// Returns the tuning profile (a set of expectations about the host) that the user chose. If there is none, adds the
/// base profile to `layers` and returns it. The base profile has the expectations that apply to every host.
pub(super) fn profile_or_base(layers: &mut Layers) -> &Profile {
    if layers.profile().is_none() {
        layers.add_profile(Profile::BASE);
    }
    layers.profile().expect("one was added")
}

/// Returns the data directory if it exists, or else its nearest existing ancestor. A host may be checked before
/// `margay format` has created the directory.
fn nearest_folder(data: &Path) -> io::Result<PathBuf> {
    for folder in path::absolute(data)?.ancestors() {
        match folder.canonicalize() {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Ok(found) if !found.is_dir() => return Err(ErrorKind::NotADirectory.into()),
            found => return found,
        }
    }
    Err(ErrorKind::NotFound.into())
}
