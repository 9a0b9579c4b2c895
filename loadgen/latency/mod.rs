//! Measures how long operations took, and how late the load generator itself sent them.
//!
//! * `histogram` records the latencies of the answers.
//! * `interval_log` keeps the histogram of each second, and writes them all to a log file.
//! * `lateness` records the generator's own delays, which show whether the latencies can be trusted.

pub(crate) mod histogram;
pub(crate) mod interval_log;
pub(crate) mod lateness;
