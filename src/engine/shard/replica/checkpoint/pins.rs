//! Pins checkpoints for backups.
//!
//! Downloading a checkpoint (a snapshot of a group's state) takes time, and the log normally frees a checkpoint once
//! there is a newer one. A *pin* prevents that. It also retains the checkpoint's *live set*: the log entries that the
//! state machine keeps as part of that state.
//!
//! Each pin belongs to one *run*: an attempt by the operator's backup command to save one or more groups. A pin goes
//! through these steps:
//!
//! 1. The leader reserves the pin, and appends a `Checkpoint` entry.
//! 2. When that entry is applied, the checkpoint is written. It is pinned together with the write of its final record,
//!    the *pointer*, so no newer checkpoint can replace it in between.
//! 3. The backup downloads the checkpoint, and releases the pin.
//!
//! The checkpoint is taken at a committed entry that was appended after the backup's request arrived. So the state
//! contains every command that any leader acknowledged before the request, and no command that could still be lost.
//!
//! A pin survives the loss of leadership. It ends early, for example, if the backup sends no more requests, or if the
//! log needs the pinned space. It also ends if the replica is removed or *set aside* (left on disk, but no longer
//! taking part in its group).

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

/// The reason that is reported to a backup run whose pin no longer exists.
pub(super) const PIN_GONE: &str =
    "its checkpoint is kept no more: the node has restarted, or is short of space";

/// Identifies a pin by its group and the id of its backup run.
pub(super) type PinKey = (GroupId, u64);

/// All pins of a shard.
#[derive(Debug, Default)]
pub(crate) struct Pins(BTreeMap<PinKey, Pin>);

/// A backup run's claim on one checkpoint of a group.
#[derive(Debug)]
pub(super) struct Pin {
    replica: ReplicaNumber,
    pub(super) target: PinTarget,
    /// The pinned checkpoint, or `None` until the checkpoint that `target` describes has been written.
    pub(super) pinned: Option<PinnedData>,
    pub(super) last_request_ns: u64,
    pub(super) reader: PinReader,
}

/// The checkpoint that a pin is reserved for.
#[derive(Clone, Copy, Debug)]
pub(super) enum PinTarget {
    /// The first checkpoint that follows this position and has the same term. The position was the end of the leader's
    /// log when the backup's request arrived.
    After(Position),
    /// The checkpoint at exactly this position. The leader paused its appends there for a point-in-time backup.
    /// `HoldProof` tracks whether that pause lasted long enough (see `holds`).
    At(Position, HoldProof),
}

/// The checkpoint and live set that a pin retains, and their description for the backup.
#[derive(Debug)]
pub(super) struct PinnedData {
    pub(super) checkpoint: PinnedCheckpoint,
    pub(super) live: LiveSet,
    pub(super) state: PinnedState,
    /// The log batch that contains the checkpoint's pointer.
    pointer_batch: Sequence,
}

impl Pin {
    /// Returns whether this pin is still empty, and the checkpoint at `at` is its target.
    fn awaits(&self, at: Position) -> bool {
        let is_target = match self.target {
            PinTarget::After(end) => at.term == end.term && at.index > end.index,
            PinTarget::At(matching, _) => at == matching,
        };
        is_target && self.pinned.is_none()
    }

    /// Returns the pinned checkpoint if it can be read from disk. `durable` is the log's last durable batch.
    pub(super) fn readable(&self, durable: Sequence) -> Option<&PinnedData> {
        self.pinned
            .as_ref()
            .filter(|it| it.pointer_batch <= durable)
    }
}

impl Pins {
    pub(super) fn get(&self, key: PinKey) -> Option<&Pin> {
        self.0.get(&key)
    }

    pub(super) fn get_mut(&mut self, key: PinKey) -> Option<&mut Pin> {
        self.0.get_mut(&key)
    }

    /// Returns how many more pins the shard can take.
    pub(super) fn free_slots(&self) -> usize {
        BACKUP_PINS_MAX - self.0.len()
    }

    /// Reserves a pin. The caller must have checked `free_slots`.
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
        let previous = self.0.insert(key, pin);
        assert!(previous.is_none(), "{key:?} had a pin already");
    }

    /// Restarts the timeout of all pins of `run`.
    pub(super) fn refresh(&mut self, run: u64, now_ns: u64) {
        let matching = self.0.iter_mut().filter(|((_, of), _)| *of == run);
        matching.for_each(|(_, pin)| pin.last_request_ns = now_ns);
    }

    /// Returns whether any pin is waiting for the checkpoint of `group` at `at`.
    pub(super) fn awaits(&self, group: GroupId, at: Position) -> bool {
        self.of(group).any(|(_, pin)| pin.awaits(at))
    }

    /// Returns the index and the live set of each pinned checkpoint of `group`.
    pub(super) fn live_sets(&self, group: GroupId) -> impl Iterator<Item = (Index, &LiveSet)> {
        let pinned = self.of(group).filter_map(|(_, pin)| pin.pinned.as_ref());
        pinned.map(|it| (it.state.index, &it.live))
    }

    fn of(&self, group: GroupId) -> impl Iterator<Item = (&PinKey, &Pin)> {
        self.0.range((group, 0)..=(group, u64::MAX))
    }
}

/// Removes the pins that have timed out, or whose replica was removed or set aside. If disk space is short, also
/// removes the pins of checkpoints that are no longer their group's newest. Called periodically.
pub(crate) fn expire_pins<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let is_space_short = context.log.space_level() > SpaceLevel::Free;
    let expired = context.pins.0.iter().filter(|((id, _), pin)| {
        let group = groups.get(id).filter(|it| !it.is_set_aside());
        let Some(group) = group.filter(|it| it.replica.number() == pin.replica) else {
            return true;
        };
        let is_outdated = |it: &PinnedData| it.state.index < group.checkpoints.newest;
        let wastes_space = is_space_short && pin.pinned.as_ref().is_some_and(is_outdated);
        wastes_space || context.now_ns - pin.last_request_ns > BACKUP_PIN_TIMEOUT_NS
    });
    for key in expired.map(|(key, _)| *key).collect::<Vec<_>>() {
        context.unpin(key);
    }
}

impl Group {
    /// Handles a backup's request to pin, read or release a checkpoint. The response to a read is sent later, when the
    /// disk read completes.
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

    /// Handles a request to pin a checkpoint. The backup repeats the request until the checkpoint is written and
    /// durable.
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
        // End the backup if the checkpoint does not fit even with the log's reserve of disk space. The attempt would
        // use up that reserve, which other groups need in order to free space.
        if !self.can_take_checkpoint(context.log.bytes_left_with_reserve()) {
            context.unpin(key);
            return Ok(BackupAnswer::Ended(BackupAnswer::SHORT_OF_SPACE.to_owned()));
        }
        self.require_serving()?.propose_checkpoint(context);
        Err(NOT_READY)
    }

    /// Reserves a pin for the first checkpoint after the current end of the log.
    ///
    /// If the run already has a pin, only restarts its timeout. If that pin's `PinTarget::After` is from an earlier
    /// term, the target also moves to the current end of the log.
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
            if matches!(pin.target, PinTarget::After(previous) if previous.term != end.term) {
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

    /// Gives the newest checkpoint to the pins that are waiting for it. Called right after its pointer was written.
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

    /// Pins the group's newest checkpoint for `key`, provided that `state` describes that checkpoint.
    fn fill_pin<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        key: PinKey,
        state: PinnedState,
    ) {
        // If the log has failed, the pointer was not written.
        let is_in_log = context
            .log
            .checkpoint(key.0)
            .is_some_and(|it| it.at.index == state.index);
        if let Some(pin) = context.pins.get_mut(key).filter(|_| is_in_log) {
            pin.pinned = context
                .log
                .pin_appended_checkpoint(key.0)
                .map(|checkpoint| PinnedData {
                    checkpoint,
                    live: self.kept.live_at_checkpoint().clone(),
                    state,
                    pointer_batch: context.log.pointer_sequence(key.0),
                });
        }
    }
}

fn pinned_answer(pinned: &PinnedData) -> BackupAnswer {
    BackupAnswer::Pinned {
        chunks: pinned.checkpoint.pointer.chunk_count,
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
