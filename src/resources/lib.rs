//! The machines that come with Margay, one per file, with the types of their operations.
//!
//! * `bench` is for the load generator. Its outputs prove that each command is applied exactly once.
//! * `map` stores byte keys and values, with versions for compare-and-set, and tells watchers of changes.
//! * `lock` has named locks, with waiting and fences.
//!
//! `options` has the settings that users can choose when they create a keyspace with one of these machines.

#![no_std]

extern crate alloc;

pub mod bench;
mod key;
pub mod lock;
pub mod map;
pub mod options;
mod shared_bytes;

use margay_machine::Registry;

/// Adds these machines to a registry, under the names that keyspaces use.
#[must_use]
pub fn ready_machines(registry: Registry) -> Registry {
    registry
        .machine::<bench::Bench>("bench")
        .machine::<map::Map>("map")
        .machine_by_default::<lock::Locks>("lock")
}

/// The names under which [`ready_machines`] registers them.
pub const READY_NAMES: &[&str] = &["bench", "map", "lock"];

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn the_ready_machines_are_known_by_name() {
        let registry = ready_machines(Registry::new());
        assert_eq!(
            registry.names().collect::<Vec<_>>(),
            ["bench", "map", "lock"]
        );
        assert_eq!(registry.takes_options("bench", &[]), Ok(true));
        assert!(registry.takes_options("queue", &[]).is_err());
    }

    #[test]
    fn a_program_keeps_its_own_machine_called_lock() {
        let later = ready_machines(Registry::new()).machine::<map::Map>("lock");
        let earlier = ready_machines(Registry::new().machine::<map::Map>("lock"));
        for registry in [later, earlier] {
            assert_eq!(registry.version("lock"), registry.version("map"));
        }
    }
}
