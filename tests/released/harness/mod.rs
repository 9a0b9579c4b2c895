//! Real nodes and programs of two versions, side by side.
//!
//! ```text
//!   Version::Released   programs that were built from the released commit, if the environment names their folder
//!   Version::Today      those that Cargo built for this test
//!         │
//!         └──> Cluster ──> Node, Node, Node      each can be started by either
//! ```
//!
//! What does not care who started a node is that of the tests in `tests/cluster`.

mod cluster;
#[path = "../../cluster/harness/host.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod host;
mod keyspaces;
#[path = "../../cluster/harness/load.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod load;
mod node;
mod proxy;
#[path = "../../cluster/harness/raw_client.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod raw_client;
#[path = "../../cluster/harness/session_check.rs"]
mod session_check;
#[path = "../../cluster/harness/skips.rs"]
mod skips;
#[path = "../../cluster/harness/turns.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod turns;
mod version;
#[path = "../../cluster/harness/waiting.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod waiting;

pub(crate) use cluster::Cluster;
pub(crate) use host::name_spaces;
pub(crate) use keyspaces::KEYSPACES;
pub(crate) use load::{Load, Shape};
pub(crate) use node::text;
pub(crate) use proxy::Proxy;
pub(crate) use raw_client::RawClient;
pub(crate) use version::{Version, demand_done};
pub(crate) use waiting::eventually;
