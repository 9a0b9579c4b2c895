//! Clusters for the tests of applications: real nodes that live as long as a test.
//!
//! ```
//! use margay::testing::Cluster;
//!
//! // Once in each program of tests: the server that the nodes run.
//! margay::testing::server!(margay::Server::new().ready_machines());
//!
//! #[test]
//! fn orders_outlive_a_node() {
//!     let mut cluster = Cluster::start(3);
//!     cluster.create_keyspace("orders", "map", 1);
//!     // Connect a client to `cluster.endpoints()`, and put something in.
//!     cluster.kill_node(cluster.leader("orders"));
//!     // It is still there.
//! }
//! ```
//!
//! A cluster of three nodes takes a second to start. It uses free ports of this machine and a temporary folder, so
//! many tests can run at once, each with its own. Tests can also share one in a `static`. When a test fails, the end
//! of each node's log is printed. However the tests end, the nodes end with them. Their folder is removed, at the
//! latest by the next run.
//!
//! # Faults and changes
//!
//! [`Cluster`] kills, stops and starts a node by its number. The rest is on the [`Node`]:
//!
//! ```no_run
//! # let mut cluster = margay::testing::Cluster::start(3);
//! cluster.node(1).pause(); // its machine hangs
//! cluster.node(1).resume();
//!
//! cluster.stop_node(2);
//! cluster.node_mut(2).set_binary("next/my-server"); // an upgrade
//! cluster.start_node(2);
//!
//! let third = cluster.node_mut(3);
//! third.wipe(); // a new disk
//! third.change_port(); // and a new address
//! third.start();
//! cluster.margay(&["node", "replace", "3", &cluster.node(3).address()]);
//!
//! let fourth = cluster.add_node(); // blank, until a command makes it a member
//! ```
//!
//! [`Node::new`] makes a node by itself, for a test that forms the cluster in its own way. [`Process`] runs any other
//! program until the test ends, and [`Port`] finds a port for it.
//!
//! # What the nodes run
//!
//! Each node is a process, as in production, so [`Cluster::kill_node`] is a real kill. Starting one takes
//! about three milliseconds.
//!
//! The processes run the program of the tests itself: Cargo has already built it, with your machines in it, in whatever
//! package the tests are. [`server!`] adds a test named `margay_server` to the program. In an ordinary run it does
//! nothing. In the process of a node it becomes the server, and never returns.
//!
//! To test the very binary that you deploy, name it. Cargo builds the binaries of a package for the tests in its folder
//! `tests`:
//!
//! ```no_run
//! # macro_rules! env { ($name:literal) => { $name }; }
//! let cluster = margay::testing::Cluster::of(env!("CARGO_BIN_EXE_my-server"), 3);
//! ```
//!
//! # What the host needs
//!
//! Linux, and a local file system. The nodes live in `target/tmp`, or below `TMPDIR` if that is set.

#![allow(
    clippy::test_attr_in_doctest,
    reason = "it shows how a test is written; `tests/testing.rs` runs such tests"
)]

mod cluster;
mod left_over;
mod node;
mod port;
mod process;
mod program;
mod starter;
mod test_folder;

#[doc(inline)]
pub use crate::testing_server as server;
pub use cluster::Cluster;
pub use node::Node;
pub use port::Port;
pub use process::Process;
#[doc(hidden)]
pub use program::become_server;

/// Makes the program of these tests the server that the nodes of [`Cluster::start`] run. Write it once, beside the
/// tests; the argument is the [`Server`](crate::Server) with your machines.
#[doc(hidden)]
#[macro_export]
macro_rules! testing_server {
    ($server:expr) => {
        #[test]
        fn margay_server() {
            $crate::testing::become_server(|| $server);
        }
    };
}
