//! Client frames that hopped to another shard of the node, and the answers that came back.

use crate::limits::{FORWARDED_BYTES_MAX, NOT_READY_RETRY_MS, OVERLOADED_RETRY_MS};
use crate::shard::parts::links::message::ConsumedBytes;
use crate::shard::parts::links::sibling_window::SiblingWindow;
use crate::shard::parts::{ConnectionId, Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use margay_types::{NodeId, ShardId};
use margay_wire::peer::StepWord;
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// What a word about members counts for between shards.
pub(super) const STEP_MESSAGE_BYTES: usize = 256;

/// What a shard knows about its siblings.
#[derive(Debug)]
pub(crate) struct Siblings {
    /// The siblings that serve.
    pub(super) ready: BTreeSet<ShardId>,
    /// The shards to which frames of each connection have hopped. They are informed when it closes.
    pub(super) forwarded_to: BTreeMap<ConnectionId, BTreeSet<ShardId>>,
    /// Bytes of frames that hopped to a shard and were not taken there yet.
    pub(super) requests: SiblingWindow,
    /// Bytes that were taken here but not reported yet, by the shard that sent them.
    pub(super) consumed: BTreeMap<ShardId, ConsumedBytes>,
    /// The number of requests that arrived through another shard.
    pub(super) forwarded_requests: u64,
}

impl Default for Siblings {
    fn default() -> Self {
        Self {
            ready: BTreeSet::new(),
            forwarded_to: BTreeMap::new(),
            requests: SiblingWindow::new(FORWARDED_BYTES_MAX),
            consumed: BTreeMap::new(),
            forwarded_requests: 0,
        }
    }
}

impl Siblings {
    /// The number of requests that arrived through another shard.
    pub(crate) fn forwarded_requests(&self) -> u64 {
        self.forwarded_requests
    }

    /// The number of other shards that serve.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Sends a word about members to another shard. It counts like a request, and is dropped if there is no room.
    pub(crate) fn forward_step_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        shard: ShardId,
        node: Option<NodeId>,
        message: StepWord,
    ) {
        if self.ready.contains(&shard) && self.requests.try_reserve(shard, STEP_MESSAGE_BYTES) {
            let message = SiblingPayload::Step(node, Box::new(message));
            context.send_sibling(shard, SiblingMessage(message));
        }
    }

    /// At the end of the turn, tells other shards how much of their data was handled, so that they may send more.
    pub(crate) fn acknowledge<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let consumed = &mut self.consumed;
        for (shard, consumed) in consumed.extract_if(.., |_, consumed| consumed.is_report_due()) {
            context.send_sibling(shard, SiblingMessage(SiblingPayload::Consumed(consumed)));
        }
    }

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
        if !self.requests.try_reserve(shard, bytes.len()) {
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
