//! The simulated users of the cluster, who reach it over the network: clients that run a random workload, and an
//! operator who performs administrative jobs.
//!
//! ```text
//!   client                 runs the real client protocol
//!     workload             draws commands and queries, and tracks sessions
//!     client_variation     draws clock drift and read strategies
//!     dialing              maps addresses to nodes, and imitates simpler clients
//!     client_event         converts the protocol's completions
//!     query_tracker        checks that no query sees too old a state
//!     session_status       checks that the application learns of suspended sessions
//!   history, deliveries    record the answers and events of all clients
//!
//!   operator               forms the cluster, creates keyspaces, upgrades versions, and more
//!     job                  the operator's requests; also limit_job, move_job and node_change_job
//!
//!   keepers, publisher     state machines that exist only for the simulation
//! ```

pub mod client;
pub(crate) mod client_event;
pub(crate) mod client_variation;
pub mod deliveries;
pub(crate) mod dialing;
pub mod history;
pub mod job;
pub mod keepers;
pub mod limit_job;
pub mod move_job;
pub mod node_change_job;
pub mod operator;
pub mod publisher;
pub(crate) mod query_tracker;
pub(crate) mod session_status;
pub mod workload;
