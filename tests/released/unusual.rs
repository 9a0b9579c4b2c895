//! Directories that an old release left in an unusual state open whole too.
//!
//! A migration that works on a healthy cluster can still fail on a node that lags, on a log without room, or on the
//! records of an old repair. The release `0c491be` wrote these files: see `format-3/README.md`.

use crate::directories::{
    Kept, Written, demand_answers, demand_sessions, formats, manifest_formats,
};
use crate::harness::{Cluster, Version, eventually, name_spaces};
use margay_wire::admin::SpaceMark;

/// Three nodes, of which the third has replaced a lost one at another address.
pub(crate) const REPLACED: Kept = Kept::new(
    "replaced",
    &["127.64.5.1:17400", "127.64.5.2:17400", "127.64.5.4:17400"],
);

/// Three nodes. All groups were recovered by force from the first one, and the other two were then replaced.
pub(crate) const RECOVERED: Kept = Kept::new(
    "recovered",
    &["127.64.6.1:17400", "127.64.6.2:17400", "127.64.6.3:17400"],
);

/// Three nodes, of which the third has missed all commands, a new keyspace, and the checkpoints.
pub(crate) const LAGGING: Kept = Kept::new(
    "lagging",
    &["127.64.7.1:17400", "127.64.7.2:17400", "127.64.7.3:17400"],
);

/// The three nodes of the first release, killed during a `finalize` that left the third one out.
pub(crate) const FINALIZING: Kept = Kept::new(
    "finalizing",
    &["127.64.3.1:17400", "127.64.3.2:17400", "127.64.3.3:17400"],
);

/// One node whose log has filled a disk of [`FULL_DISK_MIB`], with the values of the keyspace `large`.
pub(crate) const FULL: Kept = Kept::new("full", &["127.64.1.5:17400"]);

pub(crate) const FULL_DISK_MIB: usize = 64;

fn written(kept: &Kept) -> Written {
    Written::read(&formats()[2], kept.name)
}

/// Returns how full the log of a cluster of one shard is.
pub(crate) fn space(cluster: &Cluster) -> SpaceMark {
    eventually("a status", || cluster.nodes[0].status()).shards[0].space
}

#[test]
fn a_cluster_with_a_replaced_node_opens_whole() {
    REPLACED.demand(Version::Today, &written(&REPLACED));
}

#[test]
fn a_cluster_that_was_recovered_by_force_opens_whole() {
    RECOVERED.demand(Version::Today, &written(&RECOVERED));
}

#[test]
fn a_cluster_with_a_lagging_node_opens_whole() {
    LAGGING.demand(Version::Today, &written(&LAGGING));
}

#[test]
fn a_cluster_that_was_killed_during_its_finalize_opens_whole() {
    let written = written(&FINALIZING);
    assert_eq!(
        manifest_formats(&FINALIZING.unpack_unchanged(&written))[8..],
        [1; 4]
    );
    FINALIZING.demand(Version::Today, &written);
}

#[test]
fn a_node_with_a_full_log_opens_whole_and_recovers_by_deleting() {
    let Some(spaces) = name_spaces(&["--mount"]) else {
        return;
    };
    let (today, written) = (Version::Today, written(&FULL));
    let mut cluster = FULL.unpack(&written);
    cluster.nodes[0].use_small_disk(spaces, FULL_DISK_MIB);
    cluster.nodes[0].start(today);
    demand_answers(&cluster, &written.recorded());
    assert_ne!(space(&cluster), SpaceMark::Free);
    cluster.succeeds(today, &["keyspace", "delete", "large", "--yes"]);
    cluster.succeeds(today, &["kv", "put", "map", "late", "value"]);
    demand_sessions(&cluster, &written.recorded());
}
