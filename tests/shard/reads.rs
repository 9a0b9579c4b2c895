//! Reads must not wait for something that will never happen.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::machine::{Counted, Lengthy};
use core::assert_matches;
use margay_types::OperationId;
use margay_wire::client::{Query, QueryLevel};
use margay_wire::refusal::Refusal;

#[test]
fn a_confirmed_read_of_an_idle_group_is_answered_at_once() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    world.steps(50);
    for place in [leader, (leader + 1) % 3] {
        let mut client = Client::connect(&mut world, place, 1);
        let request = client.query(&mut world, QueryLevel::Linearizable);
        world.steps(20);
        let answer = client.answer(&world, request);
        assert_eq!(answer, Some(Told::Done(vec![0])), "at node {place}");
    }
}

/// A follower is cut off and lacks the last command. A client that has seen the output of that command must not read
/// an older state there.
#[test]
fn a_follower_answers_once_it_has_what_the_asker_has_seen() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let away = (leader + 1) % 3;
    let mut writer = Client::connect(&mut world, leader, 1);
    let session = writer.open(&mut world);
    world.steps(20);
    world.isolate(away);
    let counted = writer.count(&mut world, session, (1, 1), 0);
    assert_matches!(writer.wait(&mut world, counted), Told::Done(_));
    let mut reader = Client::connect(&mut world, away, 2);
    let payload = postcard::to_allocvec(&Counted).unwrap();
    let query = Query {
        seen: group(&mut world, leader, GROUP).unwrap().applied,
        ..reader.question(QueryLevel::Causal, &payload)
    };
    let request = reader.ask(&mut world, &query);
    world.steps(20);
    assert_eq!(reader.answer(&world, request), None);
    world.cuts.clear();
    assert_eq!(reader.wait(&mut world, request), Told::Done(vec![1]));
}

/// A read waits for a command that its session never sends. When the session is closed, the read must be refused.
/// Later requests must be refused too, because the session is no longer attached to the connection.
#[test]
fn a_read_ends_with_its_session() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    let attached = session.attached;
    let (attachment, issued) = (attached.attachment, attached.next);
    let query = Query {
        attachment,
        issued,
        ..client.question(QueryLevel::Sequential, &[])
    };
    let waiting = client.ask(&mut world, &query);
    client.close_again_and_again(&mut world, session, 1);
    let closed = Told::Refused(Refusal::SessionClosed);
    assert_eq!(client.wait(&mut world, waiting), closed);
    assert_eq!(group(&mut world, 0, GROUP).unwrap().sessions, 0);
    let late = client.query_of(&mut world, QueryLevel::Causal, attachment);
    let unknown = Told::Refused(Refusal::UnknownAttachment);
    assert_eq!(client.wait(&mut world, late), unknown);
    let again = client.send_attach(&mut world, attached.session);
    assert_eq!(client.wait(&mut world, again), closed);
}

/// A machine may return an answer of any size. If it does not fit into a frame, it must be refused, and the node must
/// continue.
#[test]
fn an_answer_that_no_frame_can_carry_is_refused() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let mut ask = |answer_bytes| {
        let payload = postcard::to_allocvec(&Lengthy { answer_bytes }).unwrap();
        let query = Query {
            operation: OperationId::new(2),
            ..client.question(QueryLevel::Causal, &payload)
        };
        let request = client.ask(&mut world, &query);
        client.wait(&mut world, request)
    };
    assert_matches!(ask(1 << 20), Told::Done(_));
    for answer_bytes in [(1 << 20) + (4 << 10), 3 << 20] {
        let told = ask(answer_bytes);
        assert_eq!(told, Told::Refused(Refusal::OutputTooLarge));
    }
    assert_matches!(ask(1), Told::Done(_));
}
