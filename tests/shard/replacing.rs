//! A replica is replaced by a new one on the same node, whatever happens in between.

use crate::client::{Client, GROUP, Told, formed, group, keyspace, leader_of};
use crate::recovering::look;
use crate::world::World;
use core::assert_matches;
use margay_engine::storage::record::{RecordKind, RecordView};
use margay_types::{GroupId, Incarnation, Index, NodeId, ReplicaNumber, Rules};
use margay_wire::Splitter;
use margay_wire::admin::{
    Intent, KeyspaceCreate, MapNode, MemberType, NodeReplace, NodeReplaced, ReplaceRefusal,
    Replacement, ReplicaReplace, read_answer,
};
use margay_wire::frame::{FrameKind, header};

const NEW: ReplicaNumber = ReplicaNumber::new(4);

fn node(place: usize) -> NodeId {
    NodeId::new(u16::try_from(place + 1).unwrap())
}

/// Asks whoever leads, until there is an answer.
fn ask(
    world: &mut World,
    id: GroupId,
    place: usize,
    (replica, intent): (Option<ReplicaNumber>, Intent),
) -> Replacement {
    let asked = ReplicaReplace {
        group: id,
        node: node(place),
        replica,
        intent,
    };
    for _ in 0..400 {
        if let Some(leader) = leader_of(world, id) {
            let mut operator = Client::operate(world, leader, 3_000);
            world.answers.remove(&(leader, operator.connection));
            let request = operator.send_admin(world, &asked);
            world.steps(3);
            if let Some(Told::Done(output)) = operator.answer(world, request) {
                return read_answer::<ReplicaReplace>(&output).unwrap();
            }
        }
        world.steps(5);
    }
    panic!("nobody answers");
}

/// Begins to replace the replica of a group on a node, and returns its number.
pub(crate) fn begin(world: &mut World, id: GroupId, place: usize) -> ReplicaNumber {
    let begun = ask(world, id, place, (None, Intent::Begin));
    let Replacement::UnderWay { old, .. } = begun else {
        panic!("{begun:?}")
    };
    old
}

/// Repeats the request until the new replica votes, and returns its number.
pub(crate) fn finish(
    world: &mut World,
    id: GroupId,
    place: usize,
    old: ReplicaNumber,
) -> ReplicaNumber {
    for _ in 0..400 {
        if let Replacement::Done { replica } = ask(world, id, place, (Some(old), Intent::Begin)) {
            return replica;
        }
        world.steps(10);
    }
    panic!("it is never done");
}

/// Demands that all replicas vote, and have applied the same.
fn demand_whole(world: &mut World, id: GroupId) {
    world.until("all replicas vote, and are equal", |world| {
        let seen: Option<Vec<_>> = (0..3).map(|place| group(world, place, id)).collect();
        let seen = seen?;
        let is_equal = seen.iter().all(|it| it.applied == seen[0].applied);
        let members = &seen[0].members;
        let is_voter = |place: usize| {
            let mut members = members.iter();
            members.any(|member| {
                let is_it = (member.node, member.replica) == (node(place), seen[place].replica);
                is_it && member.member_type == MemberType::Active
            })
        };
        (is_equal && members.len() == 3 && (0..3).all(is_voter)).then_some(())
    });
}

/// Sends commands of a new session, and demands their answers.
fn count(world: &mut World, clients: u64) {
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    let mut client = Client::connect(world, leader, 4_000 + clients);
    let session = client.open(world);
    for sequence in 1..=5 {
        let request = client.count(world, session, (sequence, 1), 0);
        assert_matches!(client.wait(world, request), Told::Done(_));
    }
}

/// A follower, and the leader. Whoever leads hands over first.
#[test]
fn a_healthy_replica_is_replaced_under_a_new_number() {
    for is_leader in [false, true] {
        let mut world = formed(3, 1);
        count(&mut world, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let place = if is_leader { leader } else { (leader + 1) % 3 };
        let planned = ask(&mut world, GROUP, place, (None, Intent::Plan));
        let old = begin(&mut world, GROUP, place);
        assert_eq!(planned, Replacement::Possible { old, new: NEW });
        assert_eq!(finish(&mut world, GROUP, place, old), NEW);
        demand_whole(&mut world, GROUP);
        count(&mut world, 2);
        for place in 0..3 {
            world.crash(place);
            world.start(place);
        }
        count(&mut world, 3);
        demand_whole(&mut world, GROUP);
    }
}

/// The copy has replicas that no member speaks to any more, and lacks their successors.
#[test]
fn an_older_disk_with_replicas_that_were_replaced_since_gets_new_ones() {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    world.crash(2);
    let copy = world.nodes[2].disk.fork();
    world.start(2);
    world.steps(100);
    for id in [GroupId::SYSTEM, GROUP] {
        let old = begin(&mut world, id, 2);
        finish(&mut world, id, 2, old);
    }
    world.crash(2);
    world.nodes[2].disk = copy;
    world.start(2);
    for id in [GroupId::SYSTEM, GROUP] {
        demand_whole(&mut world, id);
    }
    world.crash(0);
    count(&mut world, 2);
}

/// Group 0 has the nodes, the keyspaces and the versions.
#[test]
fn the_replica_of_group_0_is_replaced_like_any_other() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let place = (leader + 1) % 3;
    let old = begin(&mut world, GroupId::SYSTEM, place);
    assert_eq!(finish(&mut world, GroupId::SYSTEM, place, old), NEW);
    demand_whole(&mut world, GroupId::SYSTEM);
    assert_eq!(world.shard(place).rules(), Rules::NEWEST);
    world.crash(place);
    world.start(place);
    demand_whole(&mut world, GroupId::SYSTEM);
    count(&mut world, 1);
}

#[test]
fn a_node_that_is_away_is_invited_when_it_is_back() {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    let place = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.crash(place);
    let old = begin(&mut world, GROUP, place);
    world.steps(300);
    count(&mut world, 2);
    world.start(place);
    assert_eq!(finish(&mut world, GROUP, place, old), NEW);
    demand_whole(&mut world, GROUP);
}

/// The old replica cannot be read, and takes part in nothing.
#[test]
fn a_damaged_replica_is_replaced() {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    let place = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.crash(place);
    world.node(place).write_unreadable(GROUP);
    world.start(place);
    world.steps(50);
    assert_eq!(group(&mut world, place, GROUP), None);
    let old = begin(&mut world, GROUP, place);
    assert_eq!(finish(&mut world, GROUP, place, old), NEW);
    demand_whole(&mut world, GROUP);
    world.node(place).is_mended();
    world.crash(place);
    world.start(place);
    demand_whole(&mut world, GROUP);
}

/// The node had the replica, and its log has it no more. Group 0 does not create it again.
#[test]
fn a_lost_replica_is_replaced() {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    let place = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.crash(place);
    world.node(place).lose(GROUP);
    world.start(place);
    world.steps(50);
    assert_eq!(group(&mut world, place, GROUP), None);
    let old = begin(&mut world, GROUP, place);
    assert_eq!(finish(&mut world, GROUP, place, old), NEW);
    demand_whole(&mut world, GROUP);
}

/// Asks the leader of group 0 to put the data directory that a node has now in a place.
fn change_place(
    world: &mut World,
    place: usize,
    (lost, new): (Incarnation, Incarnation),
) -> NodeReplaced {
    let new = MapNode {
        node: node(place),
        incarnation: new,
        address: format!("node-{place}:7400"),
        shards: 1,
        shard_ports: Vec::new(),
    };
    let leader = world.until("a leader", |world| leader_of(world, GroupId::SYSTEM));
    let mut operator = Client::operate(world, leader, 6_000);
    world.answers.remove(&(leader, operator.connection));
    operator.insist(world, &NodeReplace::Replace { lost, new })
}

/// Puts a blank node in the place of a lost one, as an operator does.
pub(crate) fn replace_node(world: &mut World, place: usize, lost: Incarnation) {
    let new = world.nodes[place].incarnation;
    let replaced = change_place(world, place, (lost, new));
    let NodeReplaced::InForce(welcome) = replaced else {
        panic!("{replaced:?}")
    };
    let mut operator = Client::operate(world, place, 6_001);
    let joined = operator.insist(world, &NodeReplace::Join(welcome));
    assert_eq!(joined, NodeReplaced::Joined);
}

/// The power fails at any time, and the operator repeats the command. Later groups are created on the new node, too.
#[test]
fn a_blank_node_takes_the_place_of_a_lost_one() {
    for fails_after in [None, Some(0), Some(3), Some(20)] {
        let mut world = formed(3, 2);
        count(&mut world, 1);
        let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
        world.crash(place);
        let lost = world.nodes[place].incarnation;
        world.wipe(place);
        world.start(place);
        replace_node(&mut world, place, lost);
        if let Some(fails_after) = fails_after {
            world.steps(fails_after);
            world.crash(place);
            world.start(place);
            replace_node(&mut world, place, lost);
        }
        for id in 0..=2 {
            let id = GroupId::new(id);
            demand_whole(&mut world, id);
            assert_eq!(group(&mut world, place, id).unwrap().replica, NEW);
        }
        count(&mut world, 2);
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        let mut operator = Client::operate(&mut world, leader, 6_002);
        let more = KeyspaceCreate {
            name: "more".to_owned(),
            ..keyspace(1)
        };
        operator.admin(&mut world, &more);
        demand_whole(&mut world, GroupId::new(3));
        world.crash(place);
        world.start(place);
        demand_whole(&mut world, GroupId::new(3));
        demand_whole(&mut world, GROUP);
        // The others find the new node again, although their genesis names the old one.
        for other in [(place + 1) % 3, (place + 2) % 3] {
            world.crash(other);
            world.start(other);
            demand_whole(&mut world, GroupId::SYSTEM);
            demand_whole(&mut world, GROUP);
        }
    }
}

/// The operator mistyped the name, or gives one blank node two places.
#[test]
fn only_a_lost_node_is_replaced_and_a_node_has_one_place() {
    let mut world = formed(3, 1);
    let [first, second, third] = [0, 1, 2].map(|place: usize| world.nodes[place].incarnation);
    let blank = Incarnation::new([99; 16]);
    for (place, healthy) in [(0, first), (1, second), (2, third)] {
        let told = change_place(&mut world, place, (healthy, blank));
        assert_eq!(told, NodeReplaced::Connected);
    }
    let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    let other = (place + 1) % 3;
    let lost = world.nodes[place].incarnation;
    world.crash(place);
    let taken = world.nodes[other].incarnation;
    let told = change_place(&mut world, place, (lost, taken));
    assert_matches!(told, NodeReplaced::OtherCluster { .. });
    let told = change_place(&mut world, place, (taken, blank));
    assert_eq!(told, NodeReplaced::NoSuchNode);
    let told = change_place(&mut world, place, (lost, blank));
    assert_matches!(told, NodeReplaced::InForce(_));
}

/// The first two of three nodes have new data directories.
fn with_two_nodes_replaced() -> World {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    for place in 0..2 {
        world.crash(place);
        let lost = world.nodes[place].incarnation;
        world.wipe(place);
        world.start(place);
        replace_node(&mut world, place, lost);
        for id in [GroupId::SYSTEM, GROUP] {
            let old = begin(&mut world, id, place);
            finish(&mut world, id, place, old);
        }
        demand_whole(&mut world, GROUP);
    }
    world
}

/// The genesis does not name the peers of the last node, and the others did not form the cluster.
#[test]
fn a_node_whose_group_0_is_damaged_finds_peers_that_were_replaced() {
    for place in 0..3 {
        let mut world = with_two_nodes_replaced();
        world.steps(50);
        world.crash(place);
        world.node(place).may_be_damaged();
        let is_birth = |record: &RecordView<'_>| record.kind() == RecordKind::Created;
        world.node(place).damage_all(GroupId::SYSTEM, is_birth);
        world.start(place);
        assert_eq!(group(&mut world, place, GroupId::SYSTEM), None);
        demand_whole(&mut world, GroupId::SYSTEM);
        count(&mut world, 2);
        demand_whole(&mut world, GROUP);
    }
}

/// All lose their power at once, and must know each other again.
#[test]
fn nodes_know_each_other_after_two_were_replaced_and_all_started_again() {
    let mut world = with_two_nodes_replaced();
    for place in 0..3 {
        world.crash(place);
    }
    for place in 0..3 {
        world.start(place);
    }
    demand_whole(&mut world, GroupId::SYSTEM);
    demand_whole(&mut world, GROUP);
    count(&mut world, 2);
}

/// The leader or the node of the new replica fails after each number of steps, and nobody asks again.
#[test]
fn a_replacement_goes_on_whoever_fails_in_between() {
    for fails_after in 0..28 {
        for is_leader in [true, false] {
            let mut world = formed(3, 1);
            count(&mut world, 1);
            let leader = leader_of(&mut world, GROUP).unwrap();
            let place = (leader + 1) % 3;
            begin(&mut world, GROUP, place);
            world.steps(fails_after);
            let failed = if is_leader { leader } else { place };
            world.crash(failed);
            world.steps(20);
            world.start(failed);
            world.until("the new replica votes", |world| {
                let status = leader_of(world, GROUP).and_then(|at| group(world, at, GROUP))?;
                let mut members = status.members.iter();
                let new = members.find(|member| member.replica == NEW)?;
                (new.member_type == MemberType::Active && status.members.len() == 3).then_some(())
            });
            demand_whole(&mut world, GROUP);
            count(&mut world, 2);
        }
    }
}

#[test]
fn what_would_cost_the_quorum_or_cannot_be_is_refused() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (place, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let refused = |refusal| Replacement::Refused(refusal);
    let strange = ask(&mut world, GROUP, 7, (None, Intent::Begin));
    assert_eq!(strange, refused(ReplaceRefusal::NoReplica));
    world.crash(other);
    world.steps(50);
    let told = ask(&mut world, GROUP, place, (None, Intent::Begin));
    let (others, needed) = (1, 2);
    let lost = ReplaceRefusal::QuorumLost { others, needed };
    assert_eq!(told, refused(lost));
    world.start(other);
    world.steps(300);
    begin(&mut world, GROUP, place);
    let told = ask(&mut world, GROUP, other, (None, Intent::Begin));
    assert_eq!(told, refused(ReplaceRefusal::ChangeUnderWay));
}

/// Begins to replace a healthy voter while the leader still counts on one that has just died. Returns both places, and
/// the number of the healthy one.
fn begun_beside_a_loss() -> (World, (usize, usize), ReplicaNumber) {
    let mut world = formed(3, 1);
    count(&mut world, 1);
    world.steps(20);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (healthy, lost) = ((leader + 1) % 3, (leader + 2) % 3);
    world.crash(lost);
    let first = begin(&mut world, GROUP, healthy);
    world.steps(200);
    (world, (healthy, lost), first)
}

#[test]
fn a_voter_that_is_lost_meanwhile_is_replaced_before_a_healthy_one() {
    let (mut world, (healthy, lost), first) = begun_beside_a_loss();
    assert_eq!(group(&mut world, healthy, GROUP).unwrap().replica, first);
    let second = begin(&mut world, GROUP, lost);
    world.start(lost);
    assert!(finish(&mut world, GROUP, lost, second) > NEW);
    assert_eq!(finish(&mut world, GROUP, healthy, first), NEW);
    demand_whole(&mut world, GROUP);
    count(&mut world, 2);
}

#[test]
fn two_replacements_change_places_when_the_other_voter_is_lost() {
    let (mut world, (one, other), first) = begun_beside_a_loss();
    let second = begin(&mut world, GROUP, other);
    world.crash(one);
    world.steps(100);
    world.start(other);
    world.steps(400);
    assert_eq!(begin(&mut world, GROUP, one), NEW, "it gets a new number");
    world.start(one);
    let newest = finish(&mut world, GROUP, one, first);
    assert!(finish(&mut world, GROUP, other, second) < newest);
    demand_whole(&mut world, GROUP);
}

/// The last invitation arrives again and again, when the replica has long acknowledged entries.
#[test]
fn an_invitation_is_carried_out_once() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    world.overheard = Some(Vec::new());
    let old = begin(&mut world, GROUP, place);
    finish(&mut world, GROUP, place, old);
    count(&mut world, 1);
    demand_whole(&mut world, GROUP);
    let overheard = world.overheard.take().unwrap();
    let invitation = overheard.iter().find_map(|(from, _, bytes)| {
        let mut splitter = Splitter::default();
        let mut frames = splitter.split(bytes).map(Result::unwrap);
        let found = frames.find(|frame| frame.kind == FrameKind::PeerInvitation)?;
        let head = header(found.kind, found.request, found.body.len());
        Some((*from, [&head[..], found.body].concat()))
    });
    let (from, invitation) = invitation.unwrap();
    let before = group(&mut world, place, GROUP).unwrap().durable;
    assert!(before > Index::ZERO);
    for _ in 0..3 {
        world.tell_as_peer(place, from, invitation.clone());
        world.step();
        let durable = group(&mut world, place, GROUP).map(|status| status.durable);
        assert!(durable >= Some(before), "{durable:?} after {before}");
    }
}

/// The old replica has ended, and the third one is cut off. So the leader is alone, whatever the new one acknowledges.
#[test]
fn a_new_replica_counts_for_nobody_before_it_votes() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (place, other) = ((leader + 1) % 3, (leader + 2) % 3);
    begin(&mut world, GROUP, place);
    world.until("the new replica is born", |world| {
        group(world, place, GROUP).filter(|status| status.replica == NEW)
    });
    assert_eq!(
        look(&mut world, place, GROUP).greatest,
        NEW,
        "a recovery must not use its number"
    );
    world.isolate(other);
    let commit = |world: &mut World| group(world, leader, GROUP).unwrap().commit;
    let before = commit(&mut world);
    let mut client = Client::connect(&mut world, leader, 5_000);
    client.send_open(&mut world, 60_000);
    world.steps(25);
    assert_eq!(commit(&mut world), before);
    world.cuts.clear();
    demand_whole(&mut world, GROUP);
}

/// It lacks an entry that the others have released, and waits for nothing but the place of the old one.
#[test]
fn a_new_replica_that_is_damaged_before_it_votes_is_replaced_too() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let mut sequences = 1..;
    let mut write = |world: &mut World, count: usize| {
        for sequence in sequences.by_ref().take(count) {
            let request = client.count_large(world, session, sequence, 200 << 10);
            let told = client.wait(world, request);
            assert_matches!(told, Told::Done(_));
        }
    };
    write(&mut world, 8);
    begin(&mut world, GROUP, place);
    world.until("the new replica has commands, and does not vote", |world| {
        let own = group(world, place, GROUP)?;
        let members = group(world, leader, GROUP)?.members;
        let mut waiting = members.iter().filter(|it| it.replica == NEW);
        let is_waiting = waiting.any(|it| it.member_type != MemberType::Active);
        (own.replica == NEW && own.durable.number() >= 8 && is_waiting).then_some(())
    });
    world.crash(place);
    world.node(place).may_be_damaged();
    let is_third =
        |record: &RecordView<'_>| record.index() == Index::new(5) && record.entry().is_some();
    world.node(place).damage_all(GROUP, is_third);
    for _ in 0..4 {
        write(&mut world, 30);
        world.steps(50);
    }
    world.start(place);
    world.until("it is replaced", |world| {
        group(world, place, GROUP).filter(|status| status.replica > NEW)
    });
    world.node(place).is_mended();
    demand_whole(&mut world, GROUP);
}

/// The third voter answers heartbeats, and its disk takes a while for an entry.
#[test]
fn a_slow_write_delays_a_replacement_and_does_not_refuse_it() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (place, slow) = ((leader + 1) % 3, (leader + 2) % 3);
    world.steps(20);
    world.node(slow).holds_writes = true;
    count(&mut world, 1);
    world.steps(15);
    let asked = ReplicaReplace {
        group: GROUP,
        node: node(place),
        replica: None,
        intent: Intent::Begin,
    };
    let mut operator = Client::operate(&mut world, leader, 3_001);
    let request = operator.send_admin(&mut world, &asked);
    let told = operator.wait(&mut world, request);
    assert_matches!(told, Told::Refused(margay_wire::Refusal::NotReady { .. }));
    world.node(slow).holds_writes = false;
    let old = begin(&mut world, GROUP, place);
    assert_eq!(finish(&mut world, GROUP, place, old), NEW);
}
