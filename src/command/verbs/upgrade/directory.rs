//! `margay upgrade directory`: lets this version start on the data directory of a release before 0.1.3.

use crate::local::data_directory::require_formatted;
use crate::local::{old_format, runtime_failure, settings};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use margay_node::runtime::DirectoryLock;
use serde::Serialize;

/// Prepare a stopped node of a release before 0.1.3; this cannot be undone
#[derive(Args, Debug)]
#[command(after_help = "\
Stop all nodes of the cluster first, and copy their directories. Afterwards, releases before 0.1.3
refuse the directory. Each group completes the upgrade by itself when its nodes run again.")]
pub(super) struct Directory {
    /// The data directory
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    directory: String,
    /// Null if nothing was changed.
    former_format: Option<u16>,
}

impl Directory {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let directory = settings::data_directory(console, globals, self.data.as_deref())?;
        require_formatted(&directory)?;
        let _lock = DirectoryLock::acquire(&directory).map_err(runtime_failure)?;
        let report = Report {
            former_format: old_format::upgrade(&directory)?,
            directory: directory.display().to_string(),
        };
        console.result(&report, |report| match report.former_format {
            Some(format) => format!("upgraded {} from format {format}", report.directory),
            None => format!("{} needs no upgrade", report.directory),
        });
        Ok(Exit::Done)
    }
}
