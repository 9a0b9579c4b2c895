//! Sends an admin request to one node, or to whichever node of a list can answer it.
//!
//! Some nodes of a list may be down or hang, and most are not the leader. `ask_cluster` therefore works in rounds. Each
//! round tries the nodes in turn and follows their redirects to the leader. If the whole round fails, its errors are
//! ranked by `error_rank`, and the highest decides whether to start another round.

use super::deadline::Deadline;
use super::error::OperatorError;
use super::greeter::Greeter;
use super::link::{Link, Outcome, REQUEST_ID};
use super::name::resolve;
use super::question::{Effect, Question};
use crate::error::Conclusion;
use margay_types::{NodeId, ShardId};
use margay_wire::Refusal;
use margay_wire::admin::{MapRequest, write_request};
use std::net::SocketAddr;
use std::time::Duration;

/// The pause between two attempts when a cluster is not ready.
pub const PAUSE: Duration = Duration::from_millis(50);

/// Sends a request to one node over a new connection, without retrying.
///
/// # Errors
/// Fails if the node does not answer or refuses the request. See [`OperatorError`].
pub fn ask<Q: Question>(
    address: &str,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    ask_with_deadlines(address, question, deadline, deadline)
}

/// Sends a request to `socket_address`, without retrying. `address` is the node's `host:port` name, which the caller
/// has already resolved to `socket_address`. With TLS, the node's certificate must be valid for that name.
///
/// # Errors
/// Fails if the node does not answer or refuses the request. See [`OperatorError`].
pub fn ask_at<Q: Question>(
    address: &str,
    socket_address: SocketAddr,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = encode_request(question)?;
    Link::open_at(address, &[socket_address], ShardId::ANY, deadline)?
        .ask(question, &frame, deadline)
}

/// A reusable connection for sending many admin requests to one node. If the connection fails, the next request
/// reconnects.
pub struct Line {
    address: String,
    shard: ShardId,
    link: Option<Link>,
}

impl Line {
    /// Creates a `Line` to the node at `address`. The connection is opened by the first request.
    #[must_use]
    pub const fn to(address: String) -> Self {
        Self::to_shard(address, ShardId::ANY)
    }

    /// Creates a `Line` to one shard (event loop) of the node at `address`. Any shard accepts any request, but the
    /// requests for a group of this shard need not be forwarded between the node's threads.
    #[must_use]
    pub const fn to_shard(address: String, shard: ShardId) -> Self {
        Self {
            address,
            shard,
            link: None,
        }
    }

    /// Returns the address of the node, as the caller wrote it.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sends a request and waits for the response, without retrying.
    ///
    /// # Errors
    /// Fails if the node does not answer or refuses the request. See [`OperatorError`].
    pub fn ask<Q: Question>(
        &mut self,
        question: &Q,
        deadline: Deadline,
    ) -> Result<Q::Answer, OperatorError> {
        let frame = encode_request(question)?;
        let mut link = self.take_or_open_link(deadline)?;
        let answer = link.ask(question, &frame, deadline);
        // Keep the connection only if the node responded. Otherwise a late response could be mistaken for the response
        // to the next request.
        self.link = is_answered(&answer).then_some(link);
        answer
    }

    /// Sends several requests without waiting in between, so that they share one round trip. Returns the answer or the
    /// refusal for each request, in order. Nothing is retried.
    ///
    /// No response is read until all requests have been sent. So either the requests or the responses should be small.
    ///
    /// # Errors
    /// Fails if the connection fails, or if no data moves for `timeout`. See [`OperatorError`].
    pub fn ask_batch<Q: Question>(
        &mut self,
        questions: &[Q],
        timeout: Duration,
    ) -> Result<Vec<Outcome<Q>>, OperatorError> {
        let frames = (REQUEST_ID..).zip(questions);
        let frames = frames.map(|(id, question)| encode_request_with_id(id, question));
        let frames = frames.collect::<Result<_, _>>()?;
        let mut link = self.take_or_open_link(Deadline::after(timeout))?;
        let outcomes = link.ask_batch(questions, frames, timeout)?;
        self.link = outcomes.iter().all(is_answered).then_some(link);
        Ok(outcomes)
    }

    fn take_or_open_link(&mut self, deadline: Deadline) -> Result<Link, OperatorError> {
        if let Some(link) = self.link.take() {
            return Ok(link);
        }
        let socket_addresses = resolve(&self.address, deadline)?;
        Link::open_at(&self.address, &socket_addresses, self.shard, deadline)
    }
}

/// Returns whether the node has responded to a request, even if with a refusal.
fn is_answered<T>(outcome: &Result<T, OperatorError>) -> bool {
    !outcome.as_ref().is_err_and(|it| it.refusal().is_none())
}

/// Sends a request to a cluster, and returns the response of the first of `endpoints` that can answer it.
///
/// * A node is skipped if it cannot be reached, hangs in the handshake, or belongs to no cluster yet.
/// * A node that hangs after the handshake blocks the call until the deadline.
/// * If a node names the leader, the request is sent to the leader.
/// * After a transient refusal, for example during an election, all nodes are tried again until the deadline.
///
/// # Errors
/// Fails if no node can be reached, the deadline passes, or the cluster refuses the request. If an attempt has left the
/// outcome of a change unknown, the error of that attempt is returned. Otherwise the error comes from the last pass
/// over the nodes.
pub fn ask_cluster<Q: Question>(
    endpoints: &[String],
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let mut attempts = FailedAttempts::default();
    let mut greeter = Greeter::new(endpoints, deadline);
    loop {
        let error = match ask_each_once(&mut greeter, question, deadline) {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let should_stop = attempts.record_and_is_final(question.effect(), &error);
        if should_stop || !deadline.pause(PAUSE) {
            return Err(attempts.into_error(error));
        }
    }
}

/// Remembers whether a failed attempt at a request may still have carried it out.
#[derive(Default)]
pub(super) struct FailedAttempts {
    /// The first failure after which the request may have been carried out.
    unknown_outcome: Option<OperatorError>,
}

impl FailedAttempts {
    /// Records a failure, and returns whether the caller should stop retrying. Once an outcome is unknown, connection
    /// errors are retried too, because a later answer would settle the outcome.
    pub(super) fn record_and_is_final(&mut self, effect: Effect, error: &OperatorError) -> bool {
        if effect == Effect::Changes && error.conclusion() == Conclusion::Unknown {
            self.unknown_outcome.get_or_insert(error.clone());
        }
        match error {
            OperatorError::Refused { refusal, .. } => !refusal.is_transient(),
            OperatorError::OutcomeUnknown { .. } => false,
            OperatorError::NoAddress
            | OperatorError::NameNotResolved { .. }
            | OperatorError::NotReached { .. }
            | OperatorError::TimedOut { .. }
            | OperatorError::NotMargay { .. }
            | OperatorError::OtherProtocol { .. }
            | OperatorError::OtherCluster { .. }
            | OperatorError::TooLarge { .. } => self.unknown_outcome.is_none(),
        }
    }

    /// Returns the error to report: the first failure that left the outcome unknown, or else `last`.
    pub(super) fn into_error(self, last: OperatorError) -> OperatorError {
        self.unknown_outcome.unwrap_or(last)
    }
}

/// Runs one round: tries each node once, and stops early at an answer or at a final refusal (see `is_final_refusal`).
/// If no node answers, returns the error that `error_rank` ranks highest. In a tie, the later error wins.
pub(super) fn ask_each_once<Q: Question>(
    greeter: &mut Greeter<'_>,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = encode_request(question)?;
    let mut best_error = OperatorError::NoAddress;
    for (_, result) in greeter.start_round() {
        let error =
            match result.and_then(|link| ask_with_redirect(link, question, &frame, deadline)) {
                Ok(answer) => return Ok(answer),
                Err(error) if question.acts_while_not_ready() => as_unknown_outcome(error),
                Err(error) => error,
            };
        let is_final = is_final_refusal(&error);
        if error_rank(&error) >= error_rank(&best_error) {
            best_error = error;
        }
        if is_final {
            break;
        }
    }
    Err(best_error)
}

/// Converts the refusal `NotReady` into `OutcomeUnknown`. Used for requests that a leader may have started to carry out
/// although it answers `NotReady`.
fn as_unknown_outcome(error: OperatorError) -> OperatorError {
    if let OperatorError::Refused {
        address,
        refusal: Refusal::NotReady { .. },
    } = error
    {
        let reason = "it was not ready to confirm the change".to_owned();
        return OperatorError::OutcomeUnknown { address, reason };
    }
    error
}

/// Sends the request on `link`. If the node refuses and names the leader, sends the request to that leader.
///
/// If both attempts fail, returns the error that `error_rank` ranks higher. For example, if the leader is unreachable,
/// the first node's refusal is returned. That refusal makes the caller retry, which gives the group time to elect a new
/// leader.
fn ask_with_redirect<Q: Question>(
    mut link: Link,
    question: &Q,
    frame: &[u8],
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let address = link.address().to_owned();
    let outcome = link.ask(question, frame, deadline);
    let Some(leader) = hinted_leader_address(&address, &outcome, deadline) else {
        return outcome;
    };
    let connect_deadline = deadline.at_most(LEADER_CONNECT_TIMEOUT);
    match ask_with_deadlines(&leader, question, connect_deadline, deadline) {
        Err(error)
            if outcome
                .as_ref()
                .is_err_and(|first_error| error_rank(first_error) > error_rank(&error)) =>
        {
            outcome
        }
        leader_outcome => leader_outcome,
    }
}

/// How long to wait for the connection and the handshake with a node that was named as the leader.
const LEADER_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether the error is a permanent refusal, after which no other node is tried. `NotFormed` does not count,
/// because it only says that this one node belongs to no cluster yet.
fn is_final_refusal(error: &OperatorError) -> bool {
    let refusal = error.refusal();
    refusal.is_some_and(|refusal| !refusal.is_transient() && *refusal != Refusal::NotFormed)
}

/// Ranks an error by how much it says about the cluster. A higher value is more informative: an unknown outcome ranks
/// above a refusal by the cluster, which ranks above a timeout.
fn error_rank(error: &OperatorError) -> u8 {
    match error {
        _ if error.conclusion() == Conclusion::Unknown => 4,
        OperatorError::OutcomeUnknown { .. } => 4,
        OperatorError::Refused { refusal, .. } if *refusal != Refusal::NotFormed => 3,
        // A timeout suggests that the node exists, but is busy or suspended.
        OperatorError::TimedOut { .. } => 2,
        OperatorError::Refused { .. } => 1,
        #[cfg(feature = "tls")]
        OperatorError::NotReached { reason, .. } if crate::tls::is_refusal(reason) => 1,
        OperatorError::NoAddress
        | OperatorError::NameNotResolved { .. }
        | OperatorError::NotReached { .. }
        | OperatorError::NotMargay { .. }
        | OperatorError::OtherProtocol { .. }
        | OperatorError::OtherCluster { .. }
        | OperatorError::TooLarge { .. } => 0,
    }
}

/// Returns the address of the leader, if `outcome` is a refusal that names one. The address comes from the cluster map
/// of the node that refused.
fn hinted_leader_address<T>(
    address: &str,
    outcome: &Result<T, OperatorError>,
    deadline: Deadline,
) -> Option<String> {
    let refusal = outcome.as_ref().err()?.refusal()?;
    let (leader, _) = refusal.leader_hint()?;
    let leader: NodeId = leader?;
    let map = ask(address, &MapRequest, deadline).ok()?;
    map.node(leader).map(|node| node.address.clone())
}

/// Sends a request to one node. The connection must be ready by `connect_deadline`, and the response must arrive by
/// `deadline`.
fn ask_with_deadlines<Q: Question>(
    address: &str,
    question: &Q,
    connect_deadline: Deadline,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = encode_request(question)?;
    Link::open(address, connect_deadline)?.ask(question, &frame, deadline)
}

fn encode_request<Q: Question>(question: &Q) -> Result<Vec<u8>, OperatorError> {
    encode_request_with_id(REQUEST_ID, question)
}

fn encode_request_with_id<Q: Question>(id: u64, question: &Q) -> Result<Vec<u8>, OperatorError> {
    let mut frame = Vec::new();
    match write_request(&mut frame, id, question) {
        Ok(()) => Ok(frame),
        Err(error) => Err(OperatorError::TooLarge {
            reason: error.to_string(),
        }),
    }
}
