//! The state machines that come with Margay, one per module, together with the types of their operations. In the names
//! of this crate, *ready* means ready-made, that is, built in.
//!
//! * `bench` is for the load generator. Its outputs prove that each command is applied exactly once.
//! * `map` stores byte keys and values, with versions for compare-and-set, and notifies watchers of changes.
//! * `kv` has the data model of etcd: transactions, leases, and a history of revisions.
//! * `lock` has named locks, with wait queues and fencing tokens.
//! * `queue` has named work queues, whose items are taken under a lease and then acknowledged.
//!
//! `options` has the settings that users can choose when they create a keyspace with one of these machines.
//!
//! Invariants:
//!
//! * Applying a log entry gives the same result on every replica. So the sizes that count towards a limit are computed
//!   from constants, and are not measurements of memory.
//! * A code change that alters the result of applying an entry must be gated on a new version of the machine or of the
//!   cluster. Each machine still implements its older versions, so that the nodes of a cluster can be upgraded one by
//!   one.

#![no_std]
// The crate `margay-described` builds this same source with the feature `json`. The next line makes its test build
// empty, so that `cargo test --lib` does not run these tests twice.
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

/// A stand-in for `margay_json`. Without the feature `json`, the machines have no JSON descriptions.
#[cfg(not(feature = "json"))]
mod json {
    macro_rules! describe {
        ($($all:tt)*) => {
            None
        };
    }
    pub(crate) use describe;
}

/// Adds the built-in (ready-made) state machines to a registry, under the names by which keyspaces refer to them. If
/// the user registers a machine named `kv`, `lock` or `queue`, it takes precedence over the built-in one.
///
/// # Panics
/// Panics if the name `bench` or `map` is already taken.
#[must_use]
pub fn ready_machines(registry: Registry) -> Registry {
    registry
        .machine::<bench::Bench>("bench")
        .machine::<map::Map>("map")
        .machine_by_default::<lock::Locks>("lock")
        .machine_by_default::<queue::Queues>("queue")
        .machine_by_default::<kv::Kv>("kv")
}

/// Adds the JSON descriptions of the built-in (ready-made) state machines to a catalog.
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

/// The names under which [`ready_machines`] registers the built-in state machines.
pub const READY_NAMES: &[&str] = &["bench", "map", "lock", "queue", "kv"];

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn built_in_machines_are_registered_by_name() {
        let registry = ready_machines(Registry::new());
        assert_eq!(registry.names().collect::<Vec<_>>(), READY_NAMES);
        assert_eq!(registry.takes_options("bench", &[]), Ok(true));
        assert!(registry.takes_options("other", &[]).is_err());
    }

    #[test]
    fn user_machines_override_lock_queue_and_kv() {
        for name in ["lock", "queue", "kv"] {
            let later = ready_machines(Registry::new()).machine::<map::Map>(name);
            let earlier = ready_machines(Registry::new().machine::<map::Map>(name));
            for registry in [later, earlier] {
                assert_eq!(registry.version(name), registry.version("map"));
            }
        }
    }
}
