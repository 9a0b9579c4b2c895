//! Programs on Tokio that make more calls than any limit, drop them anywhere, and end without closing.

use crate::harness::{Cluster, PATIENCE, eventually};
use core::assert_matches;
use margay_client::resources::lock::Locks;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::resources::queue::Queues;
use margay_client::watch::{Update, WatchOptions};
use margay_client::{Client, Conclusion, LockError, Options, QueryLevel, sync};
use margay_types::Random;
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// A session that was left behind outlasts the patience of a test.
fn lasting() -> Options {
    Options {
        session_timeout_ms: 600_000,
        ..Options::default()
    }
}

fn start() -> (Cluster, Runtime, String) {
    let cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "keys", "--machine", "map"]);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "queues",
        "--machine",
        "queue",
        "--options",
        "tries_max=1",
    ]);
    let endpoints = cluster.endpoints().join(",");
    (
        cluster,
        Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime"),
        endpoints,
    )
}

/// Drops a future when it is pending after so many further polls.
async fn cut<F: Future>(mut polls: u64, future: F) -> Option<F::Output> {
    let mut future = std::pin::pin!(future);
    std::future::poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending if polls == 0 => Poll::Ready(None),
        Poll::Pending => {
            polls -= 1;
            Poll::Pending
        }
    })
    .await
}

fn until_sessions_are(cluster: &Cluster, count: u32) {
    eventually("the end of the sessions", || {
        let groups = cluster.nodes[0].status().map_err(|_| u32::MAX)?.groups;
        let open: u32 = groups.iter().map(|it| it.sessions).sum();
        (open == count).ok_or(open)
    });
}

#[test]
fn calls_beyond_every_limit_end_and_leave_nothing_held() {
    let (cluster, runtime, endpoints) = start();
    let program = async {
        let client = Client::connect_with(&endpoints, lasting(), PATIENCE)
            .await
            .unwrap();
        let (locks, keys) = (
            client.keyspace::<Locks>("locks").await.unwrap(),
            client.keyspace::<Map>("keys").await.unwrap(),
        );
        let (mut random, mut tasks, key) = (Random::new(58), JoinSet::new(), &b"key"[..]);
        for number in 0..24_000_u32 {
            // The first ones are more than the queue has places.
            let (kind, polls) = if number < 6_000 {
                (0, u64::MAX)
            } else {
                (random.below(40), *random.pick(&[0, 1, 2, 3, u64::MAX]))
            };
            let (locks, keys, name) = (locks.clone(), keys.clone(), number.to_string());
            let call = async move {
                let session = keys.of(key);
                match kind {
                    0..4 => match locks.try_lock(&name).await {
                        Err(LockError::Call(error)) => Err(error),
                        granted => {
                            drop(granted.unwrap());
                            Ok(())
                        }
                    },
                    4 => session.open().await.map(drop),
                    5 => {
                        drop(keys.watch(WatchOptions::key(name)).await);
                        Ok(())
                    }
                    6 => session.token().await.map(drop),
                    7..24 => session.call(&Put { key, value: key }).await.map(drop),
                    _ => session
                        .ask(&Get { key }, QueryLevel::Linearizable)
                        .await
                        .map(drop),
                }
            };
            tasks.spawn(cut(polls, Box::pin(call)));
        }
        for error in tasks
            .join_all()
            .await
            .into_iter()
            .filter_map(|it| it?.err())
        {
            assert_ne!(error.conclusion(), Conclusion::Refused, "{error}");
        }
        keys.of(key)
            .call(&Put { key, value: key })
            .await
            .unwrap()
            .unwrap();
        client
    };
    let client = runtime
        .block_on(async { tokio::time::timeout(3 * PATIENCE, program).await })
        .expect("every call ends");
    std::thread::scope(|scope| {
        let (sender, ended) = tokio::sync::oneshot::channel::<()>();
        scope.spawn(|| runtime.block_on(ended));
        until_sessions_are(&cluster, 1);
        drop((sender, client));
    });
}

#[test]
fn a_take_that_is_dropped_costs_no_try() {
    let (_cluster, runtime, endpoints) = start();
    runtime.block_on(async {
        let client = Client::connect_with(&endpoints, lasting(), PATIENCE)
            .await
            .unwrap();
        let queue = client
            .keyspace::<Queues>("queues")
            .await
            .unwrap()
            .queue("jobs");
        queue
            .push_all([&b"job"[..]; 21], Duration::ZERO)
            .await
            .unwrap();
        let mut taker = queue.taker();
        for polls in (0..3).cycle().take(20) {
            let taken = match cut(polls, taker.take(1, PATIENCE, PATIENCE)).await {
                Some(taken) => taken,
                None => taker.take(1, PATIENCE, PATIENCE).await,
            };
            queue
                .acknowledge(taken.unwrap().unwrap().receipts())
                .await
                .unwrap();
        }
        assert!(cut(0, taker.take(1, PATIENCE, PATIENCE)).await.is_none());
        taker.close().await.unwrap();
        let summary = queue.summary().await.unwrap().unwrap();
        assert_eq!([summary.waiting, summary.leased, summary.dead], [1, 0, 0]);
    });
}

#[test]
fn the_lock_of_a_program_that_ends_is_free() {
    let (cluster, runtime, endpoints) = start();
    runtime.block_on(async {
        let client = Client::connect_with(&endpoints, lasting(), PATIENCE)
            .await
            .unwrap();
        let _guard = client
            .keyspace::<Locks>("locks")
            .await
            .unwrap()
            .try_lock("job")
            .await
            .unwrap();
    });
    drop(runtime);
    until_sessions_are(&cluster, 0);
    let client = sync::Client::connect_with(&endpoints, lasting(), PATIENCE).unwrap();
    assert!(
        client
            .keyspace::<Locks>("locks")
            .unwrap()
            .try_lock("job")
            .is_ok()
    );
}

#[test]
fn a_watcher_knows_of_a_pause_before_its_task_has_run() {
    let (_cluster, runtime, endpoints) = start();
    runtime.block_on(async {
        let options = Options {
            session_timeout_ms: 2_000,
            ..Options::default()
        };
        let client = Client::connect_with(&endpoints, options, PATIENCE)
            .await
            .unwrap();
        let mut watcher = client
            .keyspace::<Map>("keys")
            .await
            .unwrap()
            .watch(WatchOptions::key("mode"))
            .await
            .unwrap();
        for _ in 0..2 {
            while watcher.next().await.unwrap().unwrap() != Update::CaughtUp
                || !watcher.is_current()
            {}
            std::thread::sleep(Duration::from_secs(2));
            assert!(!watcher.is_current());
            assert_matches!(
                cut(0, watcher.next()).await,
                Some(Some(Ok(Update::Interrupted(_))))
            );
        }
    });
}
