//! The users of the cluster, who reach it over the network: clients with a workload, and an operator with errands.
//!
//! ```text
//!   workload ──> client ──news──> history     the real protocol, and the answers
//!     habits ────┘└──> questions, standing    strategies; what queries may see; suspension
//!     errand ──> operator                     forms the cluster, creates keyspaces, raises versions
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
