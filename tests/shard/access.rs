//! Roles, the owners of sessions, and the audit.

use crate::caller::{Caller, node, roles};
use crate::client::{Client, GROUP, Told, formed, group, keyspace, leader_of};
use crate::machine::SESSIONS_MAX;
use crate::program::Program;
use crate::world::World;
use core::assert_matches;
use margay_client::Strategy;
use margay_engine::codes::Code;
use margay_engine::limits::AUDIT_WAITING_MAX;
use margay_engine::shard::Principal;
use margay_machine::{CommandHeader, SKIP};
use margay_types::{ClientId, GroupId, Index, NodeId, OperationId, PrincipalId, Rules, SessionId};
use margay_wire::admin::access::{AccessChange, Role};
use margay_wire::admin::audit::{AuditRecord, AuditRequest};
use margay_wire::admin::{
    ChangeRequest, GroupSkip, GroupTransfer, Intent, KeyspaceCreate, KeyspaceDelete,
    KeyspaceDetailsRequest, OperatorRequest, Order, Raise, Request, SessionExpire,
    SessionListRequest, SettingsRequest, UpgradeRequest, write_request,
};
use margay_wire::admin::{GroupOptions, OptionsChange, OptionsRequest};
use margay_wire::client::{
    Attach, Attached, ClientRequest, Close, Command, Identify, LaterQuery, Listen, LooseCommand,
    Open, QueryLevel, Receipt, RecentQuery, Renew,
};
use margay_wire::frame::{FrameKind, Sender, header};
use margay_wire::{Refusal, Splitter};
use std::collections::BTreeSet;

const DENIED: Told = Told::Refused(Refusal::DENIED);
/// What the role `backup` may ask, besides what any role may.
const SAVING: [FrameKind; 4] = [
    FrameKind::BackupStep,
    FrameKind::HoldStep,
    FrameKind::BackupFinished,
    FrameKind::AccessList,
];

/// A principal whose name begins with `root` needs no roles.
pub(crate) fn principal(name: &str) -> Principal {
    let id = name.bytes().fold(0, |id, it| 31 * id + u64::from(it));
    let mut principal = Principal::new(name.to_owned(), PrincipalId::new(id));
    principal.skips_role_checks = name.starts_with("root");
    principal
}

fn named(world: &mut World, client: Client, name: &str) -> Client {
    let shard = world.shard(client.place);
    shard.on_client_origin(client.connection, "10.0.0.7:4711".to_owned());
    shard.on_client_principal(client.connection, principal(name));
    client
}

fn client(world: &mut World, place: usize, name: &str) -> Client {
    let client = Client::connect(world, place, world.now_ns + principal(name).id.number());
    named(world, client, name)
}

fn operator(world: &mut World, place: usize, name: &str) -> Client {
    let operator = Client::operate(world, place, world.now_ns + principal(name).id.number() + 1);
    named(world, operator, name)
}

fn set_role(world: &mut World, (name, keyspaces): (&str, &str), role: Option<Role>) {
    let leader = world.until("a leader", |world| leader_of(world, GroupId::SYSTEM));
    let change = AccessChange::new(name.to_owned(), keyspaces.to_owned(), role);
    operator(world, leader, "root")
        .insist(world, &change)
        .unwrap();
    world.steps(20);
}

fn ask(world: &mut World, place: usize, name: &str) -> Told {
    let mut client = client(world, place, name);
    let request = client.query(world, QueryLevel::Causal);
    client.wait(world, request)
}

/// The least that a principal must be, for the keyspace of the tests.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Rank {
    Nobody,
    Elsewhere,
    Reader,
    Writer,
    Admin,
    ClusterAdmin,
}

fn frame(write: impl FnOnce(&mut Vec<u8>, u64)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes, 1);
    bytes
}

fn of_operator<R: Request>(request: &R) -> Vec<u8> {
    frame(|out, number| write_request(out, number, request).unwrap())
}

/// The shortest request of zeros of each kind, which is for group 0 or a keyspace without a name.
fn blank_requests() -> Vec<(Rank, Vec<u8>)> {
    use FrameKind as Kind;
    let of_operators =
        |it: &&Kind| [Sender::Operator, Sender::ClientOrOperator].contains(&it.sender());
    let request = |kind: &Kind| {
        let mut all =
            (0..200).map(|count| [&header(*kind, 1, count)[..], &vec![0; count]].concat());
        let decodes = |bytes: &Vec<u8>| {
            let mut splitter = Splitter::default();
            OperatorRequest::decode(&splitter.split(bytes).next().unwrap().unwrap()).is_ok()
        };
        let open = [Kind::Map, Kind::NodeInfo];
        #[rustfmt::skip]
        let seen = [
            Kind::Status, Kind::Security, Kind::Timing, Kind::Logs, Kind::Kept, Kind::Chain,
            Kind::KnownNodes, Kind::ChangeList, Kind::KeyspaceList, Kind::Upgrade, Kind::Settings,
            Kind::Quorums, Kind::Usage, Kind::Types, Kind::Callers, Kind::BackupTimes,
        ];
        let rank = match (open.contains(kind), seen.contains(kind)) {
            (true, _) => Rank::Nobody,
            (_, true) => Rank::Elsewhere,
            _ => Rank::ClusterAdmin,
        };
        (
            rank,
            all.find(decodes).unwrap_or_else(|| panic!("{kind:?}")),
        )
    };
    Kind::ALL.iter().filter(of_operators).map(request).collect()
}

fn operators_requests() -> Vec<(Rank, Vec<u8>)> {
    let (name, session) = (|| "counters".to_owned(), SessionId::new(999));
    let alter = Order::Alter {
        keyspace: name(),
        replicas: None,
        passive: None,
    };
    let raise = Raise {
        rules: Rules::NEWEST,
        machines: Vec::new(),
        without: Vec::new(),
    };
    let mut settings = SettingsRequest::default();
    settings.put = Some(("leases".to_owned(), None));
    let skip = GroupSkip {
        group: GROUP,
        callback: (Index::ZERO, 0),
        intent: Intent::Plan,
    };
    let change = OptionsChange::new(GroupOptions::new(9, Vec::new()), Vec::new(), true);
    let another = KeyspaceCreate {
        name: "others".to_owned(),
        ..keyspace(0)
    };
    let mut all = vec![
        (
            Rank::Reader,
            of_operator(&KeyspaceDetailsRequest { name: name() }),
        ),
        (Rank::Admin, of_operator(&keyspace(1))),
        (
            Rank::Admin,
            of_operator(&KeyspaceDelete {
                name: name(),
                created: Index::new(999),
            }),
        ),
        (
            Rank::Admin,
            of_operator(&ChangeRequest::new(alter, Intent::Plan)),
        ),
        (
            Rank::Admin,
            of_operator(&SessionListRequest::new(GROUP, session, 1)),
        ),
        (
            Rank::Admin,
            of_operator(&SessionExpire::new(GROUP, session, ClientId::new([1; 16]))),
        ),
        (
            Rank::Admin,
            of_operator(&GroupTransfer::new(GROUP, node(0), Intent::Plan)),
        ),
        (Rank::Admin, of_operator(&skip)),
        (Rank::Reader, of_operator(&OptionsRequest::new(GROUP, None))),
        (
            Rank::Admin,
            of_operator(&OptionsRequest::new(GROUP, Some(change))),
        ),
        (Rank::ClusterAdmin, of_operator(&another)),
        (
            Rank::ClusterAdmin,
            of_operator(&UpgradeRequest { raise: Some(raise) }),
        ),
        (Rank::ClusterAdmin, of_operator(&settings)),
    ];
    all.extend(blank_requests());
    all
}

/// A request of each kind but the keep-alive, which has no group of its own.
fn clients_requests(client: &Client, attached: Attached) -> Vec<(Rank, Vec<u8>)> {
    let (attachment, id, group) = (attached.attachment, ClientId::new([9; 16]), GROUP);
    let open = Open {
        client: id,
        attempt: 1,
        group,
        timeout_ms: 60_000,
    };
    let attach = Attach {
        client: id,
        session: attached.session,
        events_received: 0,
        group,
        incarnation: 0,
    };
    let (listen, query) = (
        Listen {
            attachment,
            binding: 1,
            received: 0,
        },
        client.question(QueryLevel::Causal, &[]),
    );
    let command = |operation, operands: &[u8]| {
        let header = CommandHeader::new(attached.session, attached.next, attached.next, operation);
        let payload = &[header.bytes(), operands].concat();
        frame(|out, number| {
            Command {
                attachment,
                payload,
            }
            .write(out, number)
        })
    };
    let payload = &[
        CommandHeader::without_session(OperationId::new(1)).bytes(),
        &[0, 0],
    ]
    .concat();
    let as_kind = |kind: FrameKind, bytes: Vec<u8>| {
        let body = &bytes[header(kind, 1, 0).len()..];
        [&header(kind, 1, body.len())[..], body].concat()
    };
    let reading = [
        frame(|out, number| open.write(out, number)),
        frame(|out, number| attach.write(out, number)),
        as_kind(
            FrameKind::ReaderAttach,
            frame(|out, number| attach.write(out, number)),
        ),
        frame(|out, number| listen.write(out, number)),
        as_kind(
            FrameKind::ReaderListen,
            frame(|out, number| listen.write(out, number)),
        ),
        frame(|out, number| Receipt::new(listen, Index::ZERO, NodeId::new(0)).write(out, number)),
        frame(|out, number| query.write(out, number)),
        frame(|out, number| RecentQuery::new(query, 100).write(out, number)),
        frame(|out, number| LaterQuery::new(query, Index::ZERO).write(out, number)),
        frame(|out, number| Identify::new(group, Index::ZERO).write(out, number)),
        frame(|out, number| Renew::new(attachment, true).write(out, number)),
        command(SKIP, &[]),
    ];
    let mut all: Vec<_> = reading.into_iter().map(|it| (Rank::Reader, it)).collect();
    all.push((Rank::Writer, command(OperationId::new(1), &[0, 0])));
    let loose = frame(|out, number| LooseCommand { group, payload }.write(out, number));
    all.push((Rank::Writer, loose));
    let close = frame(|out, number| Close { attachment }.write(out, number));
    all.push((Rank::Reader, close));
    all
}

/// Sends a frame, and returns its kind and whether it was denied. A denial must come before anything is logged.
fn is_denied(world: &mut World, client: &Client, bytes: Vec<u8>) -> (FrameKind, bool) {
    let mut splitter = Splitter::default();
    let frame = splitter.split(&bytes).next().unwrap().unwrap();
    let (kind, decodes) = (frame.kind, ClientRequest::decode(&frame).is_ok());
    assert!(
        decodes || OperatorRequest::decode(&frame).is_ok(),
        "{kind:?}"
    );
    let last =
        |world: &mut World| [GroupId::SYSTEM, GROUP].map(|it| group(world, 0, it).unwrap().last);
    let mut send = || {
        let before = last(world);
        world.answers.remove(&(0, client.connection));
        world.tell(0, client.connection, bytes.clone());
        world.steps(3);
        (
            client.answer(world, 1) == Some(DENIED),
            last(world) == before,
        )
    };
    let (is_denied, is_unlogged) = send();
    // The upkeep of a group writes an entry now and then. A request would do so each time.
    assert!(
        !is_denied || is_unlogged || send() == (true, true),
        "{kind:?}"
    );
    (kind, is_denied)
}

#[test]
fn every_kind_of_request_needs_its_role() {
    for (rank, name, grant) in [
        (Rank::Nobody, "eve", None),
        (Rank::Elsewhere, "eve", Some(("counter", Role::Admin))),
        (Rank::Elsewhere, "eve", Some(("counters-*", Role::Admin))),
        (Rank::Elsewhere, "eve", Some(("*", Role::Backup))),
        (Rank::Reader, "eve", Some(("counters", Role::Read))),
        (Rank::Writer, "eve", Some(("*", Role::Write))),
        (Rank::Admin, "eve", Some(("count*", Role::Admin))),
        (Rank::ClusterAdmin, "eve", Some(("*", Role::Admin))),
        (Rank::ClusterAdmin, "root", None),
    ] {
        let mut world = formed(1, 1);
        for other in ["ev", "evelyn"] {
            set_role(&mut world, (other, "*"), Some(Role::Admin));
        }
        if let Some((keyspaces, role)) = grant {
            set_role(&mut world, (name, keyspaces), Some(role));
        }
        // It gets its name afterwards, so that even one without a role has an attachment to try.
        let mut client = Client::connect(&mut world, 0, 1);
        let attached = client.open(&mut world).attached;
        let (client, operator) = (
            named(&mut world, client, name),
            operator(&mut world, 0, name),
        );
        let of_client = clients_requests(&client, attached)
            .into_iter()
            .map(|it| (&client, it));
        let of_operator = operators_requests().into_iter().map(|it| (&operator, it));
        let mut kinds = BTreeSet::from([FrameKind::KeepAlive.number()]);
        for (asker, (least, bytes)) in of_client.chain(of_operator).collect::<Vec<_>>() {
            let (kind, is_denied) = is_denied(&mut world, asker, bytes);
            let saves = grant == Some(("*", Role::Backup)) && SAVING.contains(&kind);
            assert_eq!(
                is_denied,
                rank < least && !saves,
                "{kind:?} for {least:?}, as {grant:?}"
            );
            kinds.insert(kind.number());
        }
        let is_asked = |it: &&FrameKind| ![Sender::Peer, Sender::Server].contains(&it.sender());
        assert_eq!(kinds.len(), FrameKind::ALL.iter().filter(is_asked).count());
    }
}

#[test]
fn a_client_goes_on_after_a_denied_command_and_loses_its_session_with_its_last_role() {
    let mut world = formed(3, 1);
    set_role(&mut world, ("app", "counters"), Some(Role::Write));
    let mut program = Program::new(60_000);
    program.principal = Some(principal("app"));
    let mut caller = Caller::open(&mut world, program, Strategy::default());
    for (role, counted) in [(Role::Write, 1), (Role::Read, 1), (Role::Write, 2)] {
        set_role(&mut world, ("app", "counters"), Some(role));
        caller.may_be_denied = role == Role::Read;
        caller.count(&mut world);
        let query = caller.ask(QueryLevel::Linearizable);
        assert_eq!(caller.counted(&mut world, query), counted, "{role}");
    }
    set_role(&mut world, ("app", "counters"), None);
    caller.program.cut(&mut world);
    caller.program.is_cut = false;
    caller.until(&mut world, |it| it.lost.is_some());
    assert_eq!(caller.lost, Some(Refusal::DENIED));
    let news = (0..3).flat_map(|place| world.shard(place).take_notices());
    let denials: Vec<_> = news.filter(|it| it.code == Code::AccessDenied).collect();
    let line = "app at 10.0.0.9:1 needs the role write on counters";
    assert!(denials.iter().any(|it| it.text == line), "{denials:?}");
}

#[test]
fn keep_alives_do_not_save_the_session_of_a_principal_that_is_revoked() {
    let mut world = formed(3, 1);
    set_role(&mut world, ("app", "counters"), Some(Role::Read));
    let [leader, ..] = roles(&mut world);
    let mut app = client(&mut world, leader, "app");
    let request = app.send_open(&mut world, 1_000);
    let session = app.bound(&mut world, request);
    set_role(&mut world, ("app", "counters"), None);
    world.until("the end of the session", |world| {
        app.keep_alive(world, session);
        (group(world, leader, GROUP)?.sessions == 0).then_some(())
    });
}

#[test]
fn a_node_that_has_not_heard_from_group_0_neither_allows_nor_denies() {
    let mut world = formed(3, 1);
    set_role(&mut world, ("former", "counters"), Some(Role::Read));
    let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    world.steps(300);
    world.crash(place);
    set_role(&mut world, ("former", "counters"), None);
    set_role(&mut world, ("new", "counters"), Some(Role::Read));
    world.isolate(place);
    world.start(place);
    world.steps(200);
    for name in ["former", "new"] {
        let mut client = client(&mut world, place, name);
        let request = client.send_open(&mut world, 5_000);
        let told = client.wait(&mut world, request);
        assert_matches!(
            told,
            Told::Refused(Refusal::NotReady { .. }),
            "{name}: {told:?}"
        );
    }
    operator(&mut world, place, "root").admin(&mut world, &UpgradeRequest { raise: None });
    world.cuts.clear();
    world.steps(200);
    assert_eq!(ask(&mut world, place, "former"), DENIED);
    assert_matches!(ask(&mut world, place, "new"), Told::Done(_));
}

fn attach(world: &mut World, client: &mut Client, session: SessionId) -> Told {
    world.until("a final answer", |world| {
        let request = client.send_attach(world, session);
        let told = client.wait(world, request);
        (!matches!(told, Told::Refused(Refusal::NotReady { .. }))).then_some(told)
    })
}

#[test]
fn a_session_belongs_to_the_first_principal_that_has_it_under_any_leader() {
    for is_plain_at_first in [false, true] {
        let mut world = formed(3, 1);
        let [first, ..] = roles(&mut world);
        let mut opener = match is_plain_at_first {
            true => Client::connect(&mut world, first, 1),
            false => client(&mut world, first, "root-a"),
        };
        let session = opener.open(&mut world).attached.session;
        if is_plain_at_first {
            let mut owner = client(&mut world, first, "root-a");
            assert_matches!(attach(&mut world, &mut owner, session), Told::Done(_));
        }
        world.steps(5);
        world.crash(first);
        let next = world.until("a leader", |world| leader_of(world, GROUP));
        let mut thief = client(&mut world, next, "root-b");
        assert_eq!(attach(&mut world, &mut thief, session), DENIED);
        for request in [
            thief.send_open(&mut world, 5_000),
            thief.send_replace(&mut world),
        ] {
            assert_eq!(thief.wait(&mut world, request), DENIED);
        }
        let mut plain = Client::connect(&mut world, next, 2);
        for it in [&mut client(&mut world, next, "root-a"), &mut plain] {
            assert_matches!(attach(&mut world, it, session), Told::Done(_));
        }
    }
}

#[test]
fn one_principal_cannot_take_all_sessions_of_a_group() {
    let mut world = formed(1, 1);
    let mut greedy = client(&mut world, 0, "root-a");
    greedy.fill(&mut world, SESSIONS_MAX * 3 / 4);
    let request = greedy.send_open(&mut world, 5_000);
    assert_eq!(
        greedy.wait(&mut world, request),
        Told::Refused(Refusal::TooManySessions)
    );
    client(&mut world, 0, "root-b").open(&mut world);
}

fn audit(world: &mut World) -> Vec<AuditRecord> {
    let leader = world.until("a leader", |world| leader_of(world, GroupId::SYSTEM));
    let (mut root, mut asked, mut all) = (
        operator(world, leader, "root"),
        AuditRequest::default(),
        Vec::new(),
    );
    while let page @ [.., (oldest, _)] = &root.insist(world, &asked)[..] {
        asked.below = Some(*oldest);
        all.extend(page.iter().map(|(_, record)| record.clone()));
    }
    all.into_iter().rev().collect()
}

#[test]
fn actions_without_a_quorum_are_audited_later_and_those_beyond_the_limit_are_counted() {
    let mut world = formed(3, 1);
    world.steps(50);
    world
        .nodes
        .iter()
        .for_each(|it| it.set_date_ms(1_800_000_000_000));
    let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    world.isolate(place);
    let acknowledge = blank_requests()
        .into_iter()
        .map(|(_, bytes)| bytes)
        .find(|bytes| {
            let mut splitter = Splitter::default();
            splitter.split(bytes).next().unwrap().unwrap().kind == FrameKind::GroupAcknowledge
        });
    let mut names: Vec<String> = (0..AUDIT_WAITING_MAX + 5)
        .map(|it| format!("root{it}"))
        .collect();
    for name in names.iter().map(String::as_str).chain(["eve"]) {
        let operator = operator(&mut world, place, name);
        world.tell(place, operator.connection, acknowledge.clone().unwrap());
        world.step();
    }
    world.steps(20);
    assert_eq!(audit(&mut world), []);
    world.cuts.clear();
    for _ in 0..30 {
        // Some copies are lost, and some come twice.
        world.steps(7);
        world.lose_words(place);
    }
    world.steps(400);
    let mut records = audit(&mut world);
    assert_eq!(records.pop().unwrap().action, "5 more commands");
    names.truncate(AUDIT_WAITING_MAX);
    assert!(
        records
            .iter()
            .map(|it| it.principal.as_ref().unwrap())
            .eq(&names)
    );
    let first = &records[0];
    assert_eq!(
        (first.node, first.time_ms, &*first.address),
        (node(place), 1_800_000_000_000, "10.0.0.7:4711")
    );
    assert_eq!(first.action, "acknowledge the losses of group 0");
}

/// A cluster with dates, in which `ted` administers the keyspaces `t-*`.
fn with_ted() -> (World, usize, Client) {
    let mut world = formed(3, 1);
    set_role(&mut world, ("ted", "t-*"), Some(Role::Admin));
    world
        .nodes
        .iter()
        .for_each(|it| it.set_date_ms(1_800_000_000_000));
    let place = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let ted = operator(&mut world, place, "ted");
    (world, place, ted)
}

fn creation(name: &str) -> KeyspaceCreate {
    KeyspaceCreate {
        name: name.to_owned(),
        ..keyspace(1)
    }
}

fn is_audited(world: &mut World, name: &str) -> bool {
    world.steps(100);
    let words = format!("create keyspace {name} ");
    audit(world).iter().any(|it| it.action.starts_with(&words))
}

#[test]
fn a_request_with_the_number_of_a_command_does_not_hide_it() {
    let (mut world, place, ted) = with_ted();
    let astray = SessionListRequest::new(GroupId::new(100), SessionId::new(0), 1);
    let both = [of_operator(&creation("t-hidden")), of_operator(&astray)];
    world.tell(place, ted.connection, both.concat());
    assert!(is_audited(&mut world, "t-hidden"));
}

#[test]
fn a_flood_of_commands_does_not_hide_one() {
    let (mut world, place, mut ted) = with_ted();
    for count in 0..2 * AUDIT_WAITING_MAX {
        let mut wrong = creation(&format!("t-{count}"));
        wrong.machine = "no such machine".to_owned();
        ted.send_admin(&mut world, &wrong);
    }
    let request = ted.send_admin(&mut world, &creation("t-hidden"));
    let told = ted.wait(&mut world, request);
    assert_matches!(told, Told::Refused(Refusal::NotReady { .. }));
    let root = &mut operator(&mut world, place, "root");
    root.insist(&mut world, &creation("other"));
    assert!(is_audited(&mut world, "other"));
}

#[test]
fn a_node_that_stops_hands_over_its_records_first() {
    let (mut world, place, mut ted) = with_ted();
    ted.insist(&mut world, &creation("t-last"));
    world.shard(place).request_stop();
    world.until("its end", |world| {
        world.shard(place).is_ready_to_stop().then_some(())
    });
    world.crash(place);
    assert!(is_audited(&mut world, "t-last"));
}

#[test]
fn of_two_principals_that_open_with_one_id_at_once_the_second_is_denied() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let mut both = ["root-a", "root-b"].map(|name| client(&mut world, leader, name));
    let requests = both.each_mut().map(|it| it.send_open(&mut world, 5_000));
    assert_matches!(both[0].wait(&mut world, requests[0]), Told::Done(_));
    assert_eq!(both[1].wait(&mut world, requests[1]), DENIED);
}
