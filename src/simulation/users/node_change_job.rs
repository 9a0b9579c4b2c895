//! An operator changes the nodes of the cluster, one step after the other.

use crate::network::NetworkSlot;
use margay_types::Incarnation;
use margay_wire::WireError;
use margay_wire::admin::{
    AddressesSet, NodeChange, NodeChangeRequest, NodeRefusal, NodeReplace, NodeReplaced, NodeState,
    Welcome, read_answer, write_request,
};

/// How often a leave is asked for while the groups refuse it. Some never allow it, because they need all nodes.
const LEAVE_TRIES_MAX: u32 = 30;

/// One request, which is repeated until it has had its effect.
#[derive(Clone, Debug)]
pub enum Step {
    /// Admits the blank node at this place.
    Join(NetworkSlot, NodeChange),
    /// Tells it so.
    Welcome(NetworkSlot, Welcome),
    /// Waits while a node has this state.
    Await(Incarnation, NodeState),
    /// Gives the node at this place new addresses of all nodes.
    Addresses(NetworkSlot, AddressesSet),
    /// Stops the node at this place, and removes it.
    Remove(NetworkSlot, Incarnation),
    /// Any other change.
    Change(NodeChange),
}

/// The steps that are left.
#[derive(Clone, Debug)]
pub struct NodeChangeJob {
    /// The last one comes first. There is at least one.
    steps: Vec<Step>,
    try_count: u32,
}

impl NodeChangeJob {
    /// These steps, in this order. `None` if there are none.
    pub(crate) fn new(mut steps: Vec<Step>) -> Option<Self> {
        steps.reverse();
        let try_count = 0;
        (!steps.is_empty()).then_some(Self { steps, try_count })
    }

    pub(crate) fn step(&self) -> &Step {
        self.steps.last().expect("there is at least one")
    }

    /// The node that must be asked; `None` for the leader of group 0.
    pub(crate) fn slot(&self) -> Option<NetworkSlot> {
        match self.step() {
            Step::Welcome(slot, _) | Step::Addresses(slot, _) => Some(*slot),
            Step::Join(..) | Step::Await(..) | Step::Remove(..) | Step::Change(_) => None,
        }
    }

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

    /// What is left after this answer; `None` if nothing. The error says what is wrong with the answer.
    pub(crate) fn after(&self, output: &[u8]) -> Result<Option<Self>, String> {
        let mut next = self.clone();
        let step = next.steps.pop().expect("there is at least one");
        let then = self.evaluate(&step, output);
        let then = then.map_err(|answer| format!("{step:?} is answered {answer}"))?;
        next.try_count = if then.is_some() {
            self.try_count + 1
        } else {
            0
        };
        next.steps.extend(then);
        Ok((!next.steps.is_empty()).then_some(next))
    }

    /// The step that takes the place of one that was answered, if any.
    fn evaluate(&self, step: &Step, output: &[u8]) -> Result<Option<Step>, String> {
        let again = Ok(Some(step.clone()));
        if let Step::Welcome(..) = step {
            return match read_answer::<NodeReplace>(output) {
                Ok(NodeReplaced::Joined) => Ok(None),
                other => Err(format!("{other:?}")),
            };
        }
        if let Step::Addresses(..) = step {
            // A node that has missed the new rules is dialed by the others.
            return match read_answer::<AddressesSet>(output) {
                Ok(Ok(()) | Err(NodeRefusal::RulesNeeded)) => Ok(None),
                other => Err(format!("{other:?}")),
            };
        }
        let answer = read_answer::<NodeChangeRequest>(output).map_err(|it| it.to_string())?;
        match (step, answer) {
            (_, Err(NodeRefusal::RulesNeeded | NodeRefusal::Connected)) => again,
            (_, Err(NodeRefusal::Groups(_))) if self.try_count < LEAVE_TRIES_MAX => again,
            (_, Err(NodeRefusal::Groups(_))) => Ok(None),
            (_, Err(refusal)) => Err(format!("{refusal:?}")),
            (Step::Join(slot, _), Ok(changed)) => {
                let welcome = changed.welcome.ok_or("without a welcome")?;
                Ok(Some(Step::Welcome(*slot, welcome)))
            }
            (Step::Await(node, state), Ok(changed)) => match changed.table.row_of(*node) {
                Some(row) if row.state == *state => again,
                Some(_) | None => Ok(None),
            },
            (_, Ok(_)) => Ok(None),
        }
    }
}
