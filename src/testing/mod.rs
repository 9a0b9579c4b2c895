//! Runs clusters of real server processes for the tests of applications. The processes end with the test.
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
//! A cluster of three nodes takes about a second to start. It uses free ports of this host and a temporary folder, so
//! many tests can run concurrently, each with its own cluster. Tests can also share a cluster in a `static`.
//!
//! When a test fails, the end of each node's log is printed. The nodes end with the tests, even if the test process is
//! killed. Their folder is removed, at the latest by the next run.
//!
//! # Faults and changes
//!
//! [`Cluster`] can kill, stop and start a node by its number. The other faults and changes are methods of [`Node`]:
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
//! [`Node::new`] creates a standalone node, for a test that forms the cluster in its own way. [`Process`] runs any
//! other program until the test ends, and [`Port`] finds a free port for such a program.
//!
//! # What the nodes run
//!
//! Each node is a separate process, as in production, so [`Cluster::kill_node`] really kills it. Starting a process
//! takes about three milliseconds.
//!
//! The nodes run the test executable itself. Cargo has already built that executable, and it contains your state
//! machines, whichever package the tests are in. [`server!`] adds a test named `margay_server` to the executable. In an
//! ordinary test run, that test does nothing. In a node's process, it runs the server and never returns.
//!
//! To test the exact binary that you deploy, pass its path. Cargo builds a package's binaries for the tests in the
//! package's `tests` folder:
//!
//! ```no_run
//! # macro_rules! env { ($name:literal) => { $name }; }
//! let cluster = margay::testing::Cluster::of(env!("CARGO_BIN_EXE_my-server"), 3);
//! ```
//!
//! # What the host needs
//!
//! The tests need Linux and a local file system. The nodes keep their data in `target/tmp`, or below `TMPDIR` if that
//! is set.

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

/// Lets the test executable act as the server that the nodes of [`Cluster::start`] run. Invoke this macro once in each
/// test executable, next to the tests. The argument is the [`Server`](crate::Server) with your state machines.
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
