//! The users of the cluster, who reach it over the network: clients with a workload, and an operator with errands.
//!
//! ```text
//!   workload ──> client ──news──> history     the real protocol, and the answers
//!     habits ────┘└──> questions, standing    strategies; what queries may see; suspension
//!     errand ──> operator                     forms the cluster, creates keyspaces, raises versions
//! ```

pub mod client;
pub(crate) mod dialing;
pub mod ears;
pub mod errand;
pub(crate) mod habits;
pub mod herald;
pub mod history;
pub mod keepers;
pub mod limiting;
pub mod moving;
pub(crate) mod news;
pub mod operator;
pub(crate) mod questions;
pub mod reshaping;
pub(crate) mod standing;
pub mod workload;
