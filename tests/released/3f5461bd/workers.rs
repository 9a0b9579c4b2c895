//! A program with queues, guards of locks, watchers, tokens, sessions of its own and the machine `kv`: first with
//! threads, and then on Tokio.
//!
//! The argument is the list of addresses. It needs the keyspaces `work` (queues), `store` (`kv`), `notes`, `locks` and
//! `spread`. It ends well if everything was answered as it must be, however often it runs.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

mod notes;

use margay_client::resources::kv::{self, Compare, Field, Keys, Kv, Range, Relation, Step, Txn};
use margay_client::resources::lock::Locks;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::resources::queue::{Queues, Receipt, Taken};
use margay_client::sync::{Client, LockGuard, OwnSession, Queue, Taker, Watcher};
use margay_client::watch::{Update, WatchOptions};
use margay_client::{ClientState, QueryLevel, ReadAt, SessionState, Token};
use notes::{Erase, Notes, Read, Write};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const LEASE: Duration = Duration::from_secs(600);

type Done = Result<(), Box<dyn Error>>;

fn main() -> Done {
    let addresses = std::env::args().nth(1).ok_or("which addresses?")?;
    let one = Client::connect(&addresses)?.within(TIMEOUT);
    let other = Client::connect(&addresses)?.within(TIMEOUT);
    use_queue(&one)?;
    use_lock(&one, &other)?;
    use_watcher(&one, &other)?;
    use_token(&one, &other)?;
    use_store(&one)?;
    use_notes(&one)?;
    assert_eq!(one.state(), ClientState::Connected);
    one.close()?;
    other.close()?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    // On a task, so that the futures must be `Send`.
    let task =
        runtime.spawn(async move { on_tokio(&addresses).await.map_err(|it| it.to_string()) });
    runtime.block_on(task)??;
    println!("done");
    Ok(())
}

fn use_queue(client: &Client) -> Done {
    let queues = client.keyspace::<Queues>("work")?;
    let mails: Queue = queues.queue("mails");
    mails.push(b"first")?;
    mails.push_all([&b"second"[..], b"third"], Duration::ZERO)?;
    assert!(queues.list()?.iter().any(|it| it.name == "mails"));
    let mut taker: Taker = mails.taker();
    let taken: Taken = taker.take(2, LEASE, TIMEOUT)?.ok_or("two are there")?;
    assert_eq!(taken.items[0].bytes, b"first");
    assert!(mails.extend(taken.fence, LEASE)?);
    let receipts: Vec<Receipt> = taken.receipts().collect();
    mails.acknowledge([receipts[0]])?;
    mails.give_back([receipts[1]], LEASE)?;
    let summary = mails.summary()?.ok_or("it exists")?;
    assert_eq!(
        (summary.waiting, summary.delayed, summary.leased),
        (1, 1, 0)
    );
    let third = taker.take(2, LEASE, TIMEOUT)?.ok_or("one is there")?;
    mails.put_back(third.receipts())?;
    taker.close()?;
    assert_eq!(mails.retry()?, Some(0));
    assert_eq!(mails.purge_dead()?, Some(0));
    assert!(mails.purge()?.is_some());
    mails.delete()?;
    assert!(mails.summary()?.is_none());
    Ok(())
}

fn use_lock(one: &Client, other: &Client) -> Done {
    let (mine, theirs) = (
        one.keyspace::<Locks>("locks")?,
        other.keyspace::<Locks>("locks")?,
    );
    let guard: LockGuard = mine.lock_within("guarded", TIMEOUT)?;
    guard.check()?;
    assert!(
        theirs
            .lock_within("guarded", Duration::from_millis(50))
            .is_err()
    );
    let fence: u64 = guard.fence();
    guard.release()?;
    let next = theirs.lock_within("guarded", TIMEOUT)?;
    assert!(next.fence() > fence);
    Ok(next.release()?)
}

fn use_watcher(writer: &Client, reader: &Client) -> Done {
    let key = b"watched/1";
    let writing = writer.keyspace::<Map>("spread")?.of(key);
    writing.call(&Put { key, value: b"old" })??;
    let keyspace = reader.keyspace::<Map>("spread")?;
    let mut watcher: Watcher =
        keyspace.watch(WatchOptions::prefix("watched/").with_present_values())?;
    let mut values = Vec::new();
    for update in &mut watcher {
        match update? {
            Update::Put { value, .. } => values.push(value),
            Update::CaughtUp => break,
            _ => {}
        }
    }
    assert_eq!(values, [b"old"]);
    let position = watcher.position().to_string();
    drop(watcher);
    writing.call(&Put { key, value: b"new" })??;
    let mut again = keyspace.watch(WatchOptions::prefix("watched/").after(position.parse()?))?;
    loop {
        if let Update::Put { value, .. } = again.next().ok_or("it goes on")?? {
            assert_eq!(value, b"new");
            return Ok(());
        }
    }
}

fn use_token(writer: &Client, reader: &Client) -> Done {
    let (key, value) = (b"order/7", b"paid");
    let writing: OwnSession<Map> = writer.keyspace::<Map>("spread")?.of(key).open()?;
    assert_eq!(writing.state(), SessionState::Open);
    let version = writing.call(&Put { key, value })??.version;
    let token: Token = writing.token()?.to_string().parse()?;
    writing.close()?;
    let reader = reader.read_at(ReadAt::Nearest);
    reader.at_least(&token)?;
    let reading = reader.keyspace::<Map>("spread")?.of(key);
    let answer = reading.read(&Get { key }, QueryLevel::Causal)?;
    assert_eq!(answer.value()?.ok_or("no such key")?.version, version);
    Ok(())
}

fn use_store(client: &Client) -> Done {
    let store = client.session::<Kv>("store")?;
    let key = Keys::One(b"leader");
    let lease = store.call(&kv::Grant::new(600))??;
    let mut put = kv::Put::new(b"leader", b"me");
    put.lease = Some(lease.id);
    let is_free = Compare::new(key, Field::Version(0), Relation::Equal);
    let claim = Txn::when(vec![is_free], Step::Put(put).into(), Txn::default());
    let claimed = store.call(&claim)??;
    assert!(claimed.has_succeeded());
    assert!(!store.call(&claim)??.has_succeeded());
    assert_eq!(store.call(&kv::Renew(vec![lease.id]))??.ttl_seconds, [600]);
    store.call(&kv::Revoke(lease.id))??;
    let mut range = Range::new(key);
    let now = store.ask(&range, QueryLevel::Linearizable)?;
    assert_eq!(now.value()??.count, 0);
    range.at = kv::At::Revision(claimed.revision);
    let then = store.ask(&range, QueryLevel::Linearizable)?;
    assert_eq!(then.value()??.pairs[0].value, b"me");
    Ok(())
}

fn use_notes(client: &Client) -> Done {
    let notes = client.session::<Notes>("notes")?;
    let write = |text: &str| Write {
        number: 99,
        text: text.to_owned(),
    };
    assert!(notes.call(&write("draft"))? < notes.call(&write("final"))?);
    let answer = notes.ask(&Read(99), QueryLevel::Sequential)?;
    assert_eq!(answer.value()?.as_deref(), Some("final"));
    assert!(notes.call(&Erase(99))?);
    Ok(())
}

async fn on_tokio(addresses: &str) -> Result<(), Box<dyn Error + Send + Sync>> {
    let client = margay_client::Client::connect(addresses).await?;
    let client = client.within(TIMEOUT);
    let locks = client.keyspace::<Locks>("locks").await?;
    let guard: margay_client::LockGuard = locks.lock_within("guarded", TIMEOUT).await?;
    let mails: margay_client::Queue = client.keyspace::<Queues>("work").await?.queue("mails");
    mails.push(b"on tokio").await?;
    let mut taker: margay_client::Taker = mails.taker();
    let taken = taker.take(1, LEASE, TIMEOUT).await?.ok_or("one is there")?;
    mails.acknowledge(taken.receipts()).await?;
    taker.close().await?;
    mails.delete().await?;
    guard.release().await?;

    let spread = client.keyspace::<Map>("spread").await?;
    let (key, value) = (b"tokio/1", b"seen");
    let mut watcher: margay_client::Watcher = spread
        .watch(WatchOptions::prefix("tokio/").with_present_values())
        .await?;
    let own: margay_client::OwnSession<Map> = spread.of(key).open().await?;
    own.call(&Put { key, value }).await??;
    while !matches!(
        watcher.next().await.ok_or("it goes on")??,
        Update::Put { .. }
    ) {}
    own.close().await?;
    Ok(client.close().await?)
}
