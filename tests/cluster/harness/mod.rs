//! Real nodes, a load that checks every answer, and faults.
//!
//! ```text
//!   test ──> Cluster ──> Node, Node, Node     processes: kill, stop, pause, start again
//!     │                    ▲   ▲   ▲
//!     ├────> Dev                              a process that starts nodes of its own
//!     └────> Load ─────────┴───┴───┘          a thread: sessions, outputs, what they prove
//! ```
//!
//! The sessions of the load compute what the machine `bench` must answer: a correct output proves that no earlier
//! command was lost, doubled or swapped. At the end of a test all replicas have the same effect chain, and every node
//! ends with exit code 0. A test that fails prints the last lines of each node's log.
//!
//! * A test does not sleep; it asks until the answer is there. The only pauses are faults that last.
//! * Ports are below 32768, where the kernel takes none for outgoing connections. A socket in the abstract name space
//!   claims each, so two runs at once do not collide, and a killed run leaves nothing behind.
//! * Nodes are those of `margay::testing`, and die with the tests. A few clusters run at once, and a test that measures
//!   or floods runs alone: see `turns`.
//! * Mounts (`ramfs`, a read-only bind, a table of names) and clocks are made in a name space of the child, by root or
//!   in a user name space. A loop device, another user, and `Wire`, a network name space behind a virtual wire that can
//!   be cut silently, need root.

mod cluster;
mod dev;
mod files;
mod host;
mod http;
mod lease;
mod load;
mod node;
mod porcupine;
mod queue;
mod raw_client;
mod session_check;
mod signs;
mod skips;
mod turns;
mod verb;
mod waiting;
mod wire;

pub(crate) use cluster::{Cluster, KEYSPACE, replica};
pub(crate) use dev::Dev;
pub(crate) use files::{
    bytes_below, copy_data, put_copy_back, segments, settle, wait_for_witness,
    wait_for_written_commit,
};
pub(crate) use host::{after, is_root, name_spaces};
pub(crate) use http::Http;
pub(crate) use lease::Lease;
pub(crate) use load::{Load, Shape};
pub(crate) use node::{
    Node, demand_logged, formatted, found_until, has_io_uring, margay, node_on, text,
};
pub(crate) use porcupine::Porcupine;
pub(crate) use queue::Queue;
pub(crate) use raw_client::RawClient;
pub(crate) use signs::{demand_hangup, demand_printed};
pub(crate) use skips::skip;
pub(crate) use turns::{take_turn, take_turn_alone};
pub(crate) use verb::Verb;
pub(crate) use waiting::{PATIENCE, eventually, now, pass};
pub(crate) use wire::Wire;
