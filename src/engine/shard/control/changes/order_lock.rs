//! Operators who change the same thing at once take turns.
//!
//! An operator repeats an order until it is in force. Two with different wishes would overwrite each other for ever. So
//! the next change waits until the last operator has come back for the answer.

use crate::shard::control::NOT_READY;
use margay_wire::admin::Order;
use margay_wire::refusal::Refusal;

/// An operator who does not come back holds up the others this long.
const LOCK_TIMEOUT_NS: u64 = 1_000_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperatorChange {
    Order(Order),
    Setting(String, Option<u64>),
}

/// The wish that was written last and has no answer yet, and the end of its turn.
#[derive(Debug, Default)]
pub(super) struct OrderLock(Option<(OperatorChange, u64)>);

impl OrderLock {
    /// Ends the turn, unless another operator has it.
    pub(super) fn admit(&mut self, change: &OperatorChange, now_ns: u64) -> Result<(), Refusal> {
        self.0
            .take_if(|(own, end_ns)| own == change || now_ns >= *end_ns);
        self.0.as_ref().map_or(Ok(()), |_| Err(NOT_READY))
    }

    pub(super) fn begin(&mut self, change: OperatorChange, now_ns: u64) {
        self.0 = Some((change, now_ns + LOCK_TIMEOUT_NS));
    }
}
