//! Both versions at once, with users of a door, options that change, idempotency keys and a backup as a stream.

use super::KEPT_IN;
use crate::doors;
use crate::harness::{Cluster, Version};
use crate::programs::demand_tally_client;
use std::path::Path;

#[test]
fn the_client_of_the_tally_works_with_a_server_of_the_other_version() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_tally_client(released, &Cluster::form(&[today]));
    demand_tally_client(today, &Cluster::form(&[released]));
}

/// The kept files of a release come from here, when they are asked for.
#[test]
fn todays_server_gives_proxies_of_both_versions_what_released_ones_wrote() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let kept = std::env::var_os(KEPT_IN);
    let folder = kept.as_ref().map_or(scratch.path(), Path::new);
    doors::make(released, folder);
    doors::demand_directory(folder, released);
    doors::demand_directory(folder, today);
    doors::demand_backup(folder);
}
