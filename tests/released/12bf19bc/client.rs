//! A client with watchers and leases of `kv`, its users, keys of items and an idempotency key.
//!
//! It needs the new keyspaces `store` (`kv`), `work` (queues) and `tally`, whose limit is at least 10.

use crate::tally::{Add, Drain, Limits, Tally};
use margay_client::kv::{Change, LeaseError, LeaseLoss, Start, Update};
use margay_client::operator::{self, FullNode};
use margay_client::protocol::IdempotencyKey;
use margay_client::resources::kv::{self, As, Caller, Keys, Kv, Manage, Step, Txn};
use margay_client::resources::queue::{ItemKey, Queues};
use margay_client::sync::{Client, KvWatcher, LeaseGuard};
use margay_client::{Command, Fate};
use margay_machine::testing::Host;
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const LEASE: Duration = Duration::from_secs(600);

type Done<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

// A new field would fail to compile here.
const _: fn(kv::Salt, kv::Login, kv::KeepTokens, kv::PasswordOf, kv::Permissions) =
    |kv::Salt(_), kv::Login(_, _, _), kv::KeepTokens(_), kv::PasswordOf(_), kv::Permissions(_)| {};
const _: fn(kv::RenewAs, kv::Pin, kv::Follow, kv::Overview, kv::FreeRoom) =
    |kv::RenewAs(_), kv::Pin(_), kv::Follow(_), kv::Overview, kv::FreeRoom| {};
const _: fn(kv::Upload, kv::Uploaded, kv::LaterSteps) =
    |kv::Upload(_, _), kv::Uploaded(_, _), kv::LaterSteps(_, _)| {};

pub fn run(addresses: &str) -> Done {
    alter_without_a_cluster()?;
    let client = Client::connect(addresses)?.within(TIMEOUT);
    use_lease_and_watcher(&client)?;
    use_roles(&client)?;
    use_queue(&client)?;
    client.close()?;
    let endpoints: Vec<String> = addresses.split(',').map(str::to_owned).collect();
    let full: Vec<FullNode> = operator::full_nodes(&endpoints, TIMEOUT)?;
    assert!(full.is_empty());
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    // On a task, so that the futures must be `Send`.
    runtime.block_on(runtime.spawn(on_tokio(addresses.to_owned())))?
}

fn alter_without_a_cluster() -> Done {
    let mut host = Host::<Tally>::of(&Limits { sum_max: 2 });
    let session = host.open();
    assert_eq!(host.call(session, &Add(5)), 2);
    assert!(host.alter(&Limits { sum_max: 1 }).is_err());
    host.alter(&Limits { sum_max: 9 })?;
    assert_eq!(host.call(session, &Add(5)), 7);
    Ok(())
}

fn next_change(watcher: &mut KvWatcher) -> Done<Change> {
    loop {
        if let Update::Changed(mut changes) = watcher.next_within(TIMEOUT)?.ok_or("no change")? {
            return Ok(changes.remove(0));
        }
    }
}

fn use_lease_and_watcher(client: &Client) -> Done {
    let store = client.keyspace::<Kv>("store")?;
    let mut watcher = store.watch_keys(Keys::One(b"member"), Start::Now)?;
    let lease: LeaseGuard = store.grant_lease(LEASE)?;
    let mut put = kv::Put::new(b"member", b"here");
    put.lease = Some(lease.id());
    store.of("member").call(&Txn::from(Step::Put(put)))??;
    let change = next_change(&mut watcher)?;
    assert_eq!(change.value.as_deref(), Some(&b"here"[..]));
    assert_eq!(change.lease, lease.id());
    let loss: Option<LeaseLoss> = lease.lost(Duration::ZERO);
    assert!(loss.is_none() && lease.check().is_ok());
    let released: Result<(), LeaseError> = lease.release();
    released?;
    assert_eq!(next_change(&mut watcher)?.value, None);
    assert!(watcher.revision() > change.revision);
    Ok(())
}

fn use_roles(client: &Client) -> Done {
    let store = client.session::<Kv>("store")?;
    let permission = kv::Permission::new(kv::Access::Read, b"a".to_vec(), b"b".to_vec());
    for change in [
        Manage::AddRole("readers"),
        Manage::GrantPermission("readers", permission),
        Manage::AddUser("reader", None),
        Manage::GrantRole("reader", "readers"),
    ] {
        store.call(&As(Caller::Owner, change))??;
    }
    let again = store.call(&As(Caller::Owner, Manage::AddRole("readers")))?;
    assert!(again.is_err());
    Ok(())
}

fn use_queue(client: &Client) -> Done {
    let bills = client.keyspace::<Queues>("work")?.queue("bills");
    bills.push_all([&b"first"[..], b"second"], Duration::ZERO)?;
    let mut taker = bills.taker();
    let taken = taker.take(2, LEASE, TIMEOUT)?.ok_or("two are there")?;
    let keys: Vec<ItemKey> = bills.keys(&taken)?;
    assert_ne!(keys[0], keys[1]);
    for receipt in taken.receipts() {
        assert!(!bills.is_suspect(receipt)?);
    }
    assert!(bills.dead(9)?.ok_or("it exists")?.is_empty());
    bills.acknowledge(taken.receipts())?;
    Ok(taker.close()?)
}

async fn on_tokio(addresses: String) -> Done {
    let client = margay_client::Client::connect(&addresses).await?;
    let client = client.within(TIMEOUT);
    let store = client.keyspace::<Kv>("store").await?;
    let lease: margay_client::LeaseGuard = store.grant_lease(LEASE).await?;
    lease.release().await?;
    let watching = store.watch_keys(Keys::One(b"member"), Start::PresentValues);
    let mut watcher: margay_client::KvWatcher = watching.await?;
    while !matches!(watcher.next().await.ok_or("it goes on")??, Update::CaughtUp) {}

    let any = client.any_keyspace("tally").await?.0.of("");
    for _ in 0..2 {
        let key = IdempotencyKey::new(7, 7, IdempotencyKey::LIFETIME_MAX);
        let add = <Add as Command<Tally>>::OPERATION;
        let fate = any.call_encoded_once(key, add, vec![3]).await;
        assert!(matches!(fate, Fate::Done(_)), "{fate:?}");
    }
    let tally = client.session::<Tally>("tally").await?;
    assert_eq!(tally.call(&Add(1)).await?, 4);
    assert_eq!(tally.call(&Drain).await?, 0);
    Ok(client.close().await?)
}
