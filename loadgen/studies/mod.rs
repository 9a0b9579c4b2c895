//! The subcommands that perform or analyse several runs.
//!
//! * `sweep` measures a cluster at rising request rates. `knee` chooses the next rate.
//! * `pair` runs an A/B comparison, and passes the runs to `compare`.
//! * `compare` compares two sets of runs. `ratio` computes its confidence intervals, and `differences` lists how the
//!   setups of the two sets differ.
//! * `page` writes a Markdown report. `picture` draws its SVG charts.

pub(crate) mod compare;
mod differences;
mod knee;
pub(crate) mod page;
pub(crate) mod pair;
mod picture;
pub(crate) mod ratio;
pub(crate) mod sweep;
