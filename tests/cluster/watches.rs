//! The watch of the library, and what `margay kv` makes of it.

use crate::harness::{Cluster, PATIENCE, Verb, eventually, replica};
use margay_client::Options;
use margay_client::resources::map::{Delete, Map, Put};
use margay_client::sync::{Client, Keyspace, Watcher};
use margay_client::watch::{Interruption, ResetReason, Update, WatchError, WatchOptions};
use margay_types::GroupId;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::time::Duration;

const KV: GroupId = GroupId::new(2);

type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

fn with_timeout(session_timeout_ms: u32) -> Options {
    Options {
        session_timeout_ms,
        ..Options::default()
    }
}

fn keyspace(cluster: &Cluster, name: &str, session_timeout_ms: u32) -> Keyspace<Map> {
    let options = with_timeout(session_timeout_ms);
    let client = Client::connect_with(&cluster.endpoints().join(","), options, PATIENCE);
    client
        .and_then(|it| it.keyspace(name))
        .expect("it was created")
}

fn put(kv: &Keyspace<Map>, key: &[u8], value: &[u8]) -> u64 {
    let written = kv.of(key).call(&Put { key, value }).expect("it is led");
    written.expect("it has room").version
}

fn delete(kv: &Keyspace<Map>, key: &[u8]) {
    kv.of(key).call(&Delete { key }).expect("it is led");
}

fn next(watcher: &mut Watcher) -> Update {
    let next = watcher.next_within(PATIENCE).expect("the watch goes on");
    next.expect("an update comes")
}

/// Applies updates to a copy until it is complete and has these keys. Returns the other updates.
fn follow(watcher: &mut Watcher, copy: &mut Keys, wanted: &Keys) -> Vec<Update> {
    let (mut others, mut is_complete) = (Vec::new(), false);
    while !(is_complete && copy == wanted) {
        let update = next(watcher);
        if let Update::Put { key, value, .. } = update {
            copy.insert(key, value);
        } else if let Update::Deleted { key, .. } = update {
            copy.remove(&key);
        } else {
            is_complete = update == Update::CaughtUp;
            copy.retain(|_, _| !matches!(update, Update::Reset(_)));
            others.push(update);
        }
    }
    others
}

#[test]
fn a_watch_of_a_spread_keyspace_goes_on_from_each_of_its_positions() {
    let cluster = Cluster::with_ready_machines();
    let create = [
        "keyspace",
        "create",
        "wide",
        "--machine",
        "map",
        "--groups",
        "3",
        "--spread",
    ];
    cluster.succeeds(&create);
    cluster.demand_agreement(GroupId::SYSTEM);
    let (kv, mut wanted) = (keyspace(&cluster, "wide", 60_000), Keys::new());
    let (all, mut copy) = (|| WatchOptions::prefix("a"), Keys::new());
    let mut write = |number: u8, value: u8| {
        put(&kv, &[b'a', number], &[value]);
        wanted.insert(vec![b'a', number], vec![value]);
    };
    (0..12).for_each(|number| write(number, 0));
    let mut watcher = kv.watch(all().with_present_values()).unwrap();
    // The program stops after each update, and a key changes that it may have seen or not.
    for number in 0..8 {
        if let Update::Put { key, value, .. } = next(&mut watcher) {
            copy.insert(key, value);
        }
        write(number, 1);
        let position = watcher.position().to_string();
        watcher = kv.watch(all().after(position.parse().unwrap())).unwrap();
    }
    assert_eq!(follow(&mut watcher, &mut copy, &wanted), [Update::CaughtUp]);
    let position = watcher.position();

    put(&kv, b"b", b"stays");
    let deleted = cluster.succeeds(&["kv", "delete", "wide", "a", "--prefix"]);
    assert_eq!(deleted.trim(), "deleted 12 keys");
    assert!((0..12).all(|_| matches!(next(&mut watcher), Update::Deleted { .. })));
    let mut late = kv.watch(all().after(position.clone())).unwrap();
    assert_eq!(
        follow(&mut late, &mut copy.clone(), &Keys::new()),
        [Update::CaughtUp]
    );

    let reset = [Update::Reset(ResetReason::OtherPosition), Update::CaughtUp];
    let mut other = kv
        .watch(WatchOptions::prefix("b").after(position.clone()))
        .unwrap();
    let stays = Keys::from([(b"b".to_vec(), b"stays".to_vec())]);
    assert_eq!(follow(&mut other, &mut copy.clone(), &stays), reset);

    cluster.succeeds(&["keyspace", "delete", "wide", "--yes"]);
    assert_eq!(
        watcher.find_map(Result::err),
        Some(WatchError::KeyspaceDeleted)
    );
    assert_eq!(watcher.next(), None);
    cluster.succeeds(&create);
    cluster.demand_agreement(GroupId::SYSTEM);
    let mut anew = keyspace(&cluster, "wide", 60_000)
        .watch(all().after(position))
        .unwrap();
    assert_eq!(follow(&mut anew, &mut copy, &Keys::new()), reset);
}

#[test]
fn versions_of_a_keyspace_that_is_made_anew_are_higher_and_old_ones_reset_a_watch() {
    let cluster = Cluster::with_ready_machines();
    let old = put(&keyspace(&cluster, "kv", 60_000), b"a", b"old");
    cluster.succeeds(&["keyspace", "delete", "kv", "--yes"]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.demand_agreement(GroupId::SYSTEM);
    let kv = keyspace(&cluster, "kv", 60_000);
    assert!(put(&kv, b"a", b"new") > old + 1_000);
    let mut watcher = kv.watch(WatchOptions::key("a").after_version(old)).unwrap();
    let wanted = Keys::from([(b"a".to_vec(), b"new".to_vec())]);
    assert_eq!(
        follow(&mut watcher, &mut Keys::new(), &wanted),
        [Update::Reset(ResetReason::OtherPosition), Update::CaughtUp]
    );
}

#[test]
fn a_watch_says_that_it_is_cut_off_and_what_it_cannot_deliver() {
    let cluster = Cluster::with_ready_machines();
    let kv = keyspace(&cluster, "kv", 60_000);
    let (old, prefix) = (put(&kv, b"a/old", b"0"), || WatchOptions::prefix("a/"));
    let mut watcher = keyspace(&cluster, "kv", 2_000).watch(prefix()).unwrap();
    while next(&mut watcher) != Update::CaughtUp {}
    let position = watcher.position();
    cluster.nodes.iter().for_each(|node| node.pause());
    let told = next(&mut watcher);
    cluster.nodes.iter().for_each(|node| node.resume());
    assert_eq!(told, Update::Interrupted(Interruption::Suspended));
    while next(&mut watcher) != Update::CaughtUp {}

    let long = [&b"a/"[..], &vec![7; 800 << 10]].concat();
    put(&kv, &long, b"1");
    while !matches!(next(&mut watcher), Update::Put { key, .. } if key == long) {}
    delete(&kv, &long);
    let beginning = loop {
        if let Update::DeletedLongKey { beginning, .. } = next(&mut watcher) {
            break beginning;
        }
    };
    assert!(beginning.len() > 60_000 && long.starts_with(&beginning));
    drop(watcher);

    // Deletions of other keys fill the memory of the map.
    for number in 0..14 {
        put(&kv, &vec![number; 60 << 10], b"");
        delete(&kv, &vec![number; 60 << 10]);
    }
    let mut one = kv
        .watch(WatchOptions::key("a/old").after_version(old))
        .unwrap();
    assert_eq!(
        next(&mut one),
        Update::CaughtUp,
        "it still has that version"
    );
    let (mut late, version) = (
        kv.watch(prefix().after(position.clone())).unwrap(),
        position.version(KV),
    );
    let mut copy = Keys::from([(b"a/gone".to_vec(), Vec::new())]);
    let told = follow(
        &mut late,
        &mut copy,
        &Keys::from([(b"a/old".to_vec(), b"0".to_vec())]),
    );
    assert_eq!(
        told,
        [
            Update::Reset(ResetReason::Forgotten { version }),
            Update::CaughtUp
        ]
    );
    let shell = cluster.operator(&[
        "kv",
        "watch",
        "kv",
        "a/",
        "--prefix",
        "--after",
        &old.to_string(),
    ]);
    assert_eq!(shell.status.code(), Some(5), "{shell:?}");
}

#[test]
fn a_map_that_was_never_written_can_be_watched_after_version_1() {
    let cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    let words = [
        "kv", "watch", "kv", "a", "--prefix", "--after", "1", "--count", "1",
    ];
    let mut watch = Verb::start(&cluster, &words);
    watch.says("watching after version");
    cluster.succeeds(&["kv", "put", "kv", "a", "first"]);
    watch.demand_exit(0);
    assert_eq!(watch.says("put\ta\t"), "first");
}

#[test]
fn a_program_that_reads_too_slowly_catches_up_with_the_last_values() {
    let cluster = Cluster::with_ready_machines();
    cluster.succeeds(&[
        "keyspace",
        "create",
        "one",
        "--machine",
        "map",
        "--replicas",
        "1",
    ]);
    cluster.demand_agreement(GroupId::SYSTEM);
    let (kv, mut wanted) = (keyspace(&cluster, "one", 60_000), Keys::new());
    let mut watcher = kv.watch(WatchOptions::prefix("")).unwrap();
    // More than the client keeps for a reader. The events about `gone` are among those that it drops.
    for number in 0..320_u32 {
        let (key, value) = (
            vec![(number % 3) as u8],
            number.to_le_bytes().repeat(15_000),
        );
        put(&kv, &key, &value);
        wanted.insert(key, value);
        match number {
            0 => _ = put(&kv, b"gone", b""),
            20 => delete(&kv, b"gone"),
            _ => {}
        }
    }
    let told = follow(&mut watcher, &mut Keys::new(), &wanted);
    let lost = Update::Interrupted(Interruption::EventsLost);
    assert_eq!(told, [Update::CaughtUp, lost, Update::CaughtUp]);
}

#[test]
fn watches_on_tokio_are_apart_and_lose_nothing_when_they_are_cancelled() {
    let cluster = Cluster::with_ready_machines();
    let (addresses, options) = (cluster.endpoints().join(","), with_timeout(2 * 60_000));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let client = margay_client::Client::connect_with(&addresses, options, PATIENCE).await;
        let kv = client.unwrap().keyspace::<Map>("kv").await.unwrap();
        let mut kept = kv.watch(WatchOptions::key("k")).await.unwrap();
        drop(kv.watch(WatchOptions::key("k")).await.unwrap());
        let _ =
            tokio::time::timeout(Duration::from_millis(1), kv.watch(WatchOptions::key("k"))).await;
        assert_eq!(kept.next().await, Some(Ok(Update::CaughtUp)));
        for size in [1, 70_000] {
            assert!(
                tokio::time::timeout(Duration::ZERO, kept.next())
                    .await
                    .is_err()
            );
            let (key, value) = (b"k".to_vec(), vec![7; size]);
            let written = kv
                .of(&key)
                .call(&Put {
                    key: &key,
                    value: &value,
                })
                .await;
            let version = written.unwrap().unwrap().version;
            assert_eq!(
                kept.next().await,
                Some(Ok(Update::Put {
                    key,
                    version,
                    value
                }))
            );
        }
        drop(kept);
        let node = &cluster.nodes[cluster.leader(KV)];
        let only_writer = async {
            while replica(node, KV).map(|it| it.sessions) != Ok(1) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(PATIENCE, only_writer)
            .await
            .expect("the watches close their sessions");
    });
}

#[test]
fn a_watch_in_a_shell_names_each_large_value_that_it_leaves_out() {
    let cluster = Cluster::with_ready_machines();
    let kv = keyspace(&cluster, "kv", 60_000);
    let watch = Verb::start(&cluster, &["kv", "watch", "kv", "k"]);
    watch.says("watching");
    watch.signal(Signal::STOP);
    let [first, second, last] = b"abc".map(|byte| put(&kv, b"k", &vec![byte; 70_000]));
    watch.signal(Signal::CONT);
    watch.says(&format!("{last}\tput\tk\tc"));
    eventually("a word about the others", || {
        let printed = watch.printed();
        let is_named = |version| printed.contains(&format!("left out: version {version} of k"));
        // On a host that stalls for the whole timeout of the session, the watch catches up instead.
        let is_told = is_named(first) && is_named(second) || printed.contains("session has ended");
        is_told.ok_or(printed.len())
    });
}
