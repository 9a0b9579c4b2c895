//! The operations that are sent, and when. They follow from the options and a seed, never from what happens in the run.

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
