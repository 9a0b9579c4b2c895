//! The code that subcommands share to run or examine a node on this host. It covers the node's settings, data
//! directory, identity, CPU cores and diagnostic log. It also supports the node's two child processes: the door (etcd
//! proxy) and the gateway (JSON proxy).

pub(crate) mod capacity;
pub(crate) mod certificates;
pub(crate) mod checkpoint_reserve;
pub(crate) mod data_directory;
pub(crate) mod door;
pub(crate) mod exposure;
pub(crate) mod first_opening;
pub(crate) mod heartbeat;
pub(crate) mod identity;
pub(crate) mod interruption;
mod likely_mistakes;
pub(crate) mod logging;
pub(crate) mod marker;
pub(crate) mod old_format;
pub(crate) mod ownership;
pub(crate) mod parent;
pub(crate) mod parent_node;
pub(crate) mod placement;
mod runtime_failure;
pub(crate) mod settings;
pub(crate) mod startup_wait;
#[cfg_attr(
    not(feature = "etcd"),
    expect(dead_code, reason = "only a door waits for a store")
)]
pub(crate) mod takeover;

pub(crate) use runtime_failure::runtime_failure;
