//! The subcommands that perform or analyse several runs.
//!
//! ```text
//!   sweep ──> knee                       measures at rising rates; `knee` chooses the next rate
//!   pair ───> compare ──> ratio          runs an A/B comparison; `ratio` computes confidence intervals
//!               └───────> differences    lists how the servers and loads of the two sides differ
//!   page ───> picture                    writes a Markdown page; `picture` draws its SVG charts
//! ```

pub(crate) mod compare;
mod differences;
mod knee;
pub(crate) mod page;
pub(crate) mod pair;
mod picture;
pub(crate) mod ratio;
pub(crate) mod sweep;
