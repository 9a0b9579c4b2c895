//! Reuses connections between requests, for subcommands that send a request for each of thousands of Raft groups.

use margay_client::operator::{Deadline, Line, OperatorError, Question};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The connections that no thread is using. A `Line` is a connection to one node. It reconnects on the next request
/// after a failure.
static IDLE: Mutex<Vec<Line>> = Mutex::new(Vec::new());

/// Sends a request to one node, on an idle connection if there is one. The request must be safe to repeat, because it
/// may be sent again if a reused connection fails.
///
/// # Errors
/// See [`OperatorError`].
pub(crate) fn ask_pooled<Q: Question>(
    address: &str,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let pooled = lock_idle()
        .extract_if(.., |it| it.address() == address)
        .next();
    let is_reused = pooled.is_some();
    let mut line = pooled.unwrap_or_else(|| Line::to(address.to_owned()));
    let mut answer = line.ask(question, deadline);
    // Retry once, because the pooled connection is dead if the node has restarted since the last request.
    if is_reused
        && answer.as_ref().is_err_and(|it| it.refusal().is_none())
        && deadline.left().is_some()
    {
        answer = line.ask(question, deadline).or(answer);
    }
    lock_idle().push(line);
    answer
}

fn lock_idle() -> MutexGuard<'static, Vec<Line>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}
