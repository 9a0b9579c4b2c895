//! A program with the short client, first with threads and then on Tokio: events, timers, watches and locks.
//!
//! The argument is the list of addresses. It needs the keyspaces `alarms`, `locks` and `spread`, a map with `--spread`.
//! It ends well if everything was answered as it must be, however often it runs.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

mod alarms;

use alarms::{Alarms, Cancel, News, Rounds, Set, Tell};
use margay_client::resources::lock::{Acquire, Acquired, Confirm, Holder, Locks, Refused, Release};
use margay_client::resources::map::{Change, CompareAndDelete, ComparedDelete};
use margay_client::resources::map::{Get, List, Map, Put, Reach, Unwatch, Watch};
use margay_client::sync::{Client, Events, Keyspace, Session};
use margay_client::{ClientError, Conclusion, EventError, Fate, Options, Overflow, QueryLevel};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const SOON: Duration = Duration::from_millis(20);

type Done = Result<(), Box<dyn Error>>;

fn main() -> Done {
    let addresses = std::env::args().nth(1).ok_or("which addresses?")?;
    let connect = || Client::connect_with(&addresses, options(), TIMEOUT);
    let (one, other) = (connect()?, connect()?.on_overflow(Overflow::EndSession));
    use_watches(&one, &other)?;
    use_locks(&one, &other)?;
    learn_of_errors(&Client::connect(&addresses)?.within(TIMEOUT))?;
    use_alarms(one, other)?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_all()
        .build()?
        .block_on(on_tokio(&addresses))?;
    println!("done");
    Ok(())
}

fn options() -> Options {
    let options = Options::builder().session_timeout(Duration::from_secs(60));
    options.build().expect("a minute is allowed")
}

fn use_watches(writer: &Client, reader: &Client) -> Done {
    let (key, value, reach) = (b"jobs/1", b"build", Reach::Prefix);
    let (prefix, level) = (b"jobs/", QueryLevel::Linearizable);
    let keyspace: Keyspace<Map> = reader.keyspace("spread")?;
    assert!(keyspace.sessions().count() > 1);
    let reading: Session<Map> = keyspace.of(key);
    let mut events: Events<Change> = reading.events()?;
    let watch = Watch { key: prefix, reach };
    let begin = reading.call(&watch)??;

    let writing = writer.keyspace::<Map>("spread")?.within(TIMEOUT).of(key);
    assert_eq!(writing.group(), reading.group());
    let version = writing
        .call_linearizable(&Put { key, value })?
        .output?
        .version;
    assert!(version > begin);
    let put = Change::Put {
        key: key.to_vec(),
        version,
        value: Some(value.to_vec()),
    };
    assert_eq!(events.next_within(TIMEOUT)?, put);
    let list = List {
        prefix,
        after: None,
        keys_max: 9,
        value_bytes_max: 99,
    };
    let listed = reading.ask(&list, level)?;
    let page = listed.value()?;
    assert_eq!((page.entries.len(), page.has_more), (1, false));
    assert_eq!(page.entries[0].value, value);

    let expected = version;
    let deleted = writing.call(&CompareAndDelete { key, expected })?;
    assert_eq!(deleted, ComparedDelete::Deleted);
    let change = events.next().ok_or("the session lives")??;
    assert!(matches!(change, Change::Deleted { .. }) && change.version() > version);
    assert!(reading.ask(&Get { key }, level)?.value()?.is_none());
    assert!(reading.call(&Unwatch(watch))?);
    assert_eq!(events.next_within(SOON), Err(EventError::TimedOut));
    Ok(())
}

fn use_locks(holder: &Client, waiter: &Client) -> Done {
    let name = "nightly";
    let acquire = |wait| Acquire { name, wait };
    let holding = holder.keyspace::<Locks>("locks")?.of(name);
    let waiting = waiter.keyspace::<Locks>("locks")?.of(name);
    let (acquired, outcome) = holding.call_until(&acquire(None), |it| it.name == name)?;
    let first = outcome.fence;
    assert!(outcome.is_granted && acquired == Acquired::Granted { fence: first });
    assert!(holding.call(&Confirm { fence: first })?);

    let refused = waiting.call(&acquire(Some(Duration::ZERO)))?;
    assert_eq!(refused, Acquired::Refused(Refused::Taken));
    let (Acquired::Queued { fence }, mut events) = waiting.call_and_listen(&acquire(Some(SOON)))?
    else {
        return Err("it is taken".into());
    };
    assert!(!events.until(TIMEOUT, |it| it.fence == fence)?.is_granted);
    let Acquired::Queued { fence } = waiting.call(&acquire(None))? else {
        return Err("it is still taken".into());
    };
    assert!(holding.call(&Release { fence: first })?);
    assert!(events.until(TIMEOUT, |it| it.fence == fence)?.is_granted);
    let held = holding.ask(&Holder { name }, QueryLevel::Linearizable)?;
    assert!(held.value()? == Some(fence) && fence > first);
    assert!(waiting.call(&Release { fence })?);
    Ok(())
}

fn learn_of_errors(client: &Client) -> Done {
    let error = client.session::<Map>("spread").expect_err("it has groups");
    assert!(error.to_string().contains("several groups"), "{error}");
    assert_eq!(error.conclusion(), Conclusion::Refused);
    let session = client.keyspace::<Map>("spread")?.of("");
    let value = &vec![7; 2 << 20];
    let fate = session.fate(&Put { key: b"", value });
    assert!(matches!(fate, Fate::NotSent(_)), "{fate:?}");
    let wrong = Options::builder().session_timeout(Duration::ZERO).build();
    assert_eq!(wrong.expect_err("too short").option, "session_timeout");
    Ok(())
}

fn use_alarms(sleeper: Client, watcher: Client) -> Done {
    let watching = watcher.keyspace::<Alarms>("alarms")?.of("");
    let sleeping = sleeper.keyspace::<Alarms>("alarms")?.of("");
    let (mut seen, mut heard) = (watching.events()?, sleeping.events()?);
    assert!(watching.call(&Tell("good night"))? >= 2);
    let told = News::Told("good night".to_owned());
    assert_eq!(heard.next_within(TIMEOUT)?, told);

    let (alarm, after, every) = (7, SOON, Some(SOON));
    let set = Set {
        alarm,
        after,
        every,
    };
    assert!(sleeping.call(&set)?);
    let rings: Result<Vec<News>, EventError> = heard.within(TIMEOUT).take(3).collect();
    assert_eq!(rings?, [1, 2, 3].map(|round| News::Rang { alarm, round }));
    assert!(sleeping.call(&Cancel(alarm))?);
    let id = heard.session();
    let rounds = sleeping.ask(&Rounds(id, alarm), QueryLevel::Sequential)?;
    assert!(rounds.value()? >= Some(3));

    sleeper.close()?;
    seen.until(TIMEOUT, |news| *news == News::Left(id))?;
    let end = heard.until(TIMEOUT, |_| false);
    assert!(matches!(end, Err(EventError::SessionEnded(_))), "{end:?}");
    Ok(watcher.close()?)
}

async fn on_tokio(addresses: &str) -> Done {
    let client = margay_client::Client::connect_with(addresses, options(), TIMEOUT).await?;
    let alarms: margay_client::Keyspace<Alarms> = client.keyspace("alarms").await?;
    let session: margay_client::Session<Alarms> = alarms.of("");
    let mut events: margay_client::Events<News> = session.events().await?;
    let set = Set {
        alarm: 1,
        after: SOON,
        every: None,
    };
    let rang = News::Rang { alarm: 1, round: 1 };
    let (is_set, _) = session.call_until(&set, |news| *news == rang).await?;
    assert!(is_set && !session.call(&Cancel(1)).await?);
    assert_eq!(events.next().await.ok_or("the session lives")??, rang);
    let rounds = Rounds(events.session(), 1);
    let rounds = session.ask(&rounds, QueryLevel::Linearizable).await?;
    assert_eq!(rounds.value()?, Some(1));
    assert!(session.call_linearizable(&Tell("awake")).await?.output >= 1);

    let (name, wait) = ("on tokio", None);
    let locks = client.keyspace::<Locks>("locks").await?.of(name);
    let (_, mut outcomes) = locks.call_and_listen(&Acquire { name, wait }).await?;
    let fence = outcomes.until(TIMEOUT, |it| it.is_granted).await?.fence;
    assert_eq!(locks.fate(&Release { fence }).await, Fate::Done(true));
    Ok(client.close().await?)
}
