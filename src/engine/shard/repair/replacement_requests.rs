//! A damaged replica is repaired without an operator. If it lacks only entries, others send them. Otherwise, or if
//! nobody has them, it is replaced: it takes part in nothing, so its node asks the leader for a new one.
//!
//! ```text
//!   damaged here ── request, each second ──> leader: that voter is silent, and the others are enough ──> replacing
//! ```
//!
//! The new replica has a number of its own, so nothing depends on what the old one promised and forgot. If too few
//! others are intact, the damaged replica stays as it is: it may have what they lack.
//!
//! An older copy of a disk may bring back a replica that was replaced since. Its successor is lost then, and the node
//! asks for a new one in the same way.

use crate::limits::REPLACEMENT_REQUESTS_MAX;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};
use margay_types::Rules;
use margay_wire::peer::{Plea, pleas};

/// Ticks between two requests for the same replica.
const REQUEST_TICKS: u64 = 100;

impl Repairs {
    /// Asks the leaders for new replicas instead of those here that are of no use.
    pub(crate) fn request_replacements<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if context.alarms.tick().is_multiple_of(REQUEST_TICKS) {
            self.request_for_outdated(context);
            self.request_for_damaged(context);
        }
    }

    /// The members keep speaking, so groups that find no place now have their turn later.
    fn request_for_outdated<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let groups = std::mem::take(&mut self.pending.outdated).into_iter();
        let requests = groups.take(REPLACEMENT_REQUESTS_MAX).map(|group| Plea {
            group,
            replica: None,
        });
        let requests: Vec<Plea> = requests.collect();
        if !requests.is_empty() {
            context
                .peers
                .request_replacements(&requests, &mut context.outbox);
        }
    }

    fn request_for_damaged<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.damaged.is_empty() || !context.format.knows(Rules::HEALING) {
            return;
        }
        let is_unrepairable = |group| !self.pending.may_be_repaired(group);
        let lost = self.damaged.iter();
        let lost = lost.filter(|damaged| damaged.is_lost && is_unrepairable(damaged.group));
        let lost: Vec<_> = lost.collect();
        // All have their turn, also if the first ones cannot be replaced.
        let round = context.alarms.tick() / REQUEST_TICKS;
        let first = usize::try_from(round)
            .unwrap_or(0)
            .wrapping_mul(REPLACEMENT_REQUESTS_MAX)
            % lost.len().max(1);
        let requests = lost
            .iter()
            .cycle()
            .skip(first)
            .take(lost.len().min(REPLACEMENT_REQUESTS_MAX));
        let requests = requests.map(|damaged| Plea {
            group: damaged.group,
            replica: damaged.replica,
        });
        let requests: Vec<Plea> = requests.collect();
        if !requests.is_empty() {
            context
                .peers
                .request_replacements(&requests, &mut context.outbox);
        }
        // Last, so that each question has its second.
        self.ask_for_missing(context);
    }
}

/// A node asks for new replicas.
pub(crate) fn on_replacement_requests<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let Ok(requests) = pleas(body) else { return };
    for request in requests {
        if context.peers.peer_of(peer.node, request.group) == peer
            && let Some(group) = groups.get_mut(&request.group)
        {
            group.replace_damaged(context, peer.node, request.replica);
        }
    }
}
