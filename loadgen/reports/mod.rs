//! The results of a run: JSON for programs, text for people, and a directory with the JSON and the latency logs.

pub(crate) mod directory;
pub(crate) mod report;
pub(crate) mod report_text;
pub(crate) mod saved_run;
pub(crate) mod verdict;
pub(crate) mod write_time;
