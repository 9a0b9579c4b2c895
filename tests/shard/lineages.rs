//! A node with an older disk and one that was away go on without the only node that has some answered commands. When
//! that one returns, it gives up nothing, or says what it gave up.

use crate::client::{Client, GROUP, Told, formed_by, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_raft::{Replica, Standing};
use margay_simulation::disk::VirtualDisk;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{Index, Rules};
use margay_wire::admin::{GroupAcknowledge, StatusRequest};

/// In this time memories are written down.
const SECOND: usize = 100;

fn replica(world: &mut World, place: usize) -> &Replica {
    let mut replicas = world.shard(place).replicas();
    replicas.find(|it| it.group == GROUP).unwrap().replica
}

/// The codes of the node's reasons about the group.
pub(crate) fn codes(world: &mut World, place: usize) -> Vec<Code> {
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let mut operator = Client::operate(world, place, 9_000 + world.now_ns);
    let reasons = operator.insist(world, &asked).health.into_iter();
    let reasons = reasons.filter(|reason| reason.group == Some(GROUP));
    reasons
        .filter_map(|it| Code::from_number(it.code))
        .collect()
}

/// Checks that a reason outlasts a restart, and that its acknowledgement does.
pub(crate) fn acknowledge(world: &mut World, place: usize, code: Code) {
    let restart = |world: &mut World| {
        world.steps(5);
        world.crash(place);
        world.start(place);
        world.steps(SECOND);
    };
    assert_eq!(codes(world, place), [code]);
    restart(world);
    assert_eq!(codes(world, place), [code]);
    let mut operator = Client::operate(world, place, 8_000);
    for had_any in [true, false] {
        let answer = operator.admin(world, &GroupAcknowledge::new(GROUP));
        assert_eq!(answer, had_any);
    }
    restart(world);
    assert_eq!(codes(world, place), []);
}

struct Scene {
    world: World,
    remembers: usize,
    forgetful: usize,
    away: usize,
    copy: VirtualDisk,
    clients: u8,
}

impl Scene {
    /// The disk of a follower is copied.
    fn new(rules: Rules) -> Self {
        let mut world = formed_by(rules, 3, 1);
        world.steps(2 * SECOND);
        let remembers = leader_of(&mut world, GROUP).unwrap();
        let [forgetful, away] = [1, 2].map(|more| (remembers + more) % 3);
        Self {
            copy: world.nodes[forgetful].disk.fork(),
            world,
            remembers,
            forgetful,
            away,
            clients: 0,
        }
    }

    /// A new client has commands of this size answered.
    fn write(&mut self, count: u64, bytes: usize) {
        let world = &mut self.world;
        let leader = world.until("a leader", |world| leader_of(world, GROUP));
        world.steps(5);
        self.clients += 1;
        let mut client = Client::connect(world, leader, self.clients.into());
        let session = *client.open_many(world, self.clients).last().unwrap();
        for sequence in 1..=count {
            let request = client.count_large(world, session, sequence, bytes);
            assert_matches!(client.wait(world, request), Told::Done(_));
        }
    }

    /// Commands are answered while a node is away, and the others write that down.
    fn answer_without_one(&mut self) {
        self.world.crash(self.away);
        self.write(5, 0);
        self.world.steps(2 * SECOND);
    }

    /// The same in a term that only those two know of. Its log time is far ahead.
    fn answer_in_a_new_term(&mut self) {
        self.world.crash(self.away);
        self.world.crash(self.remembers);
        self.world.start(self.remembers);
        self.write(1, 0);
        self.world.steps(8 * SECOND);
        self.write(1, 0);
        self.world.steps(2 * SECOND);
    }

    /// The last commands are answered too shortly before the crash for their commit to be written down.
    fn answer_in_the_last_second(&mut self) {
        self.write(1, 0);
        self.world.steps(10);
        self.world.crash(self.away);
        self.write(1, 0);
    }

    /// The copy is put back, and the two go on. Returns the end of the log that they lack.
    fn forget(&mut self) -> Index {
        let last = replica(&mut self.world, self.remembers).last_index();
        self.world.crash(self.remembers);
        self.world.crash(self.forgetful);
        self.world.nodes[self.forgetful].disk =
            self.copy.crash(&CrashLoss::All(CrashOutcome::Lost));
        self.world.start(self.forgetful);
        self.world.start(self.away);
        self.write(20, 0);
        last
    }

    /// The two write until both have released their entries up to `last`.
    fn release(&mut self, last: Index) {
        self.write(60, 200 << 10);
        let places = [self.forgetful, self.away];
        self.world.until("the log is freed", |world| {
            let is_freed = |place| replica(world, place).log_floor().index > last;
            places.into_iter().all(is_freed).then_some(())
        });
    }

    /// The node that remembers returns. It is set aside with its log, also after another start.
    fn demand_kept(&mut self, last: Index) {
        let (world, place) = (&mut self.world, self.remembers);
        for _ in 0..2 {
            world.crash(place);
            world.start(place);
            world.steps(4 * SECOND);
            assert_eq!(replica(world, place).standing(), Standing::Split);
            assert_eq!(replica(world, place).last_index(), last);
            assert_eq!(codes(world, place), [Code::GroupSplit]);
        }
    }

    fn demand_reused_term(&mut self, answer: impl FnOnce(&mut Self)) -> Index {
        answer(self);
        let term = replica(&mut self.world, self.remembers).term();
        let last = self.forget();
        assert_eq!(replica(&mut self.world, self.away).term(), term);
        last
    }
}

#[test]
fn a_committed_entry_is_kept_although_the_others_have_freed_their_log() {
    let mut scene = Scene::new(Rules::NEWEST);
    scene.answer_without_one();
    let last = scene.forget();
    scene.release(last);
    // The terms below the floor are on the disks, too.
    for place in [scene.forgetful, scene.away] {
        scene.world.crash(place);
        scene.world.start(place);
    }
    scene.write(1, 0);
    scene.demand_kept(last);
    assert_eq!(leader_of(&mut scene.world, GROUP), None);
}

#[test]
fn a_committed_entry_is_kept_although_the_others_used_its_term_again() {
    for is_freed in [false, true] {
        let mut scene = Scene::new(Rules::NEWEST);
        let last = scene.demand_reused_term(Scene::answer_in_a_new_term);
        if is_freed {
            scene.release(last);
        }
        scene.demand_kept(last);
        assert_eq!(leader_of(&mut scene.world, GROUP), None);
    }
}

#[test]
fn entries_of_the_last_second_are_kept_if_a_member_is_proven_to_have_forgotten() {
    for is_freed in [false, true] {
        let mut scene = Scene::new(Rules::NEWEST);
        scene.answer_in_the_last_second();
        let last = scene.forget();
        if is_freed {
            scene.release(last);
        }
        scene.demand_kept(last);
        let kept = replica(&mut scene.world, scene.remembers);
        assert!(kept.commit_index() < last, "the commit was written down");
        scene.write(1, 0);
    }
}

#[test]
fn entries_that_were_deleted_before_the_proof_came_are_a_reason_until_it_is_acknowledged() {
    let mut scene = Scene::new(Rules::NEWEST);
    scene.answer_in_the_last_second();
    let last = scene.forget();
    let (world, place, forgetful) = (&mut scene.world, scene.remembers, scene.forgetful);
    assert_eq!(leader_of(world, GROUP), Some(scene.away));
    world
        .cuts
        .insert((place.min(forgetful), place.max(forgetful)));
    world.start(place);
    world.until("it follows", |world| {
        (replica(world, place).commit_index() > last).then_some(())
    });
    assert_eq!(codes(world, place), []);
    world.cuts.clear();
    world.steps(SECOND);
    acknowledge(world, place, Code::CommandsMayBeLost);
}

/// The same restarts and the same election, but no disk goes back.
#[test]
fn a_tail_that_was_never_committed_goes_without_a_word() {
    for is_freed in [false, true] {
        let mut scene = Scene::new(Rules::NEWEST);
        let (world, place) = (&mut scene.world, scene.remembers);
        let mut client = Client::connect(world, place, 99);
        let session = client.open(world);
        world.steps(2 * SECOND);
        world.crash(scene.away);
        world.crash(scene.forgetful);
        client.count(world, session, (1, 1), 0);
        world.steps(5);
        let last = replica(world, place).last_index();
        assert!(replica(world, place).commit_index() < last);
        world.crash(place);
        world.start(scene.forgetful);
        world.start(scene.away);
        scene.write(3, 0);
        if is_freed {
            scene.release(last);
        }
        let world = &mut scene.world;
        world.start(place);
        world.until("it follows", |world| {
            (replica(world, place).commit_index() > last).then_some(())
        });
        world.steps(SECOND);
        assert!((0..3).all(|place| codes(world, place).is_empty()));
        let [own, other] = [place, scene.away].map(|place| replica(world, place).lineage());
        assert_eq!(own, other, "it knows the terms below its floor");
    }
}
