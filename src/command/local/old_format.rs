//! Keeps a node from starting on a data directory of an old release, until the operator has agreed.
//!
//! This version raises every group to `Rules::FLOOR`, and refuses peers of older releases. A node that was upgraded
//! alone could therefore neither reach its peers nor go back. So `margay run` refuses a member's directory whose
//! manifest has an older format, and `margay upgrade directory` raises that format. Nothing else is converted offline.

use super::data_directory::{MANIFEST_FILES, io_failure};
use super::identity;
use margay_client::input::{REPORT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::manifest::{ManifestCopy, ManifestKind};
use margay_engine::storage::node_manifest::format_of;
use margay_types::Rules;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

const FORMAT_MIN: u16 = format_of(Rules::FLOOR);

/// The two copies of a manifest, each with its path, and with its content and format if it is intact.
type Copies = [(PathBuf, Option<(ManifestCopy, u16)>); 2];

/// Reads both copies. The current one is last.
fn read_copies(directory: &Path) -> Copies {
    let mut copies = MANIFEST_FILES.map(|name| {
        let path = directory.join(name);
        let bytes = read_file(&path, REPORT_BYTES_MAX).unwrap_or_default();
        let copy = ManifestCopy::parse(ManifestKind::Node, &bytes).ok();
        (path, copy.zip(ManifestCopy::format_of(&bytes)))
    });
    copies.sort_by_key(|(_, it)| it.as_ref().map(|(copy, format)| (copy.counter, *format)));
    copies
}

/// Returns the format of the manifest, if the node is a member of a cluster and that format is too old. A blank node
/// has no data and no peers.
fn old_format(directory: &Path) -> Result<Option<u16>, Failure> {
    let is_member = !identity::read(directory)?.cluster.is_zero();
    let [_, (_, current)] = read_copies(directory);
    let format = current.map(|(_, format)| format);
    Ok(format.filter(|it| is_member && *it < FORMAT_MIN))
}

/// Checks that a node may start on `directory`. Changes nothing.
///
/// # Errors
/// Fails with `OlderFormat` if the directory must be upgraded first, or if its manifest cannot be read.
pub(crate) fn require_upgraded(directory: &Path) -> Result<(), Failure> {
    let Some(format) = old_format(directory)? else {
        return Ok(());
    };
    Err(Failure::new(Code::OlderFormat)
        .with("directory", directory.display())
        .with(
            "format",
            format!("{format}, and this version starts from {FORMAT_MIN} on"),
        )
        .with("changed", "nothing")
        .remedy("to stay available: run 0.1.3 on all nodes, and finalize that upgrade first;")
        .remedy("or stop all nodes, copy their directories, and run on each:")
        .remedy(format!(
            "margay upgrade directory --data {}",
            directory.display()
        )))
}

/// Raises the format of the manifest in `directory`, which the caller has locked. Returns the former format, or `None`
/// if there was nothing to do.
///
/// The files are overwritten in place, so that this works on a full disk and keeps their owner. The current copy is
/// written last, so an interruption always leaves one intact copy with the newest content.
///
/// # Errors
/// Fails if the manifest cannot be read or written.
pub(crate) fn upgrade(directory: &Path) -> Result<Option<u16>, Failure> {
    let format = old_format(directory)?;
    let [(other, _), (last, current)] = read_copies(directory);
    if let Some((mut copy, _)) = current.filter(|_| format.is_some()) {
        copy.counter += 1;
        let bytes = copy.encode_as(ManifestKind::Node, FORMAT_MIN);
        // The node restores a missing copy when it starts.
        for path in [other, last].into_iter().filter(|it| it.exists()) {
            let file = File::options().write(true).open(&path);
            file.and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()))
                .map_err(|error| io_failure(&path, &error))?;
        }
    }
    Ok(format)
}
