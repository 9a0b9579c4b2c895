//! The programs that the manual quotes, and the first commands of an operator. They run against a real cluster.

use crate::harness::{Cluster, PATIENCE};
use margay_client::QueryLevel;
use margay_client::resources::lock::{Acquired, Holder, Locks, Release};
use margay_client::resources::map::{Get, Map, Put, Reach, Watch};
use margay_client::sync::Client;
use margay_client::{EventError, ReadAt};
use std::error::Error;
use std::time::Duration;

use margay_client::watch::{Update, WatchOptions};
use std::collections::BTreeMap;

use margay_client::resources::queue::Queues;

use margay_client::kv::{self, Start};
use margay_client::resources::kv::{Compare, Field, Keys, Kv, Range, Relation, Step, Txn};
use margay_client::watch::WatchError;

/// The chapters that quote this file.
const CHAPTERS: [&str; 4] = [
    include_str!("../../src/manual/changing.md"),
    include_str!("../../src/manual/clients.md"),
    include_str!("../../src/manual/kv.md"),
    include_str!("../../src/manual/ready.md"),
];

fn greet(addresses: &str) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(addresses)?.within(Duration::from_secs(30));
    let (key, value) = (b"greeting", b"hello");
    let session = client.keyspace::<Map>("kv")?.of(key);
    // The first `?` is for the call, the second for a map that is full.
    session.call(&Put { key, value })??;
    let answer = session.ask(&Get { key }, QueryLevel::Linearizable)?;
    assert_eq!(answer.value()?.ok_or("no such key")?.value, value);
    client.close()?;
    Ok(())
}

fn cache(client: &Client) -> Result<(), Box<dyn Error>> {
    let (key, reach) = (b"mode", Reach::Key);
    let session = client.keyspace::<Map>("kv")?.of(key).open()?;
    let mut events = session.events()?;
    session.call(&Watch { key, reach })??;

    let value = b"read-only";
    let delivered = client
        .keyspace::<Map>("kv")?
        .of(key)
        .call_linearizable(&Put { key, value })?;
    if !delivered.is_received_by_all {
        eprintln!("the mode is set, but a reader may not know it yet");
    }

    loop {
        match events.next_within(Duration::from_secs(30)) {
            Ok(change) if change.version() == delivered.output?.version => return Ok(()),
            Ok(_) | Err(EventError::Resumed) => eprintln!("what is cached may be used"),
            Err(EventError::Suspended) => eprintln!("what is cached may be old"),
            Err(other) => return Err(other.into()),
        }
    }
}

fn pass_on(writer: &Client, reader: &Client) -> Result<(), Box<dyn Error>> {
    let (key, value) = (b"order/7", b"paid");
    let writing = writer.keyspace::<Map>("kv")?.of(key);
    writing.call(&Put { key, value })??;
    let text = writing.token()?.to_string(); // for a header, a message or a file

    let reader = reader.read_at(ReadAt::Nearest);
    reader.at_least(&text.parse()?)?;
    let answer = reader
        .keyspace::<Map>("kv")?
        .of(key)
        .read(&Get { key }, QueryLevel::Causal)?;
    assert_eq!(answer.value()?.ok_or("no such key")?.value, value);
    Ok(())
}

#[derive(Default)]
struct Saved {
    jobs: BTreeMap<Vec<u8>, Vec<u8>>,
    position: Option<String>,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "it is a short example")]
fn mirror(client: &Client, saved: &mut Saved) -> Result<(), Box<dyn Error>> {
    let options = match &saved.position {
        Some(position) => WatchOptions::prefix("jobs/").after(position.parse()?),
        None => WatchOptions::prefix("jobs/").with_present_values(),
    };
    let mut watcher = client.keyspace::<Map>("kv")?.watch(options)?;
    for update in &mut watcher {
        match update? {
            Update::Put { key, value, .. } => drop(saved.jobs.insert(key, value)),
            Update::Deleted { key, .. } => drop(saved.jobs.remove(&key)),
            Update::Reset(_) => saved.jobs.clear(),
            Update::CaughtUp => break, // or go on, to follow the changes
            _ => {}
        }
    }
    saved.position = Some(watcher.position().to_string());
    Ok(())
}

fn set_once(client: &Client, key: &[u8], value: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
    let store = client.session::<Kv>("demo")?;
    let is_new = Compare::new(Keys::One(key), Field::Version(0), Relation::Equal);
    let create = Txn::when(vec![is_new], Txn::put(key, value), Txn::default());
    if store.call(&create)??.has_succeeded() {
        return Ok(value.to_vec());
    }
    let answer = store.ask(&Range::new(Keys::One(key)), QueryLevel::Linearizable)?;
    let page = answer.value()??;
    Ok(page.pairs.first().ok_or("it was deleted")?.value.to_vec())
}

#[derive(Default)]
struct Workers {
    addresses: BTreeMap<Vec<u8>, Vec<u8>>,
    revision: Option<u64>,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "it is a short example")]
fn catch_up(client: &Client, copy: &mut Workers) -> Result<(), Box<dyn Error>> {
    let (store, keys) = (client.keyspace::<Kv>("demo")?, Keys::Prefix(b"workers/"));
    let start = copy.revision.map_or(Start::PresentValues, Start::After);
    let mut watcher = match store.watch_keys(keys, start) {
        Err(WatchError::Compacted(_)) => {
            *copy = Workers::default();
            store.watch_keys(keys, Start::PresentValues)?
        }
        begun => begun?,
    };
    while let Some(update) = watcher.next() {
        match update? {
            kv::Update::Changed(changes) => {
                for change in changes {
                    match change.value {
                        Some(value) => copy.addresses.insert(change.key, value),
                        None => copy.addresses.remove(&change.key),
                    };
                }
                copy.revision = Some(watcher.revision());
            }
            kv::Update::CaughtUp => break, // or go on, to follow the changes
            _ => {}
        }
    }
    Ok(())
}

fn announce(client: &Client, mut serve: impl FnMut() -> bool) -> Result<(), Box<dyn Error>> {
    let store = client.keyspace::<Kv>("demo")?;
    let lease = store.grant_lease(Duration::from_secs(10))?;
    let mut put = margay_client::resources::kv::Put::new(b"workers/7", b"10.0.0.7:80");
    put.lease = Some(lease.id());
    store.of(put.key).call(&Txn::from(Step::Put(put)))??;
    while serve() {
        lease.check()?;
    }
    lease.release()?;
    Ok(())
}

fn with_lock(client: &Client, mut step: impl FnMut(u64)) -> Result<(), Box<dyn Error>> {
    let locks = client.keyspace::<Locks>("locks")?;
    let guard = locks.lock_within("nightly", Duration::from_secs(20))?;
    for _ in 0..3 {
        guard.check()?;
        step(guard.fence());
    }
    guard.release()?;
    Ok(())
}

fn send_mails(client: &Client, mut send: impl FnMut(&[u8]) -> bool) -> Result<(), Box<dyn Error>> {
    let mails = client.keyspace::<Queues>("queues")?.queue("mails");
    mails.push(b"welcome")?;
    let (lease, wait) = (Duration::from_secs(30), Duration::from_millis(100));
    let mut taker = mails.taker();
    while let Some(taken) = taker.take(16, lease, wait)? {
        for (item, receipt) in taken.items.iter().zip(taken.receipts()) {
            match send(&item.bytes) {
                true => mails.acknowledge([receipt])?,
                false => mails.give_back([receipt], Duration::from_secs(60))?,
            }
        }
    }
    Ok(())
}

margay_machine::wire_snapshot! { published_bytes_stay for Locks {
    command Release { fence: 7 } => "2: 07";
    query Holder { name: "a" } => "1: 01 61";
    value Acquired::Granted { fence: 7 } => "00 07";
} }

#[test]
fn the_programs_of_the_manual_run() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::with_groups(1);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["keyspace", "create", "locks", "--machine", "lock"]);
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    cluster.succeeds(&["keyspace", "create", "demo", "--machine", "kv"]);
    cluster.succeeds(&["health", "--wait"]);
    let addresses = cluster.endpoints().join(",");
    greet(&addresses)?;
    let one = Client::connect(&addresses)?.within(PATIENCE);
    let other = Client::connect(&addresses)?.within(PATIENCE);
    cache(&one)?;
    pass_on(&one, &other)?;
    let mut saved = Saved::default();
    for (old, new) in [("jobs/0", "jobs/1"), ("jobs/1", "jobs/2")] {
        cluster.succeeds(&["kv", "delete", "kv", old]);
        cluster.succeeds(&["kv", "put", "kv", new, "build"]);
        mirror(&one, &mut saved)?;
        assert!(saved.jobs.keys().eq([new.as_bytes()]));
    }
    assert_eq!(set_once(&one, b"mode", b"fast")?, b"fast");
    assert_eq!(set_once(&other, b"mode", b"safe")?, b"fast");
    let mut workers = Workers::default();
    announce(&one, || catch_up(&other, &mut workers).is_err())?;
    assert_eq!(workers.addresses.len(), 1);
    catch_up(&other, &mut workers)?;
    assert!(workers.addresses.is_empty());
    let mut fences = Vec::new();
    with_lock(&one, |fence| fences.push(fence))?;
    with_lock(&other, |fence| fences.push(fence))?;
    assert!(fences[2] < fences[3], "{fences:?}");
    send_mails(&one, |mail| mail == b"welcome")?;
    let listed = cluster.succeeds(&["queue", "list", "-o", "json"]);
    assert!(listed.contains(r#""bytes":0"#), "{listed}");
    one.close()?;
    other.close()?;
    cluster.finish();
    Ok(())
}

#[test]
fn the_manual_quotes_these_programs_as_they_are() {
    let source = include_str!("manual.rs");
    for chapter in CHAPTERS {
        let blocks: Vec<&str> = chapter.split("```rust,ignore").skip(1).collect();
        assert!(!blocks.is_empty(), "{:?}", chapter.lines().next());
        for block in blocks {
            let (quoted, _) = block.split_once("```").expect("a block ends");
            assert!(source.contains(quoted), "this file lacks:{quoted}");
        }
    }
}

/// The commands of `margay` in one step of the operator's first chapter, without the name of the program.
fn commands_of_step(heading: &str) -> Vec<&'static str> {
    let chapter = include_str!("../../src/manual/operating.md");
    let (_, rest) = chapter.split_once(heading).expect("the manual has it");
    let block = rest.split("```").nth(1).expect("it has commands");
    let lines = block.lines().filter_map(|it| it.strip_prefix("margay "));
    lines.collect()
}

#[test]
fn a_cluster_is_filled_saved_and_restored_as_the_manual_says() {
    let cluster = Cluster::blank(3);
    let nodes = cluster.endpoints().join(",");
    let backup = cluster.directory().join("backup");
    let backup = backup.to_str().expect("temporary paths are text");
    let run = |line: &str| {
        let words = line.split(' ').map(|word| match word {
            "$newest" => backup,
            other => other,
        });
        cluster.succeeds(&words.collect::<Vec<&str>>())
    };
    // The founding needs the manual's hosts, which `tests/journey` has.
    run(&format!("bootstrap --name prod --nodes {nodes}"));
    for line in commands_of_step("### 4. Let programs in") {
        run(line);
    }
    // The manual leaves this one to a timer.
    run("backup create --to $newest");
    let trial = commands_of_step("### 7. Try a restore");
    let printed: Vec<String> = trial.into_iter().map(run).collect();
    assert!(
        printed.iter().any(|it| it.trim() == "lovelace"),
        "{printed:?}"
    );
    assert!(!cluster.has_keyspace("users-trial"));
}
