//! An operator lists sessions, and ends one.

use crate::caller::{Caller, roles};
use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::program::Program;
use crate::world::World;
use margay_client::{Renewal, Strategy};
use margay_engine::limits::SESSIONS_PER_PAGE_MAX;
use margay_types::{ClientId, SessionId};
use margay_wire::Refusal;
use margay_wire::admin::{SessionExpire, SessionListRequest, SessionRow};

const TIMEOUT_NS: u64 = 4_000_000_000;

fn holder(world: &mut World) -> Caller {
    let mut strategy = Strategy::default();
    strategy.renewal = Some(Renewal::Eager);
    let mut caller = Caller::open(world, Program::new(4_000), strategy);
    caller.steps(world, 30);
    caller
}

fn only_session(world: &mut World, operator: &mut Client) -> SessionRow {
    let asked = SessionListRequest::new(GROUP, SessionId::new(0), 10);
    let mut sessions = operator.insist(world, &asked).sessions;
    assert_eq!(sessions.len(), 1);
    sessions.remove(0)
}

fn expire(world: &mut World, leader: usize) {
    let mut operator = Client::operate(world, leader, 77);
    let row = only_session(world, &mut operator);
    operator.admin(world, &SessionExpire::new(GROUP, row.session, row.client));
}

fn has_session(world: &mut World, place: usize) -> bool {
    group(world, place, GROUP).is_some_and(|it| it.sessions > 0)
}

#[test]
fn a_holder_that_hears_nothing_is_suspended_before_the_machine_sees_the_end() {
    let mut world = formed(3, 1);
    let [leader, follower, _] = roles(&mut world);
    let mut caller = holder(&mut world);
    caller.program.cut(&mut world);
    expire(&mut world, leader);
    world.steps(5);
    world.crash(leader);
    world.until("the end", |world| {
        (!has_session(world, follower)).then_some(())
    });
    let suspension_ns = caller.program.protocol.suspension_ns(caller.key);
    assert!(suspension_ns.unwrap() <= world.now_ns);
}

#[test]
fn a_client_that_goes_on_is_told_and_gains_nothing_by_a_new_leader() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let mut caller = holder(&mut world);
    let since_ns = world.now_ns;
    expire(&mut world, leader);
    world.isolate(leader);
    caller.program.unheard.extend([leader]);
    caller.until(&mut world, |it| it.lost.is_some());
    assert_eq!(caller.lost, Some(Refusal::SessionExpired));
    let next = world.until("another leader", |world| {
        leader_of(world, GROUP).filter(|it| *it != leader)
    });
    let mut operator = Client::operate(&mut world, next, 78);
    assert!(only_session(&mut world, &mut operator).ends_in_ms.is_some());
    world.cuts.clear();
    while has_session(&mut world, next) {
        caller.steps(&mut world, 1);
        assert!(world.now_ns < since_ns + TIMEOUT_NS + TIMEOUT_NS / 2);
    }
    assert!(world.now_ns >= since_ns + TIMEOUT_NS);
}

#[test]
fn a_session_is_not_expired_under_the_name_of_another_client() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    Client::connect(&mut world, leader, 1).open(&mut world);
    let mut operator = Client::operate(&mut world, leader, 2);
    let session = only_session(&mut world, &mut operator).session;
    let asked = SessionExpire::new(GROUP, session, ClientId::new([1; 16]));
    let request = operator.send_admin(&mut world, &asked);
    assert_eq!(
        operator.wait(&mut world, request),
        Told::Refused(Refusal::UnknownSession)
    );
    assert_eq!(only_session(&mut world, &mut operator).ends_in_ms, None);
}

#[test]
fn sessions_are_listed_page_by_page() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    world
        .shard(0)
        .on_client_origin(client.connection, "10.0.0.7:4711".to_owned());
    client.fill(&mut world, 400);
    let mut operator = Client::operate(&mut world, 0, 2);
    let from = |first| SessionListRequest::new(GROUP, first, u32::MAX);
    let first = operator.insist(&mut world, &from(SessionId::new(0)));
    assert_eq!(first.sessions.len(), SESSIONS_PER_PAGE_MAX);
    let second = operator.insist(&mut world, &from(first.next.unwrap()));
    assert_eq!(second.next, None);
    let all = [first.sessions, second.sessions].concat();
    assert_eq!(all.len(), 400);
    assert!(all.is_sorted_by(|a, b| a.session < b.session));
    assert_eq!(all[0].address.as_deref(), Some("10.0.0.7:4711"));
}
