//! Prevents a second cluster from being created at the former address of a *founder* (one of the cluster's initial
//! nodes).
//!
//! A *blank* node (one without a cluster) can found a cluster from its configuration file, unless a member of an
//! existing cluster has contacted it. Members connect to their current peers anyway, but not to the former address of a
//! founder that has left or moved. A node that starts there with an empty directory and the original file would found a
//! second cluster of the same name.
//!
//! Each member therefore polls those addresses, and announces its cluster there. It takes the addresses from the
//! cluster's stored metadata, because its own configuration file need not list the founders.

use crate::cluster::in_parallel;
use crate::local::identity::{self, Membership};
use crate::verbs::bootstrap::founder::FOUND_UNTIL_AHEAD_MAX;
use margay_client::operator::{Deadline, Line};
use margay_wire::admin::ServiceStateRequest;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The pause between two polls. This pause plus [`REQUEST_TIMEOUT`] is well below the five seconds for which a blank
/// node listens for members before it founds a cluster.
const POLL_PAUSE: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls the former addresses of founders for a day, and then returns. The day starts when this function first sees
/// that the node is a member, and so starts anew with each restart of the node.
///
/// A day is enough for the original configuration file. That file permits founding only until the time in
/// `cluster.found_until`, which was at most a day away when the cluster was founded. The poll does not protect against
/// a file that is generated later.
pub(super) fn poll(data: &Path) {
    let mut deadline: Option<Deadline> = None;
    while deadline.is_none_or(|it| it.left().is_some()) {
        if let Ok(Some(member)) = identity::membership(data) {
            deadline.get_or_insert(Deadline::after(Duration::from_secs(FOUND_UNTIL_AHEAD_MAX)));
            in_parallel(&identity::departed_founders(data), |it| {
                announce_cluster(it, &member)
            });
        }
        thread::sleep(POLL_PAUSE);
    }
}

/// Announces the cluster to the node at `address`, if that node has the same `cluster.name` and no member has contacted
/// it yet. The name is checked because the host may belong to another cluster by now.
fn announce_cluster(address: &str, member: &Membership) {
    let mut connection = Line::to(address.to_owned());
    let state = connection.ask(
        &ServiceStateRequest::default(),
        Deadline::after(REQUEST_TIMEOUT),
    );
    if state.is_ok_and(|it| {
        it.services.cluster_name == member.cluster_name && it.contacted_by.is_none()
    }) {
        let request = ServiceStateRequest::from_member(member.cluster);
        // If the request is lost, the next poll repeats it.
        let _ = connection.ask(&request, Deadline::after(REQUEST_TIMEOUT));
    }
}
