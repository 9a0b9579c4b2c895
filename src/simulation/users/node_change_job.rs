//! A job of the simulated operator that changes the nodes of the cluster in a series of steps. Nodes join, hand over
//! their replicas (*drain*), get new addresses, leave, or are removed.

use crate::network::NetworkSlot;
use margay_types::Incarnation;
use margay_wire::WireError;
use margay_wire::admin::{
    AddressesSet, NodeChange, NodeChangeRequest, NodeRefusal, NodeReplace, NodeReplaced, NodeState,
    Welcome, read_answer, write_request,
};

/// How many times a step is retried while it is refused because the node's replicas cannot be moved. The step is then
/// skipped, because a group that needs all nodes never lets one leave.
const LEAVE_TRIES_MAX: u32 = 30;

/// One request of a node change, which is retried after transient refusals.
#[derive(Clone, Debug)]
pub enum Step {
    /// Asks the cluster to admit the node in this network slot, which is not a member yet.
    Join(NetworkSlot, NodeChange),
    /// Forwards the cluster's answer to a `Join` to the new node in this network slot. The node then becomes a member.
    Welcome(NetworkSlot, Welcome),
    /// Polls until a node is no longer in the given state. The node is identified by its incarnation (the id of its
    /// data directory).
    Await(Incarnation, NodeState),
    /// Sends the new addresses of all nodes to the node in this network slot.
    Addresses(NetworkSlot, AddressesSet),
    /// Removes the node in this network slot from the cluster. The simulator powers the node off before it sends the
    /// request.
    Remove(NetworkSlot, Incarnation),
    /// Requests any other change of the nodes.
    Change(NodeChange),
}

/// A job that changes the nodes of the cluster, one step after another.
#[derive(Clone, Debug)]
pub struct NodeChangeJob {
    /// The remaining steps, in reverse order. The list is never empty.
    steps: Vec<Step>,
    /// How many answers the current step has received. A `Welcome` continues the count of its `Join`.
    try_count: u32,
}

impl NodeChangeJob {
    /// Creates a job that performs `steps` in the given order. Returns `None` if there are no steps.
    pub(crate) fn new(mut steps: Vec<Step>) -> Option<Self> {
        steps.reverse();
        let try_count = 0;
        (!steps.is_empty()).then_some(Self { steps, try_count })
    }

    pub(crate) fn step(&self) -> &Step {
        self.steps.last().expect("there is at least one")
    }

    /// Returns the network slot of the node that must be asked, or `None` if the operator may try any node.
    pub(crate) fn target_slot(&self) -> Option<NetworkSlot> {
        match self.step() {
            Step::Welcome(slot, _) | Step::Addresses(slot, _) => Some(*slot),
            Step::Join(..) | Step::Await(..) | Step::Remove(..) | Step::Change(_) => None,
        }
    }

    /// Appends the request of the current step to `out`. `Await` sends a move of no nodes, only to get the table of
    /// nodes in the answer.
    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        let change = match self.step().clone() {
            Step::Welcome(_, welcome) => return write_request(out, 1, &NodeReplace::Join(welcome)),
            Step::Addresses(_, addresses) => return write_request(out, 1, &addresses),
            Step::Join(_, change) | Step::Change(change) => change,
            Step::Await(..) => NodeChange::Move(Vec::new()),
            Step::Remove(_, node) => NodeChange::Remove(node),
        };
        write_request(out, 1, &NodeChangeRequest::Make(change))
    }

    /// Handles the answer in `output`. Returns the updated job, or `None` if the job is done. An error describes what
    /// is wrong with the answer.
    pub(crate) fn next_job(&self, output: &[u8]) -> Result<Option<Self>, String> {
        let mut next = self.clone();
        let step = next.steps.pop().expect("there is at least one");
        let follow_up = self.evaluate(&step, output);
        let follow_up = follow_up.map_err(|answer| format!("{step:?} is answered {answer}"))?;
        next.try_count = if follow_up.is_some() {
            self.try_count + 1
        } else {
            0
        };
        next.steps.extend(follow_up);
        Ok((!next.steps.is_empty()).then_some(next))
    }

    /// Decides what follows the answer to `step`. Returns the same step for a retry, a `Welcome` after a successful
    /// `Join`, or `None` if the job moves on.
    fn evaluate(&self, step: &Step, output: &[u8]) -> Result<Option<Step>, String> {
        let retry = Ok(Some(step.clone()));
        if let Step::Welcome(..) = step {
            return match read_answer::<NodeReplace>(output) {
                Ok(NodeReplaced::Joined) => Ok(None),
                other => Err(format!("{other:?}")),
            };
        }
        if let Step::Addresses(..) = step {
            // A node that has missed the cluster's upgrade refuses the addresses with `RulesNeeded`. That is harmless,
            // because the other nodes dial it.
            return match read_answer::<AddressesSet>(output) {
                Ok(Ok(()) | Err(NodeRefusal::RulesNeeded)) => Ok(None),
                other => Err(format!("{other:?}")),
            };
        }
        let answer = read_answer::<NodeChangeRequest>(output).map_err(|it| it.to_string())?;
        match (step, answer) {
            (_, Err(NodeRefusal::RulesNeeded | NodeRefusal::Connected)) => retry,
            (_, Err(NodeRefusal::Groups(_))) if self.try_count < LEAVE_TRIES_MAX => retry,
            (_, Err(NodeRefusal::Groups(_))) => Ok(None),
            (_, Err(refusal)) => Err(format!("{refusal:?}")),
            (Step::Join(slot, _), Ok(changed)) => {
                let welcome = changed.welcome.ok_or("without a welcome")?;
                Ok(Some(Step::Welcome(*slot, welcome)))
            }
            (Step::Await(node, state), Ok(changed)) => match changed.table.row_of(*node) {
                Some(row) if row.state == *state => retry,
                Some(_) | None => Ok(None),
            },
            (_, Ok(_)) => Ok(None),
        }
    }
}
