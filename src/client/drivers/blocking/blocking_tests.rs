//! Tests the thread behind the handles: it works between calls, serves all handles, and ends with the last one.

use super::Client;
use crate::error::{ClientError, SubmitError};
use crate::fake_server::{
    Add, Behavior, Counter, GROUP, ServerState, TIMEOUT, dead_address, frozen_server, serve,
    serve_with_state,
};
use crate::options::Options;
use crate::typed::Session;
use core::assert_matches;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

const ADD: OperationId = OperationId::new(1);

/// A client whose sessions are kept alive every few milliseconds.
fn connect(address: &str) -> Client {
    let options = Options {
        session_timeout_ms: 40,
        ..Options::default()
    };
    Client::connect(&[address.to_owned()], options, TIMEOUT).expect("a client")
}

/// Waits until the server's memory meets the condition.
fn until(memory: &Mutex<ServerState>, is_so: impl Fn(&ServerState) -> bool) {
    while !is_so(&memory.lock().expect("no server thread panics")) {
        thread::yield_now();
    }
}

/// There are no calls in the meantime.
#[test]
fn a_session_is_kept_alive_while_its_program_does_something_else() {
    let (address, memory) = serve_with_state(ServerState::default());
    let mut client = connect(&address);
    let session = Session::<Counter>::open(&mut client, "hits").expect("a session");
    let before = memory.lock().expect("no server thread panics").keep_alives;
    until(&memory, |memory| memory.keep_alives > before + 5);
    assert_eq!(session.call(&mut client, &Add { by: 3 }), Ok(3));
}

#[test]
fn clones_are_used_in_many_threads() {
    let (address, memory) = serve_with_state(ServerState::default());
    let mut client = connect(&address);
    let key = client.open(GROUP).expect("a session");
    thread::scope(|scope| {
        for _ in 0..8 {
            let mut client = client.clone();
            scope.spawn(move || {
                for _ in 0..10 {
                    client.command(key, ADD, &[2]).expect("an output");
                }
            });
        }
    });
    assert_eq!(memory.lock().expect("no server thread panics").sum, 80);
}

#[test]
fn the_last_handle_closes_what_is_open_and_an_end_is_waited_for() {
    let (address, memory) = serve_with_state(ServerState::default());
    let mut client = connect(&address);
    client.open(GROUP).expect("a session");
    drop(client.clone());
    assert!(
        client
            .command(client.clone().open(GROUP).expect("one more"), ADD, &[2])
            .is_ok()
    );
    drop(client);
    until(&memory, |memory| memory.closed == 2);
    let (address, memory) = serve_with_state(ServerState::default());
    let mut client = connect(&address);
    client.open(GROUP).expect("a session");
    let mut other = client.clone();
    assert_eq!(client.end(), Ok(()));
    assert_eq!(memory.lock().expect("no server thread panics").closed, 1);
    assert_matches!(other.open(GROUP), Err(ClientError::NotReached { .. }));
}

/// The request may still reach the queue, but the thread does not take it any more.
#[test]
fn whoever_calls_after_the_end_learns_that_nothing_was_sent() {
    let address = serve(None);
    for _ in 0..200 {
        let mut client = connect(&address);
        let key = client.open(GROUP).expect("a session");
        let mut late = client.clone();
        assert_eq!(client.end(), Ok(()));
        let refused = late.command(key, ADD, &[2]);
        let is_told = matches!(refused, Err(ClientError::NotReached { .. }));
        assert!(is_told, "{refused:?}");
    }
}

#[test]
fn a_client_without_an_address_is_an_error() {
    let refused = Client::connect(&[], Options::default(), TIMEOUT).expect_err("there is nobody");
    assert!(
        refused.to_string().contains("no address was given"),
        "{refused}"
    );
}

/// As in a list that was typed with spaces.
#[test]
fn an_address_is_read_as_the_command_line_reads_it() {
    let address = format!(" {} ", serve(None));
    let client = Client::connect(&[address], Options::default(), TIMEOUT);
    assert!(client.is_ok(), "{client:?}");
    let endpoints = ["http://n1:7400".to_owned()];
    let refused = Client::connect(&endpoints, Options::default(), TIMEOUT);
    let refused = refused.expect_err("it names no node").to_string();
    assert!(refused.contains("remove `http://`"), "{refused}");
}

#[test]
fn a_query_that_is_too_large_is_refused_and_the_session_lives() {
    let mut client = connect(&serve(None));
    let session = Session::<Counter>::open(&mut client, "hits").expect("a session");
    let place = (GROUP, Some(session.key()));
    let huge = vec![0; 2 << 20];
    let refused = client.query(place, ADD, QueryLevel::Linearizable, &huge);
    let is_told = matches!(
        refused,
        Err(ClientError::Submit(SubmitError::TooLarge { .. }))
    );
    assert!(is_told, "{refused:?}");
    assert_eq!(session.call(&mut client, &Add { by: 3 }), Ok(3));
}

/// The name service may be slow, so this uses a name that exists everywhere: `localhost`.
#[test]
fn a_node_is_reached_by_its_name() {
    let address = serve(None).replace("127.0.0.1", "localhost");
    let endpoints = [dead_address(), address];
    let client = Client::connect(&endpoints, Options::default(), TIMEOUT);
    assert!(client.is_ok(), "{client:?}");
}

/// Closing the client waits for a command that is never answered. A call from another thread does not wait for that.
#[test]
fn whoever_calls_while_the_client_ends_is_answered_in_time() {
    let (address, memory) = serve_with_state(ServerState::default());
    let mut client = connect(&address);
    let key = client.open(GROUP).expect("a session");
    let set = |manner| memory.lock().expect("no server thread panics").behavior = manner;
    set(Behavior::IgnoresCalls);
    thread::scope(|scope| {
        let mut early = client.within(Duration::from_secs(600));
        let command = scope.spawn(move || early.command(key, ADD, &[2]));
        until(&memory, |memory| memory.received > 0);
        let end_reason = client.within(Duration::from_secs(600));
        let end = scope.spawn(move || end_reason.end());
        let mut late = client.within(Duration::from_millis(20));
        late.command(key, ADD, &[2]).expect_err("nobody answers");
        set(Behavior::Normal);
        command.join().expect("no panic").expect("an output");
        assert_eq!(end.join().expect("no panic"), Ok(()));
    });
}

/// The first node of the list is frozen: its kernel accepts connections, but nothing answers.
#[test]
fn a_node_that_hangs_keeps_no_program_from_the_next_one() {
    let (_hanging, address) = frozen_server();
    let endpoints = [address, serve(None)];
    let client = Client::connect(&endpoints, Options::default(), Duration::from_millis(1_500));
    assert!(client.is_ok(), "{client:?}");
}

/// The client would look for a confirmed map for longer than this call may take.
#[test]
fn a_call_with_little_time_gets_an_unconfirmed_map() {
    let cut_off = ServerState {
        is_map_unconfirmed: true,
        ..ServerState::default()
    };
    let endpoints = [serve_with_state(cut_off).0];
    // On a busy machine no map may come in a short time.
    let connect = |ms| Client::connect(&endpoints, Options::default(), Duration::from_millis(ms));
    let mut tries = [400, 600, 700, 700].into_iter().map(connect);
    let client = tries.find_map(Result::ok).expect("a map has come");
    assert!(client.contact().expect("it runs").is_map_unconfirmed);
}

#[test]
fn a_loose_command_has_an_unknown_outcome_when_its_client_ends() {
    use super::{ExtraAnswer, Fate, Request};
    let (address, memory) = serve_with_state(ServerState::default());
    let client = connect(&address);
    memory.lock().expect("no server thread panics").behavior = Behavior::IgnoresCalls;
    let loose = |command| Request::SubmitSessionless {
        group: GROUP,
        command,
    };
    let call = client.post_command(ADD, vec![2], ExtraAnswer::Nothing, loose);
    let _ = client.within(Duration::ZERO).end();
    let fate = call.expect("it is queued").wait(TIMEOUT);
    assert_matches!(fate, Fate::Unknown(_));
}
