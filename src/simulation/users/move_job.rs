//! An operator job that orders a change of replica placement, sometimes cancels the change, and then waits until the
//! cluster has no change in progress.

use margay_wire::WireError;
use margay_wire::admin::{
    Cause, ChangeListRequest, ChangeRefusal, ChangeRequest, Intent, Order, read_answer,
    write_request,
};

/// An order that is refused for a transient reason is abandoned once the job has received this many answers.
const TRIES_MAX: u32 = 40;
/// The limit that replaces `TRIES_MAX` while the order's group or keyspace does not exist. The group may still be
/// created, but it may also have been deleted.
const TRIES_WHILE_MISSING_MAX: u32 = 20;

/// The remaining work for one change of replica placement. When no orders are left, the job polls until no change is in
/// progress.
#[derive(Clone, Debug)]
pub struct MoveJob {
    /// The remaining orders, in reverse order.
    orders: Vec<Order>,
    /// How many answers the job has received, for all of its orders together.
    try_count: u32,
}

impl MoveJob {
    /// Creates a job that sends `order`. If `cancelled` is given, the job then cancels the change with that cause.
    pub(crate) fn new(order: Order, cancelled: Option<Cause>) -> Self {
        let orders = cancelled.map(Order::Cancel).into_iter().chain([order]);
        Self {
            orders: orders.collect(),
            try_count: 0,
        }
    }

    /// Returns the pause before the next request. The pauses vary, so that each job reaches all nodes, and
    /// cancellations arrive at all stages of a change.
    pub(crate) fn pause_ns(&self) -> u64 {
        (23 + 17 * u64::from(self.try_count % 7)) * 1_000_000
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        match self.orders.last() {
            Some(order) => write_request(out, 1, &ChangeRequest::new(order.clone(), Intent::Begin)),
            None => write_request(out, 1, &ChangeListRequest::default()),
        }
    }

    /// Returns the rest of the job after the answer in `output`, or `None` if the job is done. An error describes what
    /// is wrong with the answer.
    pub(crate) fn after(&self, output: &[u8]) -> Result<Option<Self>, String> {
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
        if answer.as_ref().is_ok_and(|left| !left.is_empty()) {
            return Err(format!("a change has begun only in part: {answer:?}"));
        }
        if next.try_count >= tries_max {
            next.orders.pop();
        }
        Ok(Some(next))
    }
}
