//! Both versions at once, with queues, `kv`, kept entries, backups and a node that joined.

use super::KEPT_IN;
use crate::grown::Grown;
use crate::harness::{Cluster, Version};
use crate::programs::demand_workers;
use std::path::Path;

#[test]
fn workers_work_with_a_server_of_the_other_version() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_workers(released, &Cluster::form(&[today]));
    demand_workers(today, &Cluster::form(&[released]));
}

/// The kept files of a release come from here, when they are asked for.
#[test]
fn todays_server_opens_a_grown_cluster_and_a_backup_of_the_released_one() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let grown = Grown::make(released);
    if let Some(folder) = std::env::var_os(KEPT_IN) {
        grown.keep(Path::new(&folder));
    }
    grown.demand_directories(today);
    grown.demand_backup(today);
}
