//! Describes a run before it starts: its options, its operations and, for an open loop (a run that sends on a
//! schedule), the send times. The plan depends only on the options and a seed, never on what happens during the run.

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
