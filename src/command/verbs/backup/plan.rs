//! Selects what a restore takes from its backups: the keyspaces, and the newest saved state of each of their Raft
//! groups. Also verifies the files of the selected states.
//!
//! A restore can read several backups, because the backup of a stopped node may contain only some groups of a keyspace.
//!
//! A *forced recovery* is an operator's intervention after a group has lost its quorum. Each saved state can record the
//! forced recoveries of its group, in the field `history`.

use super::manifest::{KeyLayout, Manifest, SavedGroup, SavedKeyspace, damaged};
use super::pacer::Pacer;
use super::source::{Content, Source};
use super::workers::{local_worker_count, map_on_workers};
use margay_engine::codes::{Code, Failure};

use std::path::{Path, PathBuf};

/// A keyspace, merged from one or more backups.
pub(super) struct KeyspaceBackup {
    /// The id of the cluster that was backed up. `None` for a file of etcd.
    pub(super) cluster: Option<String>,
    /// The description of the keyspace. Its field `groups` is empty, because the saved groups were moved to `states`.
    pub(super) keyspace: SavedKeyspace,
    /// The saved groups from all backups, each with the directory of its backup.
    states: Vec<(PathBuf, SavedGroup)>,
}

/// Reads the manifests of the backups, and returns the keyspaces in `names`, or all keyspaces if `names` is empty. A
/// keyspace that occurs in several backups is returned once, with the states from all of them.
///
/// A keyspace that one of the stopped nodes knew as deleted is skipped, unless `names` has it and no other keyspace has
/// taken its name.
pub(super) fn collect_keyspaces(
    directories: &[PathBuf],
    names: &[String],
    pacer: &Pacer<'_>,
) -> Result<Vec<KeyspaceBackup>, Failure> {
    let (mut merged, mut skipped_names) = (Vec::<KeyspaceBackup>::new(), Vec::new());
    let manifests = directories.iter().map(|it| Manifest::read(it));
    let manifests = manifests.collect::<Result<Vec<_>, _>>()?;
    let is_deleted = |of: &Manifest, keyspace: &SavedKeyspace| {
        (manifests.iter()).any(|it| it.knows_as_deleted(&of.cluster, keyspace))
    };
    let is_in_use = |name: &str| {
        let has_name =
            |of: &Manifest| (of.keyspaces.iter()).any(|it| it.name == name && !is_deleted(of, it));
        manifests.iter().any(has_name)
    };
    for (directory, manifest) in directories.iter().zip(&manifests) {
        for omission in manifest.left_out.iter().filter(|_| names.is_empty()) {
            pacer.note(&format!("note: {} lacks {omission}", directory.display()));
        }
        for mut keyspace in manifest.keyspaces.iter().cloned() {
            if !names.is_empty() && !names.contains(&keyspace.name) {
                skipped_names.push(keyspace.name);
                continue;
            } else if is_deleted(manifest, &keyspace)
                && (names.is_empty() || is_in_use(&keyspace.name))
            {
                let (directory, name) = (directory.display(), keyspace.name);
                pacer.note(&format!(
                    "note: keyspace {name} of {directory} is skipped, because it was deleted"
                ));
                continue;
            }
            let states = keyspace
                .groups
                .drain(..)
                .map(|it| (directory.clone(), it))
                .collect();
            let found = KeyspaceBackup {
                cluster: Some(manifest.cluster.clone()),
                keyspace,
                states,
            };
            match merged
                .iter_mut()
                .find(|it| it.keyspace.name == found.keyspace.name)
            {
                Some(known) => known.merge(found, directory)?,
                None => merged.push(found),
            }
        }
    }
    let failure = Failure::new(Code::BackupUnfit);
    match names
        .iter()
        .find(|name| merged.iter().all(|it| it.keyspace.name != **name))
    {
        Some(name) => Err(failure
            .with("keyspace", name)
            .with("reason", "the backup has no such keyspace")
            .remedy(format!("name one of: {}", skipped_names.join(" ")))),
        None if merged.is_empty() => Err(failure.with("reason", "the backup has no keyspace")),
        None => Ok(merged),
    }
}

impl KeyspaceBackup {
    /// Describes a keyspace with a single group, whose state is imported from etcd rather than read from a backup.
    pub(super) fn imported(name: &str, replicas: usize) -> Self {
        let keyspace = SavedKeyspace {
            name: name.to_owned(),
            machine: String::new(),
            created: 0,
            replicas,
            passive: 0,
            keys: Some(KeyLayout::FirstGroup),
            all_groups: Vec::new(),
            groups: Vec::new(),
        };
        Self {
            cluster: None,
            keyspace,
            states: Vec::new(),
        }
    }

    /// Merges `other`, which was read from `directory`, into this keyspace. Fails if `other` is a different keyspace
    /// with the same name, or if a group has conflicting histories.
    fn merge(&mut self, other: Self, directory: &Path) -> Result<(), Failure> {
        let (own, theirs) = (&mut self.keyspace, other.keyspace);
        if (&self.cluster, own.created) != (&other.cluster, theirs.created) {
            let reason = format!("{} has another keyspace of this name", directory.display());
            return Err(self
                .unfit_failure(&reason)
                .remedy("name only one of these backups, or choose keyspaces with --keyspace"));
        }
        match (own.keys, theirs.keys) {
            (Some(_), _) => {}
            (None, Some(_)) => *own = theirs,
            (None, None) => {
                own.all_groups.extend(theirs.all_groups);
                own.all_groups.sort_unstable();
                own.all_groups.dedup();
            }
        }
        let is_forked = |(_, new): &&(PathBuf, SavedGroup)| {
            self.states.iter().any(|(_, known)| are_forks(known, new))
        };
        if let Some((_, forked)) = other.states.iter().find(is_forked) {
            let (group, directory) = (forked.group, directory.display());
            let reason =
                format!("group {group} was recovered twice, and {directory} has the other history");
            return Err(self
                .unfit_failure(&reason)
                .remedy("name only the backups of one of them"));
        }
        self.states.extend(other.states);
        Ok(())
    }

    /// Returns how the keyspace's keys are distributed over its groups. Uses the layout that the backup records, or
    /// else `requested`, which is the value of `--keys`. Fails if both are absent. Also fails if they differ and the
    /// keyspace has several groups.
    pub(super) fn key_layout(&self, requested: Option<KeyLayout>) -> Result<KeyLayout, Failure> {
        let differs = self
            .keyspace
            .keys
            .zip(requested)
            .is_some_and(|(saved, requested)| saved != requested);
        if differs && self.keyspace.all_groups.len() > 1 {
            return Err(self
                .unfit_failure("the backup says that its keys are elsewhere")
                .remedy("leave out --keys"));
        }
        self.keyspace.keys.or(requested).ok_or_else(|| {
            self.unfit_failure("the stopped node did not know how many groups it has, and where its keys are")
                .with("groups found", format_ids(&self.keyspace.all_groups))
                .remedy("if these are all its groups, add --keys spread or --keys first-group, as it was created")
        })
    }

    /// Fails if any group of the keyspace is missing from all backups.
    pub(super) fn require_all_groups(&self) -> Result<(), Failure> {
        let mut missing = self.keyspace.all_groups.clone();
        missing.retain(|group| self.newest(*group).is_none());
        if missing.is_empty() {
            return Ok(());
        }
        Err(self
            .unfit_failure("the backup lacks some of its groups")
            .with("missing", format_ids(&missing))
            .remedy("add the backups of nodes that had them, each with --from;")
            .remedy("or let these groups begin empty, with --empty-if-missing"))
    }

    /// Reads and verifies the newest saved state of each group. Returns the states in the order of the groups, with
    /// `None` for a group that no backup contains.
    pub(super) fn verify_states(
        &self,
        pacer: &mut Pacer<'_>,
    ) -> Result<Vec<Option<Source>>, Failure> {
        let (name, groups) = (&self.keyspace.name, &self.keyspace.all_groups);
        let sources = map_on_workers(groups, local_worker_count(), pacer, |group, pacer| {
            let Some((directory, saved)) = self.newest(*group).cloned() else {
                return Ok(None);
            };
            pacer.begin_task(format!("checking {name}, group {group}"), 0);
            let outline = saved.verify(&directory, pacer)?;
            let hash = u128::from_str_radix(&saved.state.hash, 16);
            let hash = hash.map_err(|error| damaged(&directory, error))?;
            Ok(Some(Source {
                content: Content::Saved(directory, Box::new(saved)),
                outline,
                hash,
            }))
        });
        sources.map_err(|it: Failure| it.with("keyspace", name))
    }

    /// Fails if the newest state of a group was saved from a replica that could be read only in part.
    pub(super) fn require_whole_states(&self) -> Result<(), Failure> {
        let mut newest = self
            .keyspace
            .all_groups
            .iter()
            .filter_map(|it| self.newest(*it));
        let Some((_, saved)) = newest.find(|(_, it)| !it.remarks.is_empty()) else {
            return Ok(());
        };
        let reason = format!(
            "group {} may lack writes: {}",
            saved.group,
            saved.remarks.join("; ")
        );
        Err(self
            .unfit_failure(&reason)
            .with("changed", "nothing")
            .remedy("add the backup of a node with an intact replica as another --from;")
            .remedy("or restore it as it is, with --accept-loss"))
    }

    /// Returns the newest saved state of a group, with the directory of its backup. The criteria are, in this order:
    ///
    /// 1. More forced recoveries, provided that all candidates record their history. The term must not come first: the
    ///    nodes that were excluded by a recovery may have kept running and reached greater terms.
    /// 2. A greater term and then a greater index of the last entry, as in a Raft election.
    /// 3. Fewer `remarks`, which are warnings about damage and the like.
    /// 4. A greater hash, only to break ties.
    fn newest(&self, group: u32) -> Option<&(PathBuf, SavedGroup)> {
        let states = self.states.iter().filter(|(_, it)| it.group == group);
        let have_histories = states.clone().all(|(_, it)| it.history.is_some());
        states.max_by_key(|(_, it)| {
            (
                it.history.as_ref().filter(|_| have_histories).map(Vec::len),
                it.term,
                it.index,
                std::cmp::Reverse(it.remarks.len()),
                &it.state.hash,
            )
        })
    }

    /// Returns the error for a keyspace that cannot be restored as requested.
    pub(super) fn unfit_failure(&self, reason: &str) -> Failure {
        Failure::new(Code::BackupUnfit)
            .with("keyspace", &self.keyspace.name)
            .with("reason", reason)
    }
}

/// Returns whether two states belong to the same group but have been through conflicting forced recoveries, so that
/// neither state continues the other.
fn are_forks(one: &SavedGroup, other: &SavedGroup) -> bool {
    let histories = one.history.as_ref().zip(other.history.as_ref());
    one.group == other.group
        && histories
            .is_some_and(|(own, theirs)| own.iter().zip(theirs).any(|(own, theirs)| own != theirs))
}

fn format_ids(groups: &[u32]) -> String {
    groups
        .iter()
        .map(u32::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::super::manifest::SavedFile;
    use super::*;

    fn backup(term: u32, history: &[&str]) -> KeyspaceBackup {
        let file = SavedFile {
            name: String::new(),
            bytes: 0,
            plain_bytes: 0,
            hash: String::new(),
        };
        let saved = SavedGroup {
            group: 1,
            index: 9,
            term,
            committed: 9,
            state: file.clone(),
            kept: file,
            remarks: Vec::new(),
            state_hash: None,
            history: Some(history.iter().map(ToString::to_string).collect()),
        };
        let keyspace = SavedKeyspace {
            name: "kv".to_owned(),
            machine: "map".to_owned(),
            created: 1,
            replicas: 3,
            passive: 0,
            keys: Some(KeyLayout::FirstGroup),
            all_groups: vec![1],
            groups: Vec::new(),
        };
        KeyspaceBackup {
            cluster: None,
            keyspace,
            states: vec![(PathBuf::new(), saved)],
        }
    }

    #[test]
    fn a_recovered_history_wins_over_a_greater_term_and_forks_are_refused() {
        let mut merged = backup(70, &[]);
        assert!(merged.merge(backup(5, &["a"]), Path::new("two")).is_ok());
        assert_eq!(merged.newest(1).map(|(_, it)| it.term), Some(5));
        assert!(merged.merge(backup(6, &["b"]), Path::new("three")).is_err());
    }
}
