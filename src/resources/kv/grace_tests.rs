//! Tests the grace period that leases get while no *door* (etcd proxy) is serving.

use super::kv_tests::Store;
use super::*;
use alloc::vec;
use core::time::Duration;
use margay_machine::testing::Host;

impl Store {
    /// Returns a store to which a door reported a minute ago that it had started to serve.
    fn attended() -> Self {
        let mut host = Host::new().rebuilding();
        let mut store = Self {
            session: host.open(),
            host,
        };
        store.call(&Attend(None));
        store.rest(60_000);
        store
    }

    fn grant_at_door(&mut self, id: i64, ttl_seconds: u64) {
        self.call(&As(
            Caller::Anonymous,
            GrantWithGrace(Grant { id, ttl_seconds }),
        ))
        .unwrap();
    }

    /// Lets `ms` milliseconds pass in which no door sends `Attend`. Returns the number of leases that remain.
    fn rest(&mut self, ms: u64) -> u64 {
        self.host.pass(Duration::from_millis(ms));
        self.status().leases
    }

    /// Sends `Attend` every 250 ms until all leases have ended. Returns how many milliseconds that took.
    fn serve_to_the_end(&mut self) -> u64 {
        let ended = |_: &u64| {
            self.call(&Attend(Some(u64::MAX)));
            self.rest(250) == 0
        };
        (1..1_000).find(ended).unwrap() * 250
    }
}

#[test]
fn a_lease_ends_in_time_while_any_door_has_served_throughout() {
    let mut store = Store::attended();
    store.grant_at_door(1, 5);
    store.rest(3_000);
    store.call(&Attend(None));
    store.call(&Attend(Some(0)));
    assert_eq!(store.serve_to_the_end(), 2_000);
}

#[test]
fn only_the_lease_of_a_door_waits_for_one_and_not_for_ever() {
    let mut store = Store::attended();
    store.grant_at_door(1, 2);
    store.call(&Revoke(1)).unwrap();
    store.grant(1, 2);
    store.grant_at_door(2, 2);
    store.rest(1_000);
    store.call(&Attend(Some(0)));
    assert_eq!(store.rest(1_000), 1);
    assert_eq!(store.call(&Remaining(2)).remaining_seconds, Some(2));
    assert_eq!([3_599_000, 1_000].map(|it| store.rest(it)), [1, 0]);
}

#[test]
fn a_holder_has_one_more_ttl_after_the_return_of_a_door_however_often_doors_restart() {
    for (ttl_seconds, away_ms, grace_ms) in [
        (5, 3_000, 5_000),
        (5, 60_000, 5_000),
        (900, 899_000, 120_000),
    ] {
        let mut store = Store::attended();
        store.grant_at_door(1, ttl_seconds);
        store.rest(away_ms);
        store.call(&Attend(None));
        assert_eq!(store.serve_to_the_end(), grace_ms);

        store.grant_at_door(1, ttl_seconds);
        store.rest(ttl_seconds * 1_000);
        for left in (0..5).rev() {
            store.call(&Attend(None));
            assert_eq!(store.rest(grace_ms / 5), left.min(1));
        }
    }
}

#[test]
fn each_renewal_earns_a_grace_and_ends_the_wait() {
    let mut store = Store::attended();
    store.grant_at_door(1, 2);
    for _ in 0..3 {
        assert_eq!(store.rest(9_000), 1);
        assert_eq!(store.call(&Renew(vec![1])).unwrap().ttl_seconds, [2]);
    }
    assert_eq!(store.serve_to_the_end(), 2_000);
}

#[test]
fn leases_beyond_one_batch_are_spared_and_set_going() {
    let mut store = Store::new();
    (1..=20_000).for_each(|id| store.grant_at_door(id, 2));
    store.host.advance(Duration::from_secs(9));
    assert_eq!(store.call(&Renew(vec![20_000])).unwrap().ttl_seconds, [2]);
    assert_eq!(store.call(&Remaining(19_999)).remaining_seconds, Some(2));
    assert_eq!(store.rest(9_000), 20_000);
    assert!(store.serve_to_the_end() < 5_000);
}

#[test]
fn a_store_of_version_3_keeps_its_leases_as_they_were() {
    let mut host = Host::of_version(3, &[]).rebuilding();
    let mut store = Store {
        session: host.open(),
        host,
    };
    store.grant(1, 2);
    let is_in_force = |store: &Store| {
        store
            .host
            .query(store.session, &Attendance, |it| it.is_some())
    };
    assert!(!is_in_force(&store));
    store.host.raise();
    assert_eq!(store.rest(2_000), 0);
    assert!(is_in_force(&store));
}

#[test]
fn a_break_counts_for_all_leases_although_the_door_has_not_noticed_it() {
    let mut store = Store::attended();
    store.grant_at_door(1, 2);
    store.grant_at_door(2, 5);
    store.rest(3_000);
    for _ in 0..2 {
        store.call(&Attend(Some(0)));
    }
    assert_eq!(store.serve_to_the_end(), 5_000);
}

#[test]
fn a_renewal_through_an_older_door_ends_the_wait_of_others() {
    let mut store = Store::attended();
    store.grant_at_door(1, 2);
    store.rest(9_000);
    for (caller, left) in [(Caller::Owner, 1), (Caller::Anonymous, 0)] {
        store.call(&RenewAs(vec![(caller, 7)])).unwrap();
        assert_eq!(store.rest(2_000), left);
    }
}
