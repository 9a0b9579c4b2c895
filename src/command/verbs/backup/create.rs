//! `margay backup create`: saves keyspaces to a new directory.

use super::files::unwritten;
use super::pace::{self, Pace};
use super::running::Demand;
use super::target::Target;
use super::{report, running, stopped};
use crate::terminal::{Console, Globals, Outcome, argument_value};
use crate::verbs::inspect::StoppedNode;
use clap::Args;
use margay_engine::codes::{Exit, Failure, program};
use margay_machine::Registry;
use std::path::{Path, PathBuf};

/// Save keyspaces while they are in use, or the replicas of a stopped node
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
The directory gets its name only when it is whole and verified.

Examples:
  margay backup create --to /backups/monday
  margay backup create --to /backups/orders --keyspace orders --rate 20MiB
  margay backup create --data /var/lib/margay --to /backups/node-2"))]
pub(super) struct Create {
    /// Directory for the backup; it must not exist yet
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Save only this keyspace; can be repeated [default: all]
    #[arg(long, value_name = "NAME", value_parser = argument_value::name)]
    keyspace: Vec<String>,
    /// Read the data directory of a stopped node, and ask no cluster
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Most bytes per second to take from the cluster, such as 20MiB
    #[arg(long, value_name = "SIZE", value_parser = pace::rate, conflicts_with = "data")]
    rate: Option<u64>,
    /// Fail if the groups cannot be saved at one moment
    #[arg(long, conflicts_with = "data")]
    one_moment: bool,
}

impl Create {
    pub(super) const fn asks_cluster(&self) -> bool {
        self.data.is_none()
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        machines: &Registry,
    ) -> Outcome {
        let node = self
            .data
            .as_deref()
            .map(|data| self.open(data, console))
            .transpose()?;
        let mut pace = Pace::new(console, self.rate);
        pace.catch_signals();
        let target = Target::begin(&self.to)?;
        let manifest = match &node {
            Some(node) => stopped::save(node, &self.keyspace, machines, &target, &mut pace),
            None => {
                let demand = match self.one_moment {
                    true => Demand::OneMoment,
                    false => Demand::AnyMoments,
                };
                running::save(globals, &self.keyspace, demand, &target, &mut pace)
            }
        }?;
        drop(pace);
        target.finish(&manifest)?;
        report::print(console, &self.to, &manifest);
        Ok(Exit::Done)
    }

    fn open(&self, data: &Path, console: &Console) -> Result<StoppedNode, Failure> {
        let node = StoppedNode::open(data.to_owned(), console)?;
        let to = std::path::absolute(&self.to).ok();
        let parent = to.and_then(|it| it.parent()?.canonicalize().ok());
        match parent
            .zip(data.canonicalize().ok())
            .is_some_and(|(parent, data)| parent.starts_with(data))
        {
            true => Err(unwritten(
                &self.to,
                "it is inside the data directory, which stays as it is",
            )),
            false => Ok(node),
        }
    }
}
