//! Nodes at the marks of their memory.

mod reloads;
mod reserve;

use crate::backups::try_ask;
use crate::client::{Client, GROUP, Session, Told, formed, group, leader_of};
use crate::deletions::delete;
use crate::histories::ask;
use crate::machine::CLEANS_UP_TO;
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::MemoryUse;
use margay_engine::limits::{
    CLEANUP_TICKS, FULL_MEMORY_HAND_OVER_NS, GROWTH_UNMEASURED_TICKS, RELOAD_PAUSE_NS,
    SHRINK_TICKS, TICK_NS, UNLOAD_TICKS,
};
use margay_machine::TIMERS_PER_ENTRY_MAX;
use margay_types::Index;
use margay_wire::admin::{ChainRequest, StatusRequest};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;

fn set_percent(world: &mut World, place: usize, percent: u64) {
    world.nodes[place]
        .disk
        .set_memory(Some(MemoryUse::new(percent << 20, 100 << 20)));
}

fn reason(world: &mut World, place: usize, code: Code) -> Option<String> {
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let health = ask(world, place, &asked).health;
    health
        .into_iter()
        .find(|it| it.code == code.number())
        .map(|it| it.text)
}

/// What the machine has applied, and its effect chain. `None` while it is not in memory.
pub(crate) fn state(world: &mut World, place: usize) -> Option<(Index, [u8; 16])> {
    let host = world
        .shard(place)
        .replicas()
        .find(|it| it.group == GROUP)
        .unwrap()
        .host;
    host.stopped()
        .is_none()
        .then(|| (host.applied_index(), host.chain()))
}

pub(crate) fn until_equal(world: &mut World) {
    world.until("all replicas have the same state", |world| {
        let states = [0, 1, 2].map(|place| state(world, place));
        (states[0].is_some() && states.iter().all(|it| *it == states[0])).then_some(())
    });
}

fn ticks(count: u64) -> usize {
    usize::try_from(count).unwrap()
}

struct Stage {
    world: World,
    client: Client,
    session: Session,
    sequence: u64,
    leader: usize,
    follower: usize,
}

impl Stage {
    fn new() -> Self {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        Self {
            world,
            client,
            session,
            sequence: 0,
            leader,
            follower: (leader + 1) % 3,
        }
    }

    /// With a state that is worth dropping, before a checkpoint and after one.
    fn not_tiny() -> Self {
        let mut stage = Self::new();
        let other = stage.client.open_many(&mut stage.world, 2)[1];
        let request = stage.client.count(&mut stage.world, other, (1, 1), 20_000);
        stage.client.wait(&mut stage.world, request);
        stage.write(1, 20_000);
        stage
    }

    /// The leader comes last, so that it has nobody to hand over to.
    fn set_all(&mut self, percent: u64) {
        for step in 1..=3 {
            set_percent(&mut self.world, (self.leader + step) % 3, percent);
            self.world.steps(5);
        }
    }

    fn try_to_write(&mut self, bytes: usize) -> Told {
        let request =
            self.client
                .count_large(&mut self.world, self.session, self.sequence + 1, bytes);
        let told = self.client.wait(&mut self.world, request);
        self.sequence += u64::from(matches!(told, Told::Done(_)));
        told
    }

    fn write(&mut self, count: usize, bytes: usize) {
        for _ in 0..count {
            let told = self.try_to_write(bytes);
            assert_matches!(told, Told::Done(_));
        }
    }

    /// Makes the state large, by the answers that another session keeps.
    fn hoard(&mut self) -> Session {
        let hoard = self.client.open_many(&mut self.world, 2)[1];
        for sequence in 1..=30 {
            let request = self
                .client
                .count(&mut self.world, hoard, (sequence, 1), 60_000);
            self.client.wait(&mut self.world, request);
        }
        self.write(60, 200 << 10);
        self.world.steps(100);
        hoard
    }

    fn unload_follower(&mut self) {
        let follower = self.follower;
        set_percent(&mut self.world, follower, 95);
        self.world.until("the state is dropped", |world| {
            state(world, follower).is_none().then_some(())
        });
    }

    fn relieve_follower(&mut self) {
        set_percent(&mut self.world, self.follower, 50);
        self.world.steps(ticks(RELOAD_PAUSE_NS / TICK_NS));

        until_equal(&mut self.world);
    }
}

#[test]
fn the_marks_warn_refuse_and_let_deletions_through() {
    let mut stage = Stage::new();
    let leader = stage.leader;
    let other = stage.client.open_many(&mut stage.world, 2)[1];
    stage.set_all(79);
    assert_eq!(reason(&mut stage.world, leader, Code::LittleMemory), None);
    stage.set_all(81);
    let told = reason(&mut stage.world, leader, Code::LittleMemory).unwrap();
    assert!(told.contains("81 of 100 MiB"), "{told}");
    stage.write(1, 10);

    stage.set_all(91);
    assert!(reason(&mut stage.world, leader, Code::MemoryFull).is_some());
    assert_matches!(
        stage.try_to_write(10),
        Told::Refused(Refusal::NoSpace { .. })
    );
    let without_growth = stage.client.swarm(&mut stage.world, other, 0);
    assert_matches!(
        stage.client.wait(&mut stage.world, without_growth),
        Told::Done(_)
    );

    stage.set_all(70);
    stage.write(1, 10);
    assert_eq!(reason(&mut stage.world, leader, Code::MemoryFull), None);
}

#[test]
fn a_full_follower_applies_what_the_others_apply() {
    let mut stage = Stage::new();
    set_percent(&mut stage.world, stage.follower, 91);
    stage.world.steps(10);
    stage.write(5, 10);
    stage.world.steps(10);
    assert_eq!(
        state(&mut stage.world, stage.follower),
        state(&mut stage.world, stage.leader)
    );
}

#[test]
fn a_full_leader_hands_over_and_two_full_followers_make_it_refuse() {
    let mut stage = Stage::new();
    let leader = stage.leader;
    stage.set_all(91);
    set_percent(&mut stage.world, leader, 50);
    stage.world.steps(10);
    assert_matches!(
        stage.try_to_write(10),
        Told::Refused(Refusal::NoSpace { .. })
    );
    stage.set_all(50);
    set_percent(&mut stage.world, leader, 91);
    stage.world.until("another one leads", |world| {
        leader_of(world, GROUP).filter(|it| *it != leader)
    });
}

#[test]
fn an_exhausted_follower_unloads_and_returns() {
    let mut stage = Stage::not_tiny();
    let follower = stage.follower;
    stage.write(3, 10);
    until_equal(&mut stage.world);
    set_percent(&mut stage.world, follower, 95);
    stage.world.steps(2);
    let before = state(&mut stage.world, follower);
    stage.write(3, 10);
    assert_eq!(
        state(&mut stage.world, follower),
        before,
        "it applies nothing"
    );
    stage.unload_follower();
    assert!(reason(&mut stage.world, follower, Code::StateDoesNotFit).is_some());
    stage.write(3, 10);
    stage.relieve_follower();
    assert_eq!(
        reason(&mut stage.world, follower, Code::StateDoesNotFit),
        None
    );
}

/// `group show` and `loadgen --check` would take an empty chain for another result.
#[test]
fn an_unloaded_replica_reports_no_chain() {
    let mut stage = Stage::not_tiny();
    let (follower, asked) = (stage.follower, ChainRequest { group: GROUP });
    let chain = |world: &mut World, place| try_ask(world, place, &asked).unwrap();
    stage.unload_follower();
    assert_eq!(
        chain(&mut stage.world, follower),
        Err(Refusal::StoppedMachine)
    );
    stage.relieve_follower();
    assert!(chain(&mut stage.world, follower).is_ok());
}

#[test]
fn a_short_peak_costs_no_state() {
    let mut stage = Stage::not_tiny();
    set_percent(&mut stage.world, stage.follower, 95);
    stage.write(3, 10);
    stage.world.steps(ticks(UNLOAD_TICKS / 2));
    set_percent(&mut stage.world, stage.follower, 50);
    stage.world.steps(5);
    assert_eq!(
        state(&mut stage.world, stage.follower),
        state(&mut stage.world, stage.leader)
    );
}

#[test]
fn a_leader_that_is_about_to_be_killed_drops_its_state() {
    let mut stage = Stage::not_tiny();
    let leader = stage.leader;
    stage.set_all(96);
    stage.world.steps(ticks(2 * UNLOAD_TICKS));
    assert!(state(&mut stage.world, leader).is_some());
    set_percent(&mut stage.world, leader, 98);
    stage.world.until("the state is dropped", |world| {
        state(world, leader).is_none().then_some(())
    });
    stage.set_all(50);
    stage.relieve_follower();
}

#[test]
fn an_exhausted_node_gives_up_the_cache_of_its_log_and_does_not_grow_into_it() {
    let mut stage = Stage::new();
    let is_cached = |stage: &mut Stage| {
        let last = state(&mut stage.world, stage.leader).unwrap().0;
        let shard = stage.world.shard(stage.leader);
        !shard.records_in_memory(GROUP, last, last).is_empty()
    };
    stage.write(8, 200 << 10);
    assert!(is_cached(&mut stage));
    stage.set_all(95);
    assert!(!is_cached(&mut stage));
    stage.set_all(89);
    assert_matches!(
        stage.try_to_write(10),
        Told::Refused(Refusal::NoSpace { .. })
    );
    stage.set_all(50);
    stage.world.steps(ticks(SHRINK_TICKS));
    stage.write(1, 200 << 10);
    assert!(is_cached(&mut stage));
}

/// Each checkpoint takes memory, which the last holder of the state may not have.
#[test]
fn followers_without_their_state_cause_one_checkpoint() {
    let mut stage = Stage::not_tiny();
    stage.write(40, 200 << 10);
    stage.world.steps(100);
    stage.write(1, 10);
    stage.set_all(95);
    let newest = |_| {
        stage.world.steps(5);
        group(&mut stage.world, stage.leader, GROUP)
            .unwrap()
            .checkpoint
    };
    let mut checkpoints: Vec<_> = (0..200).map(newest).collect();
    checkpoints.dedup();
    assert_eq!(checkpoints.len(), 2, "{checkpoints:?}");
}

#[test]
fn a_leader_deletes_again_below_its_own_mark() {
    let mut stage = Stage::new();
    stage.set_all(91);
    set_percent(&mut stage.world, stage.leader, 98);
    stage.world.steps(2);
    let request = stage.client.swarm(&mut stage.world, stage.session, 0);
    stage.world.steps(20);
    assert!(stage.client.answer(&stage.world, request).is_none());
    set_percent(&mut stage.world, stage.leader, 95);
    stage.world.steps(20);
    assert_matches!(
        stage.client.answer(&stage.world, request),
        Some(Told::Done(_))
    );
}

/// Followers may be exhausted by a state that their leader just held. One of them must serve the deletions.
#[test]
fn a_follower_that_is_elected_while_it_is_exhausted_serves() {
    let mut stage = Stage::not_tiny();
    stage.write(3, 10);
    stage.world.crash(stage.leader);
    for step in [1, 2] {
        set_percent(&mut stage.world, (stage.leader + step) % 3, 95);
    }
    let leader = stage
        .world
        .until("one leads", |world| leader_of(world, GROUP));
    stage.world.steps(ticks(2 * UNLOAD_TICKS));
    assert!(state(&mut stage.world, leader).is_some());
    Client::connect(&mut stage.world, leader, 2).open(&mut stage.world);
}

/// Otherwise the state would grow until the full member must drop it, too.
#[test]
fn a_member_that_has_dropped_a_large_state_is_no_part_of_a_quorum_with_room() {
    let mut stage = Stage::new();
    let (leader, dropper) = (stage.leader, stage.follower);
    let other = (dropper + 1) % 3;
    let set = |stage: &mut Stage, place: usize, percent: u64| {
        let usage = MemoryUse::new(percent * 200_000, 20_000_000);
        stage.world.nodes[place].disk.set_memory(Some(usage));
        stage.world.steps(10);
    };
    set(&mut stage, leader, 50);
    stage.hoard();
    stage.unload_follower();
    let without_state = MemoryUse::new(0, 1 << 20);
    stage.world.nodes[dropper]
        .disk
        .set_memory(Some(without_state));
    stage.write(1, 10);

    set(&mut stage, other, 91);
    assert_matches!(
        stage.try_to_write(10),
        Told::Refused(Refusal::NoSpace { .. })
    );
    set(&mut stage, leader, 91);
    set(&mut stage, other, 50);
    stage
        .world
        .steps(ticks(FULL_MEMORY_HAND_OVER_NS / TICK_NS) + 50);
    assert_eq!(state(&mut stage.world, dropper), None);
    assert_eq!(leader_of(&mut stage.world, GROUP), Some(leader));
}

/// What the followers have dropped gives them room, but not for this state.
#[test]
fn a_large_state_that_only_its_leader_holds_does_not_grow() {
    let mut stage = Stage::new();
    let (leader, followers) = (stage.leader, [stage.follower, (stage.follower + 1) % 3]);
    let hoard = stage.hoard();
    for (place, limit_bytes) in [
        (leader, 20 << 20),
        (followers[0], 1 << 20),
        (followers[1], 1 << 20),
    ] {
        if place != leader {
            stage.world.crash(place);
        }
        stage.world.nodes[place]
            .disk
            .set_memory(Some(MemoryUse::new(0, limit_bytes)));
        if place != leader {
            stage.world.start(place);
        }
        stage.world.steps(50);
    }
    let pass = |stage: &mut Stage| {
        for _ in 0..10 {
            for session in [stage.session, hoard] {
                stage.client.keep_alive(&mut stage.world, session);
            }
            stage.world.steps(100);
        }
    };
    pass(&mut stage);
    assert_matches!(
        stage.try_to_write(10),
        Told::Refused(Refusal::NoSpace { .. })
    );
    set_percent(&mut stage.world, followers[0], 10);
    pass(&mut stage);
    stage.write(1, 10);
}

/// Meanwhile its log fills up, and the others release what it lacks.
#[test]
fn an_unloaded_follower_returns_after_a_long_time() {
    let mut stage = Stage::not_tiny();
    stage.write(40, 200 << 10);
    stage.unload_follower();
    stage.write(120, 200 << 10);
    stage.relieve_follower();
    stage.world.crash(stage.follower);
    stage.world.start(stage.follower);
    until_equal(&mut stage.world);
}

#[test]
fn nodes_without_room_for_a_state_start_and_delete_its_keyspace() {
    let mut stage = Stage::new();
    stage.write(40, 200 << 10);
    stage.world.steps(100);
    for place in 0..3 {
        stage.world.crash(place);
        set_percent(&mut stage.world, place, 95);
        stage.world.start(place);
    }
    for place in 0..3 {
        assert_eq!(state(&mut stage.world, place), None);
    }
    delete(&mut stage.world);
    stage.world.until("the replicas are gone", |world| {
        (0..3)
            .all(|place| world.shard(place).replicas().all(|it| it.group != GROUP))
            .then_some(())
    });
}

#[test]
fn nodes_that_all_dropped_a_state_serve_it_again() {
    let mut stage = Stage::not_tiny();
    stage.write(40, 200 << 10);
    for place in 0..3 {
        stage.world.crash(place);
        set_percent(&mut stage.world, place, 95);
        stage.world.start(place);
    }
    stage.world.steps(500);
    stage.set_all(50);
    until_equal(&mut stage.world);
    let leader = stage
        .world
        .until("one leads", |world| leader_of(world, GROUP));
    stage.world.steps(100);
    let mut client = Client::connect(&mut stage.world, leader, 2);
    let session = client.open_many(&mut stage.world, 1)[0];
    let request = client.count(&mut stage.world, session, (1, 1), 0);
    assert_matches!(client.wait(&mut stage.world, request), Told::Done(it) if it[0] == 43);
}

/// Machines finish a large deletion in timers. But timers that never end must not use up the rest of the log.
#[test]
fn a_command_that_frees_room_earns_some_ticks_on_full_nodes() {
    for (timers, do_all_fire) in [(5 * TIMERS_PER_ENTRY_MAX as u64, true), (100_000, false)] {
        let mut stage = Stage::new();
        stage.set_all(91);
        let (world, client) = (&mut stage.world, &mut stage.client);
        let request = client.swarm(world, stage.session, timers);
        assert_matches!(client.wait(world, request), Told::Done(_));
        world.steps(if do_all_fire { 30 } else { 600 });
        let replica = world
            .shard(stage.leader)
            .replicas()
            .find(|it| it.group == GROUP);
        assert_eq!(replica.unwrap().host.tick_due().is_none(), do_all_fire);
    }
}

#[test]
fn a_machine_cleans_up_when_its_nodes_stay_full() {
    let mut stage = Stage::new();
    let count_after = |stage: &mut Stage, percent, seconds| {
        stage.set_all(percent);
        for _ in 0..seconds {
            stage.client.keep_alive(&mut stage.world, stage.session);
            stage.world.steps(100);
        }
        let request = stage
            .client
            .query(&mut stage.world, QueryLevel::Linearizable);
        match stage.client.wait(&mut stage.world, request) {
            Told::Done(output) => output[0],
            Told::Refused(refusal) => panic!("{refusal:?}"),
        }
    };
    CLEANS_UP_TO.set(5);
    for percent in [89, 91, 89, 91, 89] {
        assert_eq!(
            count_after(&mut stage, percent, 1),
            0,
            "a moment is no reason"
        );
    }
    assert!(
        (1..5).contains(&count_after(&mut stage, 91, 5)),
        "one in two seconds"
    );
    assert_eq!(
        count_after(&mut stage, 91, 10),
        5,
        "the machine says when it is over"
    );
    until_equal(&mut stage.world);
}

#[test]
fn a_cleanup_earns_the_ticks_that_a_deletion_lacks() {
    for cleans_up in [false, true] {
        let mut stage = Stage::new();
        stage.set_all(93);
        CLEANS_UP_TO.set(u64::from(cleans_up) * 100);
        let request = stage.client.swarm(
            &mut stage.world,
            stage.session,
            200 * TIMERS_PER_ENTRY_MAX as u64,
        );
        stage.client.wait(&mut stage.world, request);
        stage.world.steps(ticks(6 * CLEANUP_TICKS));
        let replica = stage
            .world
            .shard(stage.leader)
            .replicas()
            .find(|it| it.group == GROUP);
        assert_eq!(replica.unwrap().host.tick_due().is_none(), cleans_up);
    }
}

#[test]
fn a_state_that_makes_way_for_a_refill_is_no_misfit() {
    let mut stage = Stage::new();
    let (follower, hoard) = (
        stage.follower,
        stage.client.open_many(&mut stage.world, 2)[1],
    );
    stage.world.crash(follower);
    for sequence in 1..=30 {
        let request = stage
            .client
            .count(&mut stage.world, hoard, (sequence, 1), 60_000);
        stage.client.wait(&mut stage.world, request);
    }
    stage.write(160, 200 << 10);
    stage.world.nodes[follower]
        .disk
        .set_memory(Some(MemoryUse::new(0, 3 << 20)));
    stage.world.start(follower);
    until_equal(&mut stage.world);
    let told = stage.world.shard(follower).take_notices();
    assert!(
        told.iter().any(|it| it.text.contains("drops its state")),
        "{told:?}"
    );
    assert!(
        told.iter().all(|it| it.code != Code::StateDoesNotFit),
        "{told:?}"
    );
}

#[test]
fn commands_that_take_far_more_than_their_size_come_one_at_a_time_when_memory_is_short() {
    for (percent, is_refused) in [(10, false), (85, true)] {
        let mut stage = Stage::new();
        stage.set_all(percent);
        let other = stage.client.open_many(&mut stage.world, 2)[1];
        stage.client.swarm(&mut stage.world, stage.session, 50_000);
        let second = stage.client.swarm(&mut stage.world, other, 2_000);
        let told = stage.client.wait(&mut stage.world, second);
        assert_eq!(
            matches!(told, Told::Refused(Refusal::Overloaded { .. })),
            is_refused,
            "{told:?}"
        );
    }
}

#[test]
fn near_the_marks_a_heavy_command_is_measured_before_the_next_one() {
    for (percent, is_refused) in [(10, false), (89, true)] {
        let mut stage = Stage::new();
        stage.set_all(percent);
        let others = stage.client.open_many(&mut stage.world, 3);
        let is_done = |stage: &mut Stage, session| {
            let request = stage.client.swarm(&mut stage.world, session, 20_000);
            matches!(stage.client.wait(&mut stage.world, request), Told::Done(_))
        };
        assert!(is_done(&mut stage, others[1]));
        stage.write(1, 10);
        assert_eq!(is_done(&mut stage, others[2]), !is_refused);
        stage.world.steps(ticks(GROWTH_UNMEASURED_TICKS));
        assert!(is_done(&mut stage, others[2]));
    }
}

#[test]
fn a_leader_stays_while_its_memory_wavers_at_the_mark() {
    let mut stage = Stage::new();
    for percent in [91, 88, 91, 88, 91] {
        set_percent(&mut stage.world, stage.leader, percent);
        stage.world.steps(100);
        assert_eq!(leader_of(&mut stage.world, GROUP), Some(stage.leader));
    }
}

#[test]
fn a_command_that_cannot_fit_into_memory_is_refused() {
    let mut stage = Stage::new();
    stage.set_all(79);
    // It would take 12 of the node's 100 MiB.
    let request = stage.client.swarm(&mut stage.world, stage.session, 200_000);
    let told = stage.client.wait(&mut stage.world, request);
    assert_matches!(told, Told::Refused(Refusal::NoSpace { .. }));
    stage.write(1, 100);
}
