//! Tests the client for programs with threads, against a server in this process.

use super::Client;
use super::sessions::Sessions;
use crate::clock::now_ns;
use crate::error::{ClientError, Conclusion, SubmitError};
use crate::fake_server::{
    Add, Behavior, Counter, GROUP, Get, SPREAD_KEYSPACE, ServerState, TIMEOUT, dead_address,
    serve_with_state,
};
use crate::options::Options;
use core::assert_matches;
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

fn connected() -> (Client, Arc<Mutex<ServerState>>) {
    let (address, memory) = serve_with_state(ServerState::default());
    // One of the nodes may be down.
    let addresses = format!("{} , {address}", dead_address());
    let client = Client::connect_with(&addresses, Options::default(), TIMEOUT);
    (client.expect("one of them is there"), memory)
}

#[test]
fn a_program_calls_and_asks_by_key() -> Result<(), ClientError> {
    let (client, memory) = connected();
    let hits = client.keyspace::<Counter>("hits")?;
    assert_eq!(hits.of("a").group(), GROUP);
    assert_eq!(hits.of("a").call(&Add { by: 1 })?, 1);
    assert_eq!(hits.of("b").call(&Add { by: 2 })?, 3);
    let seen = hits.of("c").ask(&Get, QueryLevel::Sequential)?;
    assert_eq!(seen.value()?, 3);
    assert_eq!(hits.sessions().count(), 1);
    // Other handles use the same session.
    let again = client.keyspace::<Counter>("hits")?;
    assert_eq!(again.of("a").call(&Add { by: 1 })?, 4);
    let only = client.session::<Counter>("hits")?;
    assert_eq!(only.call(&Add { by: 1 })?, 5);
    let opened = memory.lock().expect("no panic").opened;
    assert_eq!(opened, 1);
    client.close()?;
    assert_eq!(memory.lock().expect("no panic").closed, 1);
    Ok(())
}

#[test]
fn names_that_lead_nowhere_are_named() {
    let refused = Client::connect("127.0.0.1:7400,,n2");
    let text = refused.expect_err("a name is missing").to_string();
    assert!(text.contains("HOST:PORT"), "{text}");
    let (client, _) = connected();
    let missing = client.keyspace::<Counter>("misses");
    let missing = missing.expect_err("there is no such keyspace");
    assert_eq!(missing, ClientError::NoKeyspace("misses".to_owned()));
    assert_eq!(missing.to_string(), "no keyspace \"misses\"");
    // Without a key, the client could not find what others wrote by key.
    let spread = client
        .session::<Counter>(SPREAD_KEYSPACE)
        .expect_err("it has two groups");
    assert_eq!(
        spread.to_string(),
        format!(
            "keyspace {SPREAD_KEYSPACE:?} is spread over several groups: use keyspace(..).of(key)"
        )
    );
    assert_eq!(spread.conclusion(), Conclusion::Refused);
}

/// More calls than fit in the session's window.
#[test]
fn any_number_of_calls_at_once_wait_for_room() -> Result<(), ClientError> {
    const CALLS: i64 = 200;
    let (client, _) = connected();
    let hits = client.keyspace::<Counter>("hits")?;
    let count = || {
        let asked = hits.of("a").ask(&Get, QueryLevel::Sequential);
        asked.and(hits.of("a").call(&Add { by: 1 }))
    };
    let outputs = thread::scope(|scope| {
        let calls: Vec<_> = (0..CALLS).map(|_| scope.spawn(count)).collect();
        let outputs = calls.into_iter().map(|call| call.join().expect("no panic"));
        outputs.collect::<Result<Vec<i64>, ClientError>>()
    });
    let mut outputs = outputs?;
    outputs.sort_unstable();
    assert!(outputs.into_iter().eq(1..=CALLS), "each counts once");
    Ok(())
}

/// For example, a laptop wakes up after its sessions have expired. The client continues.
#[test]
fn a_session_that_has_ended_is_followed_by_another() -> Result<(), ClientError> {
    let (client, memory) = connected();
    let hits = client.keyspace::<Counter>("hits")?;
    assert_eq!(hits.of("a").call(&Add { by: 1 })?, 1);
    memory.lock().expect("no panic").expiries_left = 1;
    assert_eq!(hits.of("a").call(&Add { by: 1 })?, 2);
    assert_eq!(memory.lock().expect("no panic").opened, 2);
    Ok(())
}

#[test]
fn each_call_has_the_deadline_of_its_handle() -> Result<(), ClientError> {
    let (client, memory) = connected();
    let hits = client.keyspace::<Counter>("hits")?;
    hits.of("a").call(&Add { by: 1 })?;
    let over = hits.within(Duration::ZERO).of("a").call(&Add { by: 1 });
    assert_eq!(over, Err(ClientError::TimedOut), "it is not sent");
    memory.lock().expect("no panic").behavior = Behavior::IgnoresCalls;
    let short = Duration::from_secs(1);
    let late = hits.within(short).of("a").call(&Add { by: 1 });
    assert_matches!(late, Err(ClientError::OutcomeUnknown(_)));
    let late = hits.of("a").within(short).ask(&Get, QueryLevel::Causal);
    assert_eq!(late.err(), Some(ClientError::TimedOut));
    memory.lock().expect("no panic").behavior = Behavior::Normal;
    assert_eq!(hits.of("a").call(&Add { by: 1 })?, 3);
    Ok(())
}

/// The steps of a call share its time. If each had the time of the handle, this one would take a minute.
#[test]
fn opening_a_session_ends_with_the_call_that_needs_it() {
    let (client, _) = connected();
    let patient = client.driver().within(Duration::from_mins(1));
    let begun_ns = now_ns();
    let until_ns = begun_ns + 50_000_000;
    let nowhere = GroupId::new(GROUP.number() + 1_000);
    let opened = Sessions::default().open(&patient, nowhere, until_ns);
    assert!(opened.is_err(), "{opened:?}");
    assert!(now_ns() - begun_ns < 30_000_000_000, "it waits on");
}

#[test]
fn a_command_that_is_too_large_is_refused_here() -> Result<(), ClientError> {
    let (address, _) = serve_with_state(ServerState::default());
    let options = Options::builder().command_bytes_max(1).build();
    let options = options.expect("one byte is something");
    let client = Client::connect_with(&address, options, TIMEOUT)?;
    let hits = client.keyspace::<Counter>("hits")?;
    let large = hits.of("a").call(&Add { by: i64::MAX });
    let large = large.expect_err("it has more bytes");
    assert_matches!(
        large,
        ClientError::Submit(SubmitError::TooLarge { bytes_max: 1, .. })
    );
    Ok(())
}
