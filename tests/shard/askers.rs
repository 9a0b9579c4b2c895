//! Checks what each kind of connection may request, and for which group. Many kinds of frame are sent on each of them.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other kinds are treated alike"
)]

use crate::client::{Client, GROUP, Told, formed, keyspace, leader_of};
use crate::world::World;
use margay_machine::CommandHeader;
use margay_types::{
    ClientId, GroupId, Incarnation, Index, NodeId, OperationId, SequenceNumber, SessionId,
};
use margay_wire::admin::GroupSkip;
use margay_wire::admin::{
    Bootstrap, ChainRequest, Intent, KeyspaceDelete, KeyspaceListRequest, MapNode, MapRequest,
    NodeInfoRequest, NodeReplace, RecoverStep, ReplicaRecover, ReplicaReplace, StatusRequest,
    UpgradeRequest, write_request,
};
use margay_wire::client::{
    Attach, Attachment, Close, Command, KeepAlive, KeepAliveItem, Open, Query, QueryLevel,
};
use margay_wire::client::{Listen, LooseCommand};
use margay_wire::frame::{FrameKind, header};
use margay_wire::refusal::Refusal;

/// A group whose birth record this version cannot read.
const DAMAGED: GroupId = GroupId::new(77);
const UNKNOWN: GroupId = GroupId::new(78);
/// An attachment that belongs to no session.
const ATTACHMENT: Attachment = Attachment(5);

/// The kinds for which `write` has a body. `access.rs` checks who may send the other requests.
fn kinds() -> impl Iterator<Item = FrameKind> {
    let all = FrameKind::ALL.iter().copied();
    all.take_while(|it| *it != FrameKind::PeerNodes)
}

/// Writes a valid frame of this kind. It names the group if frames of this kind name one. Frames that only servers
/// write are empty.
fn write(out: &mut Vec<u8>, number: u64, (kind, group): (FrameKind, GroupId), genesis: &[u8]) {
    let written = match kind {
        FrameKind::Map => write_request(out, number, &MapRequest),
        FrameKind::NodeInfo => write_request(out, number, &NodeInfoRequest),
        FrameKind::Bootstrap => {
            let genesis = genesis.to_vec();
            write_request(out, number, &Bootstrap { genesis })
        }
        FrameKind::KeyspaceCreate => write_request(out, number, &keyspace(1)),
        FrameKind::KeyspaceList => write_request(out, number, &KeyspaceListRequest),
        FrameKind::Status => {
            let (from_group, groups_max) = (group, 1);
            let asked = StatusRequest {
                from_group,
                groups_max,
            };
            write_request(out, number, &asked)
        }
        FrameKind::Chain => write_request(out, number, &ChainRequest { group }),
        FrameKind::Upgrade => write_request(out, number, &UpgradeRequest::default()),
        FrameKind::NodeReplace => write_request(out, number, &replace_nobody()),
        FrameKind::GroupMembers => {
            let asked = ReplicaReplace {
                group,
                node: NodeId::new(1),
                replica: None,
                intent: Intent::Plan,
            };
            write_request(out, number, &asked)
        }
        FrameKind::ReplicaRecover => {
            let step = RecoverStep::Look;
            write_request(out, number, &ReplicaRecover { group, step })
        }
        FrameKind::GroupSkip => write_request(out, number, &skip_nothing(group)),
        FrameKind::KeyspaceDelete => {
            let asked = KeyspaceDelete {
                name: "nothing".to_owned(),
                created: Index::ZERO,
            };
            write_request(out, number, &asked)
        }
        FrameKind::Open
        | FrameKind::Attach
        | FrameKind::Command
        | FrameKind::Query
        | FrameKind::KeepAlive
        | FrameKind::Listen
        | FrameKind::LooseCommand
        | FrameKind::Close => {
            write_of_client(out, number, kind, group);
            return;
        }
        _ => {
            out.extend_from_slice(&header(kind, number, 0));
            return;
        }
    };
    written.unwrap();
}

fn skip_nothing(group: GroupId) -> GroupSkip {
    GroupSkip {
        group,
        callback: (Index::ZERO, 0),
        intent: Intent::Plan,
    }
}

/// The cluster has no such node.
fn replace_nobody() -> NodeReplace {
    let lost = Incarnation::new([9; 16]);
    let new = MapNode {
        node: NodeId::new(99),
        incarnation: lost,
        address: String::new(),
        shards: 1,
        shard_ports: Vec::new(),
    };
    NodeReplace::Replace { lost, new }
}

fn write_of_client(out: &mut Vec<u8>, number: u64, kind: FrameKind, group: GroupId) {
    let client = ClientId::new([3; 16]);
    let attachment = ATTACHMENT;
    if kind == FrameKind::Open {
        let open = Open {
            client,
            attempt: 1,
            group,
            timeout_ms: 5_000,
        };
        open.write(out, number);
    } else if kind == FrameKind::Attach {
        let attach = Attach {
            client,
            session: SessionId::new(1),
            events_received: 0,
            group,
            incarnation: 0,
        };
        attach.write(out, number);
    } else if kind == FrameKind::Command {
        let payload = &[0_u8; 32];
        Command {
            attachment,
            payload,
        }
        .write(out, number);
    } else if kind == FrameKind::Query {
        let query = Query {
            attachment: Attachment::NONE,
            group,
            operation: OperationId::new(1),
            level: QueryLevel::Causal,
            seen: Index::ZERO,
            issued: SequenceNumber::new(0),
            payload: &[],
        };
        query.write(out, number);
    } else if kind == FrameKind::KeepAlive {
        let item = KeepAliveItem {
            attachment,
            acknowledged_below: SequenceNumber::new(1),
            events_received: 0,
        };
        KeepAlive::write(out, number, [item].into_iter());
    } else if kind == FrameKind::Listen {
        Listen {
            attachment,
            binding: 1,
            received: 0,
        }
        .write(out, number);
    } else if kind == FrameKind::LooseCommand {
        let header = CommandHeader::without_session(OperationId::new(1));
        let payload = &[header.bytes(), &[0, 0]].concat();
        LooseCommand { group, payload }.write(out, number);
    } else {
        Close { attachment }.write(out, number);
    }
}

/// The expected answer to a client or an operator. `Ok` means that the request is not refused.
fn expected(is_operator: bool, kind: FrameKind, group: GroupId) -> Result<(), Refusal> {
    let names_group = match kind {
        FrameKind::Map | FrameKind::NodeInfo => return Ok(()),
        FrameKind::Open | FrameKind::Attach | FrameKind::Query | FrameKind::LooseCommand
            if !is_operator =>
        {
            true
        }
        FrameKind::Command | FrameKind::Close | FrameKind::Listen if !is_operator => {
            return Err(Refusal::UnknownAttachment);
        }
        // The answer lists the attachments that are unknown.
        FrameKind::KeepAlive if !is_operator => return Ok(()),
        FrameKind::Chain | FrameKind::GroupMembers | FrameKind::GroupSkip if is_operator => true,
        FrameKind::Bootstrap
        | FrameKind::KeyspaceCreate
        | FrameKind::KeyspaceList
        | FrameKind::KeyspaceDelete
        | FrameKind::Status
        | FrameKind::Upgrade
        | FrameKind::NodeReplace
        | FrameKind::ReplicaRecover
            if is_operator =>
        {
            false
        }
        _ => return Err(Refusal::BadRequest),
    };
    match group {
        GroupId::SYSTEM if names_group && !is_operator => Err(Refusal::BadRequest),
        DAMAGED | UNKNOWN if names_group => Err(Refusal::UnknownGroup),
        // The group has no such session.
        _ if kind == FrameKind::Attach => Err(Refusal::UnknownSession),
        _ => Ok(()),
    }
}

/// A formed node with a damaged group. Its other groups have a leader.
fn world() -> World {
    let mut world = formed(1, 1);
    world.crash(0);
    world.node(0).write_unreadable(DAMAGED);
    world.start(0);
    for group in [GroupId::SYSTEM, GROUP] {
        world.until("a leader", |world| leader_of(world, group));
    }
    world.steps(20);
    world
}

#[test]
fn each_asker_gets_what_is_for_it_and_nothing_else() {
    let mut world = world();
    let genesis = world.genesis().encode();
    let mut number = 0;
    for is_operator in [false, true] {
        for kind in kinds() {
            for group in [GroupId::SYSTEM, GROUP, DAMAGED, UNKNOWN] {
                number += 1;
                let mut asker = if is_operator {
                    Client::operate(&mut world, 0, number)
                } else {
                    Client::connect(&mut world, 0, number)
                };
                let request = asker.send(&mut world, |out, number| {
                    write(out, number, (kind, group), &genesis);
                });
                let told = match asker.wait(&mut world, request) {
                    Told::Done(_) => Ok(()),
                    Told::Refused(refusal) => Err(refusal),
                };
                let wanted = expected(is_operator, kind, group);
                assert_eq!(told, wanted, "{kind:?} of {group}, operator: {is_operator}");
            }
        }
    }
}

/// A peer sends frames that only clients and operators may send. They must not change anything.
#[test]
fn a_peer_is_neither_a_client_nor_an_operator() {
    let mut world = formed(3, 1);
    let groups = [GroupId::SYSTEM, GROUP];
    let leaders = groups.map(|group| leader_of(&mut world, group).unwrap());
    let genesis = world.genesis().encode();
    world.steps(100);
    let state = |world: &mut World| {
        let mut of = |at: usize| crate::client::group(world, leaders[at], groups[at]).unwrap();
        [0, 1].map(|at| (of(at).sessions, of(at).last))
    };
    let before = state(&mut world);
    for kind in kinds() {
        if kind.number() >= FrameKind::Open.number() {
            for (group, leader) in groups.into_iter().zip(leaders) {
                let mut bytes = Vec::new();
                write(&mut bytes, 1, (kind, group), &genesis);
                world.tell_as_peer(leader, (leader + 1) % 3, bytes);
            }
        }
    }
    world.steps(100);
    assert_eq!(state(&mut world), before);
}
