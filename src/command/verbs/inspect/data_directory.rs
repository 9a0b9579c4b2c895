//! Opens the data directory of a stopped node for reading, and loads its manifests (metadata files).
//!
//! The node's manifest holds the node's identity and lists its logs. Each log has its own manifest, which lists the
//! log's segment files. The node also stores a copy of the *node table* (the list of the cluster's nodes), in the same
//! file format. A damaged manifest is not treated as an error, so that `inspect` can show the damage.
//!
//! Every manifest is stored in two copies, each with a write counter. The *current* copy is the intact one with the
//! greater counter.

use super::file_states::FileStates;
use super::read_only_disk::{ReadOnlyDisk, poll_once};
use super::refusal::{
    changed_while_read, in_use, log_folder_given, newer_format, not_a_data_directory,
    require_readable, storage_failure,
};
use crate::local::data_directory::{MANIFEST_FILES, io_failure, require_formatted};
use crate::terminal::Console;
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::Disk;
use margay_engine::storage::log_manifest::{LOG_DIRECTORY_PREFIX, LogManifest};
use margay_engine::storage::manifest::{
    FoundCopy, ManifestError, ManifestKind, NODES_FILE_NAMES, choose_current, read_copies,
};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_engine::storage::segment::log_directory;
use margay_node::runtime::DirectoryLock;
use margay_wire::admin::{KeptNodes, NodeEnd};
use std::path::{Path, PathBuf};

/// The manifests of a data directory. The records in the logs are not loaded.
pub(super) struct DataDirectory {
    pub(super) path: PathBuf,
    /// The disk through which everything is read.
    pub(super) disk: ReadOnlyDisk,
    /// The node's manifest, which has its identity.
    pub(super) node: FoundManifest<NodeManifest>,
    /// The stored node table. `None` if the directory has no files for that table.
    pub(super) node_table: Option<FoundManifest<KeptNodes>>,
    /// The logs that the node's manifest lists. If that manifest is unusable, this holds all logs found in the
    /// directory instead.
    pub(super) logs: Vec<LogDirectory>,
    /// The ids of the logs that exist in the directory, but that the node's manifest does not list.
    pub(super) unlisted: Vec<u32>,
    /// The sizes and modification times of the files before they were read.
    file_states: FileStates,
}

/// One log in the data directory.
pub(super) struct LogDirectory {
    pub(super) id: u32,
    /// The node's *placement epoch* when the log was created, or `None` if the node's manifest is unusable. The epoch
    /// is meant to count changes of the node's number of shards (per-core threads). This version never raises it.
    pub(super) placement_epoch: Option<u64>,
    /// The path of the log's folder.
    pub(super) path: PathBuf,
    /// The log's manifest, which lists its segments.
    pub(super) manifest: FoundManifest<LogManifest>,
}

/// A manifest, with both of its copies.
pub(super) struct FoundManifest<T> {
    /// The copies, as they are on disk.
    pub(super) copies: [FoundCopy; 2],
    /// Whether both copies are intact and identical.
    pub(super) copies_agree: bool,
    /// The write counter of the current copy, or 0 if there is no current copy.
    pub(super) counter: u64,
    /// The content of the current copy, or the reason why the manifest is unusable.
    pub(super) content: Result<T, ManifestError>,
}

impl DataDirectory {
    /// Opens the directory and reads its manifests.
    ///
    /// # Errors
    /// Fails if a server is using the directory, if it is not the data directory of a node, if it cannot be read, or if
    /// a manifest has a newer format than this binary knows.
    pub(super) fn open(path: PathBuf, console: &Console) -> Result<Self, Failure> {
        if let Some(foreign_note) = require_data_directory(&path)? {
            console.note(&foreign_note);
        }
        let disk = ReadOnlyDisk::default();
        match DirectoryLock::holder_of(&path) {
            Ok(None) => {}
            Ok(Some(process)) => return Err(in_use(&path, &process)),
            Err(error) => console.note(&format!(
                "note: cannot tell whether a server is running on {}: {error}",
                path.display()
            )),
        }
        let mut file_states = FileStates::default();
        file_states.add(&disk, &path);
        let node = read_manifest(&disk, &path, ManifestKind::Node, NodeManifest::parse)?;
        let parse = |body: &[u8]| KeptNodes::decode(body).ok_or(ManifestError::InvalidBody);
        let has_node_table = NODES_FILE_NAMES.iter().any(|name| path.join(name).exists());
        let node_table = has_node_table
            .then(|| read_manifest(&disk, &path, ManifestKind::Nodes, parse))
            .transpose()?;
        let existing = log_ids(&disk, &path)?;
        let listed = logs_to_read(&node, &existing);
        let is_unlisted = |id: &u32| listed.iter().all(|(listed, _)| listed != id);
        let unlisted = existing.into_iter().filter(is_unlisted).collect();
        let logs = listed.into_iter().map(|(id, epoch)| {
            let log = log_directory(&path, id);
            file_states.add(&disk, &log);
            let manifest = read_manifest(&disk, &log, ManifestKind::Log, LogManifest::parse)?;
            Ok(LogDirectory {
                id,
                placement_epoch: epoch,
                path: log,
                manifest,
            })
        });
        let logs = logs.collect::<Result<_, Failure>>()?;
        Ok(Self {
            path,
            disk,
            node,
            node_table,
            logs,
            unlisted,
            file_states,
        })
    }

    /// Checks that no server is using the directory. Call this after reading: if a server has run in the meantime, the
    /// data that was read is unreliable.
    ///
    /// # Errors
    /// Fails if a server has locked the directory, or if a file in `file_states` has changed since `open`.
    pub(super) fn require_unused(&self) -> Result<(), Failure> {
        match DirectoryLock::holder_of(&self.path) {
            Ok(Some(process)) => Err(in_use(&self.path, &process)),
            // An error means that the lock cannot be checked. `open` prints a note in that case, so none is printed
            // here.
            Ok(None) | Err(_) => match self.file_states.first_change() {
                Some(changed) => Err(changed_while_read(&self.path, changed)),
                None => Ok(()),
            },
        }
    }

    /// Returns whether the node does not belong to a cluster yet.
    pub(super) fn is_blank(&self) -> bool {
        self.node
            .content
            .as_ref()
            .is_ok_and(|node| node.cluster.is_zero())
    }

    /// Returns the stored node table, or `None` if it is absent or unusable.
    pub(super) fn usable_node_table(&self) -> Option<&KeptNodes> {
        self.node_table.as_ref()?.content.as_ref().ok()
    }

    /// Returns why the node is no longer part of its cluster, if the stored node table records a reason.
    pub(super) fn departure_reason(&self) -> Option<NodeEnd> {
        let own_manifest = self.node.content.as_ref().ok()?;
        self.usable_node_table()?.end_of(own_manifest.incarnation)
    }

    /// Returns whether the node is the only node of its cluster.
    pub(super) fn is_alone(&self) -> bool {
        self.node.content.as_ref().is_ok_and(|node| {
            let table = self.usable_node_table();
            let has_peers = table.and_then(|table| table.has_peers(node.incarnation));
            has_peers.map_or(node.is_sole_founder(), |has_peers| !has_peers)
        })
    }

    /// Returns the first line of the output. It names the directory, the node, the cluster, and the node's
    /// *incarnation* (the random id of its data directory).
    pub(super) fn title(&self) -> String {
        let identity = match &self.node.content {
            Ok(node) if node.cluster.is_zero() => {
                format!(
                    "node incarnation {}, not in a cluster yet",
                    node.incarnation
                )
            }
            Ok(node) => format!(
                "node {} of cluster {} {}, node incarnation {}",
                node.node, node.cluster_name, node.cluster, node.incarnation
            ),
            Err(_) => "unknown node".to_owned(),
        };
        format!("{}   {identity}", self.path.display())
    }
}

impl DataDirectory {
    /// Returns notes for the user: that there are no logs, that a log is unlisted, or that the files of the node table
    /// differ or are damaged.
    pub(super) fn notes(&self) -> Vec<String> {
        let no_logs = match (&self.node.content, self.logs.is_empty()) {
            (Ok(_), true) => {
                Some("no log yet: the node was formatted and never started".to_owned())
            }
            (Err(_), true) => Some("there are no logs".to_owned()),
            (Ok(_) | Err(_), false) => None,
        };
        let unlisted = self.unlisted.iter().map(|id| {
            format!("log {id} exists, but is not listed: an interrupted start left it behind")
        });
        let node_table = self
            .node_table
            .as_ref()
            .and_then(|node_table| match node_table.content {
                Ok(_) if node_table.copies_agree => None,
                Ok(_) => Some("nodes.a and nodes.b differ: a start writes the newer one to both"),
                Err(_) => Some("nodes.a and nodes.b are damaged: a running node gets them again"),
            });
        let node_table = node_table.map(str::to_owned);
        no_logs
            .into_iter()
            .chain(unlisted)
            .chain(node_table)
            .collect()
    }
}

/// Checks that `path` is the data directory of a node. This is the check that a starting node makes, with errors
/// reworded for `inspect`. Returns a note if the directory contains files that do not belong to Margay.
fn require_data_directory(path: &Path) -> Result<Option<String>, Failure> {
    let failure = match require_formatted(path) {
        Err(failure) => failure,
        found => return found,
    };
    Err(
        match (failure.code() == Code::NotFormatted, path.exists()) {
            (false, _) if failure.code() == Code::ForeignFile => log_folder_given(path),
            (false, _) => failure,
            (true, false) => not_a_data_directory(path, "it does not exist"),
            (true, true) => {
                let missing = format!("it has neither {}", MANIFEST_FILES.join(" nor "));
                not_a_data_directory(path, &missing)
            }
        },
    )
}

/// Reads both copies of a manifest in `directory`, and decodes the current copy with `parse`. Damage is not an error:
/// it is recorded in the result.
fn read_manifest<T>(
    disk: &ReadOnlyDisk,
    directory: &Path,
    kind: ManifestKind,
    parse: impl Fn(&[u8]) -> Result<T, ManifestError>,
) -> Result<FoundManifest<T>, Failure> {
    let copies = poll_once(read_copies(disk, directory, kind));
    require_readable(disk)?;
    let copies = copies.map_err(|error| storage_failure(directory, &error))?;
    let [first, second] = &copies;
    let chosen = choose_current(first.copy.clone(), second.copy.clone());
    if let Err(ManifestError::Newer { found, known }) = chosen {
        return Err(newer_format(directory, found, known));
    }
    let (copies_agree, counter) = match &chosen {
        Ok(chosen) => (chosen.copies_agree, chosen.copy.counter),
        Err(_) => (false, 0),
    };
    Ok(FoundManifest {
        content: chosen.and_then(|chosen| parse(&chosen.copy.body)),
        copies,
        copies_agree,
        counter,
    })
}

/// Returns the ids of the log folders in `path`, in ascending order.
fn log_ids(disk: &ReadOnlyDisk, path: &Path) -> Result<Vec<u32>, Failure> {
    let names = poll_once(disk.list(path)).map_err(|error| io_failure(path, &error))?;
    let ids = names
        .iter()
        .filter_map(|name| name.strip_prefix(LOG_DIRECTORY_PREFIX)?.parse().ok());
    let mut ids: Vec<u32> = ids.collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Returns the id of each log to read, with its placement epoch. Falls back to the `existing` logs if the node's
/// manifest is unusable.
fn logs_to_read(node: &FoundManifest<NodeManifest>, existing: &[u32]) -> Vec<(u32, Option<u64>)> {
    match &node.content {
        Ok(node) => {
            let logs = node.logs.iter();
            logs.map(|log| (log.id, Some(log.placement_epoch)))
                .collect()
        }
        Err(_) => existing.iter().map(|id| (*id, None)).collect(),
    }
}
