//! A replica that lacks nothing but entries gets them from any member that has them. No leader is needed, so members
//! with different damages repair each other.
//!
//! ```text
//!   damaged here ── what is missing, each second ──> all members
//!                <── entries ── who has them          written again ──> durable ──> whole: it starts like any other
//! ```
//!
//! If nobody has them, the replica needs a new one in its place.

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
        if self.means.peers.connected().is_empty() {
            // A question that nobody hears is no try.
            return;
        }
        for group in self.repairs.mendings.take_turn() {
            for peer in self.means.peers.connected() {
                if self.means.peers.peer_of(peer.node, group) == peer {
                    self.ask_peer_for_missing(peer, group);
                }
            }
        }
    }

    fn ask_peer_for_missing(&mut self, peer: PeerId, group: GroupId) {
        let Some(mending) = self.repairs.mendings.find(group) else {
            return;
        };
        if let Some(Hole { first, last }) = mending.wound.hole() {
            let missing = Missing {
                group,
                origin: mending.origin,
                first,
                last,
            };
            let means = &mut self.means;
            means
                .peers
                .send_missing(peer, &missing, &[], &mut means.outbox);
        }
    }

    /// A member lacks entries, or sends some that are missing here.
    pub(crate) fn on_missing(&mut self, peer: PeerId, body: &[u8]) {
        let Ok((missing, records)) = peer::missing(body) else {
            return;
        };
        if self.means.peers.peer_of(peer.node, missing.group) != peer {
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
            group, first, last, ..
        } = missing;
        let log = &self.means.log;
        let hosted = self.groups.get(&group);
        let hosted = hosted.filter(|it| it.identity.description().origin() == missing.origin);
        let damaged = self.repairs.mendings.find(group);
        let damaged = damaged.filter(|mending| mending.origin == missing.origin);
        let whole = hosted.filter(|_| log.term(group, last.index) == Some(last.term));
        let whole = whole.map(|_| log.load(group, first, last.index, MISSING_BYTES_MAX));
        let hole = Hole { first, last };
        let lent = damaged.and_then(|it| it.wound.lend(log, hole, MISSING_BYTES_MAX));
        if (whole.is_none() && lent.is_none()) || !self.repairs.mendings.begin_lending() {
            return;
        }
        let inbox = self.means.cold.clone();
        self.means.log.disk().spawn(Box::pin(async move {
            let result = match (whole, lent) {
                (Some(whole), _) => whole.await,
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
        self.repairs.mendings.end_lending();
        if let Ok(loaded) = result {
            let means = &mut self.means;
            means
                .peers
                .send_missing(peer, missing, &loaded.bytes, &mut means.outbox);
        }
    }

    /// A member sent missing entries. Those that came already are passed over.
    fn on_entries(&mut self, peer: PeerId, missing: Missing, records: &[u8]) {
        let group = missing.group;
        let Some(mending) = self.repairs.mendings.find_mut(group) else {
            return;
        };
        let is_asked = missing.origin == mending.origin;
        let Some(mut hole) = mending
            .wound
            .hole()
            .filter(|it| is_asked && it.last == missing.last)
        else {
            return;
        };
        let mut before = mending.wound.end().term;
        let behind = mending.wound.open(hole);
        let (mut filled, mut failure) = (None, None);
        for record in record::records(records).map_while(Result::ok) {
            if record.index() < hole.first {
                continue;
            }
            let is_entry = matches!(record.kind(), RecordKind::Entry(_));
            let is_next = hole.takes(record.index(), record.term(), before);
            let is_expected = record.group() == group && is_entry && is_next;
            if !is_expected || !self.means.log.make_room_for_mending(record.bytes().len()) {
                break;
            }
            match mending.wound.store(&mut self.means.log, &record) {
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
        mending.wound.close(&behind);
        if let Some(error) = failure {
            return self.means.note::<()>(Err(error));
        }
        if let Some(sequence) = filled {
            mending.on_filled(sequence);
            self.ask_peer_for_missing(peer, group);
        }
    }

    /// Takes up the replicas whose missing entries are durable.
    pub(crate) fn take_up_mended(&mut self) {
        for mending in self.repairs.mendings.take_whole(self.means.log.durable()) {
            let found = mending.wound.heal(&mut self.means.log);
            match &found.status {
                GroupStatus::Serves => self.read_mended(&found),
                GroupStatus::Damaged { range, reason } => {
                    let text = format!("entries {} to {}: {reason}", range.start(), range.end());
                    self.on_still_damaged(found.group, text);
                    if let Some(wound) = found.wound {
                        self.wait_for_others(wound, mending.origin);
                    }
                }
            }
        }
    }

    fn wait_for_others(&mut self, wound: Box<Wound>, origin: (Index, Stamp)) {
        if wound.lacks_only_entries {
            self.repairs.mendings.wait(wound, origin);
        } else if let Some(damaged) = self.repairs.find_mut(wound.group) {
            damaged.wound = Some(wound);
        }
    }

    fn on_still_damaged(&mut self, group: GroupId, reason: String) {
        if let Some(damaged) = self.repairs.find_mut(group) {
            damaged.reason = reason;
        }
    }

    pub(super) fn read_mended(&mut self, found: &RecoveredGroup) {
        let group = found.group;
        let reading = read_group(&self.means.log, found);
        let inbox = self.means.cold.clone();
        self.repairs.mendings.on_reading(group);
        self.means.log.disk().spawn(Box::pin(async move {
            let result = reading.await.map(Box::new);
            inbox.push(ColdDone::Mended { group, result });
        }));
    }

    /// A replica that was repaired was read, and starts.
    pub(crate) fn on_mended(
        &mut self,
        group: GroupId,
        result: Result<Box<RecoveredReplica>, ReplicaError>,
    ) {
        if !self.repairs.mendings.on_read(group) {
            return;
        }
        match result {
            Ok(found) => {
                let greatest = self.repairs.mendings.taken_over(group);
                self.repairs.forget(group);
                if greatest.is_none() {
                    self.means.news.tell(News::of_mended(group));
                }
                self.add_recovered(*found);
                if let (Some(hosted), Some(greatest)) = (self.groups.get_mut(&group), greatest)
                    && hosted.has_vote()
                {
                    hosted.take_over(&mut self.means, greatest);
                }
                self.connect_members(group);
            }
            Err(error) => {
                self.repairs.mendings.forget(group);
                self.on_still_damaged(group, error.to_string());
            }
        }
    }

    /// The members of a replica that starts late are connected already.
    fn connect_members(&mut self, group: GroupId) {
        let Some(hosted) = self.groups.get_mut(&group) else {
            return;
        };
        let members: Vec<_> = hosted.replica.configuration().members().collect();
        for member in members {
            if self.means.peers.is_up(member.node, group) {
                hosted.on_connected(&mut self.means, member.number);
            }
        }
    }
}
