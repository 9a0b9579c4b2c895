//! Saves the Raft groups of a running cluster.
//!
//! If there are several groups, the backup first tries to checkpoint all of them at the same instant, so that it is
//! consistent across groups. Such a set of checkpoints is a *cut*. To take a cut, the module `consistent_cut` puts each
//! leader on *hold*, which briefly stops the leader from appending entries. If no cut can be taken, the groups are
//! saved one by one, unless `--one-moment` forbids that.
//!
//! In both cases, each leader *pins* a checkpoint, which means that it retains the checkpoint until the backup has
//! fetched it. The groups of a cut are fetched several at a time. The list of keyspaces comes from group 0, which
//! stores the cluster's metadata.

use super::cluster_data;
use super::consistent_cut::{ConsistentCut, Obstacle};
use super::group_saver::{ATTEMPTS_MAX, DELETED_REASON, GroupSaver, require_not_deleted};
use super::manifest::{KeyLayout, Manifest, SavedGroup, SavedKeyspace};
use super::nodes::{NodeConnections, is_deleted};
use super::pacer::{AttemptError, Pacer};
use super::shards::ShardConnections;
use super::target::Target;
use super::workers::{map_on_workers, transfer_worker_count};
use crate::cluster::{attempts, endpoint_failure, groups_being_restored, keyspaces};
use crate::terminal::Globals;
use margay_client::operator::{self, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, Index};
use margay_wire::admin::backup::BackupAnswer;
use margay_wire::admin::{Keyspace, KeyspaceList, KeyspaceListRequest, SlotMap, SlotMapRequest};
use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;
use std::time::Duration;

/// The minimum pause between two attempts to take a cut. The pause lets the groups execute the client commands that the
/// holds have delayed. A random jitter of up to the same length is added, so that two concurrent backups do not keep
/// colliding.
const ATTEMPT_PAUSE_MS: u64 = 200;

/// Whether a backup may fall back to saving its groups one by one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Consistency {
    OneMoment,
    AllowOneByOne,
}

/// A backup that is being taken.
struct Backup<'a, 'b> {
    nodes: NodeConnections,
    pacer: &'a mut Pacer<'b>,
    target: &'a Target,
    /// Whether the backup covers all keyspaces, because the operator has named none.
    is_full_backup: bool,
    /// The keyspaces to save.
    chosen: Vec<Keyspace>,
    /// An index in the log of group 0. Keyspaces that were created after it are not in `chosen`. It starts as the index
    /// at which the keyspaces were listed, and advances when newer keyspaces are added.
    listed_index: Index,
    /// The assignment of keys to groups, if it has been read.
    slots: Option<SlotMap>,
    manifest: Manifest,
}

/// A keyspace whose groups the workers are saving.
struct KeyspaceInProgress {
    keyspace: Keyspace,
    keys: KeyLayout,
    /// The reason why the keyspace has nothing to save, once a worker has found one. Its other groups are then skipped.
    omission: OnceLock<String>,
}

/// Saves the keyspaces in `names`, or all keyspaces if `names` is empty. Returns the manifest of the backup.
pub(super) fn save(
    globals: &Globals,
    names: &[String],
    consistency: Consistency,
    target: &Target,
    pacer: &mut Pacer<'_>,
) -> Result<Manifest, Failure> {
    let mut nodes = NodeConnections::discover(globals)?;
    let mut manifest = Manifest::new(nodes.map.cluster);
    let (list, slots) = fresh_keyspace_list(&mut nodes, pacer)?;
    if names.is_empty() {
        match cluster_data::read(&nodes.globals) {
            Ok(data) => manifest.cluster_data = Some(data),
            // Continue without the grants and settings, because the keyspaces matter more.
            Err(failure) => manifest
                .left_out
                .push(format!("grants and settings: {}", failure.summary())),
        }
    }
    let mut chosen = list.keyspaces;
    names
        .iter()
        .try_for_each(|name| keyspaces::find_keyspace(&chosen, name).map(drop))?;
    chosen.retain(|it| names.is_empty() || names.contains(&it.name));
    let mut backup = Backup {
        nodes,
        pacer,
        target,
        is_full_backup: names.is_empty(),
        chosen,
        listed_index: list.index,
        slots,
        manifest,
    };
    // A cut is needed only for two or more groups. In a backup of all keyspaces, group 0 is part of the cut, so one
    // further group is enough.
    let needs_cut = backup.group_count() > usize::from(!backup.is_full_backup);
    let no_cut_reason = match needs_cut {
        true => backup.save_from_cut()?,
        false => None,
    };
    if let Some(reason) = &no_cut_reason {
        if consistency == Consistency::OneMoment {
            return Err(Failure::new(Code::NotOneMoment)
                .with("reason", reason)
                .remedy("remove the cause, and repeat the command;")
                .remedy("or leave out --one-moment, and the groups are saved one by one"));
        }
        backup
            .pacer
            .note(&format!("the groups are saved one by one: {reason}"));
    }
    if no_cut_reason.is_some() || !needs_cut {
        backup.save_one_by_one()?;
    }
    let mut manifest = backup.manifest;
    manifest.one_moment = no_cut_reason.is_none();
    manifest.why_one_by_one = no_cut_reason;
    Ok(manifest)
}

/// Returns a list that includes every existing keyspace that was created before this call. Also returns the slot map
/// (the assignment of keys to groups), if the node that provided the list answers that request too.
///
/// A deposed leader of group 0 could return a stale list. The node is therefore first asked to pin a checkpoint of
/// group 0. A successful pin proves that the node leads, because a quorum must commit an entry for it.
fn fresh_keyspace_list(
    nodes: &mut NodeConnections,
    pacer: &mut Pacer<'_>,
) -> Result<(KeyspaceList, Option<SlotMap>), Failure> {
    let mut saver = GroupSaver {
        nodes,
        pacer,
        keyspace: None,
        group: GroupId::SYSTEM,
        pin_id: 0,
    };
    let mut reason = String::new();
    for _ in 0..ATTEMPTS_MAX {
        let node = match saver.pin() {
            Ok((node, ..)) => node,
            Err(AttemptError::Fatal(failure)) => return Err(failure),
            Err(AttemptError::Retry(reason)) => return Err(saver.not_taken_failure(&reason)),
        };
        saver.release(node);
        match saver.nodes.ask(node, GroupId::SYSTEM, &KeyspaceListRequest) {
            Ok(list) => {
                let slots = saver
                    .nodes
                    .ask(node, GroupId::SYSTEM, &SlotMapRequest::All)
                    .ok();
                if let Some(slots) = &slots {
                    saver.nodes.update_map(slots.map.clone());
                }
                return Ok((list, slots));
            }
            Err(error) => reason = error.to_string(),
        }
    }
    Err(saver.not_taken_failure(&reason))
}

impl Backup<'_, '_> {
    fn group_count(&self) -> usize {
        self.chosen.iter().map(|it| it.groups.len()).sum()
    }

    /// Saves all groups from a cut, with retries. Returns `Ok(None)` on success, and `Ok(Some(reason))` if it gives up
    /// on the cut.
    fn save_from_cut(&mut self) -> Result<Option<String>, Failure> {
        let mut attempts = 0;
        loop {
            let reason = match self.try_save_from_cut() {
                Ok(()) => return Ok(None),
                Err(Obstacle::Fatal(failure)) => return Err(failure),
                Err(Obstacle::Persistent(reason)) => return Ok(Some(reason)),
                Err(Obstacle::Transient(reason)) => reason,
                Err(Obstacle::NothingToSave(group, reason)) => {
                    let found = self.chosen.iter().find(|it| it.groups.contains(&group));
                    let Some(keyspace) = found.cloned() else {
                        return Ok(Some(format!("group {group}: {reason}")));
                    };
                    if self.is_full_backup {
                        require_closed_if_restoring(&self.nodes.globals, &keyspace, &reason)?;
                    }
                    self.leave_out(&keyspace, &reason)?;
                    continue;
                }
            };
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                return Ok(Some(format!(
                    "{attempts} attempts have failed; the last one: {reason}"
                )));
            }
            self.pacer
                .note(&format!("all groups begin again: {reason}"));
            let jitter_ms = RandomState::new().hash_one(attempts) % ATTEMPT_PAUSE_MS;
            self.pacer
                .wait(Duration::from_millis(ATTEMPT_PAUSE_MS + jitter_ms))?;
        }
    }

    /// Makes one attempt to take a cut and to save all groups from it.
    fn try_save_from_cut(&mut self) -> Result<(), Obstacle> {
        // A backup of all keyspaces includes group 0 in the cut, to learn which keyspaces exist at that instant.
        // Otherwise it could miss a new keyspace, and yet contain writes that depend on that keyspace's data.
        let extra_groups: &[GroupId] = if self.is_full_backup {
            &[GroupId::SYSTEM]
        } else {
            &[]
        };
        let cut = ConsistentCut::take(&mut self.nodes, &self.chosen, extra_groups, self.pacer)?;
        let mut shards = ShardConnections::default();
        shards.update_endpoints(&self.nodes);
        cut.keep_pins_during(shards, || {
            if self.is_full_backup {
                self.require_all_listed_at(cut.pin_of(GroupId::SYSTEM).1)?;
            }
            self.save_keyspaces(Some(&cut))
                .map_err(|error| match error {
                    AttemptError::Retry(reason) => Obstacle::Transient(reason),
                    AttemptError::Fatal(failure) => Obstacle::Fatal(failure),
                })
        })
    }

    /// Checks that `chosen` lacks no keyspace that was created up to `index` in the log of group 0. Otherwise adds the
    /// missing keyspaces to `chosen` and fails, so that the next attempt includes them.
    fn require_all_listed_at(&mut self, index: Index) -> Result<(), Obstacle> {
        let (globals, listed_index) = (&self.nodes.globals, self.listed_index);
        let list = attempts(globals.deadline(), PAUSE).find_map(|()| {
            let list = operator::keyspace_list(&globals.addresses(), globals.timeout());
            list.ok().filter(|it| it.index >= index)
        });
        let list = list.ok_or_else(|| {
            Obstacle::Transient("group 0 has not listed the keyspaces in time".to_owned())
        })?;
        let mut new = list.keyspaces;
        new.retain(|it| listed_index < it.created && it.created <= index);
        let Some(reason) = new
            .first()
            .map(|it| format!("keyspace {} was created", it.name))
        else {
            return Ok(());
        };
        // If a new keyspace has the name of a chosen keyspace, the chosen keyspace must have been deleted.
        for old in self.chosen.clone() {
            if new.iter().any(|it| it.name == old.name) {
                self.leave_out(&old, DELETED_REASON)?;
            }
        }
        self.chosen.extend(new);
        self.chosen.sort_by(|one, other| one.name.cmp(&other.name));
        self.listed_index = index;
        Err(Obstacle::Transient(reason))
    }

    fn save_one_by_one(&mut self) -> Result<(), Failure> {
        self.save_keyspaces(None).map_err(|error| match error {
            AttemptError::Retry(reason) => {
                Failure::new(Code::BackupNotTaken).with("reason", reason)
            }
            AttemptError::Fatal(failure) => failure,
        })
    }

    /// Saves the chosen keyspaces. With a `cut`, fetches the checkpoints that the cut has pinned, and returns
    /// [`AttemptError::Retry`] if that fails for a keyspace that still exists.
    fn save_keyspaces(&mut self, cut: Option<&ConsistentCut>) -> Result<(), AttemptError> {
        let mut keyspaces = Vec::new();
        for keyspace in self.chosen.clone() {
            match self.key_layout_of(&keyspace) {
                Ok(keys) => keyspaces.push(KeyspaceInProgress {
                    keyspace,
                    keys,
                    omission: OnceLock::new(),
                }),
                Err(AttemptError::Retry(reason)) => self.leave_out(&keyspace, &reason)?,
                Err(fatal) => return Err(fatal),
            }
        }
        let mut saved = self.save_groups(&keyspaces, cut)?.into_iter();
        self.manifest.keyspaces.clear();
        for KeyspaceInProgress {
            keyspace,
            keys,
            omission,
        } in keyspaces
        {
            let groups = saved
                .by_ref()
                .take(keyspace.groups.len())
                .flatten()
                .collect();
            if let Some(reason) = omission.get() {
                self.leave_out(&keyspace, reason)?;
                continue;
            }
            let first_group = keyspace.groups.first().copied();
            if first_group.is_some_and(|it| self.nodes.map.group(it).is_none()) {
                self.nodes.refresh();
            }
            let (replicas, passive) = first_group.map_or((0, 0), |it| self.nodes.member_counts(it));
            self.manifest.keyspaces.push(SavedKeyspace {
                replicas,
                passive,
                name: keyspace.name,
                machine: keyspace.machine,
                created: keyspace.created.number(),
                keys: Some(keys),
                all_groups: keyspace.groups.iter().map(|it| it.number()).collect(),
                groups,
            });
        }
        Ok(())
    }

    /// Saves all groups of `keyspaces`, and returns their entries for the manifest in order. An entry is `None` only if
    /// the `omission` of its keyspace is set.
    ///
    /// Without a `cut`, pins and fetches one group after the other. That is the fallback for nodes that lack the disk
    /// space or the pins for many checkpoints at once.
    fn save_groups(
        &mut self,
        keyspaces: &[KeyspaceInProgress],
        cut: Option<&ConsistentCut>,
    ) -> Result<Vec<Option<SavedGroup>>, AttemptError> {
        let groups: Vec<(&KeyspaceInProgress, GroupId)> = keyspaces
            .iter()
            .flat_map(|it| it.keyspace.groups.iter().map(move |group| (it, *group)))
            .collect();
        let worker_count = cut.map_or(1, |_| {
            transfer_worker_count(self.nodes.shards_max(), self.pacer)
        });
        let (mut nodes, target) = (self.nodes.clone(), self.target);
        let is_full_backup = self.is_full_backup;
        map_on_workers(
            &groups,
            worker_count,
            self.pacer,
            move |&(owner, group), pacer| {
                let KeyspaceInProgress {
                    keyspace, omission, ..
                } = owner;
                if omission.get().is_some() {
                    return Ok(None);
                }
                let mut saver = GroupSaver {
                    nodes: &mut nodes,
                    pacer,
                    keyspace: Some(keyspace),
                    group,
                    pin_id: cut.map_or(0, ConsistentCut::attempt_id),
                };
                let saved = match cut {
                    Some(cut) => saver.save_pinned(cut.pin_of(group), target),
                    None => saver.save(target),
                };
                let reason = match saved.inspect_err(|_| target.remove_group(group)) {
                    Ok(saved) => return Ok(Some(saved)),
                    Err(AttemptError::Retry(reason)) if cut.is_none() => reason,
                    Err(AttemptError::Retry(_)) if is_deleted(&nodes.globals, keyspace) => {
                        DELETED_REASON.to_owned()
                    }
                    Err(AttemptError::Retry(reason)) => {
                        let name = &keyspace.name;
                        return Err(AttemptError::Retry(format!("keyspace {name}: {reason}")));
                    }
                    Err(fatal) => return Err(fatal),
                };
                if !is_full_backup {
                    return Err(named_keyspace_failure(keyspace, &reason).into());
                }
                require_closed_if_restoring(&nodes.globals, keyspace, &reason)?;
                omission.get_or_init(|| reason);
                Ok(None)
            },
        )
    }

    /// Omits a keyspace from the backup because it was deleted, or is still waiting for a restore to give it a state.
    /// Fails instead if the operator has named the keyspace.
    fn leave_out(&mut self, keyspace: &Keyspace, reason: &str) -> Result<(), Failure> {
        if !self.is_full_backup {
            return Err(named_keyspace_failure(keyspace, reason));
        }
        keyspace
            .groups
            .iter()
            .for_each(|it| self.target.remove_group(*it));
        self.chosen.retain(|it| it.groups != keyspace.groups);
        self.manifest
            .left_out
            .push(format!("keyspace {}: {reason}", keyspace.name));
        Ok(())
    }

    /// Returns how the keys of a keyspace are distributed over its groups. The slot map is read again only if it lacks
    /// the keyspace.
    fn key_layout_of(&mut self, keyspace: &Keyspace) -> Result<KeyLayout, AttemptError> {
        let globals = &self.nodes.globals;
        let (mut endpoints, deadline) = (globals.addresses(), globals.deadline());
        let has_keyspace = |slots: &&SlotMap| {
            slots.map.keyspace(&keyspace.name).map(|it| it.created) == Some(keyspace.created)
        };
        for () in attempts(deadline, PAUSE) {
            if self.slots.as_ref().filter(has_keyspace).is_none() {
                let slots = operator::slot_map(&endpoints, globals.timeout());
                self.slots = Some(slots.map_err(endpoint_failure)?);
            }
            if let Some(known) = self.slots.as_ref().filter(has_keyspace) {
                return KeyLayout::of(known.slots_of(&keyspace.name), &keyspace.groups).ok_or_else(
                    || {
                        let failure =
                            not_taken_failure(keyspace, "this version cannot save its slots");
                        AttemptError::Fatal(failure.remedy("use the binary of the nodes"))
                    },
                );
            }
            require_not_deleted(globals, keyspace)?;
            endpoints.rotate_left(1);
        }
        let failure = not_taken_failure(keyspace, "the nodes that answer do not know it yet");
        Err(AttemptError::Fatal(failure.remedy("repeat the command")))
    }
}

/// If the `reason` to omit `keyspace` is that it is being restored, fails unless all its groups are still closed to
/// clients. An open group may have acknowledged commands, so the backup must not omit its keyspace. A group that a
/// restore starts empty can open before the others.
///
/// Call this as soon as the reason is known. If it were called later, a restore that has finished in the meantime would
/// fail the backup.
fn require_closed_if_restoring(
    globals: &Globals,
    keyspace: &Keyspace,
    reason: &str,
) -> Result<(), Failure> {
    if reason != BackupAnswer::BEING_RESTORED {
        return Ok(());
    }
    let closed = groups_being_restored(globals);
    match keyspace.groups.iter().find(|it| !closed.contains(it)) {
        None => Ok(()),
        Some(group) => {
            let reason = format!("it is being restored, but group {group} may serve already");
            Err(not_taken_failure(keyspace, &reason)
                .remedy("finish the restore, or name the other keyspaces with --keyspace"))
        }
    }
}

/// Returns the error for a keyspace that the operator has named, but that has nothing to save.
fn named_keyspace_failure(keyspace: &Keyspace, reason: &str) -> Failure {
    not_taken_failure(keyspace, reason).remedy("repeat the command without this keyspace")
}

fn not_taken_failure(keyspace: &Keyspace, reason: &str) -> Failure {
    Failure::new(Code::BackupNotTaken)
        .with("keyspace", &keyspace.name)
        .with("reason", reason)
}
