//! Forwards client frames to a *sibling* (another shard of the node), with flow control.
//!
//! A request may arrive at a shard that does not have its group. The queues between shards must not grow without bound
//! when a sibling is slow or hangs. So a shard counts the bytes that it has forwarded to each sibling, and refuses
//! requests beyond a limit. The sibling acknowledges the bytes that it has handled.

use crate::limits::{FORWARDED_BYTES_MAX, NOT_READY_RETRY_MS, OVERLOADED_RETRY_MS};
use crate::shard::parts::links::message::ConsumedBytes;
use crate::shard::parts::links::sibling_window::SiblingWindow;
use crate::shard::parts::{ConnectionId, Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use margay_types::{NodeId, ShardId};
use margay_wire::peer::StepMessage;
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// The size that flow control assumes for a *step message* (`StepMessage`), a message about one step of a membership
/// change.
pub(super) const STEP_MESSAGE_BYTES: usize = 256;

/// A shard's state for forwarding to and from its siblings.
#[derive(Debug)]
pub(crate) struct Siblings {
    /// The siblings that have finished their startup, and accept forwarded frames.
    pub(super) ready: BTreeSet<ShardId>,
    /// For each connection, the siblings to which its frames were forwarded. They are notified when the connection
    /// closes.
    pub(super) forwarded_to: BTreeMap<ConnectionId, BTreeSet<ShardId>>,
    /// For each sibling, the bytes that were forwarded to it and that it has not acknowledged.
    pub(super) unacked_bytes: SiblingWindow,
    /// For each sibling, the bytes that this shard has received from it and handled, but not acknowledged yet.
    pub(super) consumed: BTreeMap<ShardId, ConsumedBytes>,
    /// The number of requests that siblings have forwarded to this shard.
    pub(super) forwarded_requests: u64,
}

impl Default for Siblings {
    fn default() -> Self {
        Self {
            ready: BTreeSet::new(),
            forwarded_to: BTreeMap::new(),
            unacked_bytes: SiblingWindow::new(FORWARDED_BYTES_MAX),
            consumed: BTreeMap::new(),
            forwarded_requests: 0,
        }
    }
}

impl Siblings {
    /// Returns the number of requests that siblings have forwarded to this shard.
    pub(crate) fn forwarded_requests(&self) -> u64 {
        self.forwarded_requests
    }

    /// Returns the number of siblings that have finished their startup.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Sends a step message to a sibling. The message counts against the same limit as forwarded requests. It is
    /// dropped if that limit is reached, or if the sibling is not ready.
    pub(crate) fn forward_step_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        shard: ShardId,
        node: Option<NodeId>,
        message: StepMessage,
    ) {
        if self.ready.contains(&shard) && self.unacked_bytes.try_reserve(shard, STEP_MESSAGE_BYTES)
        {
            let message = SiblingPayload::MembershipStep(node, Box::new(message));
            context.send_sibling(shard, SiblingMessage(message));
        }
    }

    /// Acknowledges the bytes that this shard has handled, so that its siblings may send more. Called at the end of
    /// each iteration of the event loop.
    ///
    /// The bytes of forwarded requests are acknowledged at once. Siblings also send back the responses to forwarded
    /// requests, and those bytes are acknowledged in batches.
    pub(crate) fn acknowledge<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let consumed = &mut self.consumed;
        for (shard, consumed) in consumed.extract_if(.., |_, consumed| consumed.is_report_due()) {
            context.send_sibling(shard, SiblingMessage(SiblingPayload::Consumed(consumed)));
        }
    }

    /// Forwards a client's frame to `shard`. The client's address and identity are sent before the first frame of a
    /// connection. Fails if `shard` is not ready, or has too many unacknowledged bytes.
    pub(crate) fn forward_to<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        shard: ShardId,
        connection: ConnectionId,
        bytes: Vec<u8>,
    ) -> Result<(), Refusal> {
        if !self.ready.contains(&shard) {
            return Err(Refusal::NotReady {
                retry_after_ms: NOT_READY_RETRY_MS,
            });
        }
        if !self.unacked_bytes.try_reserve(shard, bytes.len()) {
            return Err(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            });
        }
        let forwarded_to = self.forwarded_to.entry(connection).or_default();
        if forwarded_to.insert(shard)
            && let Some(origin) = context.origins.get(connection)
        {
            let message = SiblingPayload::Origin(connection, Box::new(origin.clone()));
            context.send_sibling(shard, SiblingMessage(message));
        }
        let message = SiblingPayload::Frame { connection, bytes };
        context.send_sibling(shard, SiblingMessage(message));
        Ok(())
    }
}
