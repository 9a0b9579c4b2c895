//! Clients fight for a lock while leaders are killed. Porcupine, a checker that we did not write, judges the history.

use crate::harness::{Cluster, PATIENCE, Porcupine, eventually};
use margay_client::clock::now_ns;
use margay_client::resources::lock::{Acquire, Holder, Locks, Release};
use margay_client::{Options, QueryLevel, sync::Client};
use margay_types::GroupId;
use serde::Serialize;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// One operation, as `porcupine/main.go` reads it. Fence 0 means none.
#[derive(Serialize)]
struct Operation {
    client: usize,
    kind: &'static str,
    fence: u64,
    call: u64,
    end: u64,
}

#[derive(Default)]
struct History {
    operations: Mutex<Vec<Operation>>,
    is_over: AtomicBool,
}

impl History {
    fn note(&self, client: usize, kind: &'static str, operation: impl FnOnce() -> u64) -> u64 {
        let (call, fence) = (now_ns(), operation());
        let done = Operation {
            client,
            kind,
            fence,
            call,
            end: now_ns(),
        };
        self.operations
            .lock()
            .expect("no client has failed")
            .push(done);
        fence
    }

    fn advance(&self) {
        let count = || self.operations.lock().expect("no client has failed").len();
        let wanted = count() + 200;
        eventually("more operations", || (count() >= wanted).ok_or("too few"));
    }
}

fn fight(endpoints: &str, client: usize, history: &History) {
    let options = Options {
        session_timeout_ms: 300_000,
        ..Options::default()
    };
    let connected = Client::connect_with(endpoints, options, PATIENCE).expect("the cluster runs");
    let (locks, name) = (
        connected.session::<Locks>("locks").expect("it was created"),
        "prize",
    );
    let waits = [None, Some(Duration::ZERO), Some(Duration::from_millis(5))]
        .into_iter()
        .cycle();
    for wait in waits.take_while(|_| !history.is_over.load(Ordering::Relaxed)) {
        let fence = history.note(client, "acquire", || {
            let (_, outcome) = locks
                .call_until(&Acquire { name, wait }, |_| true)
                .expect("an outcome");
            if outcome.is_granted { outcome.fence } else { 0 }
        });
        history.note(client, "holder", || {
            let holder = locks
                .ask(&Holder { name }, QueryLevel::Linearizable)
                .expect("an answer");
            holder.value().expect("it decodes").unwrap_or(0)
        });
        if fence > 0 {
            history.note(client, "release", || {
                assert_eq!(locks.call(&Release { fence }), Ok(true));
                fence
            });
        }
    }
}

#[test]
fn the_history_of_a_lock_is_linearizable_although_leaders_die() {
    let mut cluster = Cluster::with_ready_machines();
    let history = Arc::new(History::default());
    let clients = [0, 1, 2, 3].map(|client| {
        let (endpoints, history) = (cluster.endpoints().join(","), Arc::clone(&history));
        std::thread::spawn(move || fight(&endpoints, client, &history))
    });
    for _ in 0..2 {
        history.advance();
        let leader = cluster.leader(GroupId::new(3));
        cluster.nodes[leader].kill();
        history.advance();
        cluster.nodes[leader].start();
    }
    history.is_over.store(true, Ordering::Relaxed);
    clients
        .into_iter()
        .for_each(|client| client.join().unwrap());
    let Some(porcupine) = Porcupine::build(cluster.directory()) else {
        return;
    };
    let verdict = |operations: &[Operation]| porcupine.verdict("lock", operations);
    let mut operations = history.operations.lock().unwrap();
    assert_eq!(verdict(&operations), "Ok");
    let release = operations
        .iter()
        .position(|it| it.kind == "release")
        .unwrap();
    operations.remove(release);
    assert_eq!(
        verdict(&operations),
        "Illegal",
        "two holders at once must be noticed"
    );
}
