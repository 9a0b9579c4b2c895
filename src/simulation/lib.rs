//! A seeded world that runs whole clusters without Linux.
//!
//! ```text
//!   run          a world from a seed, its phases, and the report
//!    │
//!   world        the state of the run, and its steps
//!    │
//!    ├── plan         what the options and the seed decide before the run: keyspaces, rules
//!    ├── checkers     the promises that every run must keep
//!    ├── users        clients with the real protocol, and an operator
//!    ├── node         real shards on a virtual disk, clock and network
//!    ├── faults       what goes wrong, drawn per seed
//!    └── network, disk, trace
//! ```
//!
//! Each module imports only those below it.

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
