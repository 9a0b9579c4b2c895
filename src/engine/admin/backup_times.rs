//! Records the time of each keyspace's latest backup in the state machine of group 0 (the metadata group).

use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_types::Index;
use margay_wire::admin::backup_times::{BackupFinished, BackupTimesRequest, LastBackup};
use serde::{Deserialize, Serialize};

/// The latest backup of each keyspace, by keyspace name. Each value is a pair:
///
/// * the index of the log entry that created the keyspace;
/// * the time at which the backup began, in seconds since 1970.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct BackupTimes(shared::Map<String, (Index, u64)>);

impl Apply<BackupFinished> for System {
    type Output = ();
    const SINCE: u32 = 11;

    fn apply(&mut self, commit: Commit<BackupFinished>, _: &mut Context<Self>) {
        let BackupFinished {
            taken_seconds,
            keyspaces,
            ..
        } = commit.command;
        let recorded = self
            .backup_times
            .0
            .iter()
            .map(|(name, it)| (name.clone(), *it));
        let new = keyspaces
            .into_iter()
            .map(|(name, created)| (name, (created, taken_seconds)));
        // Drop the times of deleted keyspaces. Comparing the creation index keeps a new keyspace from inheriting the
        // backup time of a deleted keyspace with the same name.
        let exists = |(name, (created, _)): &(String, (Index, u64))| {
            self.keyspaces
                .get(name)
                .is_some_and(|it| it.created == *created)
        };
        let mut times = shared::Map::new();
        recorded.chain(new).filter(exists).for_each(|(name, it)| {
            // A slow backup may finish after a backup that was taken later, so keep the greater time.
            let latest = times.get(&name).map_or(it, |recorded| it.max(*recorded));
            times.insert(name, latest);
        });
        self.backup_times = BackupTimes(times);
    }
}

impl Answer<BackupTimesRequest> for System {
    type Output<'a> = Vec<LastBackup>;

    fn answer(&self, _: BackupTimesRequest, _: &View) -> Vec<LastBackup> {
        let keyspaces = self.keyspaces.iter();
        let backups = keyspaces.map(|(name, keyspace)| {
            let recorded = self
                .backup_times
                .0
                .get(name)
                .filter(|(created, _)| *created == keyspace.created);
            LastBackup::new(name.clone(), recorded.map(|(_, seconds)| *seconds))
        });
        backups.collect()
    }
}
