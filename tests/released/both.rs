//! Both versions at once: clients with servers, nodes with nodes, servers with directories.
//!
//! `.ci/released` runs these tests with the newest release. Without its programs they are skipped.

mod doors;
mod events;
mod grace;
mod growth;
mod workers;

use crate::directories::{COMMANDS, ONE, THREE};
use crate::harness::{Cluster, Load, Shape, Version};
use crate::programs::demand_clients;
use margay_client::operator::{self, Deadline};
use margay_types::Rules;
use std::path::Path;
use std::time::Duration;

/// Names the folder that files of the released server are to be kept in, if any.
const KEPT_IN: &str = "MARGAY_RELEASED_KEPT_IN";

#[test]
fn clients_that_were_built_then_work_with_todays_servers() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_clients(released, &Cluster::form(&[today]));
}

#[test]
fn clients_that_are_built_today_work_with_released_servers() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_clients(today, &Cluster::form(&[released]));
}

#[test]
fn nodes_change_their_version_and_back_one_by_one_under_load() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let mut cluster = Cluster::form(&[released, released, today]);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(COMMANDS);
    demand_clients(released, &cluster);
    let each_and_back = [
        (0, today),
        (0, released),
        (1, today),
        (1, released),
        (2, released),
        (2, today),
    ];
    let all = [(0, today), (1, today)];
    let all_back = [(2, released), (0, released), (1, released)];
    let changes = each_and_back.into_iter().chain(all).chain(all_back);
    for (at, version) in changes {
        cluster.nodes[at].stop();
        // It misses some, and is told by nodes of whichever version.
        load.advance(COMMANDS);
        cluster.nodes[at].start(version);
        load.advance(COMMANDS);
        // Under load, each pause of a busy host would count as a slow machine.
        load.hold(|| cluster.demand_health(version));
    }
    load.finish();
    cluster.demand_agreement();
}

/// Nothing is raised before all nodes have the new version, and then there is no way back. If the release has
/// today's rules, there is nothing to raise, and the way back stays open.
#[test]
fn a_cluster_is_raised_under_load_once_all_its_nodes_are_new() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let mut cluster = Cluster::form(&[released, released, today]);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(COMMANDS);
    let deadline = Deadline::after(Duration::from_secs(30));
    let rules = operator::newest_rules(&cluster.nodes[0].address(), deadline).expect("it runs");
    let finalize = ["upgrade", "finalize", "--yes"];
    if rules < Rules::NEWEST {
        cluster.demand_refusal(today, &finalize);
    }
    for at in [0, 1] {
        cluster.nodes[at].stop();
        cluster.nodes[at].start(today);
        load.advance(COMMANDS);
    }
    load.hold(|| cluster.demand_health(today));
    let first = cluster.succeeds(today, &finalize);
    let is_raised = !first.contains("nothing to raise");
    assert!(is_raised || rules == Rules::NEWEST, "{first}");
    let again = cluster.succeeds(today, &finalize);
    assert!(again.contains("nothing to raise"), "{again}");
    load.advance(COMMANDS);
    load.finish();
    demand_clients(released, &cluster);
    cluster.demand_agreement();
    cluster.nodes[0].stop();
    if is_raised {
        cluster.nodes[0].demand_refusal(released);
    } else {
        cluster.nodes[0].start(released);
        cluster.demand_health(released);
    }
}

#[test]
fn the_released_server_opens_what_todays_has_written() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    for kept in [ONE, THREE] {
        kept.demand(released, &kept.make(released, today));
    }
}

/// The kept files of a release come from here, when they are asked for.
#[test]
fn todays_server_opens_what_the_released_one_has_written() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    for kept in [ONE, THREE] {
        let written = kept.make(released, released);
        if let Some(folder) = std::env::var_os(KEPT_IN) {
            written.keep(Path::new(&folder), kept.name);
        }
        kept.demand(today, &written);
    }
}
