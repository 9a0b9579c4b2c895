//! Tests that a group completes a membership change step by step, despite faults between the steps. The tests act as
//! group 0: they send membership requests (`Wishes`) with versions that are newer than those of the real group 0.

use crate::client::{Client, GROUP, Told, formed_by, keyspace, leader_of};
use crate::deletions::delete;
use crate::histories::{ask, await_aside, drop_replica, reasons, survivor};
use crate::nodes::known;
use crate::recovering::look;
use crate::replacing::{begin, finish};
use crate::world::World;
use core::assert_matches;
use margay_engine::shard::ReplicaView;
use margay_raft::Configuration;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{
    Ballot, GroupId, History, Index, NodeId, ReplicaNumber, Revision, Rules, Stamp,
};
use margay_wire::admin::{
    GroupTransfer, Intent, KeyspaceCreate, RecoverStep, ReplicaRecover, ReplicaRecovered,
    Transferred, read_answer,
};
use margay_wire::client::QueryLevel;
use margay_wire::frame::header;
use margay_wire::peer::{
    Hold, NodeMessage, Report, Step, StepMessage, Wishes, stamps, step_message, write_step_message,
};
use margay_wire::{FrameKind, Refusal, Splitter};

const NODES_COUNT: usize = 5;

fn node(place: usize) -> NodeId {
    NodeId::new(u16::try_from(place + 1).unwrap())
}

fn view(world: &World, place: usize) -> Option<ReplicaView<'_>> {
    let shard = world.nodes[place].shard.as_ref()?;
    shard.replicas().find(|it| it.group == GROUP)
}

fn leader(world: &World) -> Option<usize> {
    let views = (0..NODES_COUNT).filter_map(|place| Some((view(world, place)?, place)));
    let leaders = views.filter(|(it, _)| it.replica.is_leader());
    leaders
        .max_by_key(|(it, _)| it.replica.term())
        .map(|it| it.1)
}

fn holders(world: &World) -> Vec<usize> {
    let places = 0..NODES_COUNT;
    places.filter(|it| view(world, *it).is_some()).collect()
}

/// Takes the frames of a kind that were overheard: sender, receiver and body.
pub(crate) fn overheard(world: &World, kind: FrameKind) -> Vec<(usize, usize, Vec<u8>)> {
    let mut found = Vec::new();
    for (from, to, bytes) in world.overheard.iter().flatten() {
        let mut splitter = Splitter::default();
        let frames = splitter.split(bytes).map(Result::unwrap);
        let frames = frames.filter(|frame| frame.kind == kind);
        found.extend(frames.map(|frame| (*from, *to, frame.body.to_vec())));
    }
    found
}

/// Five nodes, and a group with three replicas.
struct Scene {
    world: World,
    stamp: Stamp,
    /// The first leader, its two followers, and the two nodes without a replica.
    places: [usize; NODES_COUNT],
    /// The version of the last wishes.
    version: u64,
    clients_count: u64,
}

impl Scene {
    fn new() -> Self {
        Self::by(Rules::NEWEST)
    }

    fn by(rules: Rules) -> Self {
        let mut world = formed_by(rules, NODES_COUNT, 1);
        let first = leader(&world).unwrap();
        let mut places: [usize; NODES_COUNT] = std::array::from_fn(|it| it);
        places.sort_by_key(|it| (*it != first, view(&world, *it).is_none()));
        world.overheard = Some(Vec::new());
        world.isolate(places[1]);
        world.cuts.clear();
        world.steps(20);
        let told = overheard(&world, FrameKind::PeerStamps);
        let mut words = told.iter().flat_map(|it| stamps(&it.2).unwrap());
        let stamp = words.find(|it| it.group == GROUP).unwrap().stamp;
        drop(words);
        Self {
            world,
            stamp,
            places,
            version: 1 << 40,
            clients_count: 0,
        }
    }

    fn wishes(&mut self, voters: &[usize], passive: &[usize]) -> Wishes {
        self.version += 1;
        let wanted_at = Revision::new(History::FIRST, Index::new(self.version));
        let nodes = |places: &[usize]| places.iter().copied().map(node).collect();
        let mut wishes = Wishes::new(wanted_at, Revision::default(), nodes(voters));
        wishes.passive = nodes(passive);
        wishes
    }

    /// Gives a step to whoever leads, in the name of another node that runs.
    fn send(&mut self, wishes: &Wishes) {
        let Some(leader) = leader(&self.world) else {
            return;
        };
        let mut wishes = wishes.clone();
        let replica = view(&self.world, leader).unwrap().replica;
        let history = replica.committed_configuration().history.clone();
        wishes.expected = Revision::new(history, replica.committed_configuration_index());
        self.send_as_it_is(leader, wishes);
    }

    fn send_as_it_is(&mut self, to: usize, wishes: Wishes) {
        let runs = |it: &usize| *it != to && self.world.nodes[*it].shard.is_some();
        let from = (0..NODES_COUNT).find(runs).unwrap();
        let mut frame = Vec::new();
        let step = Step::new(GROUP, self.stamp, Some(wishes));
        write_step_message(&mut frame, &StepMessage::Step(step)).unwrap();
        self.world.tell_as_peer(to, from, frame);
    }

    /// The reports since the last call.
    fn take_reports(&mut self) -> Vec<Report> {
        let words = overheard(&self.world, FrameKind::PeerSteps).into_iter();
        self.world.overheard = Some(Vec::new());
        let reports = words.filter_map(|(.., body)| match step_message(&body).unwrap() {
            StepMessage::Report(report) => Some(report),
            StepMessage::Step(_)
            | StepMessage::Hint(_)
            | StepMessage::Noted(..)
            | StepMessage::NoSlot(_)
            | StepMessage::RoomWanted
            | StepMessage::Room(_) => None,
            _ => unreachable!(),
        });
        reports.filter(|it| it.group == GROUP).collect()
    }

    /// Repeats a step until a report is as it should be.
    fn drive_until(&mut self, wishes: &Wishes, is_it: impl Fn(&Report) -> bool) -> Report {
        let mut last = None;
        for _ in 0..300 {
            self.send(wishes);
            self.world.steps(5);
            for report in self.take_reports() {
                if is_it(&report) {
                    return report;
                }
                last = Some(report);
            }
        }
        panic!("{wishes:?} end in {last:?}");
    }

    fn drive(&mut self, wishes: &Wishes) -> Report {
        self.drive_until(wishes, |it| {
            it.is_settled && it.wanted_at == wishes.wanted_at
        })
    }

    /// Changes the members, and demands that exactly these nodes have a replica then.
    fn change(&mut self, voters: &[usize], passive: &[usize]) -> Report {
        let wishes = self.wishes(voters, passive);
        let report = self.drive(&wishes);
        self.demand_members(voters, passive);
        report
    }

    fn demand_members(&mut self, voters: &[usize], passive: &[usize]) {
        let is_as_wanted = |world: &World, place: usize| match view(world, place) {
            None => !voters.contains(&place) && !passive.contains(&place),
            Some(it) => {
                let (own, members) = (it.replica.number(), it.replica.configuration());
                members.voters.len() == voters.len()
                    && members.learners.len() == passive.len()
                    && members.is_voter(own) == voters.contains(&place)
                    && members.is_passive(own) == passive.contains(&place)
                    && members.is_member(own)
            }
        };
        self.world.until("each node has what it should", |world| {
            let mut running = (0..NODES_COUNT).filter(|it| world.nodes[*it].shard.is_some());
            running
                .all(|place| is_as_wanted(world, place))
                .then_some(())
        });
    }

    fn configuration(&mut self) -> Configuration {
        let leader = self.world.until("a leader", |world| leader(world));
        view(&self.world, leader)
            .unwrap()
            .replica
            .configuration()
            .clone()
    }

    /// Sends commands of a new session, and demands their answers.
    fn write(&mut self, count: u64, bytes: usize) {
        self.world.steps(5);
        let leader = self.world.until("a leader", |world| leader(world));
        self.clients_count += 1;
        let mut client = Client::connect(&mut self.world, leader, self.clients_count);
        let clients = u8::try_from(self.clients_count).unwrap();
        let session = client.open_many(&mut self.world, clients).pop().unwrap();
        for sequence in 1..=count {
            let request = client.count_large(&mut self.world, session, sequence, bytes);
            let told = client.wait(&mut self.world, request);
            assert_matches!(told, Told::Done(_));
        }
    }

    fn demand_equal(&mut self) {
        self.world.until("all have applied the same", |world| {
            let views = holders(world).into_iter().filter_map(|it| view(world, it));
            let chains: Vec<_> = views.map(|it| it.host.chain()).collect();
            chains.iter().all(|it| *it == chains[0]).then_some(())
        });
    }

    fn restart(&mut self, place: usize) {
        self.world.crash(place);
        self.world.start(place);
    }
}

#[test]
fn a_group_moves_to_other_nodes_and_back() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    for voters in [
        &[a, b, d][..],
        &[c, d, e],
        &[a],
        &[b],
        &[a, b, c, d, e],
        &[a, b, c],
    ] {
        scene.write(3, 10);
        let report = scene.change(voters, &[]);
        assert_eq!(report.voters.len(), voters.len());
        scene.demand_equal();
    }
    (0..NODES_COUNT).for_each(|place| scene.restart(place));
    scene.demand_members(&[a, b, c], &[]);
    scene.write(3, 10);
}

/// Each message takes a tick here. One step is enough, also for a group at rest.
#[test]
fn an_empty_group_moves_in_a_few_round_trips() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    scene.world.steps(300);
    scene.take_reports();
    let wishes = scene.wishes(&[a, b, d], &[]);
    scene.send(&wishes);
    scene.world.steps(25);
    assert!(view(&scene.world, d).is_some() && view(&scene.world, c).is_none());
    assert_eq!(scene.configuration().voters.len(), 3);
}

/// The leader, the new node or the old one fails after each number of steps.
#[test]
fn a_move_goes_on_whoever_fails_in_between() {
    let mut scene = Scene::new();
    scene.write(3, 10);
    for fails_after in 0..20 {
        for victim in 0..3 {
            let leader = scene.world.until("a leader", |world| leader(world));
            let mut voters = holders(&scene.world);
            let to = (0..NODES_COUNT).find(|it| !voters.contains(it)).unwrap();
            let from = std::mem::replace(&mut voters[fails_after % 3], to);
            let wishes = scene.wishes(&voters, &[]);
            scene.send(&wishes);
            scene.world.steps(fails_after);
            scene.restart([leader, to, from][victim]);
            scene.drive(&wishes);
            scene.demand_members(&voters, &[]);
        }
    }
    scene.write(3, 10);
    scene.demand_equal();
}

/// The log is gone, and the new node's disk is slow. The old voter stays for so long.
#[test]
fn a_new_replica_votes_only_when_it_is_filled() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.write(40, 200 << 10);
    scene.world.crash(e);
    let wishes = scene.wishes(&[a, d, e], &[]);
    scene.drive_until(&wishes, |it| it.hold == Some(Hold::Silent(node(e))));
    scene.world.until("one of the two is filled", |world| {
        let (own, new) = (view(world, a)?.replica, view(world, d)?.replica);
        (new.durable_index() == own.last_index()).then_some(())
    });
    // It was up to date once, and falls behind.
    scene.world.node(d).holds_writes = true;
    scene.write(3, 10);
    scene.world.steps(250);
    scene.world.start(e);
    scene.world.steps(300);
    scene.take_reports();
    let report = scene.drive_until(&wishes, |it| it.hold != Some(Hold::Outdated));
    let voters: Vec<NodeId> = report.voters.iter().map(|it| it.1).collect();
    assert!(
        voters.contains(&node(b)) && voters.contains(&node(c)),
        "{report:?}"
    );
    let behind = report.learners.iter().find(|it| it.node == node(d));
    assert!(behind.unwrap().left_bytes > 0, "{report:?}");
    scene.world.node(d).holds_writes = false;
    scene.drive(&wishes);
    scene.demand_members(&[a, d, e], &[]);
    scene.demand_equal();
}

#[test]
fn a_new_replica_without_its_machine_makes_no_progress_and_never_votes() {
    let mut scene = Scene::new();
    let [a, b, _, d, _] = scene.places;
    scene.world.node(d).has_counter = false;
    scene.restart(d);
    scene.world.steps(100);
    let wishes = scene.wishes(&[a, b, d], &[]);
    let mut done_bytes = Vec::new();
    for _ in 0..3 {
        scene.send(&wishes);
        scene.write(5, 10);
        scene.world.steps(150);
        scene.take_reports();
        let report = scene.drive_until(&wishes, |it| it.hold != Some(Hold::Outdated));
        assert!(report.voters.iter().all(|it| it.1 != node(d)), "{report:?}");
        done_bytes.push(report.learners[0].done_bytes);
    }
    assert!(done_bytes[2] <= done_bytes[1], "{done_bytes:?}");
}

#[test]
fn the_number_of_a_replica_that_has_left_is_not_given_again() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.change(&[a, b, c, d], &[]);
    scene.change(&[a, b, c], &[]);
    scene.change(&[a, b, c], &[e]);
    let number = view(&scene.world, e).unwrap().replica.number();
    assert_eq!(number, ReplicaNumber::new(5));
}

#[test]
fn a_move_to_a_dead_node_is_cancelled_and_a_dead_voter_is_removed() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.world.crash(c);
    scene.world.crash(d);
    let wishes = scene.wishes(&[a, b, d], &[]);
    scene.drive_until(&wishes, |it| it.hold == Some(Hold::Silent(node(d))));
    scene.change(&[a, b, c], &[]);
    let wishes = scene.wishes(&[a, c], &[]);
    scene.drive_until(&wishes, |it| matches!(it.hold, Some(Hold::NoQuorum { .. })));
    scene.change(&[a, b, e], &[]);
    scene.write(3, 10);
}

/// The wishes that cancel a move overtake those that begin it, and then another replica leads.
#[test]
fn older_wishes_and_wishes_for_other_members_are_refused() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    let older = scene.wishes(&[a, b, d], &[]);
    scene.change(&[a, b, c], &[]);
    scene.restart(a);
    scene.write(1, 10);
    let before = scene.configuration();
    scene.send(&older);
    scene.world.steps(30);
    assert_eq!(scene.configuration(), before);
    scene.drive_until(&older, |it| it.hold == Some(Hold::Outdated));
    let (blind, leader) = (scene.wishes(&[a, b, d], &[]), leader(&scene.world));
    scene.send_as_it_is(leader.unwrap(), blind);
    scene.world.steps(30);
    let mut reports = scene.take_reports().into_iter();
    assert!(reports.any(|it| it.hold == Some(Hold::Unexpected)));
    let twice = scene.wishes(&[a, b, c], &[c]);
    scene.drive_until(&twice, |it| it.hold == Some(Hold::Invalid));
    assert_eq!(scene.configuration(), before);
}

/// The nodes have the table of a recovered group 0. Leaders of a fork and of a prefix still reach them.
#[test]
fn wishes_are_obeyed_only_from_the_own_history_of_group_0_or_a_descendant() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    let history = |ballots: &[u64]| {
        let and = |history: History, it: &u64| history.and(Ballot::new(*it), Index::ZERO).unwrap();
        ballots.iter().fold(History::FIRST, and)
    };
    let mut table = known(&mut scene.world, a).table;
    table.revision.history = history(&[7]);
    let frame = NodeMessage::Table(table).frame();
    scene.world.tell_as_peer(a, b, frame);
    scene.world.steps(5);
    let before = scene.configuration();
    let mut wishes = scene.wishes(&[a, b, d], &[]);
    for other in [history(&[]), history(&[8])] {
        wishes.wanted_at.history = other;
        scene.drive_until(&wishes, |it| it.hold == Some(Hold::Outdated));
        assert_eq!(scene.configuration(), before);
    }
    wishes.wanted_at.history = history(&[7, 9]);
    scene.drive(&wishes);
    assert!(!scene.configuration().members().any(|it| it.node == node(c)));
}

/// None of the members that it knows is left.
#[test]
fn a_replica_that_was_away_ends_on_proof_and_not_on_silence() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.write(3, 10);
    scene.world.crash(c);
    scene.change(&[d, e], &[]);
    scene.world.isolate(c);
    scene.world.start(c);
    scene.world.steps(300);
    assert!(view(&scene.world, c).is_some());
    scene.world.cuts.clear();
    scene.demand_members(&[d, e], &[]);
    let mut client = Client::connect(&mut scene.world, c, 900);
    let told = [(); 2].map(|()| {
        let request = client.query(&mut scene.world, QueryLevel::Linearizable);
        client.wait(&mut scene.world, request)
    });
    assert!(told.contains(&Told::Refused(Refusal::UnknownGroup)));
    let is_sent_on = |it: &Told| matches!(it, Told::Refused(Refusal::NotLeader { .. }));
    assert!(told.iter().any(is_sent_on), "{told:?}");
    scene.change(&[a, b, c], &[]);
}

#[test]
fn a_damaged_replica_that_was_removed_ends_too() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    scene.write(3, 10);
    scene.world.steps(20);
    scene.world.crash(c);
    scene.world.node(c).damage_before(GROUP, 1);
    scene.world.node(c).may_be_damaged();
    scene.change(&[a, b, d], &[]);
    scene.world.start(c);
    assert_eq!(scene.world.shard(c).damaged_groups().count(), 1);
    scene.world.until("it is gone", |world| {
        let is_damaged = world.shard(c).damaged_groups().count() > 0;
        (!is_damaged && view(world, c).is_none()).then_some(())
    });
}

/// It may have the only copy of what was answered.
#[test]
fn a_split_replica_outlives_its_removal_and_the_next_invitation_until_it_is_dropped() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    scene.write(3, 10);
    scene.world.isolate(c);
    let kept = scene.world.until("it gives up its leader", |world| {
        let remains = look(world, c, GROUP);
        remains.replica.filter(|_| remains.leader.is_none())
    });
    let step = RecoverStep::StandAside { kept };
    let answer = ask(&mut scene.world, c, &ReplicaRecover { group: GROUP, step });
    assert_eq!(answer, ReplicaRecovered::Done);
    scene.world.cuts.clear();
    let wishes = scene.wishes(&[a, b, d], &[]);
    scene.drive(&wishes);
    await_aside(&mut scene.world, c);
    scene.restart(c);
    let wishes = scene.wishes(&[a, b, c], &[]);
    for _ in 0..40 {
        scene.send(&wishes);
        scene.world.steps(10);
    }
    assert_eq!(look(&mut scene.world, c, GROUP).replica, Some(kept));
    drop_replica(&mut scene.world, c, GROUP);
    scene.drive(&wishes);
}

/// The former members are a quorum of their own, and commit.
#[test]
fn older_copies_of_former_members_are_set_aside_although_they_lead() {
    for count in [1, 2] {
        let mut scene = Scene::new();
        let [a, b, c, d, e] = scene.places;
        let (former, present) = (&[a, b][..count], &[c, d, e][..count]);
        scene.change(former, &[]);
        scene.write(3, 10);
        scene.world.steps(20);
        let copies: Vec<_> = former
            .iter()
            .map(|it| scene.world.nodes[*it].disk.fork())
            .collect();
        scene.change(present, &[]);
        scene.write(3, 10);
        for (place, copy) in former.iter().zip(copies) {
            scene.world.crash(*place);
            scene.world.node(*place).disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
        }
        present.iter().for_each(|it| scene.world.isolate(*it));
        former.iter().for_each(|it| scene.world.start(*it));
        let old = scene.world.until("the copies lead", |world| {
            let leads =
                |it: &usize| view(world, *it).is_some_and(|it| it.replica.has_committed_in_term());
            former.iter().copied().find(leads)
        });
        scene.world.cuts.clear();
        await_aside(&mut scene.world, old);
        assert!(!view(&scene.world, old).unwrap().replica.is_leader());
        scene.write(3, 10);
        assert!(present.contains(&leader(&scene.world).unwrap()));
    }
}

#[test]
fn a_replica_that_was_removed_while_its_node_was_down_is_not_said_to_have_forgotten() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    scene.world.crash(c);
    scene.change(&[a, b, d], &[]);
    scene.world.start(c);
    let mut told = Vec::new();
    scene.world.until("it is gone", |world| {
        told.extend(reasons(world, c));
        view(world, c).is_none().then_some(())
    });
    assert!(told.contains(&235) && !told.contains(&204), "{told:?}");
}

/// It cannot be kept, and would stand in the way of an empty start.
#[test]
fn a_new_replica_whose_group_is_lost_before_it_is_filled_can_be_dropped() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    scene.write(40, 200 << 10);
    let wishes = scene.wishes(&[a, b, d], &[]);
    scene.send(&wishes);
    scene
        .world
        .until("it is created", |world| view(world, d).map(drop));
    [a, b, c].into_iter().for_each(|it| scene.world.crash(it));
    scene.world.until("it misses its leader", |world| {
        let found = survivor(world, d, GROUP, 0);
        assert!(!found.is_filled);
        found.is_aside.then_some(())
    });
    drop_replica(&mut scene.world, d, GROUP);
    assert!(view(&scene.world, d).is_none());
}

/// The tombstone outlives its process and its segment, and holds no space. It goes with its keyspace.
#[test]
fn a_late_invitation_does_not_bring_a_removed_replica_back() {
    let mut scene = Scene::new();
    let [a, b, c, d, _] = scene.places;
    let wishes = scene.wishes(&[a, b, c, d], &[]);
    scene.send(&wishes);
    scene.world.steps(30);
    let (from, _, body) = overheard(&scene.world, FrameKind::PeerInvitation).remove(0);
    let invitation = [&header(FrameKind::PeerInvitation, 0, body.len())[..], &body].concat();
    scene.drive(&wishes);
    scene.change(&[a, b, c], &[]);
    scene.world.overheard = None;
    fill_log_of(&mut scene.world, d);
    for _ in 0..2 {
        scene.world.tell_as_peer(d, from, invitation.clone());
        for _ in 0..5 {
            scene.world.step();
            assert!(view(&scene.world, d).is_none());
        }
        scene.restart(d);
        scene.world.steps(100);
    }
    delete(&mut scene.world);
    scene.world.steps(20);
    let mut client = Client::connect(&mut scene.world, d, 900);
    let request = client.query(&mut scene.world, QueryLevel::Linearizable);
    let told = client.wait(&mut scene.world, request);
    assert_eq!(told, Told::Refused(Refusal::NotFound));
}

/// Another group writes more than the log of a node can hold, and that group is replaced there again and again.
fn fill_log_of(world: &mut World, place: usize) {
    let other = GroupId::new(2);
    let asked = KeyspaceCreate {
        name: "more".to_owned(),
        replicas: 5,
        ..keyspace(1)
    };
    let leader = leader_of(world, GroupId::SYSTEM).unwrap();
    Client::operate(world, leader, 901).insist(world, &asked);
    let leader = world.until("a leader", |world| leader_of(world, other));
    let mut client = Client::connect(world, leader, 902);
    client.group = other;
    let session = client.open(world);
    for sequence in 1..=130 {
        // Each start leaves a record that must outlive all older segments.
        if sequence % 4 == 0 && leader != place {
            world.crash(place);
            world.start(place);
            world.steps(45);
        }
        let request = client.count_large(world, session, sequence, 200 << 10);
        let told = client.wait(world, request);
        assert_matches!(told, Told::Done(_));
    }
    world.steps(100);
    let segments = world.nodes[place].segments();
    assert!(leader != place && segments < 16, "{segments} segments");
}

#[test]
fn nobody_waits_for_a_passive_member() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.world.crash(e);
    scene.change(&[a, b], &[c, d, e]);
    scene.write(3, 10);
    scene.world.steps(400);
    let replica = view(&scene.world, a).unwrap().replica;
    assert_eq!(replica.stable_index(), replica.last_index());
    assert!(replica.can_quiesce());
    // It is created when its node is back, and catches up after each absence.
    for _ in 0..2 {
        scene.world.start(e);
        scene.demand_members(&[a, b], &[c, d, e]);
        scene.demand_equal();
        scene.world.crash(e);
        scene.write(3, 10);
        scene.world.steps(400);
    }
    let old = begin(&mut scene.world, GROUP, c);
    assert!(finish(&mut scene.world, GROUP, c, old) > old);
    scene.demand_members(&[a, b], &[c, d, e]);
    scene.change(&[c, d], &[a, e]);
    scene.write(3, 10);
}

#[test]
fn a_member_whose_replica_is_lost_is_renewed_and_one_that_answers_is_not() {
    let mut scene = Scene::new();
    let [a, b, c, ..] = scene.places;
    scene.world.crash(c);
    scene.world.node(c).lose(GROUP);
    scene.world.start(c);
    let mut wishes = scene.wishes(&[a, b, c], &[]);
    wishes.renew = vec![node(b), node(c)];
    for _ in 0..2 {
        scene.drive(&wishes);
        scene.demand_members(&[a, b, c], &[]);
        assert_eq!(
            scene.configuration().greatest_number(),
            ReplicaNumber::new(4)
        );
    }
}

/// The first leader is the preferred one.
#[test]
fn a_leader_that_an_operator_has_chosen_stays() {
    let mut scene = Scene::new();
    let [_, b, c, d, _] = scene.places;
    let world = &mut scene.world;
    let ask = |world: &mut World, to: usize| {
        let asked = GroupTransfer::new(GROUP, node(to), Intent::Begin);
        let at = leader(world).unwrap();
        let mut operator = Client::operate(world, at, 900);
        world.answers.remove(&(at, operator.connection));
        let request = operator.send_admin(world, &asked);
        match operator.wait(world, request) {
            Told::Done(output) => Some(read_answer::<GroupTransfer>(&output).unwrap()),
            Told::Refused(_) => None,
        }
    };
    assert_eq!(ask(world, d), Some(Transferred::NoVoter));
    assert_eq!(ask(world, b), None);
    world.steps(10);
    assert_eq!(ask(world, b), Some(Transferred::Done));
    world.steps(usize::try_from(margay_engine::limits::REBALANCE_DELAY_TICKS).unwrap() + 100);
    assert_eq!(leader(world), Some(b));
    world.crash(c);
    world.steps(40);
    assert_eq!(ask(world, c), Some(Transferred::Silent));
}

/// The recovery leaves one voter, and a learner on each other node. Two of those are dead.
#[test]
fn a_recovered_group_keeps_its_passive_members_and_can_drop_dead_learners() {
    let mut scene = Scene::new();
    let [a, b, c, d, e] = scene.places;
    scene.change(&[a, b, c], &[d]);
    scene.write(3, 10);
    scene.world.crash(b);
    scene.world.crash(c);
    scene.world.steps(100);
    let remains = look(&mut scene.world, a, GROUP);
    let (group, last, greatest) = (GROUP, remains.last, remains.greatest);
    let step = RecoverStep::TakeOver { last, greatest };
    let mut operator = Client::operate(&mut scene.world, a, 900);
    let told = operator.insist(&mut scene.world, &ReplicaRecover { group, step });
    assert_eq!(told, ReplicaRecovered::Done);
    let members = scene.configuration();
    let passive = members.members().filter(|it| members.is_passive(it.number));
    assert_eq!(passive.map(|it| it.node).collect::<Vec<_>>(), [node(d)]);
    scene.change(&[a, d, e], &[]);
    scene.write(3, 10);
    scene.demand_equal();
    // They lack nothing that the new history has not, so they may end.
    scene.world.start(b);
    scene.world.start(c);
    scene.demand_members(&[a, d, e], &[]);
}
