//! The subcommands that perform or analyse several runs.
//!
//! * `sweep` measures a cluster at rising request rates. `knee` chooses the next rate.
//! * `scale` measures nodes with more and more shards. `scaling` finds what ends the growth of their throughput.
//! * `merge` joins the runs of several generators that have shared one load.
//! * `pair` runs an A/B comparison, and passes the runs to `compare`.
//! * `compare` compares two sets of runs. `ratio` computes its confidence intervals, and `differences` lists how the
//!   setups of the two sets differ.
//! * `page` writes a Markdown report. `picture` draws its SVG charts, and `rate_curves` compares several sweeps in
//!   one chart.

pub(crate) mod compare;
mod differences;
mod knee;
pub(crate) mod merge;
pub(crate) mod page;
pub(crate) mod pair;
mod picture;
mod rate_curves;
pub(crate) mod ratio;
pub(crate) mod scale;
mod scaling;
pub(crate) mod sweep;
