//! The verbs that make or read several runs.
//!
//! ```text
//!   sweep ──> knee                 which rate to try next
//!   pair ───> compare ──> ratio    how two sets of runs differ, and how sure that is
//!               └─────> differences    what their servers and loads do not share
//!   page ───> picture              Markdown and SVG
//! ```

pub(crate) mod compare;
mod differences;
mod knee;
pub(crate) mod page;
pub(crate) mod pair;
mod picture;
pub(crate) mod ratio;
pub(crate) mod sweep;
