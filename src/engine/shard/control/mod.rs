//! The control plane: what a node does for itself and for the cluster, mostly on shard 0. Only `access` sees the
//! commands of clients.
//!
//! ```text
//!   operators ─┬─> bootstrap ──────────────> manifest     who this node is, on its disk
//!              ├─> nodes ───────────────┐        ^
//!              ├─> keyspaces ─> changes ┼─> system_group  asks group 0, and proposes commands to it
//!              └─> audit ───────────────┤
//!   clients ─────> cluster_map ─────────┘
//! ```
//!
//! | part | state | what it decides |
//! | --- | --- | --- |
//! | `bootstrap` | `Founding` | which cluster a blank node is reserved for, and when that is formed |
//! | `manifest` | `Manifest` | what the node's manifest says, and when it is written |
//! | `nodes` | `NodeTableCopy`, `Leaving` | which nodes there are, and how one joins, is replaced or leaves |
//! | `keyspaces` | | whether a keyspace may be created, restored or deleted |
//! | `changes` | `Changes` | on which nodes the replicas of each group should be, and which groups move now |
//! | `audit` | `Audit` | how the commands of operators get into group 0 |
//! | `access` | `Access` | what principals may do |
//! | `boot` | | what a start reads, before there is a shard |
//! | `options` | | whether the options of a keyspace may change |
//! | `recovery` | `Promise` | which run of a forced recovery the node follows |
//! | `timeouts` | `Timeouts` | when the election timeout changes, and whether leaders use leases |
//! | `twins` | `Twins` | which of two processes with the same data directory is let in |
//! | `upgrade` | | which rules and machine versions are in force |
//! | `cluster_map` | | what clients learn of nodes, keyspaces and leaders |
//!
//! No part knows the shard. Each gets what it needs as parameters, most often a [`SystemGroup`], and returns a value
//! if the shard must act. The machine of group 0 is in `admin`.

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

/// Tells the sender to retry: what it asks for is under way, or cannot be decided yet.
pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

pub(crate) use changes::Changes;
pub(crate) use manifest::Manifest;
pub(crate) use nodes::NodeTableCopy;
