//! Asks one node, or whichever node of a list can answer.

use super::deadline::Deadline;
use super::error::OperatorError;
use super::greeter::Greeter;
use super::link::{Link, REQUEST};
use super::question::{Effect, Question};
use crate::error::Conclusion;
use margay_types::NodeId;
use margay_wire::Refusal;
use margay_wire::admin::{MapRequest, write_request};
use std::net::SocketAddr;
use std::time::Duration;

/// Pause between two attempts when a cluster is not ready.
pub const PAUSE: Duration = Duration::from_millis(50);

/// Asks one node once.
///
/// # Errors
/// See [`OperatorError`].
pub fn ask<Q: Question>(
    address: &str,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    ask_within(address, question, deadline, deadline)
}

/// Asks once at `socket_address`, one of the addresses to which the name `address` resolves. With TLS, the certificate
/// of the node must be valid for that name.
///
/// # Errors
/// See [`OperatorError`].
pub fn ask_at<Q: Question>(
    address: &str,
    socket_address: SocketAddr,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = frame_of(question)?;
    Link::open_at(address, &[socket_address], deadline)?.ask(question, &frame, deadline)
}

/// Asks one node many times, over one connection. After a failure it connects again.
pub struct Line {
    address: String,
    link: Option<Link>,
}

impl Line {
    /// A line to this node. It connects at the first request.
    #[must_use]
    pub const fn to(address: String) -> Self {
        Self {
            address,
            link: None,
        }
    }

    /// The node, as the caller wrote it.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Asks once.
    ///
    /// # Errors
    /// See [`OperatorError`].
    pub fn ask<Q: Question>(
        &mut self,
        question: &Q,
        deadline: Deadline,
    ) -> Result<Q::Answer, OperatorError> {
        let frame = frame_of(question)?;
        let mut link = match self.link.take() {
            Some(link) => link,
            None => Link::open(&self.address, deadline)?,
        };
        let answer = link.ask(question, &frame, deadline);
        // A late answer must not be taken for that of the next request.
        let is_answered = answer
            .as_ref()
            .err()
            .is_none_or(|it| it.refusal().is_some());
        self.link = is_answered.then_some(link);
        answer
    }
}

/// Asks a cluster: the first of these nodes that can answer.
///
/// Skips nodes that cannot be reached, hang, or are blank. While all refusals are transient, for example during an
/// election, it asks all nodes again until the deadline. If a node names the leader, it asks the leader.
///
/// # Errors
/// The last failure, when no node can be reached, the deadline has passed, or the cluster refuses. Once the outcome is
/// unknown, later failures do not change that; only an answer does.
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
        let is_settled = attempts.note(question.effect(), &error);
        if is_settled || !deadline.pause(PAUSE) {
            return Err(attempts.conclude(error));
        }
    }
}

/// What the failed attempts at one request have left behind.
#[derive(Default)]
pub(super) struct FailedAttempts {
    /// The first failure after which the request may have been carried out.
    unknown: Option<OperatorError>,
}

impl FailedAttempts {
    /// Notes a failure. Returns whether it is of no use to ask again.
    pub(super) fn note(&mut self, effect: Effect, error: &OperatorError) -> bool {
        if effect == Effect::Changes && error.conclusion() == Conclusion::Unknown {
            self.unknown.get_or_insert(error.clone());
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
            | OperatorError::TooLarge { .. } => self.unknown.is_none(),
        }
    }

    pub(super) fn conclude(self, last: OperatorError) -> OperatorError {
        self.unknown.unwrap_or(last)
    }
}

/// Asks each node once, until one answers. Of several failures it returns the one that says most: an unknown outcome,
/// else a refusal, else a timeout, else the last one.
pub(super) fn ask_each_once<Q: Question>(
    greeter: &mut Greeter<'_>,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = frame_of(question)?;
    let mut best_error = OperatorError::NoAddress;
    for (_, result) in greeter.round() {
        let error = match result.and_then(|link| ask_on(link, question, &frame, deadline)) {
            Ok(answer) => return Ok(answer),
            Err(error) if question.acts_while_not_ready() => as_unknown_outcome(error),
            Err(error) => error,
        };
        let is_final = is_final_refusal(&error);
        if weight(&error) >= weight(&best_error) {
            best_error = error;
        }
        if is_final {
            break;
        }
    }
    Err(best_error)
}

/// The failure of a request that a leader may have begun although it says that it is not ready.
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

/// Asks a node that answered the greeting, and then the leader, if the node names one. If that leader cannot be
/// reached, there will soon be a new one, so the answer of the node is returned.
fn ask_on<Q: Question>(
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
    match ask_within(&leader, question, connect_deadline, deadline) {
        Err(error)
            if outcome
                .as_ref()
                .is_err_and(|first_error| weight(first_error) > weight(&error)) =>
        {
            outcome
        }
        asked => asked,
    }
}

/// How long to wait for the hello of the node that was named as leader.
const LEADER_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether the failure is a permanent refusal by the cluster. A blank node speaks only for itself.
fn is_final_refusal(error: &OperatorError) -> bool {
    let refusal = error.refusal();
    refusal.is_some_and(|refusal| !refusal.is_transient() && *refusal != Refusal::NotFormed)
}

/// How much a failure says about the cluster. Higher is more.
fn weight(error: &OperatorError) -> u8 {
    match error {
        _ if error.conclusion() == Conclusion::Unknown => 4,
        OperatorError::OutcomeUnknown { .. } => 4,
        OperatorError::Refused { refusal, .. } if *refusal != Refusal::NotFormed => 3,
        // The node exists, but is busy or stopped.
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

/// The address of the leader that a refusal names, from the map of the node that refused.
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

/// Asks one node. The connection must be ready by `connect_deadline`, and the answer must arrive by `deadline`.
fn ask_within<Q: Question>(
    address: &str,
    question: &Q,
    connect_deadline: Deadline,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = frame_of(question)?;
    Link::open(address, connect_deadline)?.ask(question, &frame, deadline)
}

fn frame_of<Q: Question>(question: &Q) -> Result<Vec<u8>, OperatorError> {
    let mut frame = Vec::new();
    match write_request(&mut frame, REQUEST, question) {
        Ok(()) => Ok(frame),
        Err(error) => Err(OperatorError::TooLarge {
            reason: error.to_string(),
        }),
    }
}
