//! Lists the files of a node's data directory, and checks whether a directory is empty or belongs to a node.
//!
//! The list below uses three terms:
//!
//! * A *blank* node is formatted, but belongs to no cluster yet.
//! * The *door* is the etcd proxy that a node can run. It may take over the port of a real etcd.
//! * The *store* is the keyspace that the door serves. It is identified by the number of its Raft group.
//!
//! ```text
//!   <data>/manifest.a  manifest.b   two copies of the node's identity
//!   <data>/manifest.new             an unfinished copy, left when `margay format` was interrupted
//!   <data>/nodes.a  nodes.b         two copies of the cluster's node table, if its nodes have ever changed
//!   <data>/ca.crt  node.crt  node.key   the node's certificates, unless its settings name other files
//!   <data>/lock                     locked by the process that uses the directory
//!   <data>/lock.*                   marks the directory as in use, for file systems whose locks are per mount
//!   <data>/probe                    a temporary file that tests the disk when a server starts
//!   <data>/reserves-checkpoints     the logs reserve disk space for checkpoints, unless a setting says otherwise
//!   <data>/contacted-by-member      a cluster has contacted this blank node, so it must not start a new one
//!   <data>/creates-store            the node may create an empty store while its cluster is first formed
//!   <data>/opened-store             names the store for which the door was last started
//!   <data>/store-refused-by         names a store not yet served, and the nodes that object to serving it
//!   <data>/store-permitted          created by an operator to override those objections
//!   <data>/awaits-import            an etcd's data may have to be imported, so no empty store is created
//!   <data>/port-taken-<port>        another program used the door's port; names the store not to serve
//!   <data>/log-<id>/                the log of one shard (worker thread)
//!   <data>/lost+found               belongs to the file system, if the directory is a mount point
//! ```
//!
//! The files from `reserves-checkpoints` to `port-taken-<port>` are updated through a temporary `NAME.new`, which a
//! crash can leave behind.
//!
//! Any other file is *foreign*, for example a core dump, notes or `nohup.out`. Foreign files are reported at each
//! start, and left unchanged.

use margay_engine::codes::{Code, Failure};
use margay_node::config::CERTIFICATE_FILES;
use margay_node::runtime::is_lock_marker;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

/// The runtime locks this file, so that only one process at a time uses the directory.
pub(crate) const LOCK_FILE: &str = "lock";
/// The two copies of the manifest, which holds the node's identity.
pub(crate) const MANIFEST_FILES: [&str; 2] = ["manifest.a", "manifest.b"];
/// The two copies of the table of nodes.
const NODES_FILES: [&str; 2] = ["nodes.a", "nodes.b"];
/// A copy of the manifest that is being written. It is renamed once it is durable.
pub(crate) const UNFINISHED_FILE: &str = "manifest.new";
/// The file with which the runtime tests the disk. An interrupted start leaves it behind, and the next start overwrites
/// it.
const PROBE_FILE: &str = "probe";
/// The file that records that the logs have reserved disk space for checkpoints since they were created.
pub(super) const RESERVES_CHECKPOINTS_FILE: &str = "reserves-checkpoints";
/// The file that records that a cluster contacted this node while the node was blank. It names that cluster.
pub(crate) const CONTACTED_FILE: &str = "contacted-by-member";
/// The file that permits the node to create an empty store while its cluster is first formed. `StorePermit` writes and
/// removes it.
pub(crate) const CREATES_STORE_FILE: &str = "creates-store";
/// The file that names the store for which the node last started its door.
pub(crate) const OPENED_STORE_FILE: &str = "opened-store";
/// The file that names a store that no door has served yet, followed by the nodes that objected to serving it.
pub(crate) const REFUSED_BY_FILE: &str = "store-refused-by";
/// The file that an operator creates to open a store in spite of the objections in [`REFUSED_BY_FILE`].
pub(crate) const PERMITTED_FILE: &str = "store-permitted";
/// The file that records that the data of an etcd may still have to be imported.
pub(crate) const AWAITS_IMPORT_FILE: &str = "awaits-import";
/// The prefix of the files that record that another program used a port of the door. The port number follows the
/// prefix.
pub(crate) const PORT_TAKEN_PREFIX: &str = "port-taken-";
/// The folder that the file system creates at a mount point.
pub(super) const LOST_AND_FOUND: &str = "lost+found";
/// The extension of segment files, which belong inside the folder of a log.
const SEGMENT_EXTENSION: &str = "segment";
/// The maximum number of file names in a message. Further files are only counted.
const NAMES_MAX: usize = 5;

/// Creates the directory if it is missing, and checks that it is empty. Lock files, `lost+found`, certificates and an
/// unfinished manifest are ignored.
///
/// # Errors
/// Returns `DirectoryNotEmpty` with the names of the files, or the error of the file system.
pub(crate) fn require_empty(directory: &Path) -> Result<(), Failure> {
    fs::create_dir_all(directory).map_err(|error| io_failure(directory, &error))?;
    let names = names(directory)?;
    let ignored = [LOCK_FILE, LOST_AND_FOUND, UNFINISHED_FILE];
    let others: Vec<&str> = names
        .iter()
        .map(String::as_str)
        .filter(|name| !ignored.contains(name) && !is_lock_marker(name))
        .filter(|name| !CERTIFICATE_FILES.contains(name))
        .collect();
    if others.is_empty() {
        return Ok(());
    }
    let remedy = if others.iter().any(|name| MANIFEST_FILES.contains(name)) {
        "start the node that is in it with `run`, or name another directory"
    } else {
        "name another directory, or empty this one yourself"
    };
    Err(Failure::new(Code::DirectoryNotEmpty)
        .with("directory", directory.display())
        .with("contains", names_text(&others))
        .remedy(remedy))
}

/// Returns whether the directory has a node's manifest, readable or not.
pub(crate) fn has_manifest(directory: &Path) -> bool {
    MANIFEST_FILES
        .iter()
        .any(|name| directory.join(name).exists())
}

/// Checks that the directory belongs to a node. Returns a note about foreign files, if there are any.
///
/// # Errors
/// Returns `NotFormatted` if there is no manifest, or the error of the file system. Returns `ForeignFile` if the
/// directory contains a segment file, which suggests that it is the folder of a single log.
pub(crate) fn require_formatted(directory: &Path) -> Result<Option<String>, Failure> {
    if matches!(directory.try_exists(), Ok(false)) {
        return Err(not_formatted(directory));
    }
    let names = names(directory)?;
    if !names
        .iter()
        .any(|name| MANIFEST_FILES.contains(&name.as_str()))
    {
        return Err(not_formatted(directory));
    }
    let foreign: Vec<&str> = names
        .iter()
        .map(String::as_str)
        .filter(|name| !is_expected_entry(name) && !is_lock_marker(name))
        .collect();
    let is_segment = |name: &&str| {
        Path::new(name)
            .extension()
            .is_some_and(|it| it == SEGMENT_EXTENSION)
    };
    if foreign.iter().any(is_segment) {
        return Err(Failure::new(Code::ForeignFile)
            .with("directory", directory.display())
            .with("contains", names_text(&foreign))
            .remedy("name the directory of the node, one level higher"));
    }
    let code = Code::ForeignFile;
    let note = || {
        let (found, directory) = (names_text(&foreign), directory.display());
        format!("{code} not Margay's, and left alone: {found} in {directory}")
    };
    Ok((!foreign.is_empty()).then(note))
}

/// Converts an error of the file system into a `Failure` with a message code and a remedy.
pub(crate) fn io_failure(path: &Path, error: &io::Error) -> Failure {
    let failure = |code| Failure::new(code).with("path", path.display());
    if error.kind() == ErrorKind::PermissionDenied {
        failure(Code::PermissionDenied)
            .with("user", rustix::process::geteuid().as_raw())
            .remedy("give the directory and all in it to this user (chown -R), or run as its owner")
    } else if error.kind() == ErrorKind::ReadOnlyFilesystem {
        failure(Code::ReadOnly).remedy("mount the file system for writing")
    } else {
        failure(Code::DirectoryFailed)
            .with("reason", error)
            .remedy("check that the directory is on a local disk that can be written")
    }
}

/// Returns the names of the directory's entries, sorted.
fn names(directory: &Path) -> Result<Vec<String>, Failure> {
    let entries = fs::read_dir(directory).map_err(|error| io_failure(directory, &error))?;
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| io_failure(directory, &error))?;
        names.push(entry.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}

/// Returns whether `name` is an expected entry of a data directory. The `lock.*` files are not covered.
pub(super) fn is_expected_entry(name: &str) -> bool {
    let is_log = |id: &str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit());
    MANIFEST_FILES.contains(&name)
        || NODES_FILES.contains(&name)
        || CERTIFICATE_FILES.contains(&name)
        || name == UNFINISHED_FILE
        || name == LOCK_FILE
        || name == PROBE_FILE
        || [
            RESERVES_CHECKPOINTS_FILE,
            CONTACTED_FILE,
            CREATES_STORE_FILE,
            OPENED_STORE_FILE,
            REFUSED_BY_FILE,
            PERMITTED_FILE,
            AWAITS_IMPORT_FILE,
        ]
        // A crash can leave a temporary `NAME.new` of any of these files (see `Marker::write`).
        .contains(&name.strip_suffix(".new").unwrap_or(name))
        || name.starts_with(PORT_TAKEN_PREFIX)
        || name == LOST_AND_FOUND
        || name.strip_prefix("log-").is_some_and(is_log)
}

fn not_formatted(directory: &Path) -> Failure {
    Failure::new(Code::NotFormatted)
        .with("directory", directory.display())
        .remedy("for an existing node: mount its disk; for a new one:")
        .remedy(format!(
            "margay format --data {}   (makes a new, blank node)",
            directory.display()
        ))
}

/// Joins the first `NAMES_MAX` names for a message, and says how many more there are.
fn names_text(names: &[&str]) -> String {
    let shown = names.get(..NAMES_MAX).unwrap_or(names).join(" ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_file_names_are_foreign() {
        for name in [
            "manifest.a",
            "manifest.b",
            "manifest.new",
            "lock",
            "probe",
            "log-0",
            "log-17",
            "lost+found",
        ] {
            assert!(is_expected_entry(name), "{name}");
        }
        for name in ["log-", "log-a", "manifest.c", "core", ".bashrc", "locks"] {
            assert!(!is_expected_entry(name), "{name}");
        }
    }

    #[test]
    fn a_long_list_is_cut_and_the_rest_is_counted() {
        assert_eq!(names_text(&["a", "b"]), "a b");
        assert_eq!(
            names_text(&["a", "b", "c", "d", "e", "f", "g"]),
            "a b c d e and 2 more"
        );
    }
}
