//! Lets a backup take the checkpoints of many groups at a single point in time.
//!
//! Groups have independent logs. Checkpoints that are taken separately could therefore contain a later write to one
//! group, but lack an earlier write to another. To prevent that, each leader begins a *hold*: it appends a checkpoint
//! entry, and then appends nothing until the operator's backup command releases the hold, or the hold times out. The
//! command releases the holds once all groups have committed their checkpoint entries.
//!
//! One attempt of the backup command is called a *run*, and has a random id. For each run, the leader reserves a *pin*,
//! which keeps the checkpoint available for download.
//!
//! A leader reports its hold as *unbroken* if two conditions are met:
//!
//! * Its log still ended at the checkpoint entry when the release arrived.
//! * A quorum has responded to a heartbeat round that began after the release. This proves that no later leader had
//!   been elected before the release.
//!
//! If all holds are unbroken, then just before the first release, each group's committed log ended at its checkpoint.
//! That moment is the backup's point in time.
//!
//! This proof relies on the log, not on a clock. The timeout of a hold only limits how long commands are delayed. An
//! expired hold is still unbroken if nothing was appended.
//!
//! During a hold, the leader refuses commands as not ready, as it does during a leadership transfer. Clients retry
//! them.

use crate::limits::{BACKUP_HOLD_NS, BACKUP_QUIET_NS, MEMORY_EXHAUSTED_PERCENT, PIN_BYTES};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::checkpoint::pins::{PIN_GONE, PinKey, PinTarget};
use crate::shard::replica::cold::BackupRead;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::{Disk, SpaceLevel};
use margay_raft::{Position, ReadId};
use margay_types::GroupId;
use margay_types::mutant::{self, Mutant};
use margay_wire::admin::backup::{CheckpointRoom, HoldAction, HoldAnswer, HoldStage, HoldStep};
use margay_wire::refusal::Refusal;

const NOT_LEADING: &str = "its leader has changed";

/// The restrictions that backups have placed on a leader. They end with the leader's term at the latest.
#[derive(Debug, Default)]
pub(crate) struct BackupHold {
    /// The time until which the leader appends nothing, or 0 if there is no hold.
    until_ns: u64,
    /// The id of the backup run that requested the hold.
    run: u64,
    /// The time at which the preparation for a hold ends, or 0. While it prepares, the leader normally postpones other
    /// checkpoints, and does not transfer leadership to balance the load.
    prepare_until_ns: u64,
}

/// The progress of the proof that a hold was unbroken.
#[derive(Clone, Copy, Debug)]
pub(super) enum HoldProof {
    /// The release has not arrived yet.
    Held,
    /// The log still ended at the checkpoint entry when the release arrived. A quorum has yet to confirm the
    /// leadership. The value identifies the ReadIndex request that asks for this confirmation.
    Confirming(ReadId),
    Unbroken,
}

impl BackupHold {
    /// Returns whether a hold forbids the leader to append at `now_ns`.
    #[inline(always)]
    pub(crate) fn blocks_appends(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns && !mutant::is(Mutant::HoldLetsEntryThrough)
    }

    /// Returns whether the leader is holding or preparing to hold. After a timeout, this stays true until
    /// `clear_if_expired` is called.
    pub(crate) fn is_active(&self) -> bool {
        self.end_ns() > 0
    }

    /// Returns the time at which both the hold and the preparation are over, or 0 if neither is set.
    fn end_ns(&self) -> u64 {
        self.until_ns.max(self.prepare_until_ns)
    }

    pub(super) fn clear_if_expired(&mut self, now_ns: u64) {
        if self.end_ns() <= now_ns {
            *self = Self::default();
        }
    }

    /// Ends the preparation, and also the hold if it belongs to `run`.
    fn end(&mut self, run: u64) {
        self.prepare_until_ns = 0;
        if self.run == run {
            self.until_ns = 0;
        }
    }
}

/// Handles one step of a point-in-time backup, for all groups that the request names. They all take the step in the
/// same iteration of the shard's event loop.
///
/// `Prepare`, `Hold` and `Release` advance the hold. `Look` polls the progress of the checkpoint, and `Measure` reports
/// the available space. `Keep` restarts the timeouts of the run's pins, and `Drop` ends the run.
pub(crate) fn on_hold_step<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    to: Requester,
    request: HoldStep,
) -> Result<(), Refusal> {
    if context.cluster.is_zero() {
        return Err(Refusal::NotFormed);
    }
    let step: fn(&mut Group, &mut ShardContext<S>, u64) -> HoldStage = match request.action {
        HoldAction::Prepare => |group, context, _| group.prepare_hold(context),
        HoldAction::Hold => Group::begin_hold,
        HoldAction::Release => Group::release_hold,
        HoldAction::Look => |group, context, run| group.poll_pin(context, run),
        HoldAction::Measure => {
            measure_space(groups, context, to, &request);
            return Ok(());
        }
        HoldAction::Keep => {
            context.pins.refresh(request.run, context.now_ns);
            return context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(Vec::new()));
        }
        HoldAction::Drop => {
            drop_run(groups, context, &request);
            return context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(Vec::new()));
        }
        _ => return Err(Refusal::BadRequest),
    };
    let stage_of = |id: &GroupId| match groups.for_request(context, *id) {
        Ok((group, context)) => step(group, context, request.run),
        Err(_) => HoldStage::NotLeader,
    };
    let stages = request.groups.iter().map(stage_of).collect();
    context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(stages))
}

/// Reports the estimated sizes of the groups' next checkpoints, and the remaining disk space and pins. The response is
/// sent later, because the free disk space is queried in the background.
fn measure_space<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    to: Requester,
    request: &HoldStep,
) {
    let bytes_of =
        |group: &Group| group.checkpoints.bytes() + group.machine.triggers.appended_bytes;
    let sizes = request
        .groups
        .iter()
        .map(|id| groups.get(id).map_or(0, |it| bytes_of(it)));
    let mut space = Box::<CheckpointRoom>::default();
    (space.checkpoint_bytes, space.pins_left) = (sizes.collect(), pins_left(context));
    let (free_space, inbox) = (context.log.bytes_before_soft_mark(), context.cold.clone());
    let key = (request.group, request.run);
    context.log.disk().spawn(Box::pin(async move {
        (space.log_bytes, space.disk_bytes) = free_space.await;
        let read = BackupRead::Space(space);
        inbox.push(ColdResult::BackupRead { key, to, read });
    }));
}

/// Ends the run's holds, and removes its pins, in the groups that the request names.
fn drop_run<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    request: &HoldStep,
) {
    for id in &request.groups {
        context.unpin((*id, request.run));
        if let Some(leader) = groups.get_mut(id).and_then(|it| it.as_leader()) {
            leader.state.backup_hold.end(request.run);
        }
    }
}

impl Group {
    /// Returns whether this replica is the leader, and a hold forbids it to append.
    pub(crate) fn is_holding<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let state = self.leader_state();
        state.is_some_and(|it| it.backup_hold.blocks_appends(context.now_ns))
    }

    /// Returns whether the leader must postpone other checkpoints for a backup, including those that members ask for.
    /// It must while it prepares or holds, unless disk space is short.
    ///
    /// Without this rule, many busy groups might never be ready to hold at the same time, because one of them would
    /// always be writing a checkpoint.
    pub(super) fn postpones_checkpoints_for_backup<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> bool {
        let until_ns = self.leader_state().map(|it| it.backup_hold.end_ns());
        until_ns > Some(context.now_ns) && context.log.space_level() == SpaceLevel::Free
    }

    fn prepare_hold<S: Environment>(&mut self, context: &mut ShardContext<S>) -> HoldStage {
        if let Some(leader) = self.as_leader() {
            leader.state.backup_hold.prepare_until_ns = context.now_ns + BACKUP_QUIET_NS;
            self.schedule_visit(context);
        }
        self.hold_readiness(context)
    }

    /// Returns `Ready` if this replica can begin a hold, and otherwise the obstacle.
    ///
    /// A replica ignores a checkpoint entry while it is writing an earlier checkpoint. So a hold cannot begin while a
    /// checkpoint is being written, or while an earlier checkpoint entry has yet to be applied.
    fn hold_readiness<S: Environment>(&mut self, context: &ShardContext<S>) -> HoldStage {
        if self.awaits_backup() {
            return HoldStage::BeingRestored;
        }
        let is_idle = self.is_steady() && self.can_take_checkpoint(u64::MAX);
        let is_writing = self.is_writing_checkpoint();
        let Some(leader) = self.as_leader() else {
            return HoldStage::NotLeader;
        };
        if !leader.machine.state.is_running() {
            match leader.machine.state.is_being_built() {
                true => HoldStage::Busy,
                false => HoldStage::Stopped,
            }
        } else if context.log.space_level() > SpaceLevel::Free || context.pins.free_slots() == 0 {
            HoldStage::NoRoom
        } else if is_writing {
            let progress = context.workers.written_bytes;
            HoldStage::Writing { progress }
        } else if !is_idle
            || leader.has_pending_housekeeping()
            || context.now_ns < leader.state.backup_hold.until_ns
        {
            HoldStage::Busy
        } else {
            HoldStage::Ready
        }
    }

    /// Appends the checkpoint entry, blocks further appends and reserves the run's pin, if this replica is ready. A
    /// repeated request only reports the stage of the hold.
    fn begin_hold<S: Environment>(&mut self, context: &mut ShardContext<S>, run: u64) -> HoldStage {
        let key = (self.id(), run);
        match context.pins.get(key).map(|it| it.target) {
            Some(PinTarget::At(at, HoldProof::Held)) => return self.stage_of_hold(at),
            Some(PinTarget::At(..) | PinTarget::After(_)) => {
                return lost_stage("its run has held before");
            }
            None => {}
        }
        let stage = self.hold_readiness(context);
        let Some(mut leader) = self.as_leader().filter(|_| stage == HoldStage::Ready) else {
            return stage;
        };
        leader.propose_checkpoint(context);
        if !leader.has_pending_housekeeping() {
            return HoldStage::Busy;
        }
        let at = Position {
            term: leader.replica.term(),
            index: leader.replica.last_index(),
        };
        leader.state.backup_hold = BackupHold {
            until_ns: context.now_ns + BACKUP_HOLD_NS,
            run,
            prepare_until_ns: 0,
        };
        let (replica, target) = (self.replica.number(), PinTarget::At(at, HoldProof::Held));
        context.pins.reserve(key, replica, target, context.now_ns);
        self.schedule_visit(context);
        HoldStage::Appended
    }

    /// Returns whether this replica still leads in the term of `at`.
    fn leads_in_term_of(&self, at: Position) -> bool {
        self.is_leading() && self.replica.term() == at.term
    }

    /// Returns the stage of an unreleased hold whose checkpoint entry is at `at`.
    fn stage_of_hold(&self, at: Position) -> HoldStage {
        let is_last_entry = self.replica.last_index() == at.index;
        if !self.leads_in_term_of(at) {
            lost_stage(NOT_LEADING)
        } else if !is_last_entry && !mutant::is(Mutant::HoldLetsEntryThrough) {
            lost_stage("it could not wait for the other groups any longer")
        } else if self.replica.commit_index() < at.index {
            HoldStage::Appended
        } else {
            HoldStage::Committed(at.index)
        }
    }

    /// Lets the leader append again, and advances the proof that the hold was unbroken. Removes the run's pin if the
    /// hold is broken.
    fn release_hold<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        run: u64,
    ) -> HoldStage {
        let key = (self.id(), run);
        if let Some(leader) = self.as_leader() {
            leader.state.backup_hold.end(run);
        }
        let Some(PinTarget::At(at, proof)) = context.pins.get(key).map(|it| it.target) else {
            return lost_stage(PIN_GONE);
        };
        let proof = match self.advance_hold_proof(context, at, proof) {
            Ok(proof) => proof,
            Err(stage) => {
                context.unpin(key);
                return stage;
            }
        };
        if let Some(pin) = context.pins.get_mut(key) {
            pin.target = PinTarget::At(at, proof);
        }
        match proof {
            HoldProof::Unbroken => HoldStage::Unbroken,
            HoldProof::Held | HoldProof::Confirming(_) => HoldStage::Confirming,
        }
    }

    /// Advances the proof by one step. Fails with `HoldStage::Lost` if the hold is broken.
    fn advance_hold_proof<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        proof: HoldProof,
    ) -> Result<HoldProof, HoldStage> {
        match proof {
            HoldProof::Held => {
                let stage = self.stage_of_hold(at);
                if let HoldStage::Lost(_) = stage {
                    Err(stage)
                } else if stage == HoldStage::Appended {
                    Err(lost_stage("it was released before its entry was committed"))
                } else if mutant::is(Mutant::HoldWithoutRound) {
                    Ok(HoldProof::Unbroken)
                } else {
                    Ok(HoldProof::Confirming(self.ask_for_round(context)))
                }
            }
            HoldProof::Confirming(_) if !self.leads_in_term_of(at) => Err(lost_stage(NOT_LEADING)),
            HoldProof::Confirming(read) if !self.is_round_answered(read) => {
                // Request another round, because the Raft core drops ReadIndex requests when too many are waiting. A
                // later round proves the leadership equally well.
                self.ask_for_round(context);
                Ok(proof)
            }
            HoldProof::Confirming(_) | HoldProof::Unbroken => Ok(HoldProof::Unbroken),
        }
    }

    /// Returns the progress of the checkpoint that `run` is waiting for, and restarts the timeout of its pin.
    fn poll_pin<S: Environment>(&self, context: &mut ShardContext<S>, run: u64) -> HoldStage {
        let key: PinKey = (self.id(), run);
        let Some(pin) = context.pins.get_mut(key) else {
            return lost_stage(PIN_GONE);
        };
        pin.last_request_ns = context.now_ns;
        if let Some(pinned) = pin.readable(context.log.durable()) {
            return HoldStage::Pinned(Box::new(pinned.state.clone()));
        }
        if let (PinTarget::At(at, _), None) = (pin.target, &pin.pinned) {
            let is_being_written = self
                .checkpoints
                .writing
                .as_ref()
                .is_some_and(|it| it.at == at);
            if !self.machine.state.is_running() {
                return lost_stage("its machine has stopped");
            }
            if self.machine.host.applied_index() >= at.index && !is_being_written {
                return lost_stage("its checkpoint was given up");
            }
        }
        let progress = context.workers.written_bytes;
        HoldStage::Writing { progress }
    }
}

fn lost_stage(reason: &str) -> HoldStage {
    HoldStage::Lost(reason.to_owned())
}

/// Returns how many more pins the shard can take, given its limit on pins and its free memory.
fn pins_left<S: Environment>(context: &ShardContext<S>) -> u64 {
    let free_bytes = context
        .memory
        .usage()
        .map_or(u64::MAX, |it| it.bytes_below(MEMORY_EXHAUSTED_PERCENT));
    (context.pins.free_slots() as u64).min(free_bytes / PIN_BYTES)
}
