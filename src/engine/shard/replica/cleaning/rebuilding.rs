//! Performs a *rebuild*: gives a state machine its kept entries back after it was restored from a checkpoint.
//!
//! *Kept entries* are log entries that a machine retains as part of its state. A checkpoint (a snapshot) only lists
//! them, in its *live set*. So a restored machine is incomplete until each of them has been read from the log and
//! *reinstated* (passed to the machine). A rebuild follows a restart, the receipt of another replica's checkpoint, or a
//! reload of the replica's own checkpoint.
//!
//! The entries are read ahead in *pieces*, and reinstated within the time budget of each *turn* (iteration of the
//! shard's event loop). If an entry is missing, the other members are asked for it. If none of them sends it, the entry
//! counts as *lost*. The machine is then marked as stopped, and a newer checkpoint from another replica may replace it.
//!
//! During a rebuild, the replica votes and stores entries. It applies nothing, answers no query and takes no
//! checkpoint. If it is the leader, it tries to hand over leadership to a member that can apply entries.

use crate::limits::{KEPT_IDS_MAX, KEPT_READS_MAX, REBUILD_RETRY_NS, STREAM_REPEAT_NS};
use crate::shard::parts::notice::describe_lost;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::cleaning::missing_kept::MissingKept;
use crate::shard::replica::cleaning::{StepTiming, id_of};
use crate::shard::replica::cold::{CleaningResult, PieceId};
use crate::shard::replica::group::applying::decode_keeping_entry;
use crate::shard::replica::group::machine_state::MachineState;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::{LoadedKeptEntries, Sequence, record};
use margay_machine::{StopReason, Stopped};
use margay_raft::ApplyStatus;
use margay_types::{GroupId, Index};
use margay_wire::peer::KeptBody;
use std::collections::VecDeque;

/// The state of a rebuild in progress.
#[derive(Debug)]
pub(super) struct Rebuild {
    /// Identifies this attempt, so that reads which were started for an earlier attempt are ignored.
    number: u64,
    /// The log batch that holds the checkpoint, or the missing entries that a member sent last. Reading starts once it
    /// is *covered*, which means that a later batch on disk records that it was written completely.
    awaited_batch: Sequence,
    /// The earliest time at which reading is retried, after an entry was found missing.
    retry_ns: Option<u64>,
    /// The index from which the next piece is read.
    next_unread: Index,
    pieces: VecDeque<RebuildPiece>,
    /// Whether this rebuild has marked the machine as stopped because entries are lost.
    has_stopped_machine: bool,
    /// The total size of the entries that have been reinstated.
    done_bytes: u64,
    /// The time at which `done_bytes` is next reported to the leader.
    next_report_ns: u64,
    /// Whether unreadable entries are left out, because an operator has accepted their loss.
    skips_lost: bool,
}

impl Rebuild {
    /// Asserts that the pieces are in order, and that at most `KEPT_READS_MAX` of them are read ahead.
    pub(super) fn check_invariants(&self, group: GroupId) {
        let count = self.pieces.len();
        assert!(
            count <= KEPT_READS_MAX,
            "group {group} reads {count} pieces ahead"
        );
        let ends = self.pieces.iter().map(|piece| piece.last);
        assert!(
            ends.chain([self.next_unread]).is_sorted_by(|a, b| a < b),
            "the pieces of group {group} overlap, or reach entries that count as unread"
        );
    }
}

/// Consecutive entries of the live set that are read from disk together.
#[derive(Debug)]
struct RebuildPiece {
    /// The index of the last entry of the piece.
    last: Index,
    /// The entries, or `None` while the read is in flight.
    loaded: Option<LoadedKeptEntries>,
    /// The byte offset in `loaded` of the first record that has not been reinstated.
    offset: usize,
}

/// The reason why `reinstate_some` returned.
enum PauseReason {
    /// The time budget of this turn is spent.
    BudgetSpent,
    /// The next piece has not been read yet, or no piece is left.
    AwaitingRead,
    /// The next entry is missing from the piece that was read. Holds the result of that read.
    Missing(LoadedKeptEntries),
    Stopped(Stopped),
}

impl Group {
    /// Returns whether a rebuild is in progress.
    pub(crate) fn is_rebuilding(&self) -> bool {
        self.kept.rebuild.is_some()
    }

    /// Called when the replica gets a new machine. Starts a rebuild if that machine lacks its kept entries.
    pub(crate) fn on_new_machine<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.kept.sweeps.on_new_machine();
        self.kept.missing = MissingKept::default();
        context.cleaner.last_attempt += 1;
        self.kept.rebuild = self.machine.host.next_to_reinstate().map(|first| {
            Box::new(Rebuild {
                number: context.cleaner.last_attempt,
                awaited_batch: context.log.pointer_sequence(self.id()),
                retry_ns: None,
                next_unread: first.index,
                pieces: VecDeque::new(),
                has_stopped_machine: false,
                skips_lost: false,
                done_bytes: 0,
                next_report_ns: 0,
            })
        });
        self.set_rebuilding(self.is_rebuilding());
        if self.is_rebuilding() {
            self.replica.set_apply_status(ApplyStatus::Stopped);
            context.queue_cleaning(self.id());
        }
    }

    /// Continues the rebuild without the lost entries, because an operator has accepted their loss. Also makes a
    /// checkpoint due.
    pub(crate) fn give_up_lost_entries<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Some(rebuild) = &mut self.kept.rebuild {
            (rebuild.skips_lost, rebuild.retry_ns) = (true, None);
            self.machine.triggers.on_skip();
            context.queue_cleaning(self.id());
        }
    }

    /// Reports the progress of the rebuild to the leader, if a report is due. Without the reports, the leader would see
    /// a replica that applies nothing, and might send it a checkpoint needlessly.
    pub(super) fn report_rebuild<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let rebuild = self.kept.rebuild.as_mut();
        let rebuild =
            rebuild.filter(|it| !it.has_stopped_machine && it.next_report_ns <= context.now_ns);
        if let (Some(rebuild), Some(leader)) = (rebuild, self.replica.leader()) {
            rebuild.next_report_ns = context.now_ns + STREAM_REPEAT_NS;
            let content = KeptBody::Rebuilds(rebuild.done_bytes);
            self.send_kept(context, leader, &content);
        }
    }

    /// Lets the rebuild resume after a member has sent missing entries. It first waits until the log batch with those
    /// entries is covered (see `awaited_batch`).
    pub(super) fn retry_rebuild<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Some(rebuild) = &mut self.kept.rebuild {
            (rebuild.awaited_batch, rebuild.retry_ns) = (context.log.newest(), None);
        }
    }

    /// Stores the result of reading a piece. Ignores a result that belongs to an earlier attempt.
    pub(super) fn on_piece_read(&mut self, (number, last): PieceId, loaded: LoadedKeptEntries) {
        let rebuild = self.kept.rebuild.as_mut().filter(|it| it.number == number);
        let piece = rebuild.and_then(|it| it.pieces.iter_mut().find(|piece| piece.last == last));
        if let Some(piece) = piece {
            piece.loaded = Some(loaded);
        }
    }

    /// Reinstates the entries that have been read, and starts further reads. Returns when the next call is due.
    ///
    /// `rebuilds_left` is the number of groups that may still work on their rebuilds in the current pass over the
    /// shard's groups. This group waits if it is 0, and decrements it when it does work.
    pub(super) fn step_rebuild<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuilds_left: &mut usize,
    ) -> StepTiming {
        let Some(mut rebuild) = self.kept.rebuild.take() else {
            return StepTiming::Never;
        };
        let is_waiting = rebuild.retry_ns.is_some_and(|at_ns| context.now_ns < at_ns);
        let lacks_memory =
            context.memory.is_exhausted() && self.pauses_when_exhausted(&context.memory);
        let next = if is_waiting || *rebuilds_left == 0 || lacks_memory {
            StepTiming::Later
        } else if context.log.covered() < rebuild.awaited_batch {
            StepTiming::Soon
        } else {
            *rebuilds_left -= 1;
            self.continue_rebuild(context, &mut rebuild)
        };
        if self.machine.host.next_to_reinstate().is_some() {
            self.kept.rebuild = Some(rebuild);
            return next;
        }
        self.kept.missing = MissingKept::default();
        self.set_rebuilding(false);
        self.resume_log_time(context);
        if self.machine.state.is_running() {
            self.replica.set_apply_status(ApplyStatus::Running);
        }
        self.mark_ready(context);
        // Another group may be waiting to rebuild, because only a few may do so at a time.
        StepTiming::Now
    }

    /// Reinstates entries until something forces a pause, and then deals with the reason for the pause.
    fn continue_rebuild<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuild: &mut Rebuild,
    ) -> StepTiming {
        let before = self.machine.host.next_to_reinstate();
        let pause = self.reinstate_some(context, rebuild);
        if self.machine.host.next_to_reinstate() != before
            && std::mem::take(&mut rebuild.has_stopped_machine)
        {
            self.machine.state = MachineState::Running;
        }
        match pause {
            PauseReason::BudgetSpent => {
                self.read_ahead(context, rebuild);
                return StepTiming::Now;
            }
            PauseReason::AwaitingRead => self.read_ahead(context, rebuild),
            PauseReason::Missing(loaded) => self.wait_for_missing_entry(context, rebuild, &loaded),
            PauseReason::Stopped(stopped) => {
                // The machine would fail in the same way on another replica's checkpoint, so ignore offers of one for a
                // while.
                self.ignore_offers(context);
                self.on_stopped(context, stopped);
            }
        }
        StepTiming::Later
    }

    /// Passes the entries that have been read to the machine, in order, and returns why it could not go on.
    fn reinstate_some<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuild: &mut Rebuild,
    ) -> PauseReason {
        let mut since_ns = context.clock.now_ns();
        while let Some(next) = self.machine.host.next_to_reinstate() {
            let Some(piece) = rebuild.pieces.front_mut() else {
                break;
            };
            let Some(loaded) = &piece.loaded else { break };
            if next.index > piece.last {
                self.on_kept_read(context, loaded);
                rebuild.pieces.pop_front();
                continue;
            }
            if context.budget.is_spent() {
                return PauseReason::BudgetSpent;
            }
            let record = record::trusted_records(&loaded.bytes[piece.offset..]).next();
            let record = record.filter(|it| it.index() == next.index);
            match record.as_ref().map(decode_keeping_entry) {
                Some(Ok(entry)) => {
                    if let Err(stopped) = self.machine.host.reinstate(&entry) {
                        return PauseReason::Stopped(stopped);
                    }
                    piece.offset += entry.bytes as usize;
                    rebuild.done_bytes += u64::from(entry.bytes);
                }
                Some(Err(_)) => {
                    return PauseReason::Stopped(self.machine.host.stop_unfit(next.index));
                }
                None if rebuild.skips_lost => self.machine.host.give_up_entry(),
                None => return PauseReason::Missing(piece.loaded.take().unwrap_or_default()),
            }
            let now_ns = context.clock.now_ns();
            context
                .budget
                .spend(now_ns.saturating_sub(since_ns), next.bytes as usize);
            since_ns = now_ns;
        }
        PauseReason::AwaitingRead
    }

    /// Starts reads until `KEPT_READS_MAX` pieces are queued. While entries count as lost, reads only one piece.
    fn read_ahead<S: Environment>(&self, context: &ShardContext<S>, rebuild: &mut Rebuild) {
        let Some(live) = self.machine.host.live() else {
            return;
        };
        let reads_max = if rebuild.has_stopped_machine {
            1
        } else {
            KEPT_READS_MAX
        };
        while rebuild.pieces.len() < reads_max {
            let mut bytes = 0;
            let entries = live
                .from(rebuild.next_unread)
                .take(KEPT_IDS_MAX)
                .take_while(|it| {
                    let fits = bytes < context.log.kept_piece_bytes();
                    bytes += it.bytes as usize;
                    fits
                });
            let ids: Vec<_> = entries.map(id_of).collect();
            let Some(last) = ids.last().map(|id| id.index) else {
                return;
            };
            rebuild.next_unread = last.next();
            let loaded = None;
            rebuild.pieces.push_back(RebuildPiece {
                last,
                loaded,
                offset: 0,
            });
            let (group, piece) = (self.id(), (rebuild.number, last));
            let load = context.log.load_kept(group, &ids);
            context.spawn_cleaning(async move {
                Some(CleaningResult::ToReinstate(group, piece, load.await.ok()?))
            });
        }
    }

    /// Pauses the rebuild because the next entry is missing. The read is retried when a member has sent entries, and
    /// also periodically, in case the disk has recovered. If entries count as lost, the machine is marked as stopped.
    fn wait_for_missing_entry<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuild: &mut Rebuild,
        loaded: &LoadedKeptEntries,
    ) {
        self.on_kept_read(context, loaded);
        context.cleaner.last_attempt += 1;
        rebuild.number = context.cleaner.last_attempt;
        rebuild.pieces.clear();
        let next = self.machine.host.next_to_reinstate();
        rebuild.next_unread = next.map_or(rebuild.next_unread, |it| it.index);
        rebuild.retry_ns = Some(context.now_ns + REBUILD_RETRY_NS);
        let lost = self.lost_entries(context.now_ns);
        if !lost.is_empty() && self.machine.state.is_running() {
            rebuild.has_stopped_machine = true;
            let stopped = Stopped {
                // Report the stop at the first index after the checkpoint, not at the lost entry. A replica whose log
                // is up to date installs a received checkpoint only if it reaches this index (see `should_install`),
                // and only a newer checkpoint can replace this machine.
                index: self.machine.host.applied_index().next(),
                operation: None,
                reason: StopReason::Unreadable,
                message: describe_lost(&lost),
            };
            self.stop_and_report(context, MachineState::EntriesLost(Box::new(stopped)));
        }
    }
}
