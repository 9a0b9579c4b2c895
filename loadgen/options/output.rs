//! Defines what all subcommands have in common: the format of their result, and the help text for their exit codes.

use clap::ValueEnum;

/// The help text that lists the exit codes of `failure::Exit`.
pub(super) const EXIT_CODES: &str = "\
Exit codes:
   0  done, and the run is valid
   2  the command line, or a file that it names, is not valid
   3  this host or installation lacks something that the run needs
   4  the cluster was not reached or did not answer in time, or the run was stopped
   5  the cluster refused a request
   6  a request may have been carried out or not
  10  the check failed: a command was lost or applied twice, or replicas differ;
      or a limit was missed: --fail-if, --fail-below, or --slo at every rate or setting
  11  a run is invalid: the generator was too slow or suspended, over 1 % was never sent,
      or all reads or all writes failed; or --fail-below needs more rounds to decide";

/// The format of the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// A table, for people.
    Table,
    /// One JSON object, for programs.
    Json,
}
