//! The option `--data`, with which the subcommands of `inspect` find the data directory.

use super::data_directory::DataDirectory;
use crate::local::settings;
use crate::terminal::{Console, Globals};
use clap::Args;
use margay_engine::codes::Failure;

/// Where to look.
#[derive(Args, Debug)]
pub(super) struct DataOption {
    /// Data directory of the node, or a copy of it
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
}

impl DataOption {
    /// Opens the data directory. Its path is taken from `--data` if given, and otherwise from the node's settings (the
    /// environment or the configuration).
    pub(super) fn open(
        &self,
        console: &Console,
        globals: &Globals,
    ) -> Result<DataDirectory, Failure> {
        let path = settings::data_directory(console, globals, self.data.as_deref())?;
        DataDirectory::open(path, console)
    }
}
