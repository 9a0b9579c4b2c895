//! Crash tests of the log on a virtual disk with faults. Acknowledged data must be there, other data is there or gone
//! as a whole, and damage is named. Every failure prints the seed and the crash point that repeat it.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on says so by panicking"
)]

#[path = "crash_points.rs"]
mod crash_points;
#[path = "damage.rs"]
mod damage;
#[path = "file_systems.rs"]
mod file_systems;
#[path = "forgery.rs"]
mod forgery;
#[path = "large_segments.rs"]
mod large_segments;
#[path = "model.rs"]
mod model;
#[path = "mutants.rs"]
mod mutants;
#[path = "rare_damage.rs"]
mod rare_damage;
#[path = "remains.rs"]
mod remains;
#[path = "space.rs"]
mod space;
#[path = "terms.rs"]
mod terms;
#[path = "workload.rs"]
mod workload;
#[path = "world.rs"]
mod world;
