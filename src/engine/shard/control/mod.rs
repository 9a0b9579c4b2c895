//! The control plane: what a node does for itself and for the cluster, mostly on shard 0. No client's command passes
//! through here.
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
//! | `nodes` | `NodeCopy`, `Leaving` | which nodes there are, and how one joins, is replaced or leaves |
//! | `keyspaces` | | whether a keyspace may be created, restored or deleted |
//! | `changes` | `Changes` | on which nodes the replicas of each group should be, and which groups move now |
//! | `audit` | `Audit` | how the commands of operators get into group 0 |
//! | `cluster_map` | | what clients learn of nodes, keyspaces and leaders |
//!
//! No part knows the shard. Each gets what it needs as parameters, most often a [`SystemGroup`], and returns a value
//! if the shard must act. The machine of group 0 is in `admin`.

pub(crate) mod audit;
pub(crate) mod bootstrap;
pub(crate) mod changes;
pub(crate) mod cluster_map;
pub(crate) mod keyspaces;
pub(crate) mod manifest;
pub(crate) mod nodes;
mod system_group;

use crate::limits::NOT_READY_RETRY_MS;
use margay_wire::refusal::Refusal;

pub(crate) use system_group::SystemGroup;

/// Tells the sender to retry: what it asks for is under way, or cannot be decided yet.
pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
