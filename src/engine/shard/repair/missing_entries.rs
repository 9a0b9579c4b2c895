//! A replica that lacks nothing but entries gets them from any member that has them. No leader is needed, so members
//! with different damage repair each other.
//!
//! ```text
//!   damaged here ── what is missing, each second ──> all members
//!                <── entries ── who has them          written again ──> durable ──> intact: it starts like any other
//! ```
//!
//! If nobody has them, the replica must be replaced.

use crate::limits::MISSING_BYTES_MAX;
use crate::shard::disk::recovery::{RecoveredReplica, ReplicaError, read_group};
use crate::shard::health::News;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::record::{self, RecordKind};
use crate::storage::recovery::{GroupStatus, Hole, RecoveredGroup, Wound};
use crate::storage::{Disk, Loaded, StorageError};
use margay_types::{GroupId, Index, Stamp};
use margay_wire::peer::{self, Missing};

impl<S: Seams> Shard<S> {
    /// Asks all members for the entries that damaged replicas lack.
    pub(super) fn ask_for_missing(&mut self) {
        if self.context.peers.connected().is_empty() {
            // With no peer connected, this does not count as an attempt.
            return;
        }
        for group in self.repairs.pending.take_turn() {
            for peer in self.context.peers.connected() {
                if self.context.peers.peer_of(peer.node, group) == peer {
                    self.ask_peer_for_missing(peer, group);
                }
            }
        }
    }

    fn ask_peer_for_missing(&mut self, peer: PeerId, group: GroupId) {
        let Some(repair) = self.repairs.pending.find(group) else {
            return;
        };
        if let Some(Hole { first, last }) = repair.wound.hole() {
            let missing = Missing {
                group,
                origin: repair.origin,
                first,
                last,
            };
            let context = &mut self.context;
            context
                .peers
                .send_missing(peer, &missing, &[], &mut context.outbox);
        }
    }

    /// A member lacks entries, or sends some that are missing here.
    pub(crate) fn on_missing(&mut self, peer: PeerId, body: &[u8]) {
        let Ok((missing, records)) = peer::missing(body) else {
            return;
        };
        if self.context.peers.peer_of(peer.node, missing.group) != peer {
            return;
        }
        match records.is_empty() {
            true => self.lend_entries(peer, missing),
            false => self.on_entries(peer, missing, records),
        }
    }

    /// Reads entries for a member, if they are here. Otherwise says nothing: the member asks everybody.
    fn lend_entries(&mut self, peer: PeerId, missing: Missing) {
        let Missing {
            group: id,
            first,
            last,
            ..
        } = missing;
        let log = &self.context.log;
        let group = self.groups.get(&id);
        let group = group.filter(|it| it.identity.description().origin() == missing.origin);
        let damaged = self.repairs.pending.find(id);
        let damaged = damaged.filter(|repair| repair.origin == missing.origin);
        let intact = group.filter(|_| log.term(id, last.index) == Some(last.term));
        let intact = intact.map(|_| log.load(id, first, last.index, MISSING_BYTES_MAX));
        let hole = Hole { first, last };
        let lent = damaged.and_then(|it| it.wound.lend(log, hole, MISSING_BYTES_MAX));
        if (intact.is_none() && lent.is_none()) || !self.repairs.pending.begin_lending() {
            return;
        }
        let inbox = self.context.cold.clone();
        self.context.log.disk().spawn(Box::pin(async move {
            let result = match (intact, lent) {
                (Some(intact), _) => intact.await,
                (None, Some(lent)) => lent.await,
                (None, None) => unreachable!("one of them was there"),
            };
            inbox.push(ColdDone::Lent {
                peer,
                missing,
                result,
            });
        }));
    }

    /// Entries for a member were read.
    pub(crate) fn on_lent(
        &mut self,
        peer: PeerId,
        missing: &Missing,
        result: Result<Loaded, StorageError>,
    ) {
        self.repairs.pending.end_lending();
        if let Ok(loaded) = result {
            let context = &mut self.context;
            context
                .peers
                .send_missing(peer, missing, &loaded.bytes, &mut context.outbox);
        }
    }

    /// A member sent missing entries. Those that came already are passed over.
    fn on_entries(&mut self, peer: PeerId, missing: Missing, records: &[u8]) {
        let group = missing.group;
        let Some(repair) = self.repairs.pending.find_mut(group) else {
            return;
        };
        let is_asked = missing.origin == repair.origin;
        let Some(mut hole) = repair
            .wound
            .hole()
            .filter(|it| is_asked && it.last == missing.last)
        else {
            return;
        };
        let mut before = repair.wound.end().term;
        let behind = repair.wound.open(hole);
        let (mut filled, mut failure) = (None, None);
        for record in record::records(records).map_while(Result::ok) {
            if record.index() < hole.first {
                continue;
            }
            let is_entry = matches!(record.kind(), RecordKind::Entry(_));
            let is_next = hole.takes(record.index(), record.term(), before);
            let is_expected = record.group() == group && is_entry && is_next;
            if !is_expected || !self.context.log.make_room_for_mending(record.bytes().len()) {
                break;
            }
            match repair.wound.store(&mut self.context.log, &record) {
                Ok(sequence) => filled = Some(sequence),
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
            hole.first = hole.first.next();
            before = record.term();
            if hole.first > hole.last.index {
                break;
            }
        }
        repair.wound.close(&behind);
        if let Some(error) = failure {
            return self.context.note::<()>(Err(error));
        }
        if let Some(sequence) = filled {
            repair.on_filled(sequence);
            self.ask_peer_for_missing(peer, group);
        }
    }

    /// Takes up the replicas whose missing entries are durable.
    pub(crate) fn start_repaired(&mut self) {
        for repair in self.repairs.pending.take_intact(self.context.log.durable()) {
            let found = repair.wound.heal(&mut self.context.log);
            match &found.status {
                GroupStatus::Serves => self.read_repaired(&found),
                GroupStatus::Damaged { range, reason } => {
                    let text = format!("entries {} to {}: {reason}", range.start(), range.end());
                    self.on_still_damaged(found.group, text);
                    if let Some(wound) = found.wound {
                        self.wait_for_others(wound, repair.origin);
                    }
                }
            }
        }
    }

    fn wait_for_others(&mut self, wound: Box<Wound>, origin: (Index, Stamp)) {
        if wound.lacks_only_entries {
            self.repairs.pending.wait(wound, origin);
        } else if let Some(damaged) = self.repairs.find_mut(wound.group) {
            damaged.wound = Some(wound);
        }
    }

    fn on_still_damaged(&mut self, group: GroupId, reason: String) {
        if let Some(damaged) = self.repairs.find_mut(group) {
            damaged.reason = reason;
        }
    }

    pub(super) fn read_repaired(&mut self, found: &RecoveredGroup) {
        let group = found.group;
        let reading = read_group(&self.context.log, found);
        let inbox = self.context.cold.clone();
        self.repairs.pending.on_reading(group);
        self.context.log.disk().spawn(Box::pin(async move {
            let result = reading.await.map(Box::new);
            inbox.push(ColdDone::Repaired { group, result });
        }));
    }

    /// A replica that was repaired was read, and starts.
    pub(crate) fn on_repaired(
        &mut self,
        id: GroupId,
        result: Result<Box<RecoveredReplica>, ReplicaError>,
    ) {
        if !self.repairs.pending.on_read(id) {
            return;
        }
        match result {
            Ok(found) => {
                let take_over = self.repairs.pending.taken_over(id);
                self.repairs.forget(id);
                if take_over.is_none() {
                    self.context.news.tell(News::of_repaired(id));
                }
                self.add_recovered(*found);
                if let Some(take_over) = take_over {
                    // A refusal is given when the request is repeated.
                    let _ = self.take_over(id, take_over);
                }
                self.connect_members(id);
            }
            Err(error) => {
                self.repairs.pending.forget(id);
                self.on_still_damaged(id, error.to_string());
            }
        }
    }

    /// The members of a replica that starts late are connected already.
    fn connect_members(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let members: Vec<_> = group.replica.configuration().members().collect();
        for member in members {
            if self.context.peers.is_up(member.node, id) {
                group.on_connected(&mut self.context, member.number);
            }
        }
    }
}
