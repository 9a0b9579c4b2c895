//! Tests how a `kv` store frees history when it is nearly full, or when its nodes are short of disk space or memory.

use super::kv_tests::{ALL, Store, put};
use super::space_policy::DELETION_BYTES;
use super::*;
use core::time::Duration;
use margay_machine::Apply;

const SECOND: Duration = Duration::from_secs(1);

fn has_cleanup(store: &Store) -> bool {
    store.host.host().cleanup().is_some()
}

/// Puts 128 new keys.
fn put_many(store: &mut Store, batch: u32, lease: i64) {
    let keys: [_; 128] =
        core::array::from_fn(|at| (batch * 128 + u32::try_from(at).unwrap()).to_be_bytes());
    let puts = keys.iter().map(|key| put(key, Some(b""), Some(lease)));
    store.call(&puts.fold(Txn::default(), Txn::and)).unwrap();
}

/// The puts replace nothing, so they add no history. Their entries in the list of changes must still be reclaimed
/// before the deletion can be.
#[test]
fn a_cleanup_frees_all_history_within_two_seconds_and_is_then_over() {
    let mut store = Store::new();
    (0..40).for_each(|batch| put_many(&mut store, batch, 0));
    assert!(!has_cleanup(&store));
    let revision = store.call(&Txn::delete(ALL)).unwrap().revision;
    store.call(&Txn::put(b"a", b"b")).unwrap();
    store.call(&Compact(revision - 1)).unwrap();
    assert!(has_cleanup(&store));

    store.call(&FreeRoom);
    let past_count = |store: &Store| store.host.machine().state.versions.past_count();
    store.host.pass(SECOND);
    assert_eq!(
        past_count(&store),
        2 * 40 * 128,
        "reads that are under way go on"
    );
    store.host.pass(SECOND);
    assert!(past_count(&store) == 0 && !has_cleanup(&store));
}

#[test]
fn on_full_nodes_leases_expire_no_faster_than_their_history_is_freed() {
    let mut store = Store::new();
    for batch in 0..400 {
        let lease = store
            .call(&Grant {
                id: 0,
                ttl_seconds: 5,
            })
            .unwrap()
            .id;
        put_many(&mut store, batch, lease);
    }
    let (mut rounds, mut past_count_max) = (0, 0);
    while has_cleanup(&store) && rounds < 20 {
        store.call(&FreeRoom);
        for _ in 0..4 {
            past_count_max = past_count_max.max(store.host.machine().state.versions.past_count());
            store.host.pass(SECOND / 2);
        }
        rounds += 1;
    }
    assert!(
        (1..2 * KEYS_AT_ONCE_MAX).contains(&past_count_max),
        "{past_count_max}"
    );
    assert!(rounds < 20, "all but a few leases have ended");
    store.host.pass(3 * SECOND);
    assert_eq!(store.host.machine().state.leases.count(), 0);
}

#[test]
fn a_deletion_weighs_as_much_as_the_keys_that_it_finds() {
    let mut store = Store::new();
    let lease = store
        .call(&Grant {
            id: 0,
            ttl_seconds: 5,
        })
        .unwrap()
        .id;
    put_many(&mut store, 0, 0);
    put_many(&mut store, 1, lease);
    let kv = store.host.machine();
    assert_eq!(kv.growth_bytes(&Txn::delete(ALL)), 256 * DELETION_BYTES);
    assert_eq!(kv.growth_bytes(&Revoke(lease)), 128 * DELETION_BYTES);
    assert_eq!(kv.changed_items(&Revoke(lease)), 129);
    assert_eq!(kv.growth_bytes(&Txn::delete(Keys::Prefix(b"none"))), 0);
}

#[test]
fn a_store_reserves_what_its_large_leases_need_to_expire_also_after_a_restart() {
    let mut store = Store::new();
    let reserve = |store: &Store| {
        margay_machine::Machine::fullness(store.host.machine())
            .unwrap()
            .reserve_bytes
    };
    let grant = Grant {
        id: 0,
        ttl_seconds: 5,
    };
    let leases = [(); 2].map(|()| store.call(&grant).unwrap().id);
    assert_eq!(reserve(&store), Some(0));
    (0..90).for_each(|batch| put_many(&mut store, batch, leases[usize::from(batch < 40)]));
    store.host.rebuild();
    assert_eq!(reserve(&store), Some(90 * 128 * DELETION_BYTES as u64));
    store.call(&Revoke(leases[0])).unwrap();
    assert_eq!(reserve(&store), Some(40 * 128 * DELETION_BYTES as u64));
}

/// The *floor* is the revision below which history is freed. Freeing a large deletion moves it one past the current
/// revision. The next deletion is then made at the floor's own revision, and must be freed too.
#[test]
fn each_cleanup_frees_a_deletion_whatever_the_size_of_the_one_before() {
    let (mut store, mut first) = (Store::new(), 0_u32);
    (0..350).for_each(|batch| put_many(&mut store, batch, 0));
    for count in [10_000, 3_000, 10_000, 10_000, 3_000, 3_000] {
        let (from, to) = (first.to_be_bytes(), (first + count).to_be_bytes());
        store.call(&Txn::delete(Keys::Between(&from, &to))).unwrap();
        first += count;
        store.call(&FreeRoom);
        store.host.pass(3 * SECOND);
        assert!(!has_cleanup(&store), "after {first} keys");
    }
}

/// For two minutes, overwrites keys that take a quarter of the store. Returns the shortest *grace period*, which is the
/// time between a compaction and the freeing of its history.
fn overwrite(puts_per_tick: u32) -> Duration {
    const TICK: Duration = Duration::from_millis(250);
    let mut store = Store::limited(1 << 20, 0);
    let mut keys = (0..1_000_u32).cycle();
    let (mut floor, mut grace, mut shortest) = (0, Duration::ZERO, Duration::MAX);
    for _ in 0..480 {
        for key in keys.by_ref().take(puts_per_tick as usize) {
            store.put(&key.to_be_bytes(), b"value");
        }
        if store.host.machine().state.history.is_in_grace() {
            grace += TICK;
        }
        store.host.pass(TICK);
        let now = store.host.machine().state.history.floor();
        if core::mem::replace(&mut floor, now) != now {
            shortest = shortest.min(core::mem::take(&mut grace));
        }
    }
    shortest
}

/// Scaled to the default size limit, this write rate corresponds to 150,000 puts of 256 bytes per second.
#[test]
fn history_that_grows_faster_than_its_grace_allows_refuses_no_put() {
    assert!(overwrite(40) < 2 * SECOND);
}

#[test]
fn history_that_leaves_room_keeps_its_whole_grace() {
    assert!((9 * SECOND..11 * SECOND).contains(&overwrite(10)));
}
