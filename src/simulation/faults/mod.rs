//! The faults of a run, except those of disks. They are drawn and described here; `world::injection` and
//! `world::adversary` carry them out.

pub mod faulty_machine;
pub mod flip;
pub mod schedule;
pub mod succession;
pub mod trials;
