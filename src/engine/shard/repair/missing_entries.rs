//! Repairs a damaged replica that lacks only log entries, by fetching them from any member that has them.
//!
//! No leader is needed. A replica that is under repair still serves the entries that it can read, so members that lack
//! different entries can repair each other. A repair has these steps:
//!
//! 1. Once a second, the shard asks all connected nodes for the missing range of entries (the `Hole`).
//! 2. Each node that has the entries sends them, and the shard writes them to its log.
//! 3. When the entries are durable, the replica is read from disk, and starts.
//!
//! The messages carry the group's *origin*, which distinguishes it from other groups that have had the same id.
//!
//! If no member has the entries, the replica must be replaced: see `replacement_requests`.

use crate::limits::REPAIR_RESPONSE_BYTES_MAX;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::{ColdResult, Groups, ShardContext};
use crate::shard::stored::recovery::{ReplicaError, read_group};
use crate::storage::record::{self, RecordKind};
use crate::storage::recovery::{GroupStatus, Hole, LogDamage, RecoveredGroup};
use crate::storage::{Disk, LoadedEntries, StorageError};
use margay_types::{GroupId, Index, Stamp};
use margay_wire::peer::{self, Missing};

impl Repairs {
    /// Called when a repaired replica has been read from disk. Returns `false` if the replica was deleted or replaced
    /// during the read.
    pub(crate) fn end_reading(&mut self, group: GroupId) -> bool {
        self.pending.end_reading(group)
    }

    /// Records that a repaired replica could not be read, and so remains damaged.
    pub(crate) fn on_unreadable(&mut self, group: GroupId, error: &ReplicaError) {
        self.pending.forget(group);
        self.on_still_damaged(group, error.to_string());
    }

    /// Asks all connected nodes for the entries that damaged replicas lack. One call covers up to `REPAIRS_MAX`
    /// replicas.
    pub(super) fn ask_for_missing<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if context.peers.connected().is_empty() {
            // Without a connected peer, do not count an attempt.
            return;
        }
        for group in self.pending.choose_groups_to_ask() {
            for peer in context.peers.connected() {
                if context.peers.peer_of(peer.node, group) == peer {
                    self.ask_peer_for_missing(context, peer, group);
                }
            }
        }
    }

    fn ask_peer_for_missing<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        group: GroupId,
    ) {
        let Some(repair) = self.pending.find(group) else {
            return;
        };
        if let Some(Hole { first, last }) = repair.damage.hole() {
            let missing = Missing {
                group,
                origin: repair.origin,
                first,
                last,
            };
            context
                .peers
                .send_missing_entries(peer, &missing, &[], &mut context.outbox);
        }
    }

    /// Handles a peer's message about missing entries. A message without records is a request for entries, and a
    /// message with records is a response.
    pub(crate) fn on_missing<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        peer: PeerId,
        body: &[u8],
    ) {
        let Ok((missing, records)) = peer::missing(body) else {
            return;
        };
        if context.peers.peer_of(peer.node, missing.group) != peer {
            return;
        }
        match records.is_empty() {
            true => self.load_for_peer(groups, context, peer, missing),
            false => self.on_entries(context, peer, missing, records),
        }
    }

    /// Starts reading the entries that a peer has requested. Ignores the request if this shard lacks the entries, or
    /// has too many such reads in flight. No refusal is needed, because the peer asks all nodes.
    fn load_for_peer<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &ShardContext<S>,
        peer: PeerId,
        missing: Missing,
    ) {
        let Missing {
            group: id,
            first,
            last,
            ..
        } = missing;
        let log = &context.log;
        let group = groups.get(&id);
        let group = group.filter(|it| it.identity.description().origin() == missing.origin);
        let damaged = self.pending.find(id);
        let damaged = damaged.filter(|repair| repair.origin == missing.origin);
        let from_running = group.filter(|_| log.term(id, last.index) == Some(last.term));
        let from_running =
            from_running.map(|_| log.load(id, first, last.index, REPAIR_RESPONSE_BYTES_MAX));
        let hole = Hole { first, last };
        let from_damaged = damaged.and_then(|it| {
            it.damage
                .load_for_peer(log, hole, REPAIR_RESPONSE_BYTES_MAX)
        });
        if (from_running.is_none() && from_damaged.is_none()) || !self.pending.try_begin_peer_read()
        {
            return;
        }
        let inbox = context.cold.clone();
        context.log.disk().spawn(Box::pin(async move {
            let result = match (from_running, from_damaged) {
                (Some(from_running), _) => from_running.await,
                (None, Some(from_damaged)) => from_damaged.await,
                (None, None) => unreachable!("one of them was there"),
            };
            inbox.push(ColdResult::LoadedForPeer {
                peer,
                missing,
                result,
            });
        }));
    }

    /// Sends a peer the entries that were read for it. Sends nothing if the read failed.
    pub(crate) fn on_loaded_for_peer<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        missing: &Missing,
        result: Result<LoadedEntries, StorageError>,
    ) {
        self.pending.end_peer_read();
        if let Ok(loaded) = result {
            context
                .peers
                .send_missing_entries(peer, missing, &loaded.bytes, &mut context.outbox);
        }
    }

    /// Handles missing entries that a peer has sent: writes them to the log, except those that arrived earlier. If any
    /// were written, asks the same peer for the entries that are still missing.
    fn on_entries<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        missing: Missing,
        records: &[u8],
    ) {
        let group = missing.group;
        let Some(repair) = self.pending.find_mut(group) else {
            return;
        };
        let is_same_origin = missing.origin == repair.origin;
        let Some(mut hole) = repair
            .damage
            .hole()
            .filter(|it| is_same_origin && it.last == missing.last)
        else {
            return;
        };
        let mut previous_term = repair.damage.intact_end().term;
        let later_entries = repair.damage.detach_after(hole);
        let (mut last_batch, mut failure) = (None, None);
        for record in record::records(records).map_while(Result::ok) {
            if record.index() < hole.first {
                continue;
            }
            let is_entry = matches!(record.kind(), RecordKind::Entry(_));
            let is_next = hole.can_start_with(record.index(), record.term(), previous_term);
            let is_expected = record.group() == group && is_entry && is_next;
            if !is_expected || !context.log.make_space_for_repair(record.bytes().len()) {
                break;
            }
            match repair.damage.store_entry(&mut context.log, &record) {
                Ok(sequence) => last_batch = Some(sequence),
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
            hole.first = hole.first.next();
            previous_term = record.term();
            if hole.first > hole.last.index {
                break;
            }
        }
        repair.damage.reattach(&later_entries);
        if let Some(error) = failure {
            return context.fail_on_error::<()>(Err(error));
        }
        if let Some(sequence) = last_batch {
            repair.on_entries_stored(sequence);
            self.ask_peer_for_missing(context, peer, group);
        }
    }

    /// Finishes the repair of each replica whose missing entries are all durable, and starts reading it from disk. A
    /// replica that turns out to have further damage stays damaged.
    pub(crate) fn start_repaired<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for repair in self.pending.take_complete(context.log.durable()) {
            let found = repair.damage.finish_repair(&mut context.log);
            match &found.status {
                GroupStatus::Serves => self.read_repaired(context, &found),
                GroupStatus::Damaged { range, reason } => {
                    let text = format!("entries {} to {}: {reason}", range.start(), range.end());
                    self.on_still_damaged(found.group, text);
                    if let Some(damage) = found.damage {
                        self.store_damage(damage, repair.origin);
                    }
                }
            }
        }
    }

    /// Queues a repair if the replica lacks only entries. Otherwise just stores the details of the damage.
    fn store_damage(&mut self, damage: Box<LogDamage>, origin: (Index, Stamp)) {
        if damage.lacks_only_entries {
            self.pending.add_waiting(damage, origin);
        } else if let Some(damaged) = self.find_mut(damage.group) {
            damaged.damage = Some(damage);
        }
    }

    fn on_still_damaged(&mut self, group: GroupId, reason: String) {
        if let Some(damaged) = self.find_mut(group) {
            damaged.reason = reason;
        }
    }

    /// Starts to read a repaired replica from disk in the background, so that it can start.
    pub(crate) fn read_repaired<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        found: &RecoveredGroup,
    ) {
        let group = found.group;
        let reading = read_group(&context.log, found);
        let inbox = context.cold.clone();
        self.pending.begin_reading(group);
        context.log.disk().spawn(Box::pin(async move {
            let result = reading.await.map(Box::new);
            inbox.push(ColdResult::Repaired { group, result });
        }));
    }
}
