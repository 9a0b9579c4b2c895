//! A busy group takes only its share of a turn, so other groups are served and heartbeats are sent in time.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::machine::{RUNNING, WAIT_NS, slow_down};
use crate::world::{Turn, World};
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{APPLY_BYTES_PER_TURN, GROUPS_AT_ONCE};
use margay_types::GroupId;
use margay_wire::admin::StatusRequest;
use margay_wire::client::QueryLevel;

/// Groups with the same home node: three that are busy, and one that is not.
const HOT: [GroupId; 3] = [GroupId::new(1), GroupId::new(3), GroupId::new(8)];
const OTHER: GroupId = GroupId::new(9);
const COMMAND_BYTES: usize = 60 << 10;
/// How many commands of that size a group may apply in one turn.
const SHARE: u64 = (APPLY_BYTES_PER_TURN / COMMAND_BYTES + 1) as u64;

/// A client of a group, at the node that leads it.
fn client_of(world: &mut World, group: GroupId, number: u64) -> (Client, Session) {
    let place = world.until("a leader", |world| leader_of(world, group));
    let mut client = Client::connect(world, place, number);
    client.group = group;
    let session = client.open(world);
    (client, session)
}

fn watch_a_step(world: &mut World, place: usize) -> Vec<Turn> {
    world.node(place).watched = Some(Vec::new());
    world.step();
    world.node(place).watched.take().unwrap()
}

/// Keeps the other nodes from answering until everything is appended. Then all of it is committed in one turn.
fn hold_back(world: &mut World, leader: usize) {
    for place in (0..3).filter(|place| *place != leader) {
        world.node(place).holds_writes = true;
    }
}

/// Commits everything at once. Returns the turns of the leader's next step.
fn commit_at_once(world: &mut World, leader: usize) -> Vec<Turn> {
    for place in 0..3 {
        world.node(place).holds_writes = false;
    }
    world.step();
    watch_a_step(world, leader)
}

/// One turn commits more than all groups together may apply in two turns.
#[test]
fn groups_with_much_to_apply_starve_no_other() {
    let mut world = formed(3, 9);
    let mut hot = HOT.map(|group| client_of(&mut world, group, u64::from(group.number())));
    let (mut other, session) = client_of(&mut world, OTHER, 9);
    let leader = other.place;
    hold_back(&mut world, leader);
    for sequence in 1..=12 {
        for (client, session) in &mut hot {
            assert_eq!(client.place, leader, "they have one home");
            client.count_large(&mut world, *session, sequence, COMMAND_BYTES);
        }
    }
    let asked = other.count(&mut world, session, (1, 1), 0);
    world.steps(5);
    let turns = commit_at_once(&mut world, leader);
    assert_eq!(other.answer(&world, asked), Some(Told::Done(vec![1, 0])));
    let backlog = HOT.iter().filter(|group| turns[0].is_behind(**group));
    assert_eq!(backlog.count(), 3, "not much to apply: {turns:?}");
    let applied = |turn: &Turn, group| turn.groups[&group].0;
    for group in HOT.into_iter().chain([OTHER]) {
        for pair in turns.windows(2) {
            let share = applied(&pair[1], group).since(applied(&pair[0], group));
            assert!(share <= SHARE, "{group} took {share}: {turns:?}");
        }
        for three in turns.windows(3) {
            let waits = three.iter().all(|turn| turn.is_behind(group));
            let moves = applied(&three[2], group) > applied(&three[0], group);
            assert!(moves || !waits, "{group} starves: {turns:?}");
        }
        assert!(
            !turns.last().unwrap().is_behind(group),
            "{group} is not done"
        );
    }
}

/// Checks the turn in which the backlog is committed. At its end, the backlog must still be there, and heartbeats must
/// be on their way.
#[test]
fn heartbeats_leave_before_a_backlog_is_applied() {
    let mut world = formed(3, 1);
    let (mut hot, hot_session) = client_of(&mut world, HOT[0], 1);
    let leader = hot.place;
    let mut sequence = 1;
    let mut beats_with_backlog = 0;
    for phase in 0..8 {
        hold_back(&mut world, leader);
        for _ in 0..16 {
            hot.count_large(&mut world, hot_session, sequence, COMMAND_BYTES);
            sequence += 1;
        }
        world.steps(2 + phase);
        let turns = commit_at_once(&mut world, leader);
        let first = &turns[0];
        assert!(first.is_behind(HOT[0]), "phase {phase}: {turns:?}");
        beats_with_backlog += usize::from(first.peer_bytes > 0);
        assert!(!turns.last().unwrap().is_behind(HOT[0]), "phase {phase}");
        world.steps(20);
    }
    assert!(
        beats_with_backlog > 0,
        "no heartbeat left with a backlog behind it"
    );
}

/// Each of many groups receives a command in one turn. There are more groups than may wait for the end of a turn. So
/// the first commands are sent, and later applied, while input for other groups is still read.
#[test]
fn commands_of_many_groups_in_one_turn_are_each_answered() {
    let groups = u32::try_from(4 * GROUPS_AT_ONCE).unwrap();
    let mut world = formed(3, groups);
    world.steps(400);
    let led = world.shard(0).replicas();
    let led = led.filter(|view| view.replica.is_leader() && view.group != GroupId::SYSTEM);
    let led: Vec<GroupId> = led.map(|view| view.group).collect();
    assert!(led.len() > GROUPS_AT_ONCE, "{} groups are led", led.len());
    let mut client = Client::connect(&mut world, 0, 1);
    let opened = led.iter().map(|group| {
        client.group = *group;
        client.send_open(&mut world, 60_000)
    });
    let opened: Vec<u64> = opened.collect();
    let bound = opened.into_iter();
    let sessions: Vec<Session> = bound.map(|open| client.bound(&mut world, open)).collect();
    for sequence in 1..=3 {
        let asked = sessions.iter();
        let asked =
            asked.map(|session| client.count(&mut world, *session, (sequence, sequence), 0));
        let asked: Vec<u64> = asked.collect();
        world.steps(10);
        let counted = Told::Done(vec![u8::try_from(sequence).unwrap(), 0]);
        for request in asked {
            assert_eq!(client.answer(&world, request), Some(counted.clone()));
        }
    }
}

/// There are many small commands, and each takes time. A limit in bytes alone would allow thousands of them in one
/// turn.
#[test]
fn a_turn_ends_in_time_however_long_commands_take() {
    const COUNTING_NS: u64 = 50_000;
    const COMMANDS: u64 = 400;
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    for sequence in 1..=COMMANDS {
        let request = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.crash(0);
    world.start(0);
    slow_down(COUNTING_NS);
    world.node(0).watched = Some(Vec::new());
    world.until("it leads again", |world| leader_of(world, GROUP));
    world.steps(20);
    slow_down(0);
    let turns = world.node(0).watched.take().unwrap();
    let applied: Vec<u64> = turns
        .iter()
        .filter_map(|turn| Some(turn.groups.get(&GROUP)?.0.number()))
        .collect();
    assert!(applied.last() > Some(&COMMANDS), "{applied:?}");
    let most = applied.windows(2).map(|pair| pair[1] - pair[0]).max();
    let in_time = 2_000_000 / COUNTING_NS + 1;
    assert!(most <= Some(2 * in_time), "{most:?} commands in one turn");
}

/// A single slow command may be the fault of the host, so only the third one is reported.
#[test]
fn a_machine_that_is_slow_again_and_again_is_a_reason_in_health() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    let mut operator = Client::operate(&mut world, 0, 9);
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    for sequence in 1..=3 {
        slow_down(11_000_000);
        let request = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
        slow_down(0);
        let health = operator.admin(&mut world, &asked).health;
        let codes: Vec<u16> = health.iter().map(|reason| reason.code).collect();
        let is_told = codes == [Code::SlowMachine.number()];
        assert_eq!(is_told, sequence == 3, "{health:?}");
        assert!(is_told || codes.is_empty(), "{health:?}");
    }
}

#[test]
fn a_machine_is_not_blamed_for_a_busy_host() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    for sequence in 1..=4 {
        world.steps(20);
        WAIT_NS.set(11_000_000);
        let request = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
        assert_eq!(WAIT_NS.get(), 0, "the shard has waited");
    }
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let mut operator = Client::operate(&mut world, 0, 9);
    assert_eq!(operator.admin(&mut world, &asked).health, []);
}

/// Each command takes 20 ms. A hypervisor steals time without a wait that the kernel counts, and without sleep.
#[test]
fn a_machine_is_blamed_for_running_and_sleeping_but_not_for_stolen_time() {
    let is_blamed = [(100, 0), (1, 1), (1, 0)].map(|running| {
        let mut world = formed(1, 1);
        let mut client = Client::connect(&mut world, 0, 1);
        let session = client.open(&mut world);
        RUNNING.set(running);
        slow_down(20_000_000);
        for sequence in 1..=4 {
            let request = client.count(&mut world, session, (sequence, sequence), 0);
            assert_matches!(client.wait(&mut world, request), Told::Done(_));
        }
        slow_down(0);
        let asked = StatusRequest {
            from_group: GROUP,
            groups_max: 1,
        };
        let status = Client::operate(&mut world, 0, 9).admin(&mut world, &asked);
        let mut reasons = status.health.iter();
        reasons.any(|it| it.code == Code::SlowMachine.number())
    });
    assert_eq!(is_blamed, [true, true, false]);
}

/// Each of 200 queries takes a millisecond. Heartbeats are due all the time.
#[test]
fn a_turn_ends_in_time_however_long_answers_take() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    slow_down(1_000_000);
    let asked: Vec<u64> = (0..200)
        .map(|_| client.query(&mut world, QueryLevel::Causal))
        .collect();
    let turns = watch_a_step(&mut world, 0);
    slow_down(0);
    assert!(turns.len() >= 50, "200 ms in {} turns", turns.len());
    for request in asked {
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
}
