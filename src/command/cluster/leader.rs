//! Sends a request to the leader of a Raft group. If the group has no leader, the failure tells the user what to check.

use super::leader_error::LeaderError;
use super::named_node::node_names;
use super::operator_failure::endpoint_failure;
use super::restores::groups_being_restored;
use crate::terminal::{Globals, refused};
use margay_client::operator::{self, Deadline, OperatorError, Question};
use margay_engine::codes::{Code, Failure};
use margay_types::GroupId;
use margay_wire::Refusal;
use margay_wire::admin::Map;

/// Sends a request to the leader of `group`. While the group elects a leader or moves to other nodes, retries until the
/// deadline. `map` is the cluster map, which lists the group's nodes. An outdated map is acceptable.
///
/// # Errors
/// See [`LeaderError`], which converts into a [`Failure`].
pub(crate) fn ask_leader<Q: Question>(
    globals: &Globals,
    map: &Map,
    group: GroupId,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, LeaderError> {
    match operator::ask_leader(&globals.addresses(), (map, group), question, deadline) {
        Ok(answer) => answer.ok_or(LeaderError::Gone(group)),
        Err(error) => Err(classify_error(map, group, error, || {
            groups_being_restored(globals).contains(&group)
        })),
    }
}

/// Converts the error of a request to a leader into a `LeaderError`. `is_being_restored` returns whether the group is
/// being restored from a backup.
///
/// A group without a leader may still have all its data. The remedies therefore suggest no command that deletes data.
fn classify_error(
    map: &Map,
    group: GroupId,
    error: OperatorError,
    is_being_restored: impl FnOnce() -> bool,
) -> LeaderError {
    let is_leaderless = match error.refusal() {
        Some(Refusal::BadRequest) => return LeaderError::NotUnderstood,
        Some(refusal) => matches!(refusal, Refusal::NotLeader { .. } | Refusal::UnknownGroup),
        None => matches!(error, OperatorError::TimedOut { .. }),
    };
    if !is_leaderless {
        return LeaderError::Failed(endpoint_failure(error));
    }
    if is_being_restored() {
        let reason = format!("its keyspace is being restored ({})", Code::BeingRestored);
        let failure = refused::group(group).because(reason);
        return LeaderError::Failed(
            failure.remedy("wait for `margay restore`; if that was interrupted, repeat it"),
        );
    }
    LeaderError::Failed(leaderless_failure(map, group))
}

/// Returns the error for a group that has no leader.
pub(crate) fn leaderless_failure(map: &Map, group: GroupId) -> Failure {
    let members = map.group(group).map_or(&[][..], |it| &it.members);
    refused::group(group)
        .because("it has no leader that answers")
        .with("members", node_names(map, members.iter().copied()))
        .remedy("margay health   shows what the group waits for")
        .remedy(format!(
            "if its nodes are lost for good: margay recover plan {group}"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples;

    #[test]
    fn a_leaderless_failure_lists_members_and_suggests_no_deletion() {
        let mut map = samples::map(&[0, 4]);
        map.keyspaces.push(samples::keyspace("users", &[4]));
        let error = OperatorError::Refused {
            address: "n1:7400".to_owned(),
            refusal: Refusal::UnknownGroup,
        };
        let failure_text = |is_restoring: bool| {
            Failure::from(classify_error(&map, GroupId::new(4), error.clone(), || {
                is_restoring
            }))
            .to_string()
        };
        let text = failure_text(true);
        assert!(text.contains("M185") && !text.contains("recover"), "{text}");
        let text = failure_text(false);
        assert!(
            text.contains("node 1 (n1:7400), node 2 (n2:7400)"),
            "{text}"
        );
        assert!(!text.contains("delete"), "{text}");
    }
}
