//! Why a question to the leader of a group has failed.

use crate::terminal::refused;
use margay_engine::codes::Failure;
use margay_types::GroupId;

/// Why the leader of a group has given no answer.
#[derive(Debug)]
pub(crate) enum LeaderError {
    /// The cluster has no such group, or not any more.
    Gone(GroupId),
    /// The node runs a version that does not know the request.
    NotUnderstood,
    /// Any other cause, with its remedy.
    Failed(Failure),
}

impl From<LeaderError> for Failure {
    fn from(error: LeaderError) -> Self {
        match error {
            LeaderError::Gone(group) => refused::group(group)
                .because("the cluster has no such group")
                .remedy("margay group list   shows all groups"),
            LeaderError::NotUnderstood => {
                refused::because("a node runs a version that cannot do this")
                    .remedy("upgrade all nodes, then: margay upgrade finalize")
            }
            LeaderError::Failed(failure) => failure,
        }
    }
}
