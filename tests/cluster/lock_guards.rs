//! The lock of the client library.

use crate::harness::{Cluster, PATIENCE, eventually};
use core::assert_matches;
use margay_client::resources::lock::{Holder, Locks, Refused};
use margay_client::sync::{Client, Keyspace};
use margay_client::{LockError, LockLoss, LockState, Options, QueryLevel};
use std::task::{Context, Waker};
use std::time::Duration;

/// A session that was left behind outlasts the patience of a test.
const LONG_MS: u32 = 600_000;

fn options(session_timeout_ms: u32) -> Options {
    Options {
        session_timeout_ms,
        ..Options::default()
    }
}

fn locks(cluster: &Cluster, keyspace: &str, timeout_ms: u32) -> Keyspace<Locks> {
    let client = Client::connect_with(
        &cluster.endpoints().join(","),
        options(timeout_ms),
        PATIENCE,
    );
    let client = client.expect("the cluster runs");
    client.keyspace(keyspace).expect("it was created")
}

#[test]
fn a_lock_passes_on_when_its_guard_is_released_dropped_or_unwound() {
    let cluster = Cluster::one_with_locks();
    let spread = ["--machine", "lock", "--groups", "3", "--spread"];
    cluster.succeeds(&[&["keyspace", "create", "many"], &spread[..]].concat());
    let locks = locks(&cluster, "many", LONG_MS);
    for name in ["a", "b", "c", "d"] {
        let first = locks.try_lock(name).expect("it is free");
        let asked = locks
            .of(name)
            .ask(&Holder { name }, QueryLevel::Linearizable);
        assert_eq!(asked.expect("it answers").value(), Ok(Some(first.fence())));
        assert_eq!(locks.try_lock(name).err(), Some(LockError::Taken));
        let waited = locks.lock_within(name, Duration::from_millis(30));
        assert_eq!(waited.err(), Some(LockError::Taken));
        let withdrawn = locks.request_lock(name, None).expect("it has a place");
        let next = locks
            .request_lock(name, Some(PATIENCE))
            .expect("it has a place");
        assert!(next.is_queued());
        drop(withdrawn);
        assert_eq!(first.doubted(Duration::ZERO), None);
        let fence = first.fence();
        assert_eq!(first.release(), Ok(()));
        let second = next.granted().expect("it is next");
        assert!(second.fence() > fence);
        let work = std::thread::spawn(move || {
            let _held = second;
            std::panic::resume_unwind(Box::new(()))
        });
        assert!(work.join().is_err());
        let third = locks.lock_within(name, PATIENCE).expect("it was released");
        assert_eq!(third.release(), Ok(()));
    }
    let refused = LockError::Refused(Refused::NameTooLong);
    assert_eq!(locks.lock(&"n".repeat(2_000)).err(), Some(refused));
}

#[test]
fn a_future_that_is_dropped_at_any_step_leaves_no_lock() {
    let cluster = Cluster::one_with_locks();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("there are descriptors").block_on(async {
        let addresses = cluster.endpoints().join(",");
        let client = margay_client::Client::connect_with(&addresses, options(LONG_MS), PATIENCE);
        let client = client.await.expect("the cluster runs");
        let locks = client
            .keyspace::<Locks>("locks")
            .await
            .expect("it is there");
        // Each poll takes it one step on: to the opening, the request, and the queue. It never takes the last answer.
        for (polls, is_taken) in (1..=3).flat_map(|polls| [(polls, false), (polls, true)]) {
            let holder = match is_taken {
                true => Some(locks.lock("a").await.expect("it is free")),
                false => None,
            };
            let mut future = Box::pin(locks.lock("a"));
            for _ in 0..polls {
                if future
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_ready()
                {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            drop((future, holder));
            let next = locks.lock_within("a", PATIENCE).await;
            assert_eq!(next.expect("nothing is left").release().await, Ok(()));
        }
    });
}

/// Its client stands still whenever the test does not run the runtime, as in a stopped process.
#[test]
fn a_stopped_program_is_handed_no_stale_grant_and_knows_of_its_loss_at_once() {
    let cluster = Cluster::one_with_locks();
    let others = locks(&cluster, "locks", LONG_MS);
    let first = others.lock("a").expect("it is free");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("there are descriptors");
    let (request, held) = runtime.block_on(async {
        let addresses = cluster.endpoints().join(",");
        let client = margay_client::Client::connect_with(&addresses, options(3_000), PATIENCE);
        let client = client.await.expect("the cluster runs");
        let locks = client
            .keyspace::<Locks>("locks")
            .await
            .expect("it is there");
        let request = locks.request_lock("a", None).await.expect("it has a place");
        (request, locks.lock("b").await.expect("it is free"))
    });
    assert_eq!(first.release(), Ok(()));
    let _next = ["a", "b"].map(|name| others.lock(name).expect("its holder expires"));
    assert_eq!(held.check(), Err(LockLoss::Unconfirmed));
    let granted = runtime.block_on(request.granted());
    assert_matches!(granted, Err(LockError::Lost(_)));
    assert_eq!(runtime.block_on(held.lost()), LockLoss::Unconfirmed);
}

#[test]
fn a_holder_that_is_cut_off_is_told_and_its_loss_is_final() {
    let cluster = Cluster::one_with_locks();
    let held = locks(&cluster, "locks", 3_000)
        .lock("a")
        .expect("it is free");
    cluster.nodes[0].pause();
    assert_ne!(held.doubted(PATIENCE), None);
    assert_eq!(held.lost(PATIENCE), Some(LockLoss::Unconfirmed));
    // The time of the group has stood still, so the session is confirmed again.
    let expiry_ns = held.expiry_ns();
    cluster.nodes[0].resume();
    eventually("a renewal", || (held.expiry_ns() > expiry_ns).ok_or(()));
    let next = locks(&cluster, "locks", LONG_MS).lock_within("a", PATIENCE);
    assert!(next.expect("a lost lock is released").fence() > held.fence());
    assert_eq!(held.state(), LockState::Lost(LockLoss::Unconfirmed));
    assert_eq!(held.release(), Err(LockLoss::Unconfirmed.into()));
}
