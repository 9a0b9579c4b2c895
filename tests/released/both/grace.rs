//! Both versions at once, with leases that have a grace, joined puts and the list of held locks.

use super::KEPT_IN;
use crate::directories::GRACE;
use crate::grace;
use crate::harness::{Cluster, Version};
use crate::programs::demand_attendant;
use std::path::Path;

#[test]
fn the_attendant_works_with_a_server_of_the_other_version() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_attendant(released, &Cluster::form(&[today]));
    demand_attendant(today, &Cluster::form(&[released]));
}

/// The kept files of a release come from here, when they are asked for.
#[test]
fn todays_server_opens_the_leases_that_the_released_one_has_granted() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let written = grace::make(released);
    if let Some(folder) = std::env::var_os(KEPT_IN) {
        written.keep(Path::new(&folder), GRACE.name);
    }
    grace::demand_leases(&GRACE.open(today, &written));
}
