//! Tests the client for programs on Tokio, against a server in this process.

use super::{Client, Keyspace, Queue, Session};
use crate::error::{ClientError, Conclusion, SubmitError};
use crate::fake_server::{
    Add, Behavior, Counter, GROUP, Get, SPREAD_KEYSPACE, ServerState, TIMEOUT, dead_address,
    frozen_server, serve_cluster, serve_with_state,
};
use crate::options::Options;
use core::assert_matches;
use margay_resources::lock::Locks;
use margay_wire::client::QueryLevel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

async fn connected() -> (Client, Arc<Mutex<ServerState>>) {
    let (address, memory) = serve_with_state(ServerState::default());
    // One of the nodes may be down.
    let addresses = format!("{} , {address}", dead_address());
    let client = Client::connect_with(&addresses, Options::default(), TIMEOUT).await;
    (client.expect("one of them is there"), memory)
}

#[tokio::test]
async fn a_program_calls_and_asks_by_key() -> Result<(), ClientError> {
    let (client, memory) = connected().await;
    let hits = client.keyspace::<Counter>("hits").await?;
    assert_eq!(hits.of("a").group(), GROUP);
    assert_eq!(hits.of("a").call(&Add { by: 1 }).await?, 1);
    assert_eq!(hits.of("b").call(&Add { by: 2 }).await?, 3);
    let seen = hits.of("c").ask(&Get, QueryLevel::Sequential).await?;
    assert_eq!(seen.value()?, 3);
    assert_eq!(hits.sessions().count(), 1);
    // Other handles use the same session.
    let again = client.keyspace::<Counter>("hits").await?;
    assert_eq!(again.of("a").call(&Add { by: 1 }).await?, 4);
    let only = client.session::<Counter>("hits").await?;
    assert_eq!(only.call(&Add { by: 1 }).await?, 5);
    let opened = memory.lock().expect("no panic").opened;
    assert_eq!(opened, 1);
    client.close().await?;
    assert_eq!(memory.lock().expect("no panic").closed, 1);
    Ok(())
}

#[tokio::test]
async fn addresses_of_different_clusters_are_refused_even_if_their_names_are_equal() {
    let [prod, twin, staging] =
        [("prod", 1), ("prod", 2), ("staging", 3)].map(|(name, id)| serve_cluster(name, id));
    let (options, dead) = (Options::default(), dead_address());
    for refused in [
        Client::connect_with(&format!("{prod},{staging}"), options, TIMEOUT).await,
        Client::connect_with(&format!("{dead},{staging},{prod}"), options, TIMEOUT).await,
        Client::connect_to("prod", &format!("{prod},{twin}"), options, TIMEOUT).await,
    ] {
        let text = refused.expect_err("two clusters answer").to_string();
        assert!(text.contains(&format!("{prod} of cluster prod")), "{text}");
    }
    for addresses in [format!("{prod},{staging}"), format!("{staging},{prod}")] {
        let named = Client::connect_to("prod", &addresses, options, TIMEOUT).await;
        named.expect("only one cluster has the name");
    }
}

#[tokio::test]
async fn a_silent_endpoint_does_not_keep_a_client_from_connecting() {
    let (_listener, silent) = frozen_server();
    let addresses = format!("{},{silent}", serve_cluster("prod", 1));
    let connecting = Client::connect_with(&addresses, Options::default(), TIMEOUT * 100);
    let connected = tokio::time::timeout(TIMEOUT, connecting).await;
    assert_matches!(connected, Ok(Ok(_)));
}

#[tokio::test]
async fn a_slow_opening_of_the_session_counts_against_the_first_call() -> Result<(), ClientError> {
    let (timeout, opening) = (Duration::from_secs(4), Duration::from_secs(3));
    let (client, memory) = connected().await;
    let session = client.within(timeout).session::<Counter>("hits").await?;
    let (sender, is_stalled) = std::sync::mpsc::channel();
    // The server answers nothing while its state is locked.
    std::thread::spawn(move || {
        let mut state = memory.lock().expect("no panic");
        state.behavior = Behavior::IgnoresCalls;
        sender.send(()).expect("the test waits");
        std::thread::sleep(opening);
    });
    is_stalled.recv().expect("no panic");
    let call = session.call(&Add { by: 1 });
    let ended = tokio::time::timeout(timeout + opening / 2, call).await;
    assert_matches!(ended, Ok(Err(_)));
    Ok(())
}

#[tokio::test]
async fn names_that_lead_nowhere_are_named() {
    let refused = Client::connect("127.0.0.1:7400,,n2").await;
    let text = refused.expect_err("a name is missing").to_string();
    assert!(text.contains("HOST:PORT"), "{text}");
    let (client, _) = connected().await;
    let missing = client.keyspace::<Counter>("misses").await;
    let missing = missing.expect_err("there is no such keyspace");
    assert_eq!(missing, ClientError::NoKeyspace("misses".to_owned()));
    assert_eq!(missing.to_string(), "no keyspace \"misses\"");
    // Without a key, the client could not find what others wrote by key.
    let spread = client
        .session::<Counter>(SPREAD_KEYSPACE)
        .await
        .expect_err("it has two groups");
    assert_eq!(
        spread.to_string(),
        format!(
            "keyspace {SPREAD_KEYSPACE:?} is spread over several groups: use keyspace(..).of(key)"
        )
    );
    assert_eq!(spread.conclusion(), Conclusion::Refused);
}

/// More calls than the driver lets wait for one session.
#[tokio::test]
async fn any_number_of_calls_at_once_wait_for_room() -> Result<(), ClientError> {
    const CALLS: i64 = 3_000;
    let (client, _) = connected().await;
    let hits = client.keyspace::<Counter>("hits").await?;
    let calls: Vec<_> = (0..CALLS)
        .map(|_| {
            let hits = hits.clone();
            tokio::spawn(async move {
                let asked = hits.of("a").ask(&Get, QueryLevel::Sequential).await;
                asked.and(hits.of("a").call(&Add { by: 1 }).await)
            })
        })
        .collect();
    let mut outputs = Vec::new();
    for call in calls {
        outputs.push(call.await.expect("no panic")?);
    }
    outputs.sort_unstable();
    assert!(outputs.into_iter().eq(1..=CALLS), "each counts once");
    Ok(())
}

/// For example, a laptop wakes up after its sessions have expired. The client continues.
#[tokio::test]
async fn a_session_that_has_ended_is_followed_by_another() -> Result<(), ClientError> {
    let (client, memory) = connected().await;
    let hits = client.keyspace::<Counter>("hits").await?;
    assert_eq!(hits.of("a").call(&Add { by: 1 }).await?, 1);
    memory.lock().expect("no panic").expiries_left = 1;
    assert_eq!(hits.of("a").call(&Add { by: 1 }).await?, 2);
    assert_eq!(memory.lock().expect("no panic").opened, 2);
    Ok(())
}

#[tokio::test]
async fn each_call_has_the_deadline_of_its_handle() -> Result<(), ClientError> {
    let (client, memory) = connected().await;
    let hits = client.keyspace::<Counter>("hits").await?;
    hits.of("a").call(&Add { by: 1 }).await?;
    let over = hits.of("a").within(Duration::ZERO);
    let over = over.call(&Add { by: 1 }).await;
    assert_eq!(over, Err(ClientError::TimedOut), "it is not sent");
    memory.lock().expect("no panic").behavior = Behavior::IgnoresCalls;
    let short = Duration::from_secs(1);
    let late = hits.within(short).of("a").call(&Add { by: 1 }).await;
    assert_matches!(late, Err(ClientError::OutcomeUnknown(_)));
    let late = hits
        .of("a")
        .within(short)
        .ask(&Get, QueryLevel::Causal)
        .await;
    assert_eq!(late.err(), Some(ClientError::TimedOut));
    memory.lock().expect("no panic").behavior = Behavior::Normal;
    assert_eq!(hits.of("a").call(&Add { by: 1 }).await?, 3);
    Ok(())
}

#[tokio::test]
async fn a_command_that_is_too_large_is_refused_here() -> Result<(), ClientError> {
    let (address, _) = serve_with_state(ServerState::default());
    let options = Options::builder().command_bytes_max(1).build();
    let options = options.expect("one byte is something");
    let client = Client::connect_with(&address, options, TIMEOUT).await?;
    let hits = client.keyspace::<Counter>("hits").await?;
    let large = hits.of("a").call(&Add { by: i64::MAX }).await;
    let large = large.expect_err("it has more bytes");
    assert_matches!(
        large,
        ClientError::Submit(SubmitError::TooLarge { bytes_max: 1, .. })
    );
    Ok(())
}

/// Their bodies are shared with the blocking client, which would not notice a value that cannot change threads.
#[test]
fn the_futures_of_calls_can_be_spawned() {
    fn spawned(_: impl Future + Send) {}
    let _ = |client: Client, hits: Session<Counter>, locks: Keyspace<Locks>, queue: Queue| {
        spawned(Client::connect("n1"));
        spawned(client.session::<Counter>("hits"));
        spawned(client.any_keyspace("hits"));
        spawned(hits.call_linearizable(&Add { by: 1 }));
        spawned(hits.call_loose(&Add { by: 1 }));
        spawned(hits.call_until(&Add { by: 1 }, |_| true));
        spawned(hits.events());
        spawned(hits.ask(&Get, QueryLevel::Causal));
        spawned(hits.read(&Get, QueryLevel::Causal));
        spawned(hits.token());
        spawned(async { locks.try_lock("a").await?.release().await });
        spawned(queue.give_back([], Duration::ZERO));
        spawned(queue.retry());
        spawned(queue.taker().take(1, Duration::MAX, Duration::MAX));
    };
}
