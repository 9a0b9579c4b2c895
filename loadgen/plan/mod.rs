//! Describes what a run should do: its options, its payloads and keys, and its mix of reads and writes.
//!
//! For a run at a given rate, this module also computes the send times. They depend only on the options, a seed and the
//! start time, not on the cluster's answers.

pub(crate) mod condition;
pub(crate) mod cores;
pub(crate) mod etcd;
pub(crate) mod fault;
pub(crate) mod keys;
pub(crate) mod nodes;
pub(crate) mod part;
pub(crate) mod rate;
pub(crate) mod reads;
pub(crate) mod schedule;
pub(crate) mod sizing;
pub(crate) mod steps;
pub(crate) mod target;
pub(crate) mod tls;
pub(crate) mod tune;
pub(crate) mod workload;
