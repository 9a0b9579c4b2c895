//! What tests read from the disk of a node, and what they do to it while the node is down.

use super::node::{Node, data, log_options};
use margay_engine::storage::log_manifest::LOG_DIRECTORY_PREFIX;
use margay_engine::storage::manifest::{ManifestFiles, ManifestKind};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_engine::storage::options::Sequence;
use margay_engine::storage::payload::CreatedRecord;
use margay_engine::storage::record::{RECORD_ALIGNMENT, RecordView};
use margay_engine::storage::recovery::{Peers, RecoveryOptions, recover};
use margay_engine::storage::{Disk, Log, StorageError};
use margay_simulation::disk::VirtualDisk;
use margay_types::{BootId, GroupId, ReplicaNumber};
use std::collections::BTreeMap;
use std::time::Duration;

/// Where records of a group may begin in a segment. A checksum at every offset would take long.
fn offsets_of(group: GroupId, bytes: &[u8]) -> impl Iterator<Item = usize> {
    let offsets = (0..bytes.len() - 12).step_by(RECORD_ALIGNMENT);
    offsets.filter(move |at| bytes[at + 8..at + 12] == group.number().to_le_bytes())
}

impl Node {
    /// Writes a replica that this version cannot read, as another version would, while the node is down.
    pub(crate) fn write_unreadable(&mut self, group: GroupId) {
        let created = CreatedRecord {
            incarnation: self.incarnation,
            replica: ReplicaNumber::new(1),
            recovery_number: 0,
            machine: "count".to_owned(),
            description: b"of a later version".to_vec(),
        };
        self.write_to_log(|log| log.replace_group(group, &created));
        self.unreadable.push(group);
    }

    /// The number of files of its log, spares included.
    pub(crate) fn segments(&self) -> usize {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        files
            .iter()
            .filter(|file| file.ends_with(".segment"))
            .count()
    }

    /// Flips a bit in the newest command of a group while the node is down.
    pub(crate) fn damage(&mut self, group: GroupId) {
        self.damage_before(group, 0);
    }

    /// Flips a bit in a command that has this many commands behind it.
    pub(crate) fn damage_before(&mut self, group: GroupId, newer: usize) {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        let segments = files.iter().filter(|file| file.ends_with(".segment"));
        let mut commands = BTreeMap::new();
        for path in segments.map(|file| directory.join(file)) {
            let bytes = self.disk.bytes(&path).unwrap();
            for offset in offsets_of(group, &bytes) {
                let record = RecordView::parse(&bytes[offset..]);
                let found = record.ok().filter(|record| {
                    record.group() == group && record.entry().is_some_and(|it| it.kind.is_command())
                });
                if let Some(found) = found {
                    commands.insert(found.index(), (path.clone(), offset));
                }
            }
        }
        let (_, (path, offset)) = commands.iter().rev().nth(newer).expect("so many commands");
        self.disk.flip_bit(path, *offset as u64 + 60, 1).unwrap();
        self.unreadable.push(group);
    }

    /// Flips a bit in every record of a group that is meant.
    pub(crate) fn damage_all(
        &mut self,
        group: GroupId,
        is_meant: impl Fn(&RecordView<'_>) -> bool,
    ) {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        let segments = files.iter().filter(|file| file.ends_with(".segment"));
        for path in segments.map(|file| directory.join(file)) {
            let bytes = self.disk.bytes(&path).unwrap();
            for offset in offsets_of(group, &bytes) {
                let record = RecordView::parse(&bytes[offset..]);
                if record.is_ok_and(|record| record.group() == group && is_meant(&record)) {
                    self.disk.flip_bit(&path, offset as u64 + 60, 1).unwrap();
                }
            }
        }
        self.unreadable.push(group);
    }

    /// Takes a replica out of the log while the node is down, as if its records were lost.
    pub(crate) fn lose(&mut self, group: GroupId) {
        self.write_to_log(|log| log.remove_group(group));
    }

    /// Writes a replica of a group that nobody created, with the birth of another one, while the node is down.
    pub(crate) fn write_stray(&mut self, group: GroupId, other: GroupId) {
        let disk = self.disk.clone();
        self.write_to_log(|log| {
            let created = disk.run(log.load_created(other)).unwrap();
            log.create_group(group, &created)
        });
    }

    /// Takes all free slots of the log with copies of a group's tombstone, while the node is down.
    pub(crate) fn fill_slots(&mut self, group: GroupId) {
        let disk = self.disk.clone();
        let (mut number, mut is_full) = (100_000, false);
        while !is_full {
            self.write_to_log(|log| {
                let (created, mut last) = (disk.run(log.load_created(group)).unwrap(), Sequence(0));
                for _ in 0..(log.groups_max() - log.group_count()).min(400) {
                    number += 1;
                    last = log.create_group(GroupId::new(number), &created)?;
                }
                is_full = log.group_count() == log.groups_max();
                Ok(last)
            });
        }
    }

    fn write_to_log(
        &self,
        write: impl FnOnce(&mut Log<VirtualDisk>) -> Result<Sequence, StorageError>,
    ) {
        let options = RecoveryOptions {
            log: log_options(),
            boot_id: BootId::new(u64::MAX),
            peers: Peers::Some,
        };
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let recovering = recover(self.disk.clone(), &directory, &options);
        let mut log = self.disk.run(recovering).unwrap().log;
        let Sequence(sequence) = write(&mut log).unwrap();
        while log.durable().0 < sequence {
            log.submit().unwrap();
            self.disk
                .advance(self.disk.now() + Duration::from_millis(1));
            self.disk.turn();
            for completion in self.disk.take_completions() {
                log.on_written(completion.token, completion.result).unwrap();
            }
        }
    }

    /// Its next starts may find any damage.
    pub(crate) fn may_be_damaged(&mut self) {
        self.is_damaged = true;
    }

    /// The unreadable replica was replaced.
    pub(crate) fn is_mended(&mut self) {
        self.unreadable.clear();
    }

    /// Changes the manifest while the node is down.
    pub(crate) fn change_manifest(&self, change: impl FnOnce(&mut NodeManifest)) {
        let (disk, path) = (self.disk.clone(), data());
        self.disk.run(async {
            let opened = ManifestFiles::open(disk, &path, ManifestKind::Node).await;
            let (mut files, body) = opened.unwrap();
            let mut manifest = NodeManifest::parse(&body).unwrap();
            change(&mut manifest);
            files.replace(manifest.encode()).await.unwrap();
        });
    }
}
