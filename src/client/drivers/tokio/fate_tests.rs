//! Reaches each fate in each possible way, with the blocking driver and with the Tokio driver. Both must return the
//! same.

use super::Client;
use crate::blocking;
use crate::calls::fate::Fate;
use crate::error::{ClientError, SubmitError};
use crate::fake_server::{Behavior, GROUP, ServerState, TIMEOUT, serve_with_state};
use crate::options::Options;
use core::assert_matches;
use margay_types::{GroupId, OperationId};
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;
use std::sync::Mutex;
use std::time::Duration;

const ADD: OperationId = OperationId::new(1);
/// An operation that the machine does not have.
const UNKNOWN: OperationId = OperationId::new(2);
/// An operation that is applied, but whose output is gone.
const GONE: OperationId = OperationId::new(9);
/// The timeout of calls that are not answered.
const SHORT: Duration = Duration::from_millis(30);
const SMALL: &[u8] = &[2];

/// Allows one command in flight, so that the next one waits without a number.
const OPTIONS: Options = Options {
    session_timeout_ms: 5_000,
    connections_per_shard: 1,
    silence_ns: 2_000_000_000,
    retry_ns_min: 5_000_000,
    retry_ns_max: 100_000_000,
    session_bytes_max: 1,
    command_bytes_max: 1 << 20,
    read_from: crate::options::ReadFrom::Leader,
};

/// The steps on an open session.
#[derive(Clone, Copy)]
struct Way {
    /// The behaviour of the server during these steps.
    manner: Behavior,
    /// The commands. The last one is the one to test. All have the same timeout.
    commands: &'static [(OperationId, &'static [u8])],
    timeout: Duration,
}

const KIND: Way = Way {
    manner: Behavior::Normal,
    commands: &[(ADD, SMALL)],
    timeout: TIMEOUT,
};

fn change(memory: &Mutex<ServerState>, manner: Behavior) {
    memory.lock().expect("no server thread panics").behavior = manner;
}

/// The fate of the last command, and the reason why the session was lost, if it was.
fn by_thread(way: Way) -> (Fate, Option<Refusal>) {
    let (address, memory) = serve_with_state(ServerState::default());
    let client = blocking::Client::connect(&[address], OPTIONS, TIMEOUT);
    let mut client = client.expect("a client");
    let session = client.open(GROUP).expect("a session");
    change(&memory, way.manner);
    let mut hasty = client.within(way.timeout);
    let fates = way.commands.iter();
    let fates = fates.map(|(operation, bytes)| hasty.fate(session, *operation, bytes));
    let last = fates.last().expect("there is a command");
    (last, client.why_lost(session).expect("the client lives"))
}

fn by_task(way: Way) -> (Fate, Option<Refusal>) {
    run(async {
        let (address, memory) = serve_with_state(ServerState::default());
        let client = Client::connect(&[address], OPTIONS, TIMEOUT).await;
        let client = client.expect("a client");
        let session = client.open(GROUP).await.expect("a session");
        change(&memory, way.manner);
        let hasty = session.within(way.timeout);
        let mut last = None;
        for (operation, bytes) in way.commands {
            last = Some(hasty.submit(*operation, *bytes).fate().await);
        }
        let ended = session.ended().await.expect("the client lives");
        (last.expect("there is a command"), ended)
    })
}

fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(future)
}

/// Checks that both drivers return the same, and returns it.
fn both(way: Way) -> (Fate, Option<Refusal>) {
    let (thread, task) = (by_thread(way), by_task(way));
    assert_eq!(thread, task);
    thread
}

/// Tries again with more time when the first attempt was too short: on a busy machine, any thread may be delayed for
/// longer than `SHORT`.
fn patiently<T>(attempt: impl Fn(Duration) -> T, is_hurried: impl Fn(&T) -> bool) -> T {
    for times in [1, 10] {
        let end = attempt(SHORT * times);
        if !is_hurried(&end) {
            return end;
        }
    }
    attempt(SHORT * 100)
}

#[test]
fn what_is_answered_is_done() {
    let (fate, _) = both(KIND);
    assert_matches!(fate, Fate::Done(_));
}

#[test]
fn what_is_too_large_is_not_sent() {
    static HUGE: [u8; 2 << 20] = [0; 2 << 20];
    static COMMANDS: [(OperationId, &[u8]); 1] = [(ADD, &HUGE)];
    let (fate, _) = both(Way {
        commands: &COMMANDS,
        ..KIND
    });
    let is_told = matches!(
        fate,
        Fate::NotSent(ClientError::Submit(SubmitError::TooLarge { .. }))
    );
    assert!(is_told, "{fate:?}");
}

#[test]
fn what_waits_behind_others_until_its_time_is_over_is_not_sent() {
    let (fate, _) = both(Way {
        manner: Behavior::IgnoresCalls,
        commands: &[(ADD, SMALL), (ADD, SMALL)],
        timeout: SHORT,
    });
    assert_eq!(fate, Fate::NotSent(ClientError::TimedOut));
}

/// The disks have room again before the command would be sent again.
#[test]
fn what_full_disks_refuse_until_its_time_is_over_is_never_applied() {
    let full = Fate::NotSent(ClientError::Refused(Refusal::NoSpace {
        retry_after_ms: 500,
    }));
    let attempt = |timeout| {
        let (address, memory) = serve_with_state(ServerState::default());
        let client = blocking::Client::connect(&[address], OPTIONS, TIMEOUT);
        let mut client = client.expect("a client");
        let session = client.open(GROUP).expect("a session");
        change(&memory, Behavior::Full);
        let fate = client.within(timeout).fate(session, ADD, SMALL);
        change(&memory, Behavior::Normal);
        assert_matches!(client.fate(session, ADD, &[4]), Fate::Done(_));
        let added = memory
            .lock()
            .expect("no server thread panics")
            .added
            .clone();
        (fate, added)
    };
    let ended = patiently(attempt, |(fate, _)| *fate != full);
    assert_eq!(ended, (full, vec![2]));
}

#[test]
fn what_the_cluster_never_takes_is_refused() {
    let (fate, _) = both(Way {
        commands: &[(UNKNOWN, SMALL)],
        ..KIND
    });
    let refused = ClientError::Refused(Refusal::BadOperation);
    assert_eq!(fate, Fate::Refused(refused));
}

#[test]
fn what_was_applied_without_an_output_says_so() {
    let (fate, _) = both(Way {
        commands: &[(GONE, SMALL)],
        ..KIND
    });
    let gone = ClientError::NoOutput(Refusal::OutputGone);
    assert_eq!(fate, Fate::OutputGone(gone));
}

#[test]
fn what_was_sent_and_is_late_is_under_way() {
    let ends = |timeout| {
        let manner = Behavior::IgnoresCalls;
        let way = Way {
            manner,
            timeout,
            ..KIND
        };
        [by_thread(way), by_task(way)]
    };
    let is_hurried = |ends: &[(Fate, _); 2]| {
        ends.iter()
            .any(|(fate, _)| matches!(fate, Fate::NotSent(_)))
    };
    let [(fate, ended), by_task] = patiently(ends, is_hurried);
    assert_eq!((&fate, ended), (&by_task.0, by_task.1));
    assert_matches!(fate, Fate::UnderWay(_));
    assert_eq!(ended, None);
}

/// The final fate of a command that was late, with both drivers. `manner` is the behaviour of the server after the
/// deadline. The client may cancel the command before that.
fn after_all(manner: Behavior, is_given_up: bool) -> [Fate; 2] {
    let (address, memory) = serve_with_state(ServerState::default());
    let client = blocking::Client::connect(&[address], OPTIONS, TIMEOUT);
    let mut client = client.expect("a client");
    let session = client.open(GROUP).expect("a session");
    change(&memory, Behavior::IgnoresCalls);
    let mut call = client.submit(session, ADD, SMALL).expect("it is taken");
    until_received(&memory);
    assert_matches!(call.wait(SHORT), Fate::UnderWay(_));
    if is_given_up {
        client.give_up(session, &call).expect("the client lives");
    }
    change(&memory, manner);
    let by_thread = call.wait(TIMEOUT);
    assert_eq!(call.wait(SHORT), by_thread, "it has one end");
    let by_task = run(async {
        let (address, memory) = serve_with_state(ServerState::default());
        let client = Client::connect(&[address], OPTIONS, TIMEOUT).await;
        let session = client.expect("a client").open(GROUP).await;
        let session = session.expect("a session");
        change(&memory, Behavior::IgnoresCalls);
        let mut call = session.within(SHORT * 10).submit(ADD, SMALL);
        let late = call.next_fate().await;
        assert_matches!(late, Fate::UnderWay(_));
        if is_given_up {
            session.give_up(&call).expect("the client lives");
        }
        change(&memory, manner);
        call.fate().await
    });
    [by_thread, by_task]
}

fn until_received(memory: &Mutex<ServerState>) {
    while memory.lock().expect("no server thread panics").received == 0 {
        std::thread::yield_now();
    }
}

#[test]
fn what_was_late_is_answered_when_it_is_awaited_on() {
    for fate in after_all(Behavior::Normal, false) {
        assert_matches!(fate, Fate::Done(_));
    }
}

#[test]
fn what_is_given_up_before_it_is_applied_never_is() {
    for fate in after_all(Behavior::Normal, true) {
        let given_up = ClientError::Refused(Refusal::Skipped);
        assert_eq!(fate, Fate::Refused(given_up));
    }
}

#[test]
fn what_was_sent_before_its_session_was_lost_is_unknown() {
    for fate in after_all(Behavior::ExpiresSessions, false) {
        let unknown = ClientError::OutcomeUnknown(Refusal::SessionExpired.to_string());
        assert_eq!(fate, Fate::Unknown(unknown));
    }
}

/// The command reports that the session is lost. Later commands are not even sent.
#[test]
fn what_was_refused_because_its_session_was_lost_is_not_sent_and_the_reason_is_told() {
    let lost = Refusal::SessionExpired;
    let way = Way {
        manner: Behavior::ExpiresSessions,
        ..KIND
    };
    let (fate, ended) = both(way);
    let refused = ClientError::Refused(lost);
    assert_eq!((fate, ended), (Fate::NotSent(refused), Some(lost)));
    let (fate, ended) = both(Way {
        commands: &[(ADD, SMALL), (ADD, SMALL)],
        ..way
    });
    let not_open = ClientError::Submit(SubmitError::NotOpen);
    assert_eq!((fate, ended), (Fate::NotSent(not_open), Some(lost)));
}

/// How a query in this group ends, with both drivers, for a given behaviour of the server and a timeout.
fn query(manner: Behavior, group: GroupId, timeout: Duration) -> [Option<ClientError>; 2] {
    let level = QueryLevel::Linearizable;
    let (address, memory) = serve_with_state(ServerState::default());
    let endpoints = [address];
    let client = blocking::Client::connect(&endpoints, OPTIONS, TIMEOUT);
    let task = async {
        let client = Client::connect(&endpoints, OPTIONS, TIMEOUT).await;
        let client = client.expect("a client").within(timeout);
        change(&memory, manner);
        client.query(group, ADD, level, SMALL).await.err()
    };
    let by_task = run(task);
    let mut client = client.expect("a client").within(timeout);
    let by_thread = client.query((group, None), ADD, level, SMALL).err();
    [by_thread, by_task]
}

#[test]
fn a_query_that_is_late_says_what_it_waited_for() {
    let late = Some(ClientError::TimedOut);
    let twice = |end: Option<ClientError>| [end.clone(), end];
    assert_eq!(
        query(Behavior::IgnoresCalls, GROUP, SHORT),
        twice(late.clone())
    );
    let ends = |manner, group| {
        let attempt = |timeout| query(manner, group, timeout);
        patiently(attempt, |ends| ends.contains(&late))
    };
    assert_eq!(ends(Behavior::Normal, GROUP), twice(None));
    let nowhere = GroupId::new(77);
    let no_group = ClientError::NoGroup(nowhere);
    assert_eq!(ends(Behavior::Normal, nowhere), twice(Some(no_group)));
    let other = ClientError::Refused(Refusal::OtherCluster);
    assert_eq!(ends(Behavior::OtherCluster, GROUP), twice(Some(other)));
}
