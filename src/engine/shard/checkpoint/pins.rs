//! Keeps a checkpoint for a backup, with the entries that live at it, and reads both for the operator.
//!
//! ```text
//!   Pin ──> the leader appends `Checkpoint` ──> committed, applied, durable ──> pinned ──> pieces ──> Release
//! ```
//!
//! The checkpoint is at an entry that this leader has appended after it was asked. That entry is committed, so the
//! state has all that any leader had acknowledged before, and nothing that could be lost again.
//!
//! A pin outlasts the leadership. It ends when its operator is silent, or when it holds space that the log needs.

use crate::limits::{BACKUP_PATIENCE_NS, BACKUP_PINS_MAX, KEPT_IDS_MAX, NOT_READY_RETRY_MS};
use crate::shard::checkpoint::format::Opening;
use crate::shard::cleaning::id_of;
use crate::shard::context::ShardContext;
use crate::shard::group::{Group, Groups};
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use crate::shard::schedule::cold::{ColdDone, ForBackup};
use crate::storage::{Disk, PinnedCheckpoint, Room};
use margay_machine::LiveSet;
use margay_raft::Position;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, OperationId, ReplicaNumber};
use margay_wire::admin::backup::{BackupAction, BackupAnswer, BackupStep, Blob};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

/// The checkpoints that a shard keeps for backups, by group and run.
#[derive(Debug, Default)]
pub(crate) struct Pins(BTreeMap<(GroupId, u64), Pin>);

#[derive(Debug)]
struct Pin {
    replica: ReplicaNumber,
    /// The end of the leader's log when it was first asked.
    behind: Position,
    /// `None` until there is a checkpoint behind that.
    kept: Option<(PinnedCheckpoint, LiveSet)>,
    asked_ns: u64,
    /// One piece is read at a time.
    is_reading: bool,
}

impl Pins {
    /// The live sets that are kept of a group, each with its index.
    pub(super) fn live_sets(&self, group: GroupId) -> impl Iterator<Item = (Index, &LiveSet)> {
        let pins = self.0.range((group, 0)..=(group, u64::MAX));
        let kept = pins.filter_map(|(_, pin)| pin.kept.as_ref());
        kept.map(|(checkpoint, live)| (checkpoint.pointer.at.index, live))
    }
}

/// A piece was read. Damage is repaired like any that a read finds, so a later run may succeed.
pub(crate) fn on_read_for_backup<S: Seams>(
    context: &mut ShardContext<S>,
    key: (GroupId, u64),
    to: Requester,
    read: ForBackup,
) {
    if let Some(pin) = context.pins.0.get_mut(&key) {
        pin.is_reading = false;
    }
    let piece = match read {
        ForBackup::Chunk(0, Ok(chunk)) => {
            let opening = Opening::read(&mut std::iter::once(chunk));
            opening
                .map(|(_, state)| state)
                .ok_or_else(|| "its options are too large".to_owned())
        }
        ForBackup::Chunk(_, Ok(chunk)) => Ok(chunk),
        ForBackup::Chunk(_, Err(error)) | ForBackup::Entries(Err(error)) => {
            context.on_unread(&error);
            Err(error.to_string())
        }
        ForBackup::Entries(Ok(loaded)) => {
            context.doubt_segments(&loaded.damaged);
            match loaded.lacking.first() {
                Some(lacking) => Err(format!("the kept entry {} cannot be read", lacking.index)),
                None => Ok(loaded.bytes),
            }
        }
    };
    let answer = piece.map_or_else(BackupAnswer::Ended, |it| BackupAnswer::Piece(Blob::new(it)));
    // A piece fits into a frame.
    let _ = context.send_answer::<BackupStep>(to, &answer);
}

/// Periodic: gives back what no backup needs any more, or may keep.
pub(crate) fn end_pins<S: Seams>(groups: &Groups, context: &mut ShardContext<S>) {
    let over = context.pins.0.iter().filter(|((id, _), pin)| {
        let group = groups.get(id).filter(|it| !it.is_set_aside());
        let Some(group) = group.filter(|it| it.replica.number() == pin.replica) else {
            return true;
        };
        let is_old =
            |(it, _): &(PinnedCheckpoint, LiveSet)| it.pointer.at.index < group.checkpoints.newest;
        let is_costly = context.log.room() > Room::Free && pin.kept.as_ref().is_some_and(is_old);
        is_costly || context.now_ns - pin.asked_ns > BACKUP_PATIENCE_NS
    });
    for key in over.map(|(key, _)| *key).collect::<Vec<_>>() {
        context.unpin(key);
    }
}

impl Group {
    /// A step of a backup. A piece is sent when it was read.
    pub(crate) fn on_backup_step<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        asked: BackupStep,
    ) -> Result<(), Refusal> {
        let key = (asked.group, asked.run);
        let answer = match asked.action {
            BackupAction::Pin => Some(self.pin(context, asked.run)?),
            BackupAction::Chunk(number) => context.read_pinned(key, to, Wanted::Chunk(number))?,
            BackupAction::Entries(operation, index) => {
                context.read_pinned(key, to, Wanted::Entries(operation, index))?
            }
            BackupAction::Release => {
                context.unpin(key);
                Some(BackupAnswer::Ended(String::new()))
            }
            _ => return Err(Refusal::BadRequest),
        };
        answer.map_or(Ok(()), |it| context.send_answer::<BackupStep>(to, &it))
    }

    fn pin<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        run: u64,
    ) -> Result<BackupAnswer, Refusal> {
        let key = (self.id(), run);
        let known = context.pins.0.get_mut(&key);
        if let Some(Pin {
            kept: Some(kept),
            asked_ns,
            ..
        }) = known
        {
            *asked_ns = context.now_ns;
            return Ok(pinned(kept));
        }
        if self.awaits_backup() {
            return Ok(BackupAnswer::Ended(BackupAnswer::BEING_RESTORED.to_owned()));
        }
        self.serving()?;
        if !context.pins.0.contains_key(&key) && context.pins.0.len() >= BACKUP_PINS_MAX {
            return Err(NOT_READY);
        }
        let end = Position {
            term: self.replica.term(),
            index: self.replica.last_index(),
        };
        let pin = context.pins.0.entry(key).or_insert(Pin {
            replica: self.replica.number(),
            behind: end,
            kept: None,
            asked_ns: 0,
            is_reading: false,
        });
        pin.asked_ns = context.now_ns;
        if pin.behind.term != end.term {
            pin.behind = end;
        }
        let newest = context.log.checkpoint(key.0).map(|it| it.at);
        let is_fresh = newest.is_some_and(|at| at.term == end.term && at.index > pin.behind.index);
        let is_fresh = is_fresh || newest.is_some() && mutant::is(Mutant::BackupOfOldCheckpoint);
        if is_fresh {
            let checkpoint = context.log.pin_checkpoint(key.0).ok_or(NOT_READY)?;
            let live = self.kept.live_at_checkpoint().clone();
            return Ok(pinned(pin.kept.insert((checkpoint, live))));
        }
        if let Some(writing) = &self.checkpoints.writing {
            return Ok(BackupAnswer::Writing {
                bytes: writing.stream_bytes,
            });
        }
        if !self.can_take_checkpoint(u64::MAX) {
            return Err(NOT_READY);
        }
        // Its chunks would use up the reserve with which other groups free space.
        if !self.can_take_checkpoint(context.log.upkeep_bytes_left()) {
            context.unpin(key);
            return Ok(BackupAnswer::Ended(BackupAnswer::SHORT_OF_SPACE.to_owned()));
        }
        self.serving()?.propose_checkpoint(context);
        Err(NOT_READY)
    }
}

fn pinned((checkpoint, live): &(PinnedCheckpoint, LiveSet)) -> BackupAnswer {
    BackupAnswer::Pinned {
        chunks: checkpoint.pointer.chunks,
        bytes: checkpoint.pointer.stream_bytes + live.bytes(),
    }
}

/// A piece of what is pinned.
#[derive(Clone, Copy)]
enum Wanted {
    Chunk(u32),
    /// Those after this one.
    Entries(OperationId, Index),
}

impl<S: Seams> ShardContext<S> {
    /// Begins to read a piece. Returns the answer if there is nothing to read.
    fn read_pinned(
        &mut self,
        key: (GroupId, u64),
        to: Requester,
        wanted: Wanted,
    ) -> Result<Option<BackupAnswer>, Refusal> {
        let Some(Pin {
            kept: Some((checkpoint, live)),
            asked_ns,
            is_reading,
            ..
        }) = self.pins.0.get_mut(&key)
        else {
            let reason =
                "its checkpoint is kept no more: the node has restarted, or is short of space";
            return Ok(Some(BackupAnswer::Ended(reason.to_owned())));
        };
        if *is_reading {
            return Err(NOT_READY);
        }
        let (inbox, log) = (self.cold.clone(), &self.log);
        let done = move |read| inbox.push(ColdDone::ForBackup { key, to, read });
        match wanted {
            Wanted::Chunk(number) if number >= checkpoint.pointer.chunks => {
                return Err(Refusal::BadRequest);
            }
            Wanted::Chunk(number) => {
                let load = log.load_pinned(checkpoint, number);
                log.disk().spawn(Box::pin(async move {
                    done(ForBackup::Chunk(number, load.await))
                }));
            }
            Wanted::Entries(operation, index) => {
                let mut bytes = 0;
                let entries = live.listed_after(operation, index).take(KEPT_IDS_MAX);
                let fitting = entries.take_while(|it| {
                    let is_first = bytes == 0;
                    bytes += it.bytes as usize;
                    is_first || bytes <= log.kept_piece_bytes()
                });
                let load = log.load_kept(key.0, &fitting.map(id_of).collect::<Vec<_>>());
                log.disk().spawn(Box::pin(
                    async move { done(ForBackup::Entries(load.await)) },
                ));
            }
        }
        (*asked_ns, *is_reading) = (self.now_ns, true);
        Ok(None)
    }

    fn unpin(&mut self, key: (GroupId, u64)) {
        if let Some((checkpoint, live)) = self.pins.0.remove(&key).and_then(|pin| pin.kept) {
            self.log.unpin_checkpoint(checkpoint);
            self.drop_live_set(live);
        }
    }
}
