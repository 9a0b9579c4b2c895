//! `margay format`: initialises an empty data directory for a blank node, which belongs to no cluster yet.
//!
//! The directory gets a random id, the node's *incarnation*. A node that has lost its disk is formatted again, and gets
//! a new incarnation. The cluster then treats it as a different node, so it cannot contradict the votes and
//! acknowledgements that it has forgotten.

use crate::local::data_directory::{
    MANIFEST_FILES, UNFINISHED_FILE, has_manifest, io_failure, require_empty,
};
use crate::local::{identity, ownership, runtime_failure, settings};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::{Exit, Failure};
use margay_node::runtime::DirectoryLock;
use margay_node::runtime::host::copy_on_write;
use margay_types::Incarnation;
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Create the data directory of a new node
#[derive(Args, Debug)]
pub(crate) struct Format {
    /// The directory; it is created, or must be empty
    #[arg(long, value_name = "DIR")]
    data: Option<String>,

    /// Succeed, and change nothing, if it has a node already
    #[arg(long)]
    if_missing: bool,
}

/// The JSON output of `margay format`.
#[derive(Serialize)]
struct Report {
    directory: String,
    incarnation: String,
    changed: bool,
}

impl Format {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let directory = settings::data_directory(console, globals, self.data.as_deref())?;
        let changed = !(self.if_missing && has_manifest(&directory));
        if changed {
            format(
                &directory,
                identity::random_incarnation().map_err(|error| io_failure(&directory, &error))?,
            )?;
        }
        let incarnation = identity::read(&directory)?.incarnation;
        if let Some((code, text)) = ownership::warning(&directory) {
            console.warn(&format!("{code} {text}"));
        }
        let report = Report {
            directory: directory.display().to_string(),
            incarnation: incarnation.to_string(),
            changed,
        };
        console.result(&report, |report| {
            let (directory, incarnation) = (&report.directory, &report.incarnation);
            match changed {
                true => format!("formatted {directory} as node incarnation {incarnation}"),
                false => format!("{directory} has node incarnation {incarnation} already"),
            }
        });
        Ok(Exit::Done)
    }
}

/// Creates a blank node with this incarnation in `directory`, which must be empty or missing.
///
/// # Errors
/// Fails if the directory is not empty, or cannot be locked or written.
pub(super) fn format(directory: &Path, incarnation: Incarnation) -> Result<(), Failure> {
    require_empty(directory)?;
    let _lock = DirectoryLock::acquire(directory).map_err(runtime_failure)?;
    copy_on_write::turn_off(directory);
    let bytes = identity::blank_manifest(incarnation);
    // The manifest holds the node's identity, and is stored in two copies. Write each copy under a temporary name and
    // then rename it, so that an interruption cannot leave a partly written copy.
    let unfinished = directory.join(UNFINISHED_FILE);
    for name in MANIFEST_FILES {
        let path = directory.join(name);
        write_durable(&unfinished, &bytes)
            .and_then(|()| fs::rename(&unfinished, &path))
            .map_err(|error| io_failure(&path, &error))?;
    }
    File::open(directory)
        .and_then(|folder| folder.sync_all())
        .map_err(|error| io_failure(directory, &error))
}

fn write_durable(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}
