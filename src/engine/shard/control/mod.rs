//! The control plane: the work that a node does for itself and for the cluster, as opposed to serving the data of
//! keyspaces. Most of it runs on shard 0, which has the node's replica of group 0, the metadata group. The state
//! machine of that group is in `src/engine/admin`.
//!
//! Most modules serve operators. Clients meet two of them: `access` checks their requests, and `cluster_map` tells them
//! where to send those requests.
//!
//! | module | state | responsibility |
//! | --- | --- | --- |
//! | `system_group` | | queries group 0, and proposes commands to it, for the other modules |
//! | `bootstrap` | `BootstrapState` | reserves a new node for a cluster, and forms that cluster |
//! | `manifest` | `Manifest` | holds and writes the manifest, the file with the node's identity |
//! | `nodes` | `NodeTableCopy`, `Departure` | tracks the cluster's nodes; lets a node join, be replaced or leave |
//! | `keyspaces` | | checks requests to create, restore and delete keyspaces |
//! | `changes` | `Changes` | chooses the nodes for each group's replicas, and schedules their moves |
//! | `audit` | `Audit` | delivers the records of operators' commands to group 0 |
//! | `access` | `Access` | checks requests against the roles of their senders |
//! | `boot` | | reads the data directory at startup, before the shards exist |
//! | `options` | | changes the options of a group's state machine |
//! | `recovery` | `PromisedBallot` | does the node's part of a forced recovery after a lost quorum |
//! | `timeouts` | `Timeouts` | applies the settings for the election timeout and for leader leases |
//! | `twins` | `Twins` | admits only one of two processes that run on copies of a data directory |
//! | `upgrade` | | raises the cluster version and the versions of state machines |
//! | `cluster_map` | `MapCache` | builds the map of nodes, keyspaces and leaders for clients |
//!
//! Invariants:
//! * No module here depends on the `Shard` type. Each gets its inputs as parameters, most often a [`SystemGroup`], and
//!   returns a value if the shard must act.
//! * Once the shards run, only shard 0 writes the manifest and the node's stored list of the cluster's nodes.
//! * Commands are proposed to group 0 only on a leader that has applied all entries of earlier terms.

pub(crate) mod access;
pub(crate) mod audit;
pub mod boot;
pub(crate) mod bootstrap;
pub(crate) mod changes;
pub(crate) mod cluster_map;
pub(crate) mod keyspaces;
pub(crate) mod manifest;
pub(crate) mod nodes;
pub(crate) mod options;
pub(crate) mod recovery;
mod system_group;
pub(crate) mod timeouts;
pub(crate) mod twins;
pub(crate) mod upgrade;

use crate::limits::NOT_READY_RETRY_MS;
use margay_wire::refusal::Refusal;

pub(crate) use system_group::SystemGroup;

/// The refusal that asks the sender to retry later, because its request is in progress or cannot be decided yet.
pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

pub(crate) use changes::Changes;
pub(crate) use manifest::Manifest;
pub(crate) use nodes::NodeTableCopy;
