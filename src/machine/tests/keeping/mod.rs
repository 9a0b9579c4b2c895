//! Machines that keep their entries: as their authors would write and test them, and as the host runs them.

mod host;
mod lock;
mod maps;
mod mistakes;
mod queue;

/// How many seeds each machine is checked with.
const SEED_COUNT: u64 = 40;
