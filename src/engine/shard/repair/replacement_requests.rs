//! Asks a group's leader to replace a damaged replica, so that no operator is needed.
//!
//! A replica that lacks only log entries first tries to fetch them (see `missing_entries`). If it has lost other data,
//! or no member has the entries, it must be replaced. A damaged replica takes no part in Raft, so its shard sends the
//! request (a `RepairRequest`) on its behalf, once a second. The leader starts the replacement if it has not heard from
//! the damaged replica for an election timeout, and the other voters are a quorum.
//!
//! The new replica gets a new replica number, so it does not matter which votes or entries the old one has lost. If too
//! few other replicas are intact, the damaged replica is left as it is, because it may have entries that they lack.
//!
//! The shard also requests the replacement of an *outdated* replica. Suppose that replica 2 was replaced by replica 5
//! on the same node, and the disk is then restored from an older copy. Replica 5 is gone, and the outdated replica 2 is
//! back.

use crate::limits::REPLACEMENT_REQUESTS_MAX;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};
use margay_wire::peer::{RepairRequest, repair_requests};

/// The interval between two rounds of requests, in ticks of 10 ms.
const REQUEST_TICKS: u64 = 100;

impl Repairs {
    /// Requests replacements for outdated and damaged replicas, and asks for missing entries, once every
    /// `REQUEST_TICKS`.
    pub(crate) fn request_repairs_if_due<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if context.alarms.tick().is_multiple_of(REQUEST_TICKS) {
            self.request_for_outdated(context);
            self.request_for_damaged(context);
        }
    }

    /// Requests replacements for up to `REPLACEMENT_REQUESTS_MAX` outdated replicas, and forgets the rest. The rest are
    /// marked as outdated again when their groups next send them a message.
    fn request_for_outdated<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let groups = std::mem::take(&mut self.pending.outdated).into_iter();
        let requests = groups
            .take(REPLACEMENT_REQUESTS_MAX)
            .map(|group| RepairRequest {
                group,
                replica: None,
            });
        let requests: Vec<RepairRequest> = requests.collect();
        if !requests.is_empty() {
            context
                .peers
                .request_replacements(&requests, &mut context.outbox);
        }
    }

    /// Requests replacements for the replicas that have lost data and cannot be repaired. Also asks for missing
    /// entries.
    fn request_for_damaged<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.damaged.is_empty() {
            return;
        }
        let is_unrepairable = |group| !self.pending.may_be_repaired(group);
        let lost = self.damaged.iter();
        let lost = lost.filter(|damaged| damaged.is_lost && is_unrepairable(damaged.group));
        let lost: Vec<_> = lost.collect();
        // Start at a different replica in each round, so that all are requested even if the first ones cannot be
        // replaced.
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
        let requests = requests.map(|damaged| RepairRequest {
            group: damaged.group,
            replica: damaged.replica,
        });
        let requests: Vec<RepairRequest> = requests.collect();
        if !requests.is_empty() {
            context
                .peers
                .request_replacements(&requests, &mut context.outbox);
        }
        // This call must follow the `may_be_repaired` check above, because it counts an attempt. The last attempt then
        // has one round in which to succeed, before the replica is considered unrepairable.
        self.ask_for_missing(context);
    }
}

/// Handles a peer's requests to replace its replicas. Only the leader of a group acts on a request.
pub(crate) fn on_replacement_requests<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let Ok(requests) = repair_requests(body) else {
        return;
    };
    for request in requests {
        if context.peers.peer_of(peer.node, request.group) == peer
            && let Some(group) = groups.get_mut(&request.group)
        {
            group.replace_damaged(context, peer.node, request.replica);
        }
    }
}
