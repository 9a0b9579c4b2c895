//! Describes what a run should do: its options, its payloads and keys, its mix of reads and writes and, if it sends at
//! a given rate, the send times. The send times depend only on the options, a seed and the start time, not on the
//! cluster's answers.

pub(crate) mod condition;
pub(crate) mod etcd;
pub(crate) mod fault;
pub(crate) mod keys;
pub(crate) mod nodes;
pub(crate) mod rate;
pub(crate) mod reads;
pub(crate) mod schedule;
pub(crate) mod steps;
pub(crate) mod target;
pub(crate) mod tls;
pub(crate) mod tune;
pub(crate) mod workload;
