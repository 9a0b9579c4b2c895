//! Measures how long operations took, and how late the generator itself sent them.
//!
//! ```text
//!   answers ──> histogram ──each second──> interval_log
//!   sends ────> lateness                   shows whether the latencies can be trusted
//! ```

pub(crate) mod histogram;
pub(crate) mod interval_log;
pub(crate) mod lateness;
