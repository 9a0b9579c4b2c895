//! Client frames that hopped to another shard of the node, and the answers that came back.

use crate::limits::{HOP_BYTES_MAX, NOT_READY_RETRY_MS, OVERLOADED_RETRY_MS};
use crate::shard::parts::links::crossing::Crossing;
use crate::shard::parts::links::message::Taken;
use crate::shard::parts::{ConnectionId, Seams, SiblingMessage, Word};
use crate::shard::replica::ShardContext;
use margay_types::{NodeId, ShardId};
use margay_wire::peer::StepWord;
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// What a word about members counts for between shards.
pub(super) const STEP_WORD_BYTES: usize = 256;

/// What a shard knows about its siblings.
#[derive(Debug)]
pub(crate) struct Siblings {
    /// The siblings that serve.
    pub(super) ready: BTreeSet<ShardId>,
    /// The shards to which frames of each connection have hopped. They are informed when it closes.
    pub(super) hopped: BTreeMap<ConnectionId, BTreeSet<ShardId>>,
    /// Bytes of frames that hopped to a shard and were not taken there yet.
    pub(super) requests: Crossing,
    /// Bytes that were taken here but not reported yet, by the shard that sent them.
    pub(super) taken: BTreeMap<ShardId, Taken>,
    /// The number of requests that arrived through another shard.
    pub(super) hopped_requests: u64,
}

impl Default for Siblings {
    fn default() -> Self {
        Self {
            ready: BTreeSet::new(),
            hopped: BTreeMap::new(),
            requests: Crossing::new(HOP_BYTES_MAX),
            taken: BTreeMap::new(),
            hopped_requests: 0,
        }
    }
}

impl Siblings {
    /// The number of requests that arrived through another shard.
    pub(crate) fn hopped_requests(&self) -> u64 {
        self.hopped_requests
    }

    /// The number of other shards that serve.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Sends a word about members to another shard. It counts like a request, and is dropped if there is no room.
    pub(crate) fn hop_step_word<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        shard: ShardId,
        node: Option<NodeId>,
        word: StepWord,
    ) {
        if self.ready.contains(&shard) && self.requests.try_cross(shard, STEP_WORD_BYTES) {
            let word = Word::Step(node, Box::new(word));
            context.send_sibling(shard, SiblingMessage(word));
        }
    }

    /// At the end of the turn, tells other shards how much of their data was handled, so that they may send more.
    pub(crate) fn acknowledge<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        let taken = &mut self.taken;
        for (shard, taken) in taken.extract_if(.., |_, taken| taken.must_be_told()) {
            context.send_sibling(shard, SiblingMessage(Word::Taken(taken)));
        }
    }

    pub(crate) fn hop_to<S: Seams>(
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
        if !self.requests.try_cross(shard, bytes.len()) {
            return Err(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            });
        }
        let hopped = self.hopped.entry(connection).or_default();
        if hopped.insert(shard)
            && let Some(origin) = context.origins.get(connection)
        {
            let word = Word::Origin(connection, Box::new(origin.clone()));
            context.send_sibling(shard, SiblingMessage(word));
        }
        let word = Word::Frame { connection, bytes };
        context.send_sibling(shard, SiblingMessage(word));
        Ok(())
    }
}
