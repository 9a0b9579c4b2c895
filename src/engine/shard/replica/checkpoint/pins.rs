//! Keeps a checkpoint for a backup, with the entries that live at it.
//!
//! ```text
//!   reserved ──> the leader's `Checkpoint` is committed, applied, written ──> kept ──> durable: pieces ──> Release
//! ```
//!
//! The checkpoint is at an entry that this leader has appended after it was asked. That entry is committed, so the
//! state has all that any leader had acknowledged before, and nothing that could be lost again. A pin takes its
//! checkpoint when the pointer is written, so no newer one can get in between.
//!
//! A pin outlasts the leadership. It ends when its operator is silent, or when it holds space that the log needs.

use crate::limits::{BACKUP_PIN_TIMEOUT_NS, BACKUP_PINS_MAX, NOT_READY_RETRY_MS};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::checkpoint::digest::Digest;
use crate::shard::replica::checkpoint::holds::HoldProof;
use crate::shard::replica::checkpoint::reading::{BackupPiece, PinReader};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::{PinnedCheckpoint, Sequence, SpaceLevel};
use margay_machine::LiveSet;
use margay_raft::Position;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ReplicaNumber};
use margay_wire::admin::backup::{BackupAction, BackupAnswer, BackupStep, PinnedState};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

pub(super) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

/// Why there is no pin for a run that had one.
pub(super) const PIN_GONE: &str =
    "its checkpoint is kept no more: the node has restarted, or is short of space";

/// The group and the run.
pub(super) type PinKey = (GroupId, u64);

/// The checkpoints that a shard keeps for backups.
#[derive(Debug, Default)]
pub(crate) struct Pins(BTreeMap<PinKey, Pin>);

#[derive(Debug)]
pub(super) struct Pin {
    replica: ReplicaNumber,
    pub(super) target: PinTarget,
    /// `None` until that checkpoint is written.
    pub(super) pinned: Option<PinnedData>,
    pub(super) last_request_ns: u64,
    pub(super) reader: PinReader,
}

/// The checkpoint that a pin is reserved for.
#[derive(Clone, Copy, Debug)]
pub(super) enum PinTarget {
    /// The first one of this term behind this entry, which ended the leader's log when it was asked.
    After(Position),
    /// The one at the entry of a hold, and no other.
    At(Position, HoldProof),
}

#[derive(Debug)]
pub(super) struct PinnedData {
    pub(super) checkpoint: PinnedCheckpoint,
    pub(super) live: LiveSet,
    pub(super) state: PinnedState,
    /// The batch with its pointer.
    written: Sequence,
}

impl Pin {
    fn awaits(&self, at: Position) -> bool {
        let is_target = match self.target {
            PinTarget::After(end) => at.term == end.term && at.index > end.index,
            PinTarget::At(own, _) => at == own,
        };
        is_target && self.pinned.is_none()
    }

    /// Its checkpoint, if that can be read from a log that is durable up to this batch.
    pub(super) fn readable(&self, durable: Sequence) -> Option<&PinnedData> {
        self.pinned.as_ref().filter(|it| it.written <= durable)
    }
}

impl Pins {
    pub(super) fn get(&self, key: PinKey) -> Option<&Pin> {
        self.0.get(&key)
    }

    pub(super) fn get_mut(&mut self, key: PinKey) -> Option<&mut Pin> {
        self.0.get_mut(&key)
    }

    /// How many more the shard can take.
    pub(super) fn free_slots(&self) -> usize {
        BACKUP_PINS_MAX - self.0.len()
    }

    /// Reserves a pin. The caller has made sure that one is left.
    pub(super) fn reserve(
        &mut self,
        key: PinKey,
        replica: ReplicaNumber,
        target: PinTarget,
        now_ns: u64,
    ) {
        assert!(
            self.free_slots() > 0,
            "a shard has {} pins already",
            self.0.len()
        );
        let pin = Pin {
            replica,
            target,
            pinned: None,
            last_request_ns: now_ns,
            reader: PinReader::default(),
        };
        let before = self.0.insert(key, pin);
        assert!(before.is_none(), "{key:?} had a pin already");
    }

    /// The operator of this run still needs all its pins.
    pub(super) fn refresh(&mut self, run: u64, now_ns: u64) {
        let own = self.0.iter_mut().filter(|((_, of), _)| *of == run);
        own.for_each(|(_, pin)| pin.last_request_ns = now_ns);
    }

    /// Does a pin wait for the checkpoint of a group at this entry?
    pub(super) fn awaits(&self, group: GroupId, at: Position) -> bool {
        self.of(group).any(|(_, pin)| pin.awaits(at))
    }

    /// The live sets that are kept of a group, each with its index.
    pub(super) fn live_sets(&self, group: GroupId) -> impl Iterator<Item = (Index, &LiveSet)> {
        let pinned = self.of(group).filter_map(|(_, pin)| pin.pinned.as_ref());
        pinned.map(|it| (it.state.index, &it.live))
    }

    fn of(&self, group: GroupId) -> impl Iterator<Item = (&PinKey, &Pin)> {
        self.0.range((group, 0)..=(group, u64::MAX))
    }
}

/// Periodic: gives back what no backup needs any more, or may keep.
pub(crate) fn end_pins<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let is_short = context.log.space_level() > SpaceLevel::Free;
    let over = context.pins.0.iter().filter(|((id, _), pin)| {
        let group = groups.get(id).filter(|it| !it.is_set_aside());
        let Some(group) = group.filter(|it| it.replica.number() == pin.replica) else {
            return true;
        };
        let is_old = |it: &PinnedData| it.state.index < group.checkpoints.newest;
        let is_costly = is_short && pin.pinned.as_ref().is_some_and(is_old);
        is_costly || context.now_ns - pin.last_request_ns > BACKUP_PIN_TIMEOUT_NS
    });
    for key in over.map(|(key, _)| *key).collect::<Vec<_>>() {
        context.unpin(key);
    }
}

impl Group {
    /// A step of a backup. A piece is sent when it was read.
    pub(crate) fn on_backup_step<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        request: BackupStep,
    ) -> Result<(), Refusal> {
        let run = request.run;
        let answer = match request.action {
            BackupAction::Pin => Some(self.pin(context, run)?),
            BackupAction::Chunk(number) => {
                self.read_pinned(context, run, to, BackupPiece::Chunk(number))?
            }
            BackupAction::Entries(operation, index) => {
                self.read_pinned(context, run, to, BackupPiece::Entries(operation, index))?
            }
            BackupAction::Release => {
                context.unpin((request.group, run));
                Some(BackupAnswer::Ended(String::new()))
            }
            _ => return Err(Refusal::BadRequest),
        };
        answer.map_or(Ok(()), |it| context.send_answer::<BackupStep>(to, &it))
    }

    fn pin<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        run: u64,
    ) -> Result<BackupAnswer, Refusal> {
        let (key, durable) = ((self.id(), run), context.log.durable());
        if let Some(pin) = context.pins.get_mut(key).filter(|it| it.pinned.is_some()) {
            pin.last_request_ns = context.now_ns;
            return pin.readable(durable).map(pinned_answer).ok_or(NOT_READY);
        }
        if self.awaits_backup() {
            return Ok(BackupAnswer::Ended(BackupAnswer::BEING_RESTORED.to_owned()));
        }
        self.require_serving()?;
        self.reserve_pin_after_log(context, key)?;
        if let Some(writing) = &self.checkpoints.writing {
            return Ok(BackupAnswer::Writing {
                bytes: writing.stream_bytes,
            });
        }
        if !self.can_take_checkpoint(u64::MAX) {
            return Err(NOT_READY);
        }
        // Its chunks would use up the reserve with which other groups free space.
        if !self.can_take_checkpoint(context.log.bytes_left_with_reserve()) {
            context.unpin(key);
            return Ok(BackupAnswer::Ended(BackupAnswer::SHORT_OF_SPACE.to_owned()));
        }
        self.require_serving()?.propose_checkpoint(context);
        Err(NOT_READY)
    }

    /// Reserves a pin for the next checkpoint of this leader, unless the run has one of this term.
    fn reserve_pin_after_log<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        key: PinKey,
    ) -> Result<(), Refusal> {
        let end = Position {
            term: self.replica.term(),
            index: self.replica.last_index(),
        };
        if let Some(pin) = context.pins.get_mut(key) {
            pin.last_request_ns = context.now_ns;
            if matches!(pin.target, PinTarget::After(before) if before.term != end.term) {
                pin.target = PinTarget::After(end);
            }
            return Ok(());
        }
        if context.pins.free_slots() == 0 {
            return Err(NOT_READY);
        }
        let (replica, now_ns) = (self.replica.number(), context.now_ns);
        context
            .pins
            .reserve(key, replica, PinTarget::After(end), now_ns);
        if mutant::is(Mutant::BackupOfOldCheckpoint)
            && let Some(at) = context.log.checkpoint(key.0).map(|it| it.at)
        {
            let state = PinnedState::at(at.index, at.term, self.history().clone());
            self.fill_pin(context, key, state);
        }
        Ok(())
    }

    /// The pointer of a checkpoint was just written. The pins that wait for it take it.
    pub(super) fn fill_pins<S: Environment>(&self, context: &mut ShardContext<S>, digest: Digest) {
        let state = digest.finish(self.kept.live_at_checkpoint().bytes());
        let at = Position {
            term: state.term,
            index: state.index,
        };
        let waiting = context.pins.of(self.id());
        let waiting =
            waiting.filter(|(_, it)| it.awaits(at) && it.replica == self.replica.number());
        for key in waiting.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.fill_pin(context, key, state.clone());
        }
    }

    fn fill_pin<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        key: PinKey,
        state: PinnedState,
    ) {
        // A log that has failed has not taken the pointer.
        let is_there = context
            .log
            .checkpoint(key.0)
            .is_some_and(|it| it.at.index == state.index);
        if let Some(pin) = context.pins.get_mut(key).filter(|_| is_there) {
            pin.pinned = context
                .log
                .pin_written_checkpoint(key.0)
                .map(|checkpoint| PinnedData {
                    checkpoint,
                    live: self.kept.live_at_checkpoint().clone(),
                    state,
                    written: context.log.pointer_sequence(key.0),
                });
        }
    }
}

fn pinned_answer(pinned: &PinnedData) -> BackupAnswer {
    BackupAnswer::Pinned {
        chunks: pinned.checkpoint.pointer.chunks,
        bytes: pinned.checkpoint.pointer.stream_bytes + pinned.live.bytes(),
    }
}

impl<S: Environment> ShardContext<S> {
    pub(super) fn unpin(&mut self, key: PinKey) {
        if let Some(pinned) = self.pins.0.remove(&key).and_then(|pin| pin.pinned) {
            self.log.unpin_checkpoint(pinned.checkpoint);
            self.drop_live_set(pinned.live);
        }
    }
}
