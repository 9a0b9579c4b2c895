//! `margay backup create`: saves keyspaces to a new directory, or as a tar stream to standard output. The data comes
//! from a running cluster, or from the files of a stopped node.

use super::files::write_failure;
use super::manifest::Manifest;
use super::pacer::{self, Pacer};
use super::running::Consistency;
use super::target::Target;
use super::{cluster_data, moment, report, retention, running, stopped, stream};
use crate::terminal::{Console, Globals, Outcome, argument_value};
use crate::verbs::inspect::StoppedNode;
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_machine::Registry;
use std::path::{Path, PathBuf};

/// Save keyspaces while they are in use, or the replicas of a stopped node
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
The directory gets its name only when it is whole and verified. With --keep, DIR is a folder of
backups that are named by their times, and old ones are deleted after a new one is verified.

Examples:
  margay backup create --to /backups/monday
  margay backup create --to /backups --keep 7
  margay backup create --to - | age -R recipients.txt > monday.tar.age
  margay backup create --to /backups/orders --keyspace orders --rate 20MiB
  margay backup create --data /var/lib/margay --to /backups/node-2"))]
pub(super) struct Create {
    /// A new directory, `-` for a stream, or with --keep an existing folder
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Make the backup inside DIR, and keep only the newest N there
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Save only this keyspace; can be repeated [default: all]
    #[arg(long, value_name = "NAME", value_parser = argument_value::name)]
    keyspace: Vec<String>,
    /// Read the data directory of a stopped node, and ask no cluster
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Most bytes per second to take from the cluster, such as 20MiB
    #[arg(long, value_name = "SIZE", value_parser = pacer::rate, conflicts_with = "data")]
    rate: Option<u64>,
    /// Save nothing if the groups cannot be saved at one moment
    #[arg(long, conflicts_with = "data")]
    one_moment: bool,
    /// Succeed even if the groups are saved one by one
    #[arg(long, conflicts_with_all = ["data", "one_moment"])]
    any_moment: bool,
}

impl Create {
    /// Returns whether the backup is taken from a running cluster, rather than from a stopped node.
    pub(super) const fn asks_cluster(&self) -> bool {
        self.data.is_none()
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        machines: &Registry,
    ) -> Outcome {
        let is_stream = stream::is_dash(&self.to);
        if is_stream && self.keep.is_some() {
            return Ok(console.usage_error("--keep needs a folder, and `--to -` is a stream"));
        } else if is_stream {
            console.reserve_output();
        } else if self.keep.is_some() && !self.to.is_dir() {
            return Err(Failure::new(Code::BackupNotWritten)
                .with("path", self.to.display())
                .with("reason", "with --keep, the folder must exist")
                .remedy("make it, or mount its disk"));
        } else if self.keep.is_some() {
            retention::remove_leftovers(console, &self.to);
        }
        let path = self
            .keep
            .map_or_else(|| self.to.clone(), |_| super::folder::new_path(&self.to));
        let node = self
            .data
            .as_deref()
            .map(|data| open_stopped_node(data, (!is_stream).then_some(&*path), console))
            .transpose()?;
        let mut pacer = Pacer::new(console, self.rate);
        pacer.catch_signals();
        let target = if is_stream {
            Target::streaming(&pacer)?
        } else {
            Target::begin(&path)?
        };
        let mut manifest = match &node {
            Some(node) => stopped::save(node, &self.keyspace, machines, &target, &mut pacer),
            None => {
                let consistency = match self.one_moment {
                    true => Consistency::OneMoment,
                    false => Consistency::AllowOneByOne,
                };
                running::save(globals, &self.keyspace, consistency, &target, &mut pacer)
            }
        }?;
        manifest.chosen.clone_from(&self.keyspace);
        manifest.chosen.sort();
        manifest.chosen.dedup();
        target.finish(&manifest, &mut pacer)?;
        drop(pacer);
        let verdict = match self.any_moment {
            true => Ok(()),
            false => moment::require_saved_together(&manifest),
        };
        // The cluster learns only of a successful backup, so that the alert about an overdue one can fire.
        if node.is_none() && verdict.is_ok() {
            cluster_data::report_backup(console, globals, &manifest);
        }
        if is_stream {
            report::print_to_stderr(console, &manifest);
        } else {
            self.prune_and_report(console, &path, &manifest)?;
        }
        verdict.map(|()| match manifest.has_damaged_replica() {
            true => Exit::ConditionFalse,
            false => Exit::Done,
        })
    }

    /// Deletes old backups if `--keep` was given, and prints the report about the new backup at `path`.
    fn prune_and_report(
        &self,
        console: &Console,
        path: &Path,
        manifest: &Manifest,
    ) -> Result<(), Failure> {
        let pruned = self
            .keep
            .map(|count| retention::prune(console, (path, manifest), count as usize))
            .transpose();
        report::print(
            console,
            path,
            manifest,
            pruned.as_ref().ok().and_then(Option::as_deref),
        );
        pruned.map(drop).map_err(|error| {
            Failure::new(Code::BackupNotWritten)
                .with("path", self.to.display())
                .with(
                    "reason",
                    format!("the new backup is whole, but an old one was not deleted: {error}"),
                )
        })
    }
}

/// Opens the data directory of a stopped node. Fails if the backup's destination `to` is inside the data directory,
/// because a backup must not modify that directory. `to` is `None` if the backup goes to standard output.
fn open_stopped_node(
    data: &Path,
    to: Option<&Path>,
    console: &Console,
) -> Result<StoppedNode, Failure> {
    let node = StoppedNode::open(data.to_owned(), console)?;
    let parent = to.and_then(|it| std::path::absolute(it).ok()?.parent()?.canonicalize().ok());
    let is_inside = parent
        .zip(data.canonicalize().ok())
        .is_some_and(|(parent, data)| parent.starts_with(data));
    match to.filter(|_| is_inside) {
        Some(to) => Err(write_failure(
            to,
            "it is inside the data directory, which stays as it is",
        )),
        None => Ok(node),
    }
}
