//! Tells the hosts that founders have left or moved away from that the cluster still exists.
//!
//! A blank node never founds once a member has contacted it, and members keep dialling their peers. But no member dials
//! the former address of a founder that has left or moved. With an empty directory and the original file, a node there
//! would found a second cluster of the same name. So each member polls those addresses. It takes them from the genesis
//! and the cluster's table of nodes, because its own file need not mention the founding at all.

use crate::cluster::in_parallel;
use crate::local::identity::{self, Membership};
use crate::verbs::bootstrap::founder::AHEAD_SECONDS_MAX;
use margay_client::operator::{Deadline, Line};
use margay_wire::admin::ServiceStateRequest;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// Together with [`REQUEST_TIMEOUT`], this is well below the five seconds for which a blank node listens.
const POLL_PAUSE: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls the departed founders for a day from the moment at which this node is a member, and then leaves their
/// addresses alone. The file that founded this cluster has expired by then, because `found_until` can lie at most a day
/// ahead. A file that is generated later permits a new founding, which this poll no longer prevents.
pub(super) fn poll(data: &Path) {
    let mut deadline: Option<Deadline> = None;
    while deadline.is_none_or(|it| it.left().is_some()) {
        if let Ok(Some(member)) = identity::membership(data) {
            deadline.get_or_insert(Deadline::after(Duration::from_secs(AHEAD_SECONDS_MAX)));
            in_parallel(&identity::departed_founders(data), |it| {
                contact(it, &member)
            });
        }
        thread::sleep(POLL_PAUSE);
    }
}

/// Announces the cluster to the node at this address, if that node would found a cluster of the same name. The host may
/// belong to another cluster by now.
fn contact(address: &str, member: &Membership) {
    let mut line = Line::to(address.to_owned());
    let state = line.ask(
        &ServiceStateRequest::default(),
        Deadline::after(REQUEST_TIMEOUT),
    );
    if state.is_ok_and(|it| {
        it.services.cluster_name == member.cluster_name && it.contacted_by.is_none()
    }) {
        let request = ServiceStateRequest::from_member(member.cluster);
        // The next poll repeats a request that is lost.
        let _ = line.ask(&request, Deadline::after(REQUEST_TIMEOUT));
    }
}
