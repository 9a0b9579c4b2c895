//! `margay backup verify`: reads all of a backup. It needs no cluster, and none of its machines.

use super::import;
use super::manifest::Manifest;
use super::pace::Pace;
use super::report;
use crate::terminal::{Console, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use std::path::PathBuf;

/// Check that a backup is whole, and show what it has; needs no cluster
#[derive(Args, Debug)]
pub(super) struct Verify {
    /// Directory of the backup, or a snapshot of etcd
    #[arg(value_name = "PATH")]
    directory: PathBuf,
}

impl Verify {
    pub(super) fn execute(&self, console: &Console) -> Outcome {
        if let Some(file) = import::file_of(&self.directory) {
            return import::verify(console, &file).map(|()| Exit::Done);
        }
        let manifest = Manifest::read(&self.directory)?;
        let keyspaces = manifest.keyspaces.iter();
        let groups: Vec<_> = keyspaces
            .flat_map(|it| it.groups.iter().map(|group| (&it.name, group)))
            .collect();
        let mut pace = Pace::new(console, None);
        for (done, (keyspace, group)) in groups.iter().enumerate() {
            pace.enter(done, groups.len());
            pace.begin(format!("checking {keyspace}, group {}", group.group), 0);
            group
                .check(&self.directory, &mut pace)
                .map_err(|it| it.with("keyspace", keyspace))?;
        }
        drop(pace);
        report::print(console, &self.directory, &manifest);
        Ok(Exit::Done)
    }
}
