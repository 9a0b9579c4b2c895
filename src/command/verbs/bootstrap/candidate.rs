//! A node for a bootstrap, and the requests to it.

use crate::cluster::retry;
use margay_client::input::Endpoint;
use margay_client::operator::{Deadline, OperatorError, PAUSE, Question, ask};
use margay_types::Rules;
use margay_wire::admin::NodeInfo;

/// A node of the list, with its answer about its identity.
pub(super) struct Candidate<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) info: NodeInfo,
    /// The newest rules that the node supports.
    pub(super) newest: Rules,
}

/// Asks a node until it answers. All requests of a bootstrap are safe to repeat.
pub(super) fn insist<Q: Question>(
    endpoint: &Endpoint,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let attempt = || ask(&endpoint.to_string(), question, deadline);
    retry(deadline, PAUSE, attempt, |it| {
        it.as_ref().is_err_and(OperatorError::may_pass)
    })
}
