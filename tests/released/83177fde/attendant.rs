//! A client that uses leases with a grace, joined puts, the list of held locks, and the new reports of nodes.
//!
//! It needs the keyspaces `store` (`kv`) and `mutexes` (`lock`, with one group).

use margay_client::QueryLevel::Linearizable;
use margay_client::operator::{self, Deadline};
use margay_client::resources::kv::{self, As, Caller, Kv};
use margay_client::resources::lock::{HeldLock, ListLocks, Locks};
use margay_client::sync::Client;
use margay_machine::CommandDigest;
use margay_types::{OperationId, Rules};
use margay_wire::admin::{
    IoReport, IoRequest, Services, ServicesRequest, TuningReport, TuningRequest,
};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

type Done<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

// A new field or another type would fail to compile here.
const _: fn(kv::GrantWithGrace, kv::Attend, kv::Attendance, kv::KeepTokensFor, kv::PutAs) =
    |kv::GrantWithGrace(_),
     kv::Attend(_),
     kv::Attendance,
     kv::KeepTokensFor(_, _),
     kv::PutAs(_)| {};
const _: (CommandDigest, OperationId, Rules, usize) = (
    CommandDigest::UNKNOWN,
    margay_machine::SKIP,
    Rules::GRACE,
    kv::PUTS_MAX,
);

pub fn run(addresses: &str) -> Done {
    let client = Client::connect(addresses)?.within(TIMEOUT);
    use_lease_with_grace(&client)?;
    list_locks(&client)?;
    client.close()?;
    addresses.split(',').try_for_each(ask_for_reports)
}

fn use_lease_with_grace(client: &Client) -> Done {
    let store = client.session::<Kv>("store")?;
    let now_ns: u64 = store.call(&kv::Attend(None))?;
    store.call(&kv::Attend(Some(now_ns)))?;
    let grant = kv::GrantWithGrace(kv::Grant::new(600));
    let lease = store.call(&As(Caller::Owner, grant))??;
    let answer = store.ask(&kv::Attendance, Linearizable)?;
    let attended: kv::Attended = answer.value()?.ok_or("version 4 is in force")?;
    assert!(attended.due_ns > Some(attended.since_ns));

    let mut leased = kv::Put::new(b"attendant", b"here");
    leased.lease = Some(lease.id);
    let puts = kv::PutAs(vec![
        (Caller::Owner, leased),
        (Caller::Owner, kv::Put::new(b"visited", b"yes")),
    ]);
    let revisions: Vec<Result<u64, kv::Refused>> = store.call(&puts)??;
    assert!(matches!(revisions[..], [Ok(first), Ok(second)] if first < second));
    store.call(&kv::Revoke(lease.id))??;
    Ok(())
}

fn list_locks(client: &Client) -> Done {
    let locks = client.keyspace::<Locks>("mutexes")?;
    let guard = locks.lock_within("listed", TIMEOUT)?;
    let (session, mut list) = (client.session::<Locks>("mutexes")?, ListLocks::default());
    let held: Vec<HeldLock> = session.ask(&list, Linearizable)?.value()?;
    assert!(
        matches!(&held[..], [it] if it.name == "listed" && it.age.is_some() && it.waiters == 0)
    );
    list.after = Some("listed");
    assert!(session.ask(&list, Linearizable)?.value()?.is_empty());
    drop(guard);
    Ok(())
}

fn ask_for_reports(address: &str) -> Done {
    let deadline = Deadline::after(TIMEOUT);
    let io: IoReport = operator::ask(address, &IoRequest::default(), deadline)?;
    assert!(!io.driver().is_empty() && !io.files().is_empty());
    let services: Services = operator::ask(address, &ServicesRequest::default(), deadline)?;
    assert!(!services.awaits_import);
    let _: TuningReport = operator::ask(address, &TuningRequest::default(), deadline)?;
    Ok(())
}
