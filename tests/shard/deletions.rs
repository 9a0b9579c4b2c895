//! A deleted keyspace is gone for good, and a number never stands for two groups at once.

use crate::client::{Client, GROUP, Told, create, formed, formed_by, group, keyspace, leader_of};
use crate::replacing::{begin, finish};
use crate::world::{World, log_options};
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{RESERVE_SEGMENTS, STAMPS_PER_FRAME_MAX};
use margay_engine::storage::record::{RecordKind, RecordView};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index, Rules, Stamp};
use margay_wire::Splitter;
use margay_wire::admin::{
    GroupSeal, HealthReason, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete,
    KeyspaceDeleted, KeyspaceListRequest, StatusRequest,
};
use margay_wire::client::QueryLevel;
use margay_wire::frame::FrameKind;
use margay_wire::peer::{StampMessage, write_stamps};
use margay_wire::refusal::Refusal;

/// Deletes the keyspace of the tests.
pub(crate) fn delete(world: &mut World) -> Keyspace {
    let leader = world.until("group 0 has a leader", |world| {
        leader_of(world, GroupId::SYSTEM)
    });
    let mut operator = Client::operate(world, leader, 1_500);
    let list = operator.insist(world, &KeyspaceListRequest);
    let known = list.keyspaces.into_iter().find(|it| it.name == "counters");
    let known = known.unwrap();
    let asked = KeyspaceDelete {
        name: known.name.clone(),
        created: known.created,
    };
    let told = operator.insist(world, &asked);
    assert_eq!(told, KeyspaceDeleted::Deleted(known.clone()));
    let again = operator.insist(world, &asked);
    assert_eq!(again, KeyspaceDeleted::Gone);
    known
}

fn is_gone(world: &mut World, id: GroupId) -> Option<()> {
    let places = 0..world.nodes.len();
    let mut seen = places.filter_map(|place| group(world, place, id));
    seen.next().is_none().then_some(())
}

fn health(world: &mut World, place: usize) -> Vec<HealthReason> {
    let mut operator = Client::operate(world, place, 2_001);
    world.answers.remove(&(place, operator.connection));
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 0,
    };
    operator.admin(world, &asked).health
}

#[test]
fn a_deleted_keyspace_ends_its_sessions_and_leaves_its_name() {
    let mut world = formed(3, 2);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let request = client.count(&mut world, session, (1, 1), 0);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
    delete(&mut world);
    for id in [1, 2].map(GroupId::new) {
        world.until("the group is gone", |world| is_gone(world, id));
    }
    world.steps(2);
    let request = client.count(&mut world, session, (2, 1), 0);
    let told = client.wait(&mut world, request);
    assert_eq!(told, Told::Refused(Refusal::UnknownAttachment));
    let request = client.send_attach(&mut world, session.attached.session);
    let told = client.wait(&mut world, request);
    assert_eq!(told, Told::Refused(Refusal::NotFound));
    let place = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    create(&mut world, place, 1);
    let next = GroupId::new(3);
    world.until("the next number leads", |world| leader_of(world, next));
    assert!(is_gone(&mut world, GROUP).is_some());
}

fn seal(world: &mut World, leader: usize) {
    let mut operator = Client::operate(world, leader, 1_600);
    world.until("the seal is committed", |world| {
        let request = GroupSeal { group: GROUP };
        operator.admin(world, &request).then_some(())
    });
}

/// Group 0 never deletes the keyspace here, so all nodes are like those that miss a deletion.
#[test]
fn a_sealed_group_serves_nobody_even_after_a_restart() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    seal(&mut world, leader);
    let deleted = Told::Refused(Refusal::NotFound);
    let request = client.count(&mut world, session, (1, 1), 0);
    assert_eq!(client.wait(&mut world, request), deleted);
    for place in 0..3 {
        world.crash(place);
        world.start(place);
    }
    world.until("a new leader", |world| leader_of(world, GROUP));
    world.steps(50);
    for place in 0..3 {
        let mut client = Client::connect(&mut world, place, 2);
        for level in [QueryLevel::Causal, QueryLevel::Linearizable] {
            let request = client.query(&mut world, level);
            assert_eq!(client.wait(&mut world, request), deleted);
        }
        let request = client.send_open(&mut world, 5_000);
        assert_eq!(client.wait(&mut world, request), deleted);
        let reasons = health(&mut world, place);
        let is_named = |it: &HealthReason| it.code == Code::BeingDeleted.number();
        assert!(reasons.iter().any(is_named), "{reasons:?}");
    }
    delete(&mut world);
    world.until("the group is gone", |world| is_gone(world, GROUP));
}

/// The follower accepts the query before it has heard of the seal, and then catches up.
#[test]
fn a_follower_that_has_missed_the_seal_answers_no_linearizable_query() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let follower = (leader + 1) % 3;
    world.isolate(follower);
    seal(&mut world, leader);
    world.cuts.clear();
    world.step();
    let mut client = Client::connect(&mut world, follower, 1);
    let request = client.query(&mut world, QueryLevel::Linearizable);
    let told = client.wait(&mut world, request);
    assert_matches!(told, Told::Refused(_));
}

/// The previous release could not read the entry, and a node must be able to go back to it.
#[test]
fn no_group_is_sealed_before_the_upgrade_is_finalized() {
    let mut world = formed_by(Rules::GROWTH, 3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut operator = Client::operate(&mut world, leader, 1);
    let request = operator.send_admin(&mut world, &GroupSeal { group: GROUP });
    let told = operator.wait(&mut world, request);
    assert_eq!(told, Told::Refused(Refusal::BadRequest));
}

/// The first segment also has entries of group 0, and nobody writes after the deletion.
#[test]
fn a_quiet_node_gives_back_the_room_of_a_deleted_keyspace() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    for sequence in 1..=12 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    let least = 1 + log_options().spares + RESERVE_SEGMENTS;
    assert!(world.nodes[0].segments() > least + 1);
    delete(&mut world);
    world.steps(1_100);
    assert_eq!(world.nodes[0].segments(), least);
}

/// Alone, the node cannot learn from group 0 that the keyspace was deleted. It must know it from its log.
#[test]
fn a_deleted_group_does_not_come_back_with_its_node() {
    let mut world = formed(3, 1);
    delete(&mut world);
    world.until("the group is gone", |world| is_gone(world, GROUP));
    world.steps(5);
    world.crash(0);
    world.isolate(0);
    world.start(0);
    for _ in 0..50 {
        assert_eq!(group(&mut world, 0, GROUP), None);
    }
}

/// The node begins with a checkpoint of group 0 that still has the keyspace, and cannot learn more.
#[test]
fn a_deleted_group_is_not_created_again() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let mut operator = Client::operate(&mut world, leader, 1);
    for number in 0..40 {
        let asked = KeyspaceCreate {
            name: format!("bulk-{number}"),
            options: vec![7; 60 << 10],
            ..keyspace(1)
        };
        let told = operator.insist(&mut world, &asked);
        assert_matches!(told, KeyspaceCreated::Created(_));
    }
    world.until("a checkpoint has the keyspace", |world| {
        let status = group(world, 0, GroupId::SYSTEM)?;
        (status.checkpoint > Index::new(3)).then_some(())
    });
    delete(&mut world);
    world.until("the group is gone", |world| is_gone(world, GROUP));
    world.steps(5);
    world.crash(0);
    world.isolate(0);
    world.start(0);
    for _ in 0..50 {
        assert_eq!(group(&mut world, 0, GROUP), None);
    }
}

/// A node is down while a keyspace is deleted. It removes its replica when it is back.
#[test]
fn a_node_that_was_away_deletes_what_the_others_deleted() {
    let mut world = formed(3, 1);
    let away = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    world.crash(away);
    delete(&mut world);
    world.start(away);
    world.until("the group is gone", |world| is_gone(world, GROUP));
}

/// The first node gets an older copy of its disk back, from before a keyspace was created with the second node. With
/// the third, it creates another one in its place. Then the second node is back.
#[test]
fn no_group_is_filled_by_another_one_of_its_number() {
    let mut world = formed(3, 0);
    let older = world.nodes[0].disk.fork();
    world.isolate(2);
    let place = world.until("the first two lead", |world| leader_among(world, [0, 1]));
    create(&mut world, place, 1);
    let place = world.until("the keyspace leads", |world| leader_of(world, GROUP));
    let mut client = Client::connect(&mut world, place, 1);
    let session = client.open(&mut world);
    for sequence in 1..=20 {
        let request = client.count(&mut world, session, (sequence, 1), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.crash(0);
    world.node(0).disk = older.crash(&CrashLoss::All(CrashOutcome::Lost));
    world.cuts.clear();
    world.isolate(1);
    world.start(0);
    let place = world.until("the others lead", |world| leader_among(world, [0, 2]));
    // The same node may have answered the first creation.
    world.answers.clear();
    create(&mut world, place, 1);
    world.until("the other keyspace leads", |world| {
        leader_among_of(world, [0, 2], GROUP)
    });
    world.cuts.clear();
    world.steps(100);
    for place in 0..3 {
        let reasons = health(&mut world, place);
        let is_named = |it: &HealthReason| it.code == Code::OtherGroup.number();
        assert!(reasons.iter().any(is_named), "at {place}: {reasons:?}");
    }
    // The longer log would win an election.
    world.crash(0);
    world.steps(300);
    let filled = group(&mut world, 2, GROUP).unwrap();
    assert!(filled.last < Index::new(10), "{filled:?}");
    let kept = group(&mut world, 1, GROUP).unwrap();
    assert!(kept.last > Index::new(20), "{kept:?}");
    // Lineages would keep the logs apart, too, but only by stopping a replica.
    for replica in [filled, kept] {
        assert_ne!(replica.role, margay_wire::admin::ReplicaRole::Inactive);
    }
}

fn leader_among(world: &mut World, places: [usize; 2]) -> Option<usize> {
    leader_among_of(world, places, GroupId::SYSTEM)
}

fn leader_among_of(world: &mut World, places: [usize; 2], id: GroupId) -> Option<usize> {
    let leads = |world: &mut World, place| {
        let status = group(world, place, id);
        status.is_some_and(|it| it.role == margay_wire::admin::ReplicaRole::Leader)
    };
    places.into_iter().find(|place| leads(world, *place))
}

/// The log has a replica of a group that nobody created. It is neither used nor deleted.
#[test]
fn a_replica_that_group_0_does_not_know_is_set_aside() {
    let mut world = formed(3, 1);
    let stray = GroupId::new(77);
    world.crash(0);
    world.node(0).write_stray(stray, GROUP);
    for _ in 0..2 {
        world.start(0);
        let code = Code::UnknownReplica.number();
        world.until("the replica is named", |world| {
            let named = health(world, 0);
            let mut named = named.iter().filter(|it| it.code == code);
            named.next().map(|it| assert_eq!(it.group, Some(stray)))
        });
        let mut client = Client::connect(&mut world, 0, 1);
        client.group = stray;
        let request = client.send_open(&mut world, 60_000);
        let told = client.wait(&mut world, request);
        assert_eq!(told, Told::Refused(Refusal::UnknownGroup));
        world.steps(100);
        world.crash(0);
    }
}

/// The manifest covers an entry that created other groups than the one that group 0 has there now.
#[test]
fn a_node_that_carried_out_another_history_creates_nothing() {
    let mut world = formed(3, 1);
    let away = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    world.crash(away);
    world.nodes[away].change_manifest(|manifest| {
        assert_ne!(manifest.created_stamp, Stamp::new(0));
        manifest.created_stamp = Stamp::new(1);
    });
    world.start(away);
    let code = Code::OtherHistory.number();
    world.until("it is named", |world| {
        let reasons = health(world, away);
        reasons.iter().any(|it| it.code == code).then_some(())
    });
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let mut operator = Client::operate(&mut world, leader, 1);
    let asked = KeyspaceCreate {
        name: "later".to_owned(),
        ..keyspace(1)
    };
    let told = operator.insist(&mut world, &asked);
    assert_matches!(told, KeyspaceCreated::Created(_));
    let later = GroupId::new(2);
    world.until("the others have it", |world| leader_of(world, later));
    world.steps(50);
    assert_eq!(group(&mut world, away, later), None);
}

/// More than fit into one frame: see `limits`.
#[test]
fn many_stamps_go_in_several_frames() {
    let words = |count: usize| {
        let word = StampMessage {
            group: GROUP,
            stamp: Stamp::new(1),
            asks: false,
        };
        vec![word; count]
    };
    let mut most = Vec::new();
    write_stamps(&mut most, &words(STAMPS_PER_FRAME_MAX));
    assert!(most.len() < 1 << 20, "a frame leaves room for others");
    let mut world = formed(2, 1);
    // What a peer says too much is taken all the same.
    let mut bytes = Vec::new();
    write_stamps(&mut bytes, &words(2 * STAMPS_PER_FRAME_MAX));
    world.tell_as_peer(0, 1, bytes);
    world.steps(2);
    let reasons = health(&mut world, 0);
    let code = Code::OtherGroup.number();
    assert!(reasons.iter().any(|it| it.code == code), "{reasons:?}");
}

/// A leader that was deposed long ago may still ask for replicas of its group.
#[test]
fn an_invitation_does_not_bring_a_deleted_group_back() {
    let mut world = formed(3, 1);
    let place = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.overheard = Some(Vec::new());
    let old = begin(&mut world, GROUP, place);
    finish(&mut world, GROUP, place, old);
    let overheard = world.overheard.take().unwrap();
    let invitation = overheard.into_iter().find(|(_, _, bytes)| {
        let mut splitter = Splitter::default();
        let mut frames = splitter.split(bytes).map(Result::unwrap);
        frames.any(|frame| frame.kind == FrameKind::PeerInvitation)
    });
    let (from, _, invitation) = invitation.unwrap();
    delete(&mut world);
    world.until("the group is gone", |world| is_gone(world, GROUP));
    world.steps(5);
    for _ in 0..2 {
        world.tell_as_peer(place, from, invitation.clone());
        for _ in 0..20 {
            assert_eq!(group(&mut world, place, GROUP), None);
        }
        world.crash(place);
        world.isolate(place);
        world.start(place);
    }
}

/// The node was away when the keyspace was deleted. Its log frees segments in order, so it would fill.
#[test]
fn a_damaged_replica_of_a_deleted_keyspace_holds_nothing() {
    let mut world = formed(3, 1);
    let system = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let place = (system + 1) % 3;
    world.steps(50);
    world.crash(place);
    let is_birth = |record: &RecordView<'_>| record.kind() == RecordKind::Created;
    world.node(place).may_be_damaged();
    world.node(place).damage_all(GROUP, is_birth);
    world.steps(100);
    delete(&mut world);
    world.start(place);
    world.until("it is removed", |world| {
        let mut damaged = world.shard(place).damaged_groups();
        damaged.next().is_none().then_some(())
    });
}
