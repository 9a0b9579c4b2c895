//! Two operators recover one group at once, from a seed: their requests interleave with crashes and cuts, and the nodes
//! that they gave up return. `MARGAY_SEEDS=A..B` chooses other seeds.
//!
//! * No replica ends whose committed entries the new history lacks, unless an operator drops it.
//! * Operators who reach the same survivors make no fork.
//! * When all nodes are back and the losers are dropped, the group has one history and takes commands.

use crate::client::{Client, GROUP, Told, formed, keyspace, leader_of};
use crate::histories::{ask, await_same, drop_replica, run, survivor, try_survivor, write};
use crate::world::World;
use margay_types::{GroupId, History, Index, Random, ReplicaNumber, Term};
use margay_wire::admin::{
    KeyspaceCreate, RecoverStep, RecoveryAction, RecoveryAnswer, RecoveryPromise, RecoveryStep,
    ReplicaCondition, ReplicaRecovered, Request, Survivor, read_answer,
};
use std::collections::BTreeSet;

const NODES: usize = 5;

/// One run of `recover apply`, a request at a time.
struct Operator {
    ballot: u64,
    /// The nodes that it reaches, and the one whose log it keeps.
    reached: Vec<usize>,
    kept: usize,
    /// How many requests are done: a promise and a look for each node, and a step for each.
    done: usize,
    seen: Vec<(usize, Survivor)>,
    has_stopped: bool,
}

/// Sends a request once. `None` if the node is not ready.
fn try_ask<R: Request>(world: &mut World, place: usize, asked: &R) -> Option<R::Answer> {
    let mut client = Client::operate(world, place, 9_000 + world.now_ns);
    let request = client.send_admin(world, asked);
    match client.wait(world, request) {
        Told::Done(output) => Some(read_answer::<R>(&output).unwrap()),
        Told::Refused(_) => None,
    }
}

impl Operator {
    fn act(&mut self, world: &mut World) {
        let (stage, at) = (
            self.done / self.reached.len(),
            self.done % self.reached.len(),
        );
        let place = *self.reached.get(at).unwrap();
        self.has_stopped |= stage == 3 || world.nodes[place].shard.is_none();
        if self.has_stopped {
            return;
        }
        let run = run(world, self.ballot);
        let goes_on = match stage {
            0 => try_ask(world, place, &RecoveryPromise(run)).map(|it| it == run.ballot),
            1 => {
                let seen = survivor(world, place, GROUP, self.ballot);
                let leads =
                    seen.remains.leader.is_some() && seen.remains.leader == seen.remains.replica;
                let is_taken = seen.is_taking_over || leads || !seen.history.is_first();
                self.seen.push((place, seen));
                Some(!is_taken)
            }
            _ => {
                let remains = &self.seen.last().unwrap().1.remains;
                let (last, greatest) = (remains.last, remains.greatest);
                let step = match place == self.kept {
                    true => RecoverStep::TakeOver { last, greatest },
                    false => RecoverStep::StandAside { kept: greatest },
                };
                let group = (GROUP, self.seen[0].1.stamp.unwrap());
                let asked = RecoveryStep::new(run, group, RecoveryAction::Step(step));
                let answer = try_ask(world, place, &asked);
                let answer = answer.filter(|it| *it != RecoveryAnswer::Step(ReplicaRecovered::Led));
                answer.map(|it| it == RecoveryAnswer::Step(ReplicaRecovered::Done))
            }
        };
        self.done += usize::from(goes_on.is_some());
        self.has_stopped = goes_on == Some(false);
    }
}

/// What was seen last of the replica on a node.
#[derive(Clone, Default)]
struct Seen {
    number: ReplicaNumber,
    history: History,
    terms: Vec<Term>,
    committed: usize,
}

/// Checks the replicas that have ended since the last call.
fn watch(world: &World, seen: &mut [Seen]) {
    for (place, node) in world.nodes.iter().enumerate() {
        let mut replicas = node.shard.iter().flat_map(|shard| shard.replicas());
        let Some(replica) = replicas.find(|it| it.group == GROUP).map(|it| it.replica) else {
            continue;
        };
        let before = seen[place].clone();
        if before.number != replica.number() {
            let ended = &before.terms[..before.committed];
            let is_winner = |it: &&Seen| it.number != before.number && !it.history.is_first();
            let is_kept = seen
                .iter()
                .filter(is_winner)
                .any(|it| it.terms.starts_with(ended));
            assert!(
                is_kept || ended.is_empty(),
                "node {place} has erased {ended:?}"
            );
        }
        let indexes = (1..=replica.last_index().number()).map(Index::new);
        seen[place] = Seen {
            number: replica.number(),
            history: replica.configuration().history.clone(),
            terms: indexes.map(|it| replica.term_at(it).unwrap()).collect(),
            committed: replica.commit_index().number().try_into().unwrap(),
        };
    }
}

/// Five replicas with logs of different lengths, and the two that survive.
fn disaster(random: &mut Random) -> (World, Vec<usize>) {
    let mut world = formed(NODES, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let replicas = NODES.try_into().unwrap();
    ask(
        &mut world,
        leader,
        &KeyspaceCreate {
            replicas,
            ..keyspace(1)
        },
    );
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    let mut places: Vec<usize> = (0..NODES).collect();
    random.shuffle(&mut places);
    world.steps(30);
    for place in places.iter().take(2).filter(|place| **place != leader) {
        write(&mut world, leader, 2);
        if random.chance(1, 2) {
            world.isolate(*place);
        }
    }
    write(&mut world, leader, 2);
    world.steps(random.below(150).try_into().unwrap());
    places.drain(2..).for_each(|place| world.crash(place));
    world.cuts.clear();
    world.steps(80);
    (world, places)
}

fn play(seed: u64) {
    let mut random = Random::new(seed);
    let (mut world, survivors) = disaster(&mut random);
    let are_apart = random.chance(1, 3);
    let mut operators = [0, 1].map(|own| {
        let kept = survivors[own];
        let reached = [survivors[1 - own], kept][usize::from(are_apart)..].to_vec();
        let ballot = 1 + own as u64 + 2 * random.below(2);
        Operator {
            ballot,
            reached,
            kept,
            done: 0,
            seen: Vec::new(),
            has_stopped: false,
        }
    });
    if are_apart {
        world.isolate(survivors[0]);
    }
    let mut seen = vec![Seen::default(); NODES];
    for round in 0..160 {
        watch(&world, &mut seen);
        let place = usize::try_from(random.below(NODES as u64)).unwrap();
        let runs = world.nodes[place].shard.is_some();
        match random.below(20) {
            0 if runs => {
                world.crash(place);
                world.start(place);
            }
            1 | 2 if !runs && round > 50 => world.start(place),
            3 if round > 50 => world.isolate(place),
            4 if round > 50 => world.cuts.clear(),
            5..=8 => world.steps(3),
            turn => operators[usize::from(turn % 2 == 0)].act(&mut world),
        }
        if round == 50 && !are_apart {
            let numbers = seen
                .iter()
                .map(|it| it.history.number())
                .filter(|it| *it != 0);
            assert!(numbers.collect::<BTreeSet<_>>().len() <= 1, "a fork");
        }
    }
    world.cuts.clear();
    for place in 0..NODES {
        if world.nodes[place].shard.is_none() {
            world.start(place);
        }
    }
    for _ in 0..200 {
        world.step();
        watch(&world, &mut seen);
    }
    settle(&mut world);
}

/// Chooses the history with the greatest ballot, and drops what is set aside.
fn settle(world: &mut World) {
    let all = |world: &mut World| -> Vec<Survivor> {
        (0..NODES)
            .filter_map(|place| try_survivor(world, place, GROUP, 0))
            .collect()
    };
    let chosen = all(world)
        .iter()
        .map(|it| it.history.number())
        .max()
        .unwrap();
    if chosen == 0 {
        // No run came to its end. Those that stood aside are a minority.
        let leader = world.until("it is led", |world| leader_of(world, GROUP));
        return write(world, leader, 1);
    }
    for _ in 0..30 {
        for it in all(world) {
            let place = usize::from(it.remains.node.number()) - 1;
            if it.is_aside && it.history.number() != chosen {
                drop_replica(world, place, GROUP);
            }
        }
        world.steps(20);
        let is_well = |it: &Survivor| {
            it.history.number() == chosen && it.remains.state == ReplicaCondition::Whole
        };
        if all(world).iter().filter(|it| is_well(it)).count() == NODES {
            await_same(world, &[0, 1, 2, 3, 4]);
            world.steps(100);
            let leader = world.until("it is led", |world| leader_of(world, GROUP));
            return write(world, leader, 1);
        }
    }
    panic!("no single history: {:#?}", all(world));
}

#[test]
fn two_recoveries_at_once_erase_nothing_and_end_in_one_history() {
    let seeds = std::env::var("MARGAY_SEEDS").unwrap_or("1..25".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        println!("seed {seed}");
        play(seed);
    }
}
