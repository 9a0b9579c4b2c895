//! `margay backup verify`: reads and checks all files of a backup, or a snapshot of etcd. It needs no running cluster.
//! It does not run the backup's state machines, so the binary need not contain them.

use super::import;
use super::manifest::Manifest;
use super::pacer::Pacer;
use super::workers::{local_worker_count, map_on_workers};
use super::{report, stream};
use crate::terminal::{Console, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use std::path::PathBuf;

/// Check that a backup is whole, and show what it has; needs no cluster
#[derive(Args, Debug)]
pub(super) struct Verify {
    /// Directory of the backup, a stream in a file or `-`, or a snapshot of etcd
    #[arg(value_name = "PATH")]
    directory: PathBuf,
}

impl Verify {
    pub(super) fn execute(&self, console: &Console) -> Outcome {
        let mut pacer = Pacer::new(console, None);
        let input = stream::resolve_input(&self.directory, &mut pacer)?;
        let directory = &input.path;
        if let Some(file) = import::file_of(directory) {
            return import::verify(console, &file).map(|()| Exit::Done);
        }
        let manifest = Manifest::read(directory)?;
        let keyspaces = manifest.keyspaces.iter();
        let groups: Vec<_> = keyspaces
            .flat_map(|it| it.groups.iter().map(|group| (&it.name, group)))
            .collect();
        map_on_workers(
            &groups,
            local_worker_count(),
            &mut pacer,
            |(keyspace, group), pacer| {
                pacer.begin_task(format!("checking {keyspace}, group {}", group.group), 0);
                let outline = group.verify(directory, pacer);
                outline
                    .map(drop)
                    .map_err(|it| it.with("keyspace", keyspace))
            },
        )?;
        drop(pacer);
        report::print(console, &self.directory, &manifest, None);
        Ok(Exit::Done)
    }
}
