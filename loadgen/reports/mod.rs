//! Reports the results of a run: as JSON for programs, as text for people, and as a directory with the JSON and the
//! latency logs.

pub(crate) mod directory;
pub(crate) mod markdown;
pub(crate) mod parts;
pub(crate) mod report;
pub(crate) mod report_text;
pub(crate) mod saved_run;
pub(crate) mod verdict;
pub(crate) mod workload_shape;
pub(crate) mod write_time;
