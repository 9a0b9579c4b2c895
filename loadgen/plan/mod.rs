//! Describes a run before it starts: its options, its operations and, if it sends at a given rate, the send times.
//! These depend only on the options and a seed, not on what happens during the run.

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
