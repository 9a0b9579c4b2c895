//! Manages the cluster that the load generator measures. The generator either starts that cluster itself, or connects
//! to an existing one. This module also injects faults, and measures the resources that the nodes use.

pub(crate) mod build;
pub(crate) mod cluster;
pub(crate) mod coverage;
pub(crate) mod data_directory;
pub(crate) mod faults;
mod keyspace;
pub(crate) mod leadership;
#[path = "../../src/testing/left_over.rs"]
pub(crate) mod left_over;
#[path = "../../src/testing/port.rs"]
#[allow(unreachable_pub, reason = "the library offers it to tests")]
pub(crate) mod port;
#[path = "../../src/testing/process.rs"]
#[allow(unreachable_pub, dead_code, reason = "the library offers it to tests")]
mod process;
pub(crate) mod processes;
pub(crate) mod shard_usage;
pub(crate) mod usage;
