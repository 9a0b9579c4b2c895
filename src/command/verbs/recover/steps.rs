//! Sends the requests of a forced recovery to the nodes, and interprets their answers.
//!
//! Two concurrent runs of `recover apply` could choose different logs for one group. A run therefore first picks a
//! *ballot*, a number above those that the reachable nodes have seen. As in Paxos, each of these nodes then *promises*
//! to reject requests with a lower ballot. A node whose version predates ballots gets the requests without one.

use crate::cluster::{ask_pooled, endpoint_failure, in_parallel, retry};
use crate::terminal::refused;
use margay_client::operator::{Deadline, OperatorError, Question};
use margay_engine::admin::recovery::{Nodes, refused};
use margay_engine::codes::{Code, Failure};
use margay_types::{Ballot, GroupId, NodeId, Rules, Stamp};
use margay_wire::admin::{
    RecoveryAction, RecoveryAnswer, RecoveryPromise, RecoveryStep, ReplicaRecovered, Run,
};
use margay_wire::refusal::Refusal;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The pause before a request to a node that is not ready is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(30);

/// One run of `recover`, with the nodes that it contacts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Runner<'a> {
    pub(super) nodes: &'a Nodes,
    /// The cluster id and the ballot, which identify this run in requests.
    pub(super) run: Run,
    /// How long each request may take.
    timeout: Duration,
}

impl<'a> Runner<'a> {
    /// Creates a runner that has no ballot yet, which is enough to inspect or drop replicas.
    pub(super) fn without_ballot(nodes: &'a Nodes, timeout: Duration) -> Self {
        let run = Run::new(nodes.cluster, Ballot::default());
        Self {
            nodes,
            run,
            timeout,
        }
    }

    pub(super) fn deadline(&self) -> Deadline {
        Deadline::after(self.timeout)
    }

    /// Picks a new ballot, makes all reachable nodes promise it, and returns a runner that uses it.
    ///
    /// If this run recovers group 0 (the metadata group), `keeper` is the node whose log is chosen for that group.
    /// Otherwise `keeper` is 0. It becomes part of the ballot.
    ///
    /// # Errors
    /// Fails if a concurrent run has obtained a promise for a higher ballot, or if a node does not answer.
    pub(super) fn acquire_ballot(self, keeper: NodeId) -> Result<Self, Failure> {
        let ballot = self
            .request_promises()?
            .next(RandomState::new().hash_one(0))
            .kept_by(keeper);
        let run = Run::new(self.run.cluster, ballot);
        let runner = Self { run, ..self };
        match runner.request_promises()? {
            promised if promised > ballot => Err(superseded_failure(promised)),
            _ => Ok(runner),
        }
    }

    /// Asks all reachable nodes to promise this runner's ballot. Returns the highest ballot that any of them has
    /// promised, to this run or to another. A runner without a ballot uses this to learn that highest ballot.
    fn request_promises(&self) -> Result<Ballot, Failure> {
        let addresses: Vec<&String> = self.nodes.up.values().collect();
        let (request, deadline) = (RecoveryPromise(self.run), self.deadline());
        let answers = in_parallel(&addresses, |address| {
            ask_with_retries(address, &request, deadline)
        });
        let mut answers = answers.into_iter();
        answers.try_fold(Ballot::default(), |greatest, answer| match answer {
            Ok(promised) => Ok(greatest.max(promised)),
            Err(error) => Err(endpoint_failure(error)),
        })
    }

    /// Sends `action` to the replica of `group` at `address`, and retries while the node is not ready.
    ///
    /// `stamp` distinguishes groups with the same id. Such groups can exist after a recovery of group 0, which assigns
    /// the ids.
    pub(super) fn ask(
        &self,
        address: &str,
        group: GroupId,
        stamp: Stamp,
        action: RecoveryAction,
    ) -> Result<RecoveryAnswer, OperatorError> {
        let request = RecoveryStep::new(self.run, (group, stamp), action);
        ask_with_retries(address, &request, self.deadline())
    }

    /// Sends `action` to the replica on `node`. Retries, until the timeout, while the node is not ready or the replica
    /// still follows a leader. Returns `true` if the replica has performed the action, and `false` if the node has no
    /// replica of the group.
    ///
    /// # Errors
    /// Fails if the node is unreachable, if the replica refuses, or if the outcome is unknown.
    pub(super) fn send_action(
        &self,
        node: NodeId,
        group: GroupId,
        stamp: Stamp,
        action: RecoveryAction,
    ) -> Result<bool, Failure> {
        let (deadline, name) = (self.deadline(), self.nodes.name(node));
        let Some(address) = self.nodes.up.get(&node) else {
            return Err(refused(group, format!("{name} does not answer")));
        };
        let attempt = || self.ask(address, group, stamp, action);
        // A replica answers `Led` while it still believes that the last leader is alive. Retry until that belief times
        // out.
        let answer = retry(deadline, PAUSE, attempt, |it| {
            matches!(it, Ok(RecoveryAnswer::Step(ReplicaRecovered::Led)))
        });
        let answer = answer.map_err(|error| unknown_outcome(group, &name, &error))?;
        evaluate_answer(group, &name, &answer)
    }
}

/// Sends a request, and repeats it until `deadline` while the node is not ready.
pub(super) fn ask_with_retries<Q: Question>(
    address: &str,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let attempt = || ask_pooled(address, question, deadline);
    retry(deadline, PAUSE, attempt, |it| {
        it.as_ref().is_err_and(is_not_ready)
    })
}

/// Interprets a node's answer to an action. Returns `true` if the replica has performed the action, and `false` if the
/// node has no replica of the group.
///
/// # Errors
/// Fails with the reason if the node has refused the action.
pub(super) fn evaluate_answer(
    group: GroupId,
    node: &str,
    answer: &RecoveryAnswer,
) -> Result<bool, Failure> {
    let reason = match answer {
        RecoveryAnswer::Step(ReplicaRecovered::Done) => return Ok(true),
        RecoveryAnswer::Step(ReplicaRecovered::NoReplica) => return Ok(false),
        RecoveryAnswer::Step(ReplicaRecovered::RulesNeeded(it)) => {
            return Err(old_rules_failure(*it));
        }
        RecoveryAnswer::Outvoted(ballot) => {
            return Err(superseded_failure(*ballot).with("group", group));
        }
        RecoveryAnswer::Step(ReplicaRecovered::Led) => "the group has a leader by now".to_owned(),
        RecoveryAnswer::Step(ReplicaRecovered::TooDamaged) => {
            format!("too much of the replica on {node} is lost: keep another one")
        }
        RecoveryAnswer::Step(ReplicaRecovered::NoVote) => {
            format!("the replica on {node} is new, and may lack anything")
        }
        RecoveryAnswer::InUse => format!("the replica on {node} is not set aside"),
        RecoveryAnswer::NotLost => {
            format!("{node} has the lost entries by now, or knows a machine that runs")
        }
        RecoveryAnswer::HistoryFull => "the group has had too many recoveries".to_owned(),
        RecoveryAnswer::Step(_) | RecoveryAnswer::Found(_) | RecoveryAnswer::OtherGroup | _ => {
            format!("the replica on {node} has changed meanwhile")
        }
    };
    Err(refused(group, reason))
}

/// Returns the error for an action that needs a newer cluster version than the one in force. `rules` is the version
/// that is needed.
pub(super) fn old_rules_failure(rules: Rules) -> Failure {
    refused::because(format!("this needs the rules of version {rules}"))
        .remedy("put them in force: margay upgrade finalize")
}

fn superseded_failure(ballot: Ballot) -> Failure {
    refused::because("another `recover apply` is under way")
        .with("its ballot", ballot)
        .remedy("let that one finish; then `margay recover plan` shows what is left")
}

/// Returns the error for an action whose outcome is unknown. The replica may still complete the action on its own.
pub(super) fn unknown_outcome(group: GroupId, node: &str, error: &OperatorError) -> Failure {
    let reason = match is_not_ready(error) {
        true => "its node is still at work, or waits for an election timeout to pass".to_owned(),
        false => error.to_string(),
    };
    Failure::new(Code::OutcomeUnknown)
        .with("group", group)
        .with("node", node)
        .with("reason", reason)
        .remedy(
            "repeat the same command with a longer --timeout; start no other node until it succeeds",
        )
}

fn is_not_ready(error: &OperatorError) -> bool {
    matches!(error.refusal(), Some(Refusal::NotReady { .. }))
}
