//! `margay generate man`: generates manual pages from the texts of `--help`.

use clap::{Args, Command};
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::PathBuf;

/// Print the manual page of this program, or write one for each of its commands
#[derive(Args, Debug)]
pub(super) struct Man {
    /// Write all pages into this folder, such as /usr/local/share/man/man1
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
}

impl Man {
    /// Returns the program's main page. With `--to`, writes all pages instead, and returns a line that says where they
    /// are.
    pub(super) fn render_or_write(&self, definitions: Command) -> Result<String, Failure> {
        let Some(folder) = &self.to else {
            let mut page = Vec::new();
            let rendered = clap_mangen::Man::new(definitions).render(&mut page);
            rendered.expect("memory takes every write");
            return Ok(String::from_utf8_lossy(&page).into_owned());
        };
        let name = definitions.get_name().to_owned();
        let written =
            fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(definitions, folder));
        written.map_err(|error| {
            Failure::new(Code::ResultLost)
                .with("directory", folder.display())
                .with("reason", error)
                .remedy("name a folder that this user may write to")
        })?;
        Ok(format!(
            "wrote {name}.1, and a page for each command, to {}",
            folder.display()
        ))
    }
}
