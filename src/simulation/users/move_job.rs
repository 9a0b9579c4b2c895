//! An operator orders replicas moved, may cancel that, and waits until the cluster has no change under way.

use margay_wire::WireError;
use margay_wire::admin::{
    Cause, ChangeListRequest, ChangeRefusal, ChangeRequest, Intent, Order, read_answer,
    write_request,
};

/// How often an order is sent while it is refused for a cause that passes.
const TRIES_MAX: u32 = 40;
/// The same if its group or keyspace is missing. That may be created yet, or may be deleted for good.
const TRIES_WHILE_MISSING_MAX: u32 = 20;

/// What is left of one change. Without orders, the operator waits.
#[derive(Clone, Debug)]
pub struct MoveJob {
    /// The last one comes first.
    orders: Vec<Order>,
    try_count: u32,
}

impl MoveJob {
    /// An order, and then perhaps the cancellation of its change.
    pub(crate) fn new(order: Order, cancelled: Option<Cause>) -> Self {
        let orders = cancelled.map(Order::Cancel).into_iter().chain([order]);
        Self {
            orders: orders.collect(),
            try_count: 0,
        }
    }

    /// The pauses differ, so that each errand meets all nodes, and cancellations come at all stages.
    pub(crate) fn pause_ns(&self) -> u64 {
        (23 + 17 * u64::from(self.try_count % 7)) * 1_000_000
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        match self.orders.last() {
            Some(order) => write_request(out, 1, &ChangeRequest::new(order.clone(), Intent::Begin)),
            None => write_request(out, 1, &ChangeListRequest::default()),
        }
    }

    /// What is left after this answer; `None` if nothing. The error says what is wrong with the answer.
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
