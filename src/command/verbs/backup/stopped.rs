//! Backs up the replicas in the data directory of a stopped node.
//!
//! Each replica's state machine is rebuilt from its checkpoint and its *kept entries*, the log entries that the machine
//! keeps as part of its state. The log after the checkpoint is then applied, and the resulting state is saved. If the
//! machine cannot be run, only the checkpoint and its kept entries are saved.
//!
//! A log on disk does not record how much of it is committed. As much of it as possible is applied, because the most
//! recently acknowledged commands are at its end. The replay ends early at a damaged entry, or at an entry on which the
//! state machine fails. The manifest records which entries may be uncommitted, and what could not be saved.

use super::manifest::{KeyLayout, Manifest, SavedGroup, SavedKeyspace};
use super::pacer::{AttemptError, Pacer};
use super::target::{GroupFiles, Target};
use crate::verbs::inspect::{FoundReplica, StoppedNode};
use margay_engine::codes::{Code, Failure};
use margay_engine::shard::{Replay, StoredReplica};
use margay_engine::storage::EntryId;
use margay_engine::storage::recovery::GroupStatus;
use margay_machine::{Host, LiveEntry, LiveSet, Registry, guard};
use margay_types::{GroupId, Index, OperationId};
use margay_wire::admin::placement::{Placement, PlacementsRead};
use margay_wire::admin::system::{Directory, DirectoryAnswer, SpreadKeyspaces, SystemQuery};
use margay_wire::admin::{CensusRequest, KeyspaceSlots, Origin, decode, encode};
use margay_wire::genesis::NAME_BYTES_MAX;

/// Saves the node's replicas of the keyspaces in `names`, or of all keyspaces if `names` is empty. Returns the manifest
/// of the backup.
pub(super) fn save(
    node: &StoppedNode,
    names: &[String],
    machines: &Registry,
    target: &Target,
    pacer: &mut Pacer<'_>,
) -> Result<Manifest, Failure> {
    let mut manifest = Manifest::new(node.cluster());
    manifest.stopped_node = Some(node.title());
    let mut metadata = None;
    let unread = node.visit_replicas(&mut |found| {
        let id = found.group.group;
        let created = found
            .group
            .created
            .as_ref()
            .map(|(created, _)| created.clone());
        let stored = match StoredReplica::of(id, created, found.read_checkpoint()) {
            Ok(Some(stored)) => stored,
            Ok(None) => return Ok(()),
            Err(_) => {
                manifest.left_out.push(format!(
                    "group {id}: neither its checkpoint nor its creation can be read"
                ));
                return Ok(());
            }
        };
        pacer.begin_task(format!("{}, group {id}", stored.keyspace()), 0);
        let mut saver = ReplicaSaver {
            found,
            stored: &stored,
            machines,
            pacer,
            remarks: Vec::new(),
        };
        if id == GroupId::SYSTEM {
            metadata = saver
                .replay()
                .ok()
                .and_then(|mut it| ClusterMetadata::of(it.host()));
        } else if names.is_empty() || names.iter().any(|name| name == stored.keyspace()) {
            match saver.save(target) {
                Ok(saved) => add_group(&mut manifest, &stored, saved),
                Err(AttemptError::Fatal(failure)) => return Err(failure),
                Err(AttemptError::Retry(reason)) => {
                    target.remove_group(id);
                    manifest.left_out.push(format!(
                        "group {id} of keyspace {}: {reason}",
                        stored.keyspace()
                    ));
                }
            }
        }
        Ok(())
    })?;
    manifest.left_out.extend(unread);
    if let Some(metadata) = metadata {
        metadata.fill_in(&mut manifest, names);
    }
    require_keyspaces_saved(&manifest, names)?;
    disambiguate_names(&mut manifest.keyspaces);
    manifest
        .keyspaces
        .sort_by(|one, other| one.name.cmp(&other.name));
    Ok(manifest)
}

/// Adds a saved group to its keyspace in the manifest, keeping the groups sorted by id. Adds the keyspace first if
/// necessary.
fn add_group(manifest: &mut Manifest, stored: &StoredReplica, saved: SavedGroup) {
    let (name, created) = (stored.keyspace(), stored.origin().0.number());
    let keyspaces = &mut manifest.keyspaces;
    let known = keyspaces
        .iter()
        .position(|it| it.name == name && it.created == created);
    let at = known.unwrap_or_else(|| {
        keyspaces.push(SavedKeyspace {
            name: name.to_owned(),
            machine: stored.machine().to_owned(),
            created,
            replicas: 0,
            passive: 0,
            keys: None,
            all_groups: Vec::new(),
            groups: Vec::new(),
        });
        keyspaces.len() - 1
    });
    let keyspace = &mut keyspaces[at];
    let position = keyspace.all_groups.partition_point(|it| *it < saved.group);
    keyspace.all_groups.insert(position, saved.group);
    keyspace.groups.insert(position, saved);
}

/// Fails if no group of a keyspace in `names` was saved, or if no group was saved at all.
fn require_keyspaces_saved(manifest: &Manifest, names: &[String]) -> Result<(), Failure> {
    let missing = names
        .iter()
        .find(|name| manifest.keyspaces.iter().all(|it| it.name != **name));
    let reason = match missing {
        Some(name) => format!("the node has nothing of keyspace {name} that can be saved"),
        None if manifest.keyspaces.is_empty() => {
            "the node has no replica that can be saved".to_owned()
        }
        None => return Ok(()),
    };
    let failure = Failure::new(Code::BackupNotTaken).with("reason", reason);
    let failure = manifest
        .left_out
        .iter()
        .fold(failure, |all, it| all.with("left out", it));
    Err(failure.remedy("margay inspect verify --data DIR   shows what the node has"))
}

/// Renames keyspaces that share a name. That happens if the node still has replicas of an old keyspace whose name a new
/// keyspace has taken.
///
/// A keyspace with a known key layout is the current one, and keeps the name. The others get their creation index
/// appended.
fn disambiguate_names(keyspaces: &mut [SavedKeyspace]) {
    let names: Vec<String> = keyspaces.iter().map(|it| it.name.clone()).collect();
    for keyspace in keyspaces.iter_mut().filter(|it| it.keys.is_none()) {
        if names.iter().filter(|name| **name == keyspace.name).count() > 1 {
            keyspace.name = with_number_suffix(&keyspace.name, keyspace.created);
        }
    }
}

/// Appends `.number` to a name. The name is shortened first if the result would exceed the length limit.
fn with_number_suffix(name: &str, number: u64) -> String {
    let suffix = format!(".{number}");
    name.chars()
        .take(NAME_BYTES_MAX - suffix.len())
        .chain(suffix.chars())
        .collect()
}

/// The keyspaces and their groups, according to the node's replica of group 0 (the metadata group).
struct ClusterMetadata {
    /// The lists of all keyspaces and groups.
    directory: DirectoryAnswer,
    /// The keyspaces whose keys are spread over several groups, each with its assignment of key slots to groups.
    spread: Vec<KeyspaceSlots>,
    /// The groups of the most recently deleted keyspaces.
    deleted: Vec<Origin>,
    /// The members of each keyspace's first group, with their roles.
    placements: Vec<Placement>,
}

impl ClusterMetadata {
    /// Queries the state machine of group 0, which runs in `host`. Returns `None` if it cannot list the keyspaces.
    fn of(host: &Host) -> Option<Self> {
        fn ask<Q: SystemQuery>(host: &Host, query: &Q) -> Option<Q::Output> {
            let (mut input, mut output) = (Vec::new(), Vec::new());
            encode(&mut input, query).ok()?;
            host.answer(Q::OPERATION, &input, None, &mut output).ok()?;
            decode("answer of group 0", &output).ok()
        }
        let census = ask(host, &CensusRequest { known: None }).flatten();
        let directory = ask(host, &Directory)?;
        let first_groups = directory
            .keyspaces
            .iter()
            .filter_map(|it| it.groups.first().copied());
        let placements = ask(host, &PlacementsRead::of(first_groups.collect()));
        Some(Self {
            placements: placements.unwrap_or_default().placements,
            directory,
            spread: ask(host, &SpreadKeyspaces).unwrap_or_default(),
            deleted: census.unwrap_or_default().deleted,
        })
    }

    /// Completes the manifest's entry for each saved keyspace that group 0 knows, with the full list of groups, the key
    /// layout and the number of replicas. If `names` is empty, also lists in `manifest.left_out` each keyspace that has
    /// no saved group. Also records the deleted keyspaces.
    fn fill_in(&self, manifest: &mut Manifest, names: &[String]) {
        let origin = |it: &Origin| (it.created.number(), it.first.number());
        manifest.deleted = self.deleted.iter().map(origin).collect();
        for known in &self.directory.keyspaces {
            let all_groups: Vec<u32> = known.groups.iter().map(|it| it.number()).collect();
            let saved = manifest.keyspaces.iter_mut().find(|it| {
                let has_groups = it.all_groups.iter().all(|group| all_groups.contains(group));
                it.name == known.name && it.created == known.created.number() && has_groups
            });
            let Some(saved) = saved else {
                if names.is_empty() {
                    manifest.left_out.push(format!(
                        "keyspace {}: the node has no state of it",
                        known.name
                    ));
                }
                continue;
            };
            let slots = self.spread.iter().find(|it| it.keyspace == known.name);
            let first = self
                .directory
                .groups
                .iter()
                .find(|it| Some(&it.group) == known.groups.first());
            saved.keys = KeyLayout::of(slots.map(|it| it.slots.clone()), &known.groups);
            let placement =
                first.and_then(|first| self.placements.iter().find(|it| it.group == first.group));
            saved.passive = placement.map_or(0, |it| it.actual.passive.len());
            saved.replicas = first.map_or(0, |it| it.members.len().saturating_sub(saved.passive));
            saved.all_groups = all_groups;
        }
    }
}

/// Saves one replica. `found` gives access to the replica's log, and `stored` to its checkpoint. `remarks` collects
/// warnings for the manifest.
///
/// The methods return [`AttemptError::Retry`] for a failure that affects only this replica. Despite the name, the
/// failed step is not repeated. The reason is recorded in the manifest.
struct ReplicaSaver<'a, 'b, 'c, 'd> {
    found: &'a mut FoundReplica<'b, 'c>,
    stored: &'a StoredReplica,
    machines: &'a Registry,
    pacer: &'a mut Pacer<'d>,
    remarks: Vec<String>,
}

impl ReplicaSaver<'_, '_, '_, '_> {
    /// Saves the state after replaying the log, or else the checkpoint. Only the entries up to the checkpoint are
    /// reported as committed.
    fn save(&mut self, target: &Target) -> Result<SavedGroup, AttemptError> {
        let group = self.found.group;
        let files = match self.save_replayed(target) {
            Err(AttemptError::Retry(reason)) if self.stored.state().is_some() => {
                self.remarks = vec![format!("only its checkpoint is saved: {reason}")];
                self.save_checkpoint(target)?
            }
            files => files?,
        };
        let mut saved = target.end_group(files, self.pacer)?;
        let checkpoint = group
            .checkpoint
            .as_ref()
            .map_or(0, |it| it.pointer.at.index.number());
        saved.committed = checkpoint.min(saved.index);
        if let GroupStatus::Damaged { reason, .. } = &group.status {
            self.remarks
                .push(format!("the replica is damaged: {reason}"));
        }
        if saved.index < group.last.index.number() {
            self.remarks.push(format!(
                "entries {} to {} are not saved",
                saved.index + 1,
                group.last.index
            ));
        }
        saved.remarks = std::mem::take(&mut self.remarks);
        Ok(saved)
    }

    fn save_replayed(&mut self, target: &Target) -> Result<GroupFiles, AttemptError> {
        let mut replay = self.replay()?;
        let history = replay.history().clone();
        let host = replay.host();
        if host.applied_index() == Index::ZERO {
            return Err(AttemptError::Retry(
                "it has neither a state nor entries".to_owned(),
            ));
        }
        let frozen = host
            .freeze()
            .map_err(|stopped| AttemptError::Retry(stopped.to_string()))?;
        let mut files = target.begin_group(self.found.group.group)?;
        files.history = Some(history);
        guard::catch(&mut || frozen.encode_to(&mut files.state)).map_err(AttemptError::Retry)?;
        self.save_entries(&host.live().cloned().unwrap_or_default(), files)
    }

    /// Copies the replica's checkpoint unchanged, without the later entries. This is the fallback, because it does not
    /// run the state machine.
    fn save_checkpoint(&mut self, target: &Target) -> Result<GroupFiles, AttemptError> {
        let live = self
            .stored
            .state()
            .and_then(|mut it| LiveSet::of_checkpoint(&mut it).ok());
        let unread = || AttemptError::Retry("this version cannot read its checkpoint".to_owned());
        let (live, mut state) = live.zip(self.stored.state()).ok_or_else(unread)?;
        let mut files = target.begin_group(self.found.group.group)?;
        files.history = Some(self.stored.history().clone());
        while let Some(bytes) = state.take_some() {
            files.state.write(bytes)?;
        }
        self.save_entries(&live, files)
    }

    /// Copies the kept entries that `live` lists from the log to `files`.
    fn save_entries(
        &mut self,
        live: &LiveSet,
        mut files: GroupFiles,
    ) -> Result<GroupFiles, AttemptError> {
        for entry in live.listed_after(OperationId::new(0), Index::ZERO) {
            let lost = || AttemptError::Retry(format!("the kept entry {} is damaged", entry.index));
            files.kept.write(
                self.found
                    .kept_entry(id_of(entry))
                    .ok_or_else(lost)?
                    .bytes(),
            )?;
            self.pacer.add_progress(0)?;
        }
        Ok(files)
    }

    /// Rebuilds the state machine, and applies the log up to the first damage. If the machine fails on an entry, only
    /// the entries before that one are applied.
    ///
    /// The entries are visited twice. The first pass finds *skip entries*, with which an operator makes the machine
    /// omit a callback of an earlier entry.
    fn replay(&mut self) -> Result<Replay, AttemptError> {
        let mut last = self.found.group.salvageable_end();
        loop {
            let (mut replay, lost) = self.rebuild()?;
            let (base, mut result) = (replay.host().applied_index(), Ok(()));
            self.found.visit_entries(base, last, |entry| {
                replay.preview(entry);
                true
            });
            self.found.visit_entries(base, last, |entry| {
                result = replay
                    .apply(entry)
                    .map_err(|stopped| (entry.index(), stopped));
                result.is_ok() && self.pacer.add_progress(0).is_ok()
            });
            self.pacer.add_progress(0)?;
            let Err((index, stopped)) = result else {
                let lost_remark = |first| {
                    format!(
                        "{} kept entries are damaged and left out, the first at {first}",
                        lost.len()
                    )
                };
                self.remarks.extend(lost.first().map(lost_remark));
                return Ok(replay);
            };
            // A machine that has failed has lost its state. Rebuild it, and this time end before the failing entry.
            self.remarks.push(stopped.to_string());
            last = index.previous();
        }
    }

    /// Restores the state machine from its checkpoint, and gives it its kept entries. Also returns the indexes of the
    /// kept entries that were damaged and had to be omitted.
    fn rebuild(&mut self) -> Result<(Replay, Vec<Index>), AttemptError> {
        let replay = self.stored.replay(self.machines);
        let mut replay = replay
            .map_err(|error| AttemptError::Retry(format!("this binary cannot run it: {error}")))?;
        if let Some(stopped) = replay.host().stopped() {
            return Err(AttemptError::Retry(stopped.message.clone()));
        }
        let mut lost = Vec::new();
        while let Some(next) = replay.host().next_to_reinstate() {
            if let Some(record) = self.found.kept_entry(id_of(next)) {
                replay
                    .reinstate(&record)
                    .map_err(|stopped| AttemptError::Retry(stopped.to_string()))?;
            } else {
                replay.host().give_up_entry();
                lost.push(next.index);
            }
            self.pacer.add_progress(0)?;
        }
        Ok((replay, lost))
    }
}

const fn id_of(entry: LiveEntry) -> EntryId {
    EntryId {
        index: entry.index,
        checksum: entry.checksum,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suffixed_name_stays_within_the_length_limit() {
        assert_eq!(with_number_suffix("kv", 7), "kv.7");
        let long = with_number_suffix(&"k".repeat(NAME_BYTES_MAX), 123);
        assert!(
            long.len() == NAME_BYTES_MAX && long.ends_with("k.123"),
            "{long}"
        );
    }
}
