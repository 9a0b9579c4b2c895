//! Makes the directories of `crate::unusual` with a released server, and opens them with today's.

use super::KEPT_IN;
use crate::directories::{
    Kept, THREE, Written, formats, manifest_formats, write_until_there_are_checkpoints,
};
use crate::harness::{Cluster, Version, name_spaces, text};
use crate::unusual::{FINALIZING, FULL, FULL_DISK_MIB, LAGGING, RECOVERED, REPLACED, space};
use margay_wire::admin::SpaceMark;
use std::fs;
use std::path::Path;
use std::process::Stdio;

fn keep(kept: &Kept, written: &Written) {
    if let Some(folder) = std::env::var_os(KEPT_IN) {
        written.keep(Path::new(&folder), kept.name);
    }
}

fn keep_and_open(kept: &Kept, written: &Written) {
    keep(kept, written);
    kept.demand(Version::Today, written);
}

/// Gives the node at `place` a blank directory at `address`, and lets it replace the old one.
fn replace(cluster: &mut Cluster, released: Version, place: usize, number: &str, address: &str) {
    let node = &mut cluster.nodes[place];
    node.kill();
    fs::remove_dir_all(node.data()).unwrap();
    node.set_address(address);
    node.format(released);
    node.start(released);
    cluster.succeeds(released, &["node", "replace", number, address]);
}

#[test]
fn a_node_is_replaced() {
    let Some([released, _]) = Version::both() else {
        return;
    };
    let mut cluster = REPLACED.cluster();
    let address = cluster.nodes[2].address();
    cluster.nodes[2].set_address("127.64.5.3:17400");
    cluster.start_new(released);
    let recorded = REPLACED.fill(&cluster);
    let number = cluster.nodes[2].number();
    replace(&mut cluster, released, 2, &number, &address);
    cluster.demand_health(released);
    keep_and_open(&REPLACED, &Written::left_by(cluster, &recorded));
}

#[test]
fn all_groups_are_recovered_by_force() {
    let Some([released, _]) = Version::both() else {
        return;
    };
    let mut cluster = RECOVERED.form(released, released);
    RECOVERED.fill(&cluster);
    cluster.demand_agreement();
    let numbers = [0, 1, 2].map(|place| cluster.nodes[place].number());
    cluster.nodes[1..].iter_mut().for_each(|it| it.kill());
    let recover = format!(
        "recover apply --all --keep {} --lost {} --yes",
        numbers[0],
        numbers[1..].join(",")
    );
    cluster.succeeds(released, &Vec::from_iter(recover.split(' ')));
    for place in [1, 2] {
        let address = cluster.nodes[place].address();
        replace(&mut cluster, released, place, &numbers[place], &address);
    }
    cluster.demand_health(released);
    let recorded = RECOVERED.fill(&cluster);
    keep_and_open(&RECOVERED, &Written::left_by(cluster, &recorded));
}

#[test]
fn a_node_is_left_behind() {
    let Some([released, _]) = Version::both() else {
        return;
    };
    let mut cluster = LAGGING.form(released, released);
    cluster.nodes[2].kill();
    let recorded = LAGGING.fill(&cluster);
    write_until_there_are_checkpoints(&cluster);
    cluster.succeeds(
        released,
        &["keyspace", "create", "late", "--machine", "map"],
    );
    keep_and_open(&LAGGING, &Written::left_by(cluster, &recorded));
}

#[test]
fn a_finalize_is_interrupted() {
    let Some([released, _]) = Version::both() else {
        return;
    };
    let first = Written::read(&formats()[0], THREE.name);
    let mut cluster = THREE.open(released, &first);
    cluster.nodes[2].kill();
    let endpoints = cluster.endpoints();
    let mut finalize = released.margay(&["upgrade", "finalize", "--yes", "--timeout", "30s"]);
    finalize.args(["--without", &endpoints[2], "-e", &endpoints[0]]);
    let mut finalize = finalize.stdout(Stdio::null()).spawn().unwrap();
    while manifest_formats(&cluster)[..8]
        .chunks(4)
        .any(|it| it == [1; 4])
    {
        assert_eq!(finalize.try_wait().unwrap(), None);
    }
    let written = Written::left_by(cluster, &first.recorded());
    finalize.kill().unwrap();
    finalize.wait().unwrap();
    keep_and_open(&FINALIZING, &written);
}

#[test]
fn a_log_fills_its_disk() {
    let (Some([released, _]), Some(spaces)) = (Version::both(), name_spaces(&["--mount"])) else {
        return;
    };
    let mut cluster = FULL.cluster();
    cluster.nodes[0].use_small_disk(spaces, FULL_DISK_MIB);
    cluster.start_new(released);
    let recorded = FULL.fill(&cluster);
    cluster.succeeds(
        released,
        &["keyspace", "create", "large", "--machine", "map"],
    );
    let value = cluster.directory().join("value");
    fs::write(&value, vec![0; 512 << 10]).unwrap();
    let is_refused = |key: usize| {
        let mut put = released.margay(&["kv", "put", "large", &key.to_string()]);
        put.args(["--file", text(&value), "-e", &cluster.endpoints()[0]]);
        !put.output().unwrap().status.success() && space(&cluster) != SpaceMark::Free
    };
    assert!((0..2 * FULL_DISK_MIB).any(is_refused), "the disk has room");
    cluster.nodes[0].take_files_from_small_disk();
    keep(&FULL, &Written::of(&cluster, &recorded));
}
