//! The cluster that the user has named, as a verb asks it.

use super::operator_failure::endpoint_failure;
use crate::terminal::Globals;
use margay_client::operator::{OperatorError, Question, ask_cluster};
use margay_engine::codes::Failure;

/// The endpoints and the timeout of a verb. Each call has the whole timeout, so requests that must end together share
/// one [`Globals::deadline`] instead.
pub(crate) struct Cluster<'a>(&'a Globals);

impl<'a> Cluster<'a> {
    pub(crate) const fn of(globals: &'a Globals) -> Self {
        Self(globals)
    }

    /// The answer to a question, or why no endpoint has given one.
    pub(crate) fn ask<Q: Question>(&self, question: &Q) -> Result<Q::Answer, Failure> {
        self.try_ask(question).map_err(endpoint_failure)
    }

    /// The same, for a verb that has its own words for some refusals.
    pub(crate) fn try_ask<Q: Question>(&self, question: &Q) -> Result<Q::Answer, OperatorError> {
        ask_cluster(&self.0.addresses(), question, self.0.deadline())
    }
}
