//! The machines that come with Margay, one per file, with the types of their operations.
//!
//! * `bench` is for the load generator. Its outputs prove that each command is applied exactly once.
//! * `map` stores byte keys and values, with versions for compare-and-set, and tells watchers of changes.
//! * `kv` has the data model of etcd: revisions with their history, transactions and leases.
//! * `lock` has named locks, with waiting and fences.
//! * `queue` has named work queues, whose items are taken under a lease and acknowledged.
//!
//! `options` has the settings that users can choose when they create a keyspace with one of these machines.

#![no_std]
// `cargo test --lib` would otherwise run all tests a second time, in the crate with the descriptions.
#![cfg(not(all(test, feature = "json")))]

extern crate alloc;

pub mod bench;
#[cfg(feature = "json")]
mod defaults;
mod key;
pub mod kv;
pub mod lock;
pub mod map;
pub mod options;
mod prefetched_map;
pub mod queue;
mod shared_bytes;

#[cfg(feature = "json")]
use margay_json as json;
use margay_machine::Registry;

/// Without the feature, the machines have no descriptions.
#[cfg(not(feature = "json"))]
mod json {
    macro_rules! describe {
        ($($all:tt)*) => {
            None
        };
    }
    pub(crate) use describe;
}

/// Adds these machines to a registry, under the names that keyspaces use.
#[must_use]
pub fn ready_machines(registry: Registry) -> Registry {
    registry
        .machine::<bench::Bench>("bench")
        .machine::<map::Map>("map")
        .machine_by_default::<lock::Locks>("lock")
        .machine_by_default::<queue::Queues>("queue")
        .machine_by_default::<kv::Kv>("kv")
}

/// Adds their descriptions to a catalog.
#[cfg(feature = "json")]
#[must_use]
pub fn ready_descriptions(catalog: json::Catalog) -> json::Catalog {
    catalog
        .ready::<bench::Bench>("bench")
        .ready::<map::Map>("map")
        .ready::<lock::Locks>("lock")
        .ready::<queue::Queues>("queue")
        .ready::<kv::Kv>("kv")
}

/// The names under which [`ready_machines`] registers them.
pub const READY_NAMES: &[&str] = &["bench", "map", "lock", "queue", "kv"];

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn the_ready_machines_are_known_by_name() {
        let registry = ready_machines(Registry::new());
        assert_eq!(registry.names().collect::<Vec<_>>(), READY_NAMES);
        assert_eq!(registry.takes_options("bench", &[]), Ok(true));
        assert!(registry.takes_options("other", &[]).is_err());
    }

    #[test]
    fn a_program_keeps_its_own_machines_called_like_the_later_ready_ones() {
        for name in ["lock", "queue", "kv"] {
            let later = ready_machines(Registry::new()).machine::<map::Map>(name);
            let earlier = ready_machines(Registry::new().machine::<map::Map>(name));
            for registry in [later, earlier] {
                assert_eq!(registry.version(name), registry.version("map"));
            }
        }
    }
}
