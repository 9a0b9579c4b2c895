//! The watcher and the lease that the client library has for the machine `kv`.

use crate::harness::{Cluster, PATIENCE, eventually};
use margay_client::kv::{Change, LeaseError, LeaseLoss, Start, Update};
use margay_client::resources::kv::{
    Changes, FreeRoom, Keys, Kv, Position, Put, Refused, Revoke, Step, Txn,
};
use margay_client::sync::{Client, Keyspace, KvWatcher};
use margay_client::watch::WatchError;
use margay_client::{GroupId, Options, QueryLevel};
use std::time::Duration;

const JOBS: Keys<'_> = Keys::Prefix(b"jobs/");

/// The shortest that a store grants, and a second for a busy host.
const TTL: Duration = Duration::from_secs(3);

fn store(cluster: &Cluster) -> Keyspace<Kv> {
    cluster.succeeds(&["keyspace", "create", "store", "--machine", "kv"]);
    cluster.demand_agreement(GroupId::SYSTEM);
    let client = Client::connect(&cluster.endpoints().join(",")).expect("the cluster runs");
    let store = client.within(PATIENCE).keyspace("store");
    store.expect("it was created")
}

fn commit(kv: &Keyspace<Kv>, txn: &Txn<'_>) -> u64 {
    let committed = kv.of("").call(txn).expect("it is led");
    committed.expect("it is valid").revision
}

fn put_with(kv: &Keyspace<Kv>, key: &[u8], lease: i64) -> u64 {
    let mut put = Put::new(key, b"up");
    put.lease = Some(lease);
    commit(kv, &Step::Put(put).into())
}

fn changes(watcher: &mut KvWatcher) -> Vec<Change> {
    loop {
        let next = watcher.next_within(PATIENCE).expect("the watch goes on");
        if let Update::Changed(changes) = next.expect("an update comes") {
            return changes;
        }
    }
}

#[test]
fn a_watcher_gets_each_revision_once_and_whole_while_its_leader_is_killed() {
    let mut cluster = Cluster::with_groups(1);
    let kv = store(&cluster);
    let lease = kv.grant_lease(PATIENCE).unwrap();
    // More keys than a page has, and a value that is longer than its piece in a page.
    let keys: Vec<String> = (0..2_100).map(|it| format!("jobs/{it:04}")).collect();
    for some in keys.chunks(700) {
        let puts = some.iter().map(|key| Txn::put(key.as_bytes(), b""));
        commit(&kv, &puts.fold(Txn::default(), Txn::and));
    }
    let long: Vec<u8> = (0..=250).cycle().take(700_000).collect();
    let first = commit(&kv, &Txn::put(b"jobs/long", &long));
    let mut watcher = kv.watch_keys(JOBS, Start::PresentValues).unwrap();
    let present = changes(&mut watcher);
    assert_eq!((present.len(), watcher.revision()), (2_101, first));
    assert!(present[2_100].value == Some(long));

    let mut written = vec![(commit(&kv, &Txn::delete(JOBS)), 2_101)];
    for round in 0..6 {
        if round == 3 {
            let leader = cluster.leader(kv.of("").group());
            cluster.nodes[leader].kill();
        }
        commit(&kv, &Txn::put(b"other", b""));
        written.push((put_with(&kv, b"jobs/leased", lease.id()), 1));
        let seen = changes(&mut watcher);
        assert_eq!((seen[0].revision, seen.len()), written[round]);
    }
    let mut later = kv
        .watch_keys(JOBS, Start::After(watcher.revision()))
        .unwrap();
    assert_eq!(lease.release(), Ok(()));
    for watcher in [&mut watcher, &mut later] {
        assert_eq!(changes(watcher)[0].revision, written[6].0);
        assert_eq!(changes(watcher)[0].value, None);
    }
}

/// Its client stands still whenever the test does not run the runtime, as in a stopped process.
#[test]
fn a_stopped_program_knows_that_its_lease_is_lost_and_misses_no_change() {
    let cluster = Cluster::one_with_locks();
    let others = store(&cluster);
    let mut witness = others.watch_keys(JOBS, Start::Now).unwrap();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("there are descriptors");
    let (mut watcher, lease) = runtime.block_on(async {
        let options = Options {
            session_timeout_ms: 2_000,
            ..Options::default()
        };
        let addresses = cluster.endpoints().join(",");
        let client = margay_client::Client::connect_with(&addresses, options, PATIENCE);
        let kv = client.await.unwrap().keyspace::<Kv>("store").await.unwrap();
        let mut watcher = kv.watch_keys(JOBS, Start::Now).await.unwrap();
        assert_eq!(watcher.next().await, Some(Ok(Update::CaughtUp)));
        (watcher, kv.grant_lease(TTL).await.unwrap())
    });
    put_with(&others, b"jobs/leased", lease.id());
    let written = [(); 2].map(|()| Update::Changed(changes(&mut witness)));
    assert_eq!(lease.check(), Err(LeaseLoss::Unconfirmed));
    assert!(!watcher.is_current());

    let mut seen = Vec::new();
    let resumed = async {
        while !watcher.is_current() || seen.len() < 2 {
            // Most of these futures are dropped.
            if let Ok(next) = tokio::time::timeout(Duration::ZERO, watcher.next()).await {
                let update = next.unwrap().unwrap();
                seen.extend(matches!(update, Update::Changed(_)).then_some(update));
            }
        }
        assert_eq!(lease.lost().await, LeaseLoss::Unconfirmed);
    };
    let resumed = runtime.block_on(async { tokio::time::timeout(PATIENCE, resumed).await });
    assert_eq!((resumed, seen), (Ok(()), written.to_vec()));
}

#[test]
fn a_lease_lives_until_it_is_dropped_revoked_or_cut_off() {
    let cluster = Cluster::one_with_locks();
    let kv = store(&cluster);
    let refused = LeaseError::Refused(Refused::TtlTooLong);
    assert_eq!(kv.grant_lease(Duration::MAX).err(), Some(refused));
    let [held, revoked] = [(); 2].map(|()| kv.grant_lease(TTL).unwrap());
    let dropped = kv.grant_lease(PATIENCE * 10).unwrap();
    put_with(&kv, b"jobs/held", held.id());
    put_with(&kv, b"jobs/dropped", dropped.id());
    let mut watcher = kv.watch_keys(JOBS, Start::Now).unwrap();
    drop(dropped);
    assert_eq!(changes(&mut watcher)[0].key, b"jobs/dropped");
    kv.of("").call(&Revoke(revoked.id())).unwrap().unwrap();
    assert_eq!(revoked.lost(PATIENCE), Some(LeaseLoss::Ended));
    assert_eq!(held.lost(TTL), None);

    cluster.nodes[0].pause();
    assert_eq!(held.lost(PATIENCE), Some(LeaseLoss::Unconfirmed));
    cluster.nodes[0].resume();
    assert_eq!(held.release(), Err(LeaseLoss::Unconfirmed.into()));
    assert_eq!(changes(&mut watcher)[0].key, b"jobs/held");
}

#[test]
fn a_watcher_says_that_its_revision_was_compacted() {
    let cluster = Cluster::one_with_locks();
    let kv = store(&cluster);
    // It reads one page at most before its program takes an update.
    let mut behind = kv.watch_keys(JOBS, Start::Now).unwrap();
    let value = vec![0; 300_000];
    let written = [(); 6].map(|()| commit(&kv, &Txn::put(b"jobs/long", &value)));
    let (known, newest) = (written[0] - 1, written[5]);
    // Unlike `Compact`, this has a short grace.
    kv.of("").call(&FreeRoom).unwrap();
    let compacted = WatchError::Compacted(newest);
    let begin = |revision| kv.watch_keys(JOBS, Start::After(revision)).err();
    assert_eq!(begin(known), Some(compacted.clone()));
    assert_eq!(begin(newest - 1), None);
    assert_eq!(begin(newest + 1), Some(WatchError::FutureRevision));
    eventually("the end of the grace", || {
        let query = Changes::new(Keys::One(b""), Position::after(known));
        let answer = kv.of("").ask(&query, QueryLevel::Sequential).unwrap();
        answer.value().unwrap().err().ok_or("it can be read")
    });
    let ended = loop {
        match behind.next_within(PATIENCE) {
            Ok(update) => assert!(update.is_some()),
            Err(error) => break error,
        }
    };
    assert_eq!((ended, behind.next()), (compacted, None));
}
