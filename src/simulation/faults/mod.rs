//! Describes the faults of a simulated run, and draws them from its seed.
//!
//! The modules `world::injection`, `world::flips` and `world::adversary` carry the faults out. The faults of individual
//! disk operations are in `disk::fault`.

pub mod faulty_machine;
pub mod flip;
pub mod schedule;
pub mod succession;
pub mod trials;
