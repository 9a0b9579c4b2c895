//! Holds make the checkpoints of many groups those of one moment.
//!
//! ```text
//!   group a   ── Hold: appends C ── committed ────────┬── Release ── a round ──> Unbroken
//!   group b   ────── Hold: appends C ──── committed ──┼──── Release ── a round ──> Unbroken
//!                                                  the moment
//! ```
//!
//! The operator releases no hold before all entries are committed. A leader calls its hold unbroken if its log still
//! ended at its entry when the release came, and a quorum has answered a round that began after that. So no later
//! leader had been elected at the moment, and each group's committed log ended at its checkpoint.
//!
//! The proof rests on the log and not on a clock. The time of a hold only bounds how long commands wait: one that is
//! over is unbroken as long as nothing was appended.
//!
//! Commands that meet a hold are refused as not ready, as during a transfer, and their clients send them again.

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

/// What backups have asked of a leader. It ends with the term.
#[derive(Debug, Default)]
pub(crate) struct BackupHold {
    /// Nothing is appended before this time. 0 if there is no hold.
    until_ns: u64,
    /// The run that holds.
    run: u64,
    /// Before this time the leader proposes no checkpoint of its own, and does not hand over for the balance.
    quiet_until_ns: u64,
}

/// How far the proof is that a pin belongs to the moment of its run.
#[derive(Clone, Copy, Debug)]
pub(super) enum HoldProof {
    /// The release has not come yet.
    Held,
    /// The log ended at the entry when it came, and this round was asked for.
    Confirming(ReadId),
    Unbroken,
}

impl BackupHold {
    /// Must the leader append nothing now?
    #[inline(always)]
    pub(crate) fn blocks_appends(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns && !mutant::is(Mutant::HoldLetsEntryThrough)
    }

    /// Does the leader prepare or hold, or did it since the last upkeep?
    pub(crate) fn is_active(&self) -> bool {
        self.end_ns() > 0
    }

    fn end_ns(&self) -> u64 {
        self.until_ns.max(self.quiet_until_ns)
    }

    pub(super) fn forget_if_over(&mut self, now_ns: u64) {
        if self.end_ns() <= now_ns {
            *self = Self::default();
        }
    }

    /// This run needs the leader no more.
    fn end(&mut self, run: u64) {
        self.quiet_until_ns = 0;
        if self.run == run {
            self.until_ns = 0;
        }
    }
}

/// A step of a backup of one moment. All its groups take it in the same turn.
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
        HoldAction::Look => |group, context, run| group.stage_of_pin(context, run),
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

/// Answers when the disk has told its free space.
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
    let (free, inbox) = (context.log.bytes_before_soft_mark(), context.cold.clone());
    let key = (request.group, request.run);
    context.log.disk().spawn(Box::pin(async move {
        (space.log_bytes, space.disk_bytes) = free.await;
        let read = BackupRead::Space(space);
        inbox.push(ColdResult::BackupRead { key, to, read });
    }));
}

fn drop_run<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    request: &HoldStep,
) {
    for id in &request.groups {
        context.unpin((*id, request.run));
        if let Some(leader) = groups.get_mut(id).and_then(|it| it.as_leader()) {
            leader.state.hold.end(request.run);
        }
    }
}

impl Group {
    /// Does this replica lead, and hold?
    pub(crate) fn is_holding<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let state = self.leader_state();
        state.is_some_and(|it| it.hold.blocks_appends(context.now_ns))
    }

    /// Must the next checkpoint wait for that of a backup? Among many busy groups, one would always be writing.
    pub(super) fn is_quiet_for_backup<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let until_ns = self.leader_state().map(|it| it.hold.end_ns());
        until_ns > Some(context.now_ns) && context.log.space_level() == SpaceLevel::Free
    }

    fn prepare_hold<S: Environment>(&mut self, context: &mut ShardContext<S>) -> HoldStage {
        if let Some(leader) = self.as_leader() {
            leader.state.hold.quiet_until_ns = context.now_ns + BACKUP_QUIET_NS;
            self.schedule_visit(context);
        }
        self.hold_readiness(context)
    }

    /// A replica skips a checkpoint while it writes another. So none may be under way, not even as an entry.
    fn hold_readiness<S: Environment>(&mut self, context: &ShardContext<S>) -> HoldStage {
        if self.awaits_backup() {
            return HoldStage::BeingRestored;
        }
        let is_free = self.is_steady() && self.can_take_checkpoint(u64::MAX);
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
        } else if !is_free
            || leader.has_pending_housekeeping()
            || context.now_ns < leader.state.hold.until_ns
        {
            HoldStage::Busy
        } else {
            HoldStage::Ready
        }
    }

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
        leader.state.hold = BackupHold {
            until_ns: context.now_ns + BACKUP_HOLD_NS,
            run,
            quiet_until_ns: 0,
        };
        let (replica, claim) = (self.replica.number(), PinTarget::At(at, HoldProof::Held));
        context.pins.reserve(key, replica, claim, context.now_ns);
        self.schedule_visit(context);
        HoldStage::Appended
    }

    fn leads_since(&self, at: Position) -> bool {
        self.is_leading() && self.replica.term() == at.term
    }

    fn stage_of_hold(&self, at: Position) -> HoldStage {
        let is_last = self.replica.last_index() == at.index;
        if !self.leads_since(at) {
            lost_stage(NOT_LEADING)
        } else if !is_last && !mutant::is(Mutant::HoldLetsEntryThrough) {
            lost_stage("it could not wait for the other groups any longer")
        } else if self.replica.commit_index() < at.index {
            HoldStage::Appended
        } else {
            HoldStage::Committed(at.index)
        }
    }

    fn release_hold<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        run: u64,
    ) -> HoldStage {
        let key = (self.id(), run);
        if let Some(leader) = self.as_leader() {
            leader.state.hold.end(run);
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

    /// Takes the proof one step further, or says why the hold is broken.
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
            HoldProof::Confirming(_) if !self.leads_since(at) => Err(lost_stage(NOT_LEADING)),
            HoldProof::Confirming(read) if !self.is_round_answered(read) => {
                // The core drops a read when too many wait. A later one proves as much.
                self.ask_for_round(context);
                Ok(proof)
            }
            HoldProof::Confirming(_) | HoldProof::Unbroken => Ok(HoldProof::Unbroken),
        }
    }

    fn stage_of_pin<S: Environment>(&self, context: &mut ShardContext<S>, run: u64) -> HoldStage {
        let key: PinKey = (self.id(), run);
        let Some(pin) = context.pins.get_mut(key) else {
            return lost_stage(PIN_GONE);
        };
        pin.last_request_ns = context.now_ns;
        if let Some(pinned) = pin.readable(context.log.durable()) {
            return HoldStage::Pinned(Box::new(pinned.state.clone()));
        }
        if let (PinTarget::At(at, _), None) = (pin.target, &pin.pinned) {
            let is_written = self
                .checkpoints
                .writing
                .as_ref()
                .is_some_and(|it| it.at == at);
            if !self.machine.state.is_running() {
                return lost_stage("its machine has stopped");
            }
            if self.machine.host.applied_index() >= at.index && !is_written {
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

/// How many more pins the shard has a place and the memory for.
fn pins_left<S: Environment>(context: &ShardContext<S>) -> u64 {
    let free_bytes = context
        .memory
        .usage()
        .map_or(u64::MAX, |it| it.bytes_below(MEMORY_EXHAUSTED_PERCENT));
    (context.pins.free_slots() as u64).min(free_bytes / PIN_BYTES)
}
