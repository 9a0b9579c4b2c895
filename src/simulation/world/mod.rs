//! The world: everything that a run consists of, and everything that happens in it from one event to the next.
//!
//! ```text
//!   steps ──┬── traffic      what nodes send and receive
//!           ├── users        the operator and the clients act ──> machines
//!           ├── injection    faults and repairs ──> adversary, flips
//!           ├── turns        nodes run, and checkers look
//!           └── world        the state, below all of them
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
