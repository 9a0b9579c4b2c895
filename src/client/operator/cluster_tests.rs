//! Asks a cluster in which a node hangs, is blank, or is named as leader although it is gone.

use super::*;
use crate::error::Conclusion;
use crate::fake_server::{ServerState, TIMEOUT, dead_address, keyspace, serve, serve_with_state};
use std::net::TcpListener;

fn create(endpoints: &[String], timeout: Duration) -> Result<KeyspaceCreated, OperatorError> {
    let asked = KeyspaceCreate {
        name: "hits".to_owned(),
        machine: "counter".to_owned(),
        machine_version: 1,
        options: vec![],
        groups: 1,
        replicas: 0,
    };
    keyspace_create(endpoints, &asked, timeout)
}

/// Look at the time: a node that hangs must not use up the time for all nodes.
#[test]
fn a_node_that_hangs_keeps_nobody_from_the_next_one() {
    let hanging = TcpListener::bind("127.0.0.1:0").expect("a port");
    let hanging = (hanging.local_addr().expect("an address"), hanging);
    let endpoints = [hanging.0.to_string(), hanging.0.to_string(), serve(None)];
    let begun = Deadline::after(TIMEOUT);
    assert_eq!(
        create(&endpoints, TIMEOUT),
        Ok(KeyspaceCreated::Existed(keyspace()))
    );
    assert!(begun.elapsed() < TIMEOUT / 4, "{:?}", begun.elapsed());
}

#[test]
fn a_blank_node_does_not_speak_for_the_cluster() {
    let blank = ServerState {
        is_blank: true,
        ..ServerState::default()
    };
    let blank = serve_with_state(blank).0;
    let endpoints = [blank.clone(), serve(None)];
    assert_eq!(
        create(&endpoints, TIMEOUT),
        Ok(KeyspaceCreated::Existed(keyspace()))
    );
    let refused = create(&[blank], TIMEOUT).expect_err("there is no cluster");
    assert_eq!(refused.refusal(), Some(&margay_wire::Refusal::NotFormed));
}

/// The next leader is elected a moment later. Until then the node keeps answering that it does not lead.
#[test]
fn while_a_leader_is_elected_the_cluster_is_asked_until_the_deadline() {
    let follower = ServerState {
        dead_leader: Some(dead_address()),
        redirects_left: 5,
        ..ServerState::default()
    };
    let (address, memory) = serve_with_state(follower);
    assert_eq!(
        create(&[address], TIMEOUT),
        Ok(KeyspaceCreated::Existed(keyspace()))
    );
    assert_eq!(
        memory
            .lock()
            .expect("no server thread panics")
            .redirects_left,
        0
    );
}

#[test]
fn nodes_that_all_hang_are_late_and_nobody_waits_longer_for_them() {
    let hanging = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = hanging.local_addr().expect("an address").to_string();
    let late = create(std::slice::from_ref(&address), Duration::from_millis(50));
    assert_eq!(late, Err(OperatorError::TimedOut { address }));
}

/// The first leader had the request in its log when it stepped down. That there is no leader afterwards says nothing
/// about the request.
#[test]
fn what_a_leader_took_with_it_stays_unknown() {
    let stepping_down = ServerState {
        steps_down: true,
        redirects_left: u32::MAX,
        ..ServerState::default()
    };
    let endpoints = [serve_with_state(stepping_down).0];
    let error = create(&endpoints, Duration::from_secs(2)).expect_err("nobody leads");
    assert_eq!(error.conclusion(), Conclusion::Unknown, "{error:?}");
}

/// Like an order, with a kind of frame that the fake server knows.
#[derive(serde::Serialize, serde::Deserialize)]
struct Acting;

impl margay_wire::admin::Request for Acting {
    const KIND: margay_wire::FrameKind = margay_wire::FrameKind::KeyspaceCreate;
    type Answer = ();
}

impl Question for Acting {
    const EFFECT: Effect = Effect::Changes;

    fn acts_while_not_ready(&self) -> bool {
        true
    }
}

/// A leader says "not ready" until an order is in force. What other nodes say afterwards does not undo the order.
#[test]
fn an_order_that_was_not_confirmed_stays_unknown() {
    let endpoints = [true, false].map(|is_not_ready| {
        let memory = ServerState {
            is_not_ready,
            redirects_left: u32::MAX,
            ..ServerState::default()
        };
        serve_with_state(memory).0
    });
    for endpoints in [&endpoints[..], &endpoints[..1]] {
        let deadline = Deadline::after(TIMEOUT);
        let mut greeter = greeter::Greeter::new(endpoints, deadline);
        let error =
            requests::ask_each_once(&mut greeter, &Acting, deadline).expect_err("nobody confirms");
        assert_eq!(error.conclusion(), Conclusion::Unknown, "{error:?}");
    }
}

/// Without a quorum there is no leader, and all nodes say so until the deadline. That does not refuse the request
/// itself.
#[test]
fn a_cluster_without_a_leader_ends_as_not_applied() {
    let leaderless = ServerState {
        redirects_left: u32::MAX,
        ..ServerState::default()
    };
    let endpoints = [serve_with_state(leaderless).0];
    let fail = |ms| create(&endpoints, Duration::from_millis(ms)).expect_err("nobody leads");
    // On a busy machine the last answer may come too late, and then the outcome is unknown.
    let mut errors = [200, 400, 800, 1_600].into_iter().map(fail);
    let error = errors.find(|error| error.refusal().is_some());
    assert_eq!(
        error.expect("a refusal").conclusion(),
        Conclusion::NotApplied
    );
}
