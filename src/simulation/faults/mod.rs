//! Describes the faults of a simulated run, and draws them from its seed. The module `world` carries them out, in
//! `injection`, `flips` and `adversary`. The faults of single disk operations are in `disk::fault`.

pub mod faulty_machine;
pub mod flip;
pub mod schedule;
pub mod succession;
pub mod trials;
