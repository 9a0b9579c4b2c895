//! Sends an admin request to the leader of a Raft group. The *endpoints*, which are the node addresses that the user
//! gave, may not include any member of the group. So the members are looked up in the cluster map.

use super::deadline::Deadline;
use super::error::OperatorError;
use super::greeter::Greeter;
use super::question::Question;
use super::requests::{FailedAttempts, PAUSE, ask_cluster, ask_each_once};
use margay_types::GroupId;
use margay_wire::admin::{Map, MapRequest};
use std::time::Duration;

/// While attempts fail, the cluster map is fetched again at this interval, in case the group has moved to other nodes
/// or was deleted. The interval starts with the attempts, however old the map is. This is also the timeout of the
/// fetch.
const MAP_AGE_MAX: Duration = Duration::from_secs(1);

/// Sends a request to the leader of `group`, and returns its answer. Returns `None` if the cluster has no such group.
///
/// Tries the group's members according to `map` first, and then the other `endpoints`. Follows a redirect to the
/// leader. Retries after a transient refusal or an unknown outcome, until the deadline.
///
/// # Errors
/// Fails like [`ask_cluster`].
pub fn ask_leader<Q: Question>(
    endpoints: &[String],
    (map, group): (&Map, GroupId),
    question: &Q,
    deadline: Deadline,
) -> Result<Option<Q::Answer>, OperatorError> {
    let mut attempts = FailedAttempts::default();
    let mut members = members_of(map, group);
    while let Some(known) = members.clone() {
        let others = endpoints.iter().filter(|it| !known.contains(it));
        let addresses: Vec<String> = known.iter().chain(others).cloned().collect();
        let mut greeter = Greeter::new(&addresses, deadline);
        let mut refresh_at = Deadline::after(MAP_AGE_MAX);
        while members.as_ref() == Some(&known) {
            let error = match ask_each_once(&mut greeter, question, deadline) {
                Ok(answer) => return Ok(Some(answer)),
                Err(error) => error,
            };
            let is_final = attempts.record_and_is_final(question.effect(), &error);
            if is_final || !deadline.pause(PAUSE) {
                return Err(attempts.into_error(error));
            }
            if refresh_at.left().is_none() {
                let fetched = ask_cluster(&addresses, &MapRequest, deadline.at_most(MAP_AGE_MAX));
                let is_not_older =
                    |it: &Map| it.cluster == map.cluster && it.version >= map.version;
                if let Some(latest_map) = fetched.ok().filter(is_not_older) {
                    members = members_of(&latest_map, group);
                }
                refresh_at = Deadline::after(MAP_AGE_MAX);
            }
        }
    }
    Ok(None)
}

/// Returns the addresses of a group's members, starting with the leader according to `map`. Returns `None` if the map
/// lacks the group.
fn members_of(map: &Map, group: GroupId) -> Option<Vec<String>> {
    let group = map.group(group)?;
    let leader = group.leader.map(|leader| leader.node);
    let others = group.members.iter().copied();
    let members = leader
        .into_iter()
        .chain(others.filter(|node| Some(*node) != leader));
    let known = members.filter_map(|node| map.node(node));
    Some(known.map(|node| node.address.clone()).collect())
}
