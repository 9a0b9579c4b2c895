//! Sends a subcommand's requests to the cluster that the user has named in the global options.

use super::operator_failure::endpoint_failure;
use crate::terminal::Globals;
use margay_client::operator::{OperatorError, Question, ask_cluster};
use margay_engine::codes::Failure;

/// A handle for sending requests with the endpoints and the timeout of the global options.
///
/// Each call gets the full timeout. If several requests must together finish within one timeout, do not use this type,
/// but pass the same [`Globals::deadline`] to each request.
pub(crate) struct Cluster<'a>(&'a Globals);

impl<'a> Cluster<'a> {
    pub(crate) const fn of(globals: &'a Globals) -> Self {
        Self(globals)
    }

    /// Sends a request to the cluster, and returns the answer. Fails if no node answers in time, or if the cluster
    /// refuses the request.
    pub(crate) fn ask<Q: Question>(&self, question: &Q) -> Result<Q::Answer, Failure> {
        self.try_ask(question).map_err(endpoint_failure)
    }

    /// Sends a request like `ask`, but returns the unconverted error, so that the caller can give its own message for
    /// some refusals.
    pub(crate) fn try_ask<Q: Question>(&self, question: &Q) -> Result<Q::Answer, OperatorError> {
        ask_cluster(&self.0.addresses(), question, self.0.deadline())
    }
}
