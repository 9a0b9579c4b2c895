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
use crate::shard::replica::checkpoint::pins::{Claim, PIN_GONE, PinKey};
use crate::shard::replica::cold::ForBackup;
use crate::shard::replica::{ColdDone, Group, Groups, ShardContext};
use crate::storage::{Disk, SpaceLevel};
use margay_raft::{Position, ReadId};
use margay_types::GroupId;
use margay_types::mutant::{self, Mutant};
use margay_wire::admin::backup::{CheckpointRoom, HoldAction, HoldAnswer, HoldStage, HoldStep};
use margay_wire::refusal::Refusal;

const NOT_LEADING: &str = "its leader has changed";

/// What backups have asked of a leader. It ends with the term.
#[derive(Debug, Default)]
pub(crate) struct Hold {
    /// Nothing is appended before this time. 0 if there is no hold.
    until_ns: u64,
    /// The run that holds.
    run: u64,
    /// Before this time the leader proposes no checkpoint of its own, and does not hand over for the balance.
    quiet_until_ns: u64,
}

/// How far the proof is that a pin belongs to the moment of its run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    /// The release has not come yet.
    Held,
    /// The log ended at the entry when it came, and this round was asked for.
    Confirming(ReadId),
    Unbroken,
}

impl Hold {
    /// Must the leader append nothing now?
    #[inline(always)]
    pub(crate) fn bars_entries(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns && !mutant::is(Mutant::HoldLetsEntryThrough)
    }

    /// Does the leader prepare or hold, or did it since the last upkeep?
    pub(crate) fn is_begun(&self) -> bool {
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
    asked: HoldStep,
) -> Result<(), Refusal> {
    if context.cluster.is_zero() {
        return Err(Refusal::NotFormed);
    }
    let step: fn(&mut Group, &mut ShardContext<S>, u64) -> HoldStage = match asked.action {
        HoldAction::Prepare => |group, context, _| group.prepare_hold(context),
        HoldAction::Hold => Group::hold,
        HoldAction::Release => Group::release_hold,
        HoldAction::Look => |group, context, run| group.stage_of_pin(context, run),
        HoldAction::Measure => {
            measure(groups, context, to, &asked);
            return Ok(());
        }
        HoldAction::Keep => {
            context.pins.keep(asked.run, context.now_ns);
            return context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(Vec::new()));
        }
        HoldAction::Drop => {
            drop_run(groups, context, &asked);
            return context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(Vec::new()));
        }
        _ => return Err(Refusal::BadRequest),
    };
    let stage_of = |id: &GroupId| match groups.enter(context, *id) {
        Ok((group, context)) => step(group, context, asked.run),
        Err(_) => HoldStage::NotLeader,
    };
    let stages = asked.groups.iter().map(stage_of).collect();
    context.send_answer::<HoldStep>(to, &HoldAnswer::Stages(stages))
}

/// Answers when the disk has told its free space.
fn measure<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    to: Requester,
    asked: &HoldStep,
) {
    let bytes_of =
        |group: &Group| group.checkpoints.bytes() + group.machine.triggers.appended_bytes;
    let sizes = asked
        .groups
        .iter()
        .map(|id| groups.get(id).map_or(0, |it| bytes_of(it)));
    let mut room = Box::<CheckpointRoom>::default();
    (room.checkpoint_bytes, room.pins_left) = (sizes.collect(), pins_left(context));
    let (free, inbox) = (context.log.bytes_before_soft_mark(), context.cold.clone());
    let key = (asked.group, asked.run);
    context.log.disk().spawn(Box::pin(async move {
        (room.log_bytes, room.disk_bytes) = free.await;
        let read = ForBackup::Room(room);
        inbox.push(ColdDone::ForBackup { key, to, read });
    }));
}

fn drop_run<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>, asked: &HoldStep) {
    for id in &asked.groups {
        context.unpin((*id, asked.run));
        if let Some(leader) = groups.get_mut(id).and_then(|it| it.as_leader()) {
            leader.state.hold.end(asked.run);
        }
    }
}

impl Group {
    /// Does this replica lead, and hold?
    pub(crate) fn is_holding<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let state = self.leader_state();
        state.is_some_and(|it| it.hold.bars_entries(context.now_ns))
    }

    /// Must the next checkpoint wait for that of a backup? Among many busy groups, one would always be writing.
    pub(super) fn is_quiet_for_backup<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let until_ns = self.leader_state().map(|it| it.hold.end_ns());
        until_ns > Some(context.now_ns) && context.log.space_level() == SpaceLevel::Free
    }

    fn prepare_hold<S: Environment>(&mut self, context: &mut ShardContext<S>) -> HoldStage {
        if let Some(leader) = self.as_leader() {
            leader.state.hold.quiet_until_ns = context.now_ns + BACKUP_QUIET_NS;
            self.arrange_visit(context);
        }
        self.readiness(context)
    }

    /// A replica skips a checkpoint while it writes another. So none may be under way, not even as an entry.
    fn readiness<S: Environment>(&mut self, context: &ShardContext<S>) -> HoldStage {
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
        } else if context.log.space_level() > SpaceLevel::Free || context.pins.left() == 0 {
            HoldStage::NoRoom
        } else if is_writing {
            let progress = context.workers.written_bytes;
            HoldStage::Writing { progress }
        } else if !is_free
            || leader.is_housekeeping()
            || context.now_ns < leader.state.hold.until_ns
        {
            HoldStage::Busy
        } else {
            HoldStage::Ready
        }
    }

    fn hold<S: Environment>(&mut self, context: &mut ShardContext<S>, run: u64) -> HoldStage {
        let key = (self.id(), run);
        match context.pins.get(key).map(|it| it.claim) {
            Some(Claim::At(at, Moment::Held)) => return self.stage_of_hold(at),
            Some(Claim::At(..) | Claim::Behind(_)) => return lost("its run has held before"),
            None => {}
        }
        let stage = self.readiness(context);
        let Some(mut leader) = self.as_leader().filter(|_| stage == HoldStage::Ready) else {
            return stage;
        };
        leader.propose_checkpoint(context);
        if !leader.is_housekeeping() {
            return HoldStage::Busy;
        }
        let at = Position {
            term: leader.replica.term(),
            index: leader.replica.last_index(),
        };
        leader.state.hold = Hold {
            until_ns: context.now_ns + BACKUP_HOLD_NS,
            run,
            quiet_until_ns: 0,
        };
        let (replica, claim) = (self.replica.number(), Claim::At(at, Moment::Held));
        context.pins.reserve(key, replica, claim, context.now_ns);
        self.arrange_visit(context);
        HoldStage::Appended
    }

    fn leads_since(&self, at: Position) -> bool {
        self.is_leading() && self.replica.term() == at.term
    }

    fn stage_of_hold(&self, at: Position) -> HoldStage {
        let is_last = self.replica.last_index() == at.index;
        if !self.leads_since(at) {
            lost(NOT_LEADING)
        } else if !is_last && !mutant::is(Mutant::HoldLetsEntryThrough) {
            lost("it could not wait for the other groups any longer")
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
        let Some(Claim::At(at, moment)) = context.pins.get(key).map(|it| it.claim) else {
            return lost(PIN_GONE);
        };
        let moment = match self.advance_moment(context, at, moment) {
            Ok(moment) => moment,
            Err(stage) => {
                context.unpin(key);
                return stage;
            }
        };
        if let Some(pin) = context.pins.get_mut(key) {
            pin.claim = Claim::At(at, moment);
        }
        match moment {
            Moment::Unbroken => HoldStage::Unbroken,
            Moment::Held | Moment::Confirming(_) => HoldStage::Confirming,
        }
    }

    /// Takes the proof one step further, or says why the hold is broken.
    fn advance_moment<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        moment: Moment,
    ) -> Result<Moment, HoldStage> {
        match moment {
            Moment::Held => {
                let stage = self.stage_of_hold(at);
                if let HoldStage::Lost(_) = stage {
                    Err(stage)
                } else if stage == HoldStage::Appended {
                    Err(lost("it was released before its entry was committed"))
                } else if mutant::is(Mutant::HoldWithoutRound) {
                    Ok(Moment::Unbroken)
                } else {
                    Ok(Moment::Confirming(self.ask_for_round(context)))
                }
            }
            Moment::Confirming(_) if !self.leads_since(at) => Err(lost(NOT_LEADING)),
            Moment::Confirming(read) if !self.is_round_answered(read) => {
                // The core drops a read when too many wait. A later one proves as much.
                self.ask_for_round(context);
                Ok(moment)
            }
            Moment::Confirming(_) | Moment::Unbroken => Ok(Moment::Unbroken),
        }
    }

    fn stage_of_pin<S: Environment>(&self, context: &mut ShardContext<S>, run: u64) -> HoldStage {
        let key: PinKey = (self.id(), run);
        let Some(pin) = context.pins.get_mut(key) else {
            return lost(PIN_GONE);
        };
        pin.asked_ns = context.now_ns;
        if let Some(kept) = pin.readable(context.log.durable()) {
            return HoldStage::Pinned(Box::new(kept.state.clone()));
        }
        if let (Claim::At(at, _), None) = (pin.claim, &pin.kept) {
            let is_written = self
                .checkpoints
                .writing
                .as_ref()
                .is_some_and(|it| it.at == at);
            if !self.machine.state.is_running() {
                return lost("its machine has stopped");
            }
            if self.machine.host.applied_index() >= at.index && !is_written {
                return lost("its checkpoint was given up");
            }
        }
        let progress = context.workers.written_bytes;
        HoldStage::Writing { progress }
    }
}

fn lost(reason: &str) -> HoldStage {
    HoldStage::Lost(reason.to_owned())
}

/// How many more pins the shard has a place and the memory for.
fn pins_left<S: Environment>(context: &ShardContext<S>) -> u64 {
    let room_bytes = context
        .memory
        .usage()
        .map_or(u64::MAX, |it| it.bytes_below(MEMORY_EXHAUSTED_PERCENT));
    (context.pins.left() as u64).min(room_bytes / PIN_BYTES)
}
