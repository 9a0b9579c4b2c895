//! A deterministic simulator that runs whole Margay clusters in one thread, and checks their guarantees under faults.
//!
//! Bugs in a distributed system often depend on a rare order of events, which a test with real processes can hardly
//! repeat. Here, the real engine and the real client protocol run on a virtual clock, network and disk instead of
//! Linux. One *seed* determines all random choices of a run. The nodes, clients and network of a run are called its
//! *world*.
//!
//! The modules are:
//!
//! * `run` builds a world from a seed, takes it through the phases of a run, and reports the result.
//! * `world` holds the state of the run, and advances it from event to event.
//! * `plan` draws the keyspaces, the cluster version and the operator's jobs before the run starts.
//! * `checkers` verifies the guarantees that every run must keep.
//! * `users` has the clients, which speak the real protocol, and a simulated operator.
//! * `node` runs the real engine on a virtual disk, clock and network.
//! * `faults` draws what goes wrong, and when.
//! * `network` and `disk` are the virtual network and disk, and `trace` records what happens.
//!
//! Invariants:
//! * The same seed and options give the same run.
//! * Each module imports only modules that come after it in the list above.

pub mod checkers;
pub mod disk;
pub mod faults;
pub mod network;
pub mod node;
pub mod plan;
pub mod run;
pub mod trace;
pub mod users;
pub mod world;

// Tests and benchmarks of other crates use these.
pub use disk::fault as disk_fault;
pub use node::booting;
pub use plan::keepers::keepers_of;
#[cfg(feature = "mutants")]
pub use run::finder;
pub use run::setup;
pub use users::job;
