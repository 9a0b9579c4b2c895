//! The simulated world: all state of a run, and the steps that advance it from one event to the next.
//!
//! ```text
//!   steps ──┬── traffic      delivers packets, and connects the nodes to each other
//!           ├── users        lets the operator and the clients act
//!           │     └── node_changes       stops and restarts nodes for the operator's jobs
//!           ├── injection    injects faults, and repairs them
//!           │     └── adversary, flips   faults that need precise timing
//!           ├── turns        runs the nodes, and then the checkers
//!           └── world        the state that all these modules work on
//! ```

pub(crate) mod adversary;
pub(crate) mod flips;
pub(crate) mod injection;
pub(crate) mod node_changes;
pub(crate) mod steps;
pub(crate) mod traffic;
pub mod turns;
pub(crate) mod users;
#[expect(
    clippy::module_inception,
    reason = "the folder and its main type have the same name"
)]
pub mod world;
