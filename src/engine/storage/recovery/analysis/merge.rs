//! Computes the stored state of each Raft group by replaying the log's records, and tracks which data was lost.
//!
//! The log consists of *batches*, each of which is one durable write and is numbered by its *sequence*. Batches are
//! stored in files called *segments*. A record's *origin* is the sequence of its batch and its offset in that batch.
//!
//! Records arrive here as *facts*: a fact describes one record or several adjacent ones. The batches arrive in log
//! order, but the facts within a batch do not. So each batch's facts are sorted by origin and then applied.
//!
//! The records have these effects:
//!
//! * An entry replaces any earlier entry with the same index.
//! * A truncation removes all entries from its index on.
//! * A hard state (term and vote) is ignored if its term is older than the current one. Two different votes in one term
//!   are corruption. The last hard state of the greatest term supplies `standing` and `copied_to`.
//! * A *pointer* is the record that completes a checkpoint (a snapshot). The checkpoint with the highest *stream epoch*
//!   wins, and among those the one with the highest index. The stream epoch counts the checkpoints that the replica has
//!   received from other members or a backup. The pointer of a received checkpoint also removes the older entries.
//! * The removal of a replica discards everything that came before it.
//! * A state machine may *keep* some entries as part of its state. The location of such an entry is remembered even if
//!   the entry is truncated later. A later copy of the entry replaces that location.
//! * *Recollections* record the replica's commit progress, and what the other members have acknowledged. The last such
//!   record wins.
//! * An `Accepted` record, written on an operator's decision, clears each earlier `Loss`. Unreadable entries stay
//!   unreadable.
//! * A *head record* periodically repeats a replica's identity, hard state, last entry and checkpoint index. A mismatch
//!   with the replayed state can reveal a loss.
//!
//! Damaged records are replayed too, if it is known what they were. An unreadable entry occupies its index until a
//! later record replaces or removes it. Losses of unknown records are left to the module `verdict`.

use crate::storage::contents::{RecordAddress, ReplicaIdentity};
use crate::storage::format::directory::RunClass;
use crate::storage::format::payload::{CheckpointPointer, CreatedRecord, HeadRecord, TailAction};
use crate::storage::memory::index::IndexItem;
use crate::storage::memory::kept_addresses::{EntryId, KeptAddress, KeptAddresses};
use crate::storage::recovery::analysis::found_entries::{FaultyEntry, FoundEntries};
use crate::storage::recovery::reading::fact::{EntryRun, Fact, FoundAddress, GapCondition, Origin};
use crate::storage::recovery::reading::runs::{BadRecords, Content, FoundRecord};
use margay_raft::{HardState, Position};
use margay_types::{GroupId, Index, Term};
use std::collections::BTreeMap;

/// A checkpoint (a snapshot) that recovery has found, together with the pointer record that completed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundCheckpoint {
    /// The content of the pointer record.
    pub pointer: CheckpointPointer,
    /// The location of the pointer record.
    pub address: FoundAddress,
    /// The locations of the checkpoint's chunks, by chunk number. A number is absent if its chunk is damaged or lost.
    pub chunks: BTreeMap<u32, FoundAddress>,
}

impl FoundCheckpoint {
    /// Returns the location of the chunk with this number, or `None` if the chunk was not found.
    #[must_use]
    pub fn chunk(&self, number: u32) -> Option<RecordAddress> {
        self.chunks.get(&number).map(FoundAddress::record_address)
    }
}

/// A possible loss that the replay has noticed. The module `verdict` decides whether it matters, because a newer
/// checkpoint can make some losses harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// A term or a vote may be forgotten.
    HardState,
    /// Two different votes were found in the given term.
    TwoVotes(Term),
    /// A truncation from the given index on was lost. Either its record is damaged, or the replayed log is longer than
    /// a head record says.
    Truncation(Index),
    /// A record that fits no other variant is damaged, typically a chunk or the pointer of a checkpoint. The value is
    /// the index in that record's header.
    Other(Index),
    /// A head record names the given position as the last entry, but the replayed log ends earlier or with another
    /// term. A later truncation may lower the index.
    LastEntry(Position),
    /// A head record names a checkpoint at this index, but that checkpoint was not found.
    Checkpoint(Index),
    /// A head record or a pointer disagrees with earlier records about the replica's identity.
    Identity,
}

/// The state of one group while its facts are merged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MergedGroup {
    pub(crate) created: Option<(CreatedRecord, FoundAddress)>,
    pub(crate) head: Option<HeadRecord>,
    pub(crate) hard_state: HardState,
    pub(crate) recollections: Vec<u8>,
    pub(crate) entries: FoundEntries,
    /// The locations of the entries that the state machine may keep as part of its state.
    pub(crate) kept: KeptAddresses,
    /// The payloads of the configuration entries, by index.
    pub(crate) configurations: BTreeMap<Index, Vec<u8>>,
    pub(crate) checkpoint: Option<FoundCheckpoint>,
    pub(crate) losses: Vec<(Origin, Loss)>,
    /// The sequence of the last batch that confirmed the group's state with a head, `Created` or `Accepted` record.
    /// `verdict` compares it with the batches in which unknown records were lost.
    pub(crate) confirmed_sequence: u64,
    /// The sequence of the last batch with an `Accepted` record, by which an operator accepted the replica's losses.
    pub(crate) accepted_sequence: u64,
    pub(crate) identity: Option<ReplicaIdentity>,
    /// The locations of the checkpoint chunks seen so far, by stream epoch, checkpoint index and chunk number.
    pub(crate) chunks: BTreeMap<(u64, Index, u32), FoundAddress>,
}

/// Merges the facts of all groups into one `MergedGroup` per group.
#[derive(Clone, Debug, Default)]
pub(crate) struct FactMerger {
    /// Facts that are not merged yet, in any order.
    pending: Vec<(GroupId, Origin, Fact)>,
    merged: BTreeMap<GroupId, MergedGroup>,
    /// The origin of the last merged fact.
    last_origin: Origin,
}

impl FactMerger {
    /// Queues a fact for merging. Ignores facts about the log itself, which belong to no group.
    pub(crate) fn add(&mut self, group: GroupId, origin: Origin, fact: Fact) {
        if group != GroupId::LOG {
            self.pending.push((group, origin, fact));
        }
    }

    /// Merges the facts added so far. All facts added later must be later in the log.
    pub(crate) fn merge_pending(&mut self) {
        self.pending.sort_by_key(|(_, origin, _)| *origin);
        for (group, origin, fact) in self.pending.drain(..) {
            assert!(
                self.last_origin <= origin,
                "{origin:?} is told after {:?}",
                self.last_origin
            );
            self.last_origin = origin;
            merge(&mut self.merged, group, origin, fact);
        }
    }

    /// Merges the pending facts, and returns the state of every group whose replica was not removed.
    pub(crate) fn merge(mut self) -> BTreeMap<GroupId, MergedGroup> {
        self.merge_pending();
        self.merged
    }
}

/// Applies one fact to the state of its group.
fn merge(groups: &mut BTreeMap<GroupId, MergedGroup>, group: GroupId, origin: Origin, fact: Fact) {
    if let Fact::Record(record, _) = &fact
        && record.content == Content::Removed
    {
        groups.remove(&group);
        return;
    }
    let merged = groups.entry(group).or_default();
    match fact {
        Fact::Entries(run, address, gap) => merged.store_entries(&run, address, gap),
        Fact::KeptEntry(id, address) => merged.add_kept(id, address),
        Fact::Record(record, address) => merged.apply(origin, record, address),
        Fact::Bad(bad) => merged.apply_bad_records(origin, &bad),
    }
}

impl MergedGroup {
    /// Applies one readable record.
    pub(crate) fn apply(&mut self, origin: Origin, record: FoundRecord, address: FoundAddress) {
        let FoundRecord {
            fields, content, ..
        } = record;
        match content {
            Content::Entry(_) => {
                self.store_entries(&EntryRun::single(&fields), address, GapCondition::Damaged)
            }
            Content::Keeping(checksum) => {
                self.store_entries(&EntryRun::single(&fields), address, GapCondition::Damaged);
                let index = fields.index;
                self.add_kept(EntryId { index, checksum }, address);
            }
            Content::Relocated(copies) => {
                for copy in copies {
                    let (offset, bytes) = (address.offset + copy.offset, copy.bytes);
                    self.add_kept(
                        copy.id,
                        FoundAddress {
                            offset,
                            bytes,
                            ..address
                        },
                    );
                }
            }
            Content::Configuration(payload) => {
                self.store_entries(&EntryRun::single(&fields), address, GapCondition::Damaged);
                self.configurations.insert(fields.index, payload);
            }
            Content::Created(created) => {
                *self = Self {
                    identity: Some(ReplicaIdentity {
                        incarnation: created.incarnation,
                        replica: created.replica,
                        recovery_number: created.recovery_number,
                    }),
                    created: Some((*created, address)),
                    // A loss before the replica was created cannot affect it.
                    confirmed_sequence: origin.sequence,
                    ..Self::default()
                };
            }
            Content::HardState(hard_state) => self.apply_hard_state(origin, hard_state),
            Content::Head(head) => self.apply_head(origin, *head),
            Content::Truncation => self.truncate(fields.index),
            Content::Chunk(chunk) => {
                let key = (chunk.stream_epoch, fields.index, chunk.number);
                self.chunks.insert(key, address);
            }
            Content::Pointer(pointer) => self.apply_pointer(origin, *pointer, address),
            Content::Recollections(recollections) => self.recollections = recollections,
            Content::Accepted => {
                self.losses.clear();
                self.confirmed_sequence = origin.sequence;
                self.accepted_sequence = origin.sequence;
            }
            Content::Recovered(number) => self.set_recovery_number(number),
            Content::Removed | Content::Other => {}
        }
    }

    fn add_kept(&mut self, id: EntryId, at: FoundAddress) {
        self.kept
            .put(KeptAddress::new(id, at.segment.number, at.offset, at.bytes));
    }

    fn set_recovery_number(&mut self, number: u32) {
        if let Some(identity) = &mut self.identity {
            identity.recovery_number = number;
        }
        if let Some((created, _)) = &mut self.created {
            created.recovery_number = number;
        }
    }

    fn store_entries(&mut self, run: &EntryRun, address: FoundAddress, gap: GapCondition) {
        self.forget_configurations(run.first, run.last);
        if !self.losses.is_empty() {
            self.clear_rewritten_losses(run);
        }
        let item = IndexItem {
            first: run.first,
            last: run.last,
            term: run.term,
            sequence: address.sequence,
            segment: address.segment.number,
            offset: address.offset,
            length: address.bytes,
            first_run: 0,
        };
        self.entries.store(&item, gap);
    }

    /// Clears each `Loss::LastEntry` whose entry is in `run`. That entry has been written again, so it is no longer
    /// missing.
    fn clear_rewritten_losses(&mut self, run: &EntryRun) {
        self.losses.retain(|(_, loss)| match loss {
            Loss::LastEntry(claimed) => {
                claimed.term != run.term || !(run.first..=run.last).contains(&claimed.index)
            }
            Loss::HardState
            | Loss::TwoVotes(_)
            | Loss::Truncation(_)
            | Loss::Other(_)
            | Loss::Checkpoint(_)
            | Loss::Identity => true,
        });
    }

    /// Removes configurations whose entries are being replaced.
    fn forget_configurations(&mut self, first: Index, last: Index) {
        if !self.configurations.is_empty() {
            self.configurations
                .retain(|index, _| !(first..=last).contains(index));
        }
    }

    fn truncate(&mut self, from: Index) {
        self.entries.truncate(from);
        self.configurations.split_off(&from);
        self.clear_losses_from(from);
    }

    /// Clears the losses that a truncation at `from` makes irrelevant, because the affected entries would be gone
    /// anyway.
    ///
    /// A `Loss::LastEntry` at or after `from` is cleared only if the log now ends directly before `from`. Otherwise,
    /// entries before `from` are missing too. (Such a loss can be a false alarm: the truncated entries are absent if
    /// their segment was freed.)
    fn clear_losses_from(&mut self, from: Index) {
        let is_complete_before = self.last().index == from.previous();
        self.losses.retain(|(_, loss)| match loss {
            Loss::Truncation(lost) => *lost < from,
            Loss::LastEntry(claimed) => claimed.index < from || !is_complete_before,
            Loss::HardState
            | Loss::TwoVotes(_)
            | Loss::Other(_)
            | Loss::Checkpoint(_)
            | Loss::Identity => true,
        });
        // A remaining `Loss::LastEntry` concerns only the entries before `from`.
        for (_, loss) in &mut self.losses {
            if let Loss::LastEntry(claimed) = loss {
                claimed.index = claimed.index.min(from.previous());
            }
        }
    }

    /// Applies a stored term and vote. This repairs an earlier `Loss::HardState`, because each hard state supersedes
    /// those written before it.
    fn apply_hard_state(&mut self, origin: Origin, hard_state: HardState) {
        self.losses
            .retain(|(lost, loss)| *loss != Loss::HardState || *lost > origin);
        let HardState {
            term,
            voted_for,
            standing,
            copied_to,
        } = hard_state;
        let current = &mut self.hard_state;
        if term >= current.term {
            (current.standing, current.copied_to) = (standing, copied_to);
        }
        match (current.term.cmp(&term), current.voted_for, voted_for) {
            (std::cmp::Ordering::Less, _, _) => *current = hard_state,
            (std::cmp::Ordering::Equal, Some(old_vote), Some(new_vote)) if old_vote != new_vote => {
                self.losses.push((origin, Loss::TwoVotes(term)));
            }
            (std::cmp::Ordering::Equal, None, Some(_)) => *current = hard_state,
            (std::cmp::Ordering::Equal | std::cmp::Ordering::Greater, _, _) => {}
        }
    }

    /// Applies a head record. Records a loss if its identity or last entry differs from the replayed state, or if it
    /// names a checkpoint beyond the replayed one.
    fn apply_head(&mut self, origin: Origin, head: HeadRecord) {
        let identity = ReplicaIdentity {
            incarnation: head.incarnation,
            replica: head.replica,
            recovery_number: head.recovery_number,
        };
        // The *recovery number* in a replica's identity changes when an operator forces the group to continue without
        // its quorum. The `Recovered` record of that change may be gone, because earlier versions of Margay could free
        // its segment. So trust the number in the head record.
        self.set_recovery_number(head.recovery_number);
        if *self.identity.get_or_insert(identity) != identity {
            self.losses.push((origin, Loss::Identity));
        }
        self.apply_hard_state(origin, head.hard_state);
        self.confirmed_sequence = self.confirmed_sequence.max(origin.sequence);
        self.head = Some(head);
        let last = self.last();
        if last.index > head.last.index {
            self.losses
                .push((origin, Loss::Truncation(head.last.index.next())));
        } else if last != head.last {
            self.losses.push((origin, Loss::LastEntry(head.last)));
        }
        let checkpoint = self
            .checkpoint
            .as_ref()
            .map_or(Index::ZERO, |it| it.pointer.at.index);
        if head.checkpoint > checkpoint {
            self.losses
                .push((origin, Loss::Checkpoint(head.checkpoint)));
        }
    }

    fn apply_pointer(&mut self, origin: Origin, pointer: CheckpointPointer, at: FoundAddress) {
        if self
            .identity
            .is_some_and(|own| own.replica != pointer.replica)
        {
            self.losses.push((origin, Loss::Identity));
        }
        // If two pointers have the same rank, the later must win. An idle group rewrites its checkpoint at the same
        // index, so that the segments with the earlier copy can be freed. Parts of the earlier copy may therefore be
        // gone.
        let rank = |pointer: &CheckpointPointer| (pointer.stream_epoch, pointer.at.index);
        if self
            .checkpoint
            .as_ref()
            .is_some_and(|current| rank(&current.pointer) > rank(&pointer))
        {
            return;
        }
        // `install_sequence` is nonzero only for a received checkpoint. The entries that it replaces are in batches
        // before that sequence.
        if pointer.install_sequence > 0 {
            self.apply_received_checkpoint(&pointer);
        }
        let pointer_rank = (pointer.stream_epoch, pointer.at.index);
        let chunks = self
            .chunks
            .iter()
            .filter(|((epoch, at, _), _)| (*epoch, *at) == pointer_rank);
        let chunks = chunks
            .map(|((_, _, number), address)| (*number, *address))
            .collect();
        self.checkpoint = Some(FoundCheckpoint {
            pointer,
            address: at,
            chunks,
        });
    }

    /// Applies the pointer of a checkpoint that was received from another member or a backup.
    ///
    /// Removes the entries up to the checkpoint's index, if they were written before the checkpoint was installed.
    /// `pointer.tail_action` says whether the entries after that index stay.
    fn apply_received_checkpoint(&mut self, pointer: &CheckpointPointer) {
        let at = pointer.at.index;
        self.entries
            .remove_obsolete(at, |sequence| sequence < pointer.install_sequence);
        let entries = &self.entries;
        self.configurations
            .retain(|index, _| entries.has_good(*index));
        match pointer.tail_action {
            TailAction::Keep => {}
            TailAction::Remove => self.truncate(at.next()),
        }
    }

    fn apply_bad_records(&mut self, origin: Origin, bad: &BadRecords) {
        match bad.class {
            RunClass::Plain | RunClass::Configuration | RunClass::Keeping => {
                let faulty = FaultyEntry {
                    term: bad.term,
                    is_configuration: bad.class == RunClass::Configuration,
                    sequence: origin.sequence,
                };
                self.forget_configurations(bad.first, bad.last);
                self.entries.mark_faulty((bad.first, bad.last), faulty);
            }
            RunClass::HardState => self.losses.push((origin, Loss::HardState)),
            RunClass::Truncation => self.losses.push((origin, Loss::Truncation(bad.first))),
            // An older `Recollections` record serves instead. Lost copies of kept entries are not checked here.
            RunClass::Recollections | RunClass::Relocated => {}
            RunClass::Other => self.losses.push((origin, Loss::Other(bad.first))),
        }
    }

    /// Returns the position of the last entry, or of the checkpoint if no entry follows it.
    pub(crate) fn last(&self) -> Position {
        let checkpoint = self
            .checkpoint
            .as_ref()
            .map_or(Position::ZERO, |it| it.pointer.at);
        let last = self.entries.last();
        last.filter(|last| last.index > checkpoint.index)
            .unwrap_or(checkpoint)
    }
}

#[cfg(test)]
#[path = "merge_tests.rs"]
mod tests;
