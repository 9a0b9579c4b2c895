//! A job of the simulated operator that changes where replicas are placed. It sends an *order*, which is a request for
//! such a change, and sometimes a second order that cancels the first. It then waits until the cluster has no change in
//! progress.

use margay_wire::WireError;
use margay_wire::admin::{
    Cause, ChangeListRequest, ChangeRefusal, ChangeRequest, Intent, Order, read_answer,
    write_request,
};

/// The job abandons an order that is refused for a transient reason once `try_count` reaches this limit.
const TRIES_MAX: u32 = 40;
/// The limit that applies instead of `TRIES_MAX` if the order's group or keyspace does not exist. Retrying helps if it
/// is about to be created, but not if it was deleted.
const TRIES_WHILE_MISSING_MAX: u32 = 20;

/// The remaining work for one change of replica placement. When no orders are left, the job polls until no change is in
/// progress.
#[derive(Clone, Debug)]
pub struct MoveJob {
    /// The remaining orders, with the next one last.
    orders: Vec<Order>,
    /// How many answers the job has received, for all of its orders together.
    try_count: u32,
}

impl MoveJob {
    /// Creates a job that sends `order`. If `cancel_cause` is given, the job then sends `Order::Cancel` with that
    /// `Cause`, which identifies the change to cancel.
    pub(crate) fn new(order: Order, cancel_cause: Option<Cause>) -> Self {
        let orders = cancel_cause.map(Order::Cancel).into_iter().chain([order]);
        Self {
            orders: orders.collect(),
            try_count: 0,
        }
    }

    /// Returns the pause before the next request. The pauses vary for two reasons. The operator asks the nodes round
    /// robin, so a constant pause could always reach the same node. And cancellations should arrive at different stages
    /// of a change.
    pub(crate) fn pause_ns(&self) -> u64 {
        (23 + 17 * u64::from(self.try_count % 7)) * 1_000_000
    }

    /// Appends the next request to `out`. Once all orders are sent, it asks for the list of changes in progress.
    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        match self.orders.last() {
            Some(order) => write_request(out, 1, &ChangeRequest::new(order.clone(), Intent::Begin)),
            None => write_request(out, 1, &ChangeListRequest::default()),
        }
    }

    /// Handles the answer in `output`. Returns the updated job, or `None` if the job is done. An error describes what
    /// is wrong with the answer.
    pub(crate) fn next_job(&self, output: &[u8]) -> Result<Option<Self>, String> {
        use ChangeRefusal::{
            Busy, Down, NoNode, NoQuorum, NoSuchGroup, NoSuchKeyspace, RulesNeeded,
        };
        let mut next = self.clone();
        next.try_count += 1;
        if self.orders.is_empty() {
            let listed = read_answer::<ChangeListRequest>(output).map_err(|it| it.to_string())?;
            return Ok(listed.is_ok_and(|all| !all.is_empty()).then_some(next));
        }
        let answer = read_answer::<ChangeRequest>(output).map_err(|it| it.to_string())?;
        let tries_max = match answer {
            Err(Busy(_) | Down(_) | NoNode(_) | NoQuorum(_) | RulesNeeded) => TRIES_MAX,
            Err(NoSuchGroup(_) | NoSuchKeyspace(_)) => TRIES_WHILE_MISSING_MAX,
            Ok(_) | Err(_) => 0,
        };
        // A successful answer lists the replica moves that the cluster has not recorded yet.
        if answer.as_ref().is_ok_and(|not_begun| !not_begun.is_empty()) {
            return Err(format!("a change has begun only in part: {answer:?}"));
        }
        if next.try_count >= tries_max {
            next.orders.pop();
        }
        Ok(Some(next))
    }
}
