//! Two operators restore one group, while seeds draw power cuts, restarts and cut links. `MARGAY_SEEDS=A..B` chooses
//! other seeds.

use crate::backups::{STATE, Saved, saved_shelves};
use crate::client::{Client, GROUP, Told};
use crate::restores::saved_counter;
use crate::shelf::view;
use crate::world::World;
use margay_simulation::disk_fault::{CrashLoss, FaultPlan};
use margay_types::Random;
use margay_wire::admin::backup::{RestoreAction, RestoreStage, RestoreStep};
use margay_wire::admin::read_answer;
use margay_wire::client::QueryLevel;

const NODES: usize = 3;

/// The steps with faults, and those that the restore has to end in afterwards.
const STORM_STEPS: usize = 500;
const CALM_STEPS_MAX: usize = 6_000;

/// After so many steps without an answer, a request counts as lost.
const PATIENCE_STEPS: usize = 20;

/// The place of the first entries among the actions: after the beginning and two chunks.
const FIRST_ENTRIES: usize = 3;

/// A request that is under way.
struct Call {
    client: Client,
    request: u64,
    steps: usize,
}

impl Call {
    /// Takes the answer if it has come. The call ends with it, or without patience.
    fn poll(slot: &mut Option<Self>, world: &mut World) -> Option<Told> {
        let call = slot.as_mut()?;
        call.steps += 1;
        let told = call.client.answer(world, call.request);
        if told.is_some() || call.steps > PATIENCE_STEPS {
            world
                .answers
                .remove(&(call.client.place, call.client.connection));
            *slot = None;
        }
        told
    }
}

/// Does what the command does, a request at a time.
#[derive(Default)]
struct Operator {
    place: usize,
    /// The place of its next action. Behind the last one, it tries to open the group.
    next: usize,
    call: Option<Call>,
}

impl Operator {
    /// Gives up, and begins again at some member.
    fn repeat(&mut self, random: &mut Random) {
        *self = Self {
            place: draw_place(random),
            ..Self::default()
        };
    }

    fn on_stage(&mut self, stage: RestoreStage, random: &mut Random) {
        match stage {
            RestoreStage::Empty => self.next = 0,
            RestoreStage::WantsChunk(number) => self.next = number as usize + 1,
            RestoreStage::Reading => self.next = FIRST_ENTRIES,
            RestoreStage::WantsEntries => {
                self.next = FIRST_ENTRIES.max(self.next.saturating_add(1))
            }
            RestoreStage::Ready => self.next = usize::MAX,
            RestoreStage::Filled | RestoreStage::Open => {
                (self.place, self.next) = (draw_place(random), usize::MAX)
            }
            RestoreStage::Failed(_) | _ => panic!("{stage:?}"),
        }
    }
}

fn draw_place(random: &mut Random) -> usize {
    *random.pick(&[0, 1, 2])
}

struct Play<'a> {
    world: World,
    random: Random,
    actions: Vec<RestoreAction>,
    /// What the saved machine answers to its query.
    expected: &'a [u8],
    operators: [Operator; 2],
    /// A query at each node, and whether that node has answered one.
    queries: [(Option<Call>, bool); NODES],
    connections: u64,
}

impl Play<'_> {
    fn step(&mut self) {
        (0..self.operators.len()).for_each(|number| self.operate(number));
        (0..NODES).for_each(|place| self.query(place));
        let were_up = [0, 1, 2].map(|place| self.is_up(place));
        self.world.step();
        for (place, was_up) in were_up.into_iter().enumerate() {
            if was_up && !self.is_up(place) {
                let node = self.world.node(place);
                node.disk = node
                    .disk
                    .crash(&CrashLoss::Drawn(self.random.next_number()));
                self.world.crash(place);
            }
        }
    }

    fn is_up(&self, place: usize) -> bool {
        self.world.nodes[place].shard.is_some()
    }

    fn operate(&mut self, number: usize) {
        let (world, operator) = (&mut self.world, &mut self.operators[number]);
        if let Some(Told::Done(output)) = Call::poll(&mut operator.call, world) {
            operator.on_stage(
                read_answer::<RestoreStep>(&output).unwrap(),
                &mut self.random,
            );
        }
        if world.nodes[operator.place].shard.is_none() {
            operator.repeat(&mut self.random);
        } else if operator.call.is_none() && self.random.chance(1, 4) {
            self.connections += 1;
            let mut client = Client::operate(world, operator.place, self.connections);
            let action = self
                .actions
                .get(operator.next)
                .cloned()
                .unwrap_or(RestoreAction::Open);
            let request = client.send_admin(world, &RestoreStep::new(GROUP, STATE, action));
            operator.call = Some(Call {
                client,
                request,
                steps: 0,
            });
        }
    }

    /// A client gets all of the state, or a refusal.
    fn query(&mut self, place: usize) {
        let is_up = self.is_up(place);
        let (world, (call, has_answered)) = (&mut self.world, &mut self.queries[place]);
        if let Some(Told::Done(output)) = Call::poll(call, world) {
            assert_eq!(output, self.expected, "at place {place}");
            *has_answered = true;
        }
        if is_up && call.is_none() {
            self.connections += 1;
            let mut client = Client::connect(world, place, self.connections);
            let level = *self.random.pick(&[
                QueryLevel::Causal,
                QueryLevel::Causal,
                QueryLevel::Linearizable,
            ]);
            let request = client.query(world, level);
            *call = Some(Call {
                client,
                request,
                steps: 0,
            });
        }
    }

    fn draw_fault(&mut self) {
        let place = draw_place(&mut self.random);
        match (self.random.below(7), self.is_up(place)) {
            (0..=4, false) => self.world.start(place),
            (0, true) => {
                let disk = &self.world.nodes[place].disk;
                disk.set_plan(FaultPlan::crash_at(
                    disk.operation_count() + self.random.below(6),
                ));
            }
            (1, true) => {
                self.world.crash(place);
                self.world.start(place);
            }
            (2, true) => {
                self.world.isolate(place);
                // One of its links may stay.
                let other = draw_place(&mut self.random);
                self.world
                    .cuts
                    .remove(&(place.min(other), place.max(other)));
            }
            (3, true) => self.world.node(place).holds_tasks ^= true,
            (4 | 5, _) => self.world.cuts.clear(),
            _ => self.operators[place % 2].repeat(&mut self.random),
        }
    }

    fn calm_down(&mut self) {
        self.world.cuts.clear();
        for place in 0..NODES {
            self.world.node(place).holds_tasks = false;
            self.world.node(place).disk.set_plan(FaultPlan::none());
            if !self.is_up(place) {
                self.world.start(place);
            }
            self.queries[place] = (None, false);
        }
    }

    /// Do all serve, with one state?
    fn is_done(&mut self) -> bool {
        let mut digest = |place| view(&mut self.world, place).host.digest();
        self.queries.iter().all(|it| it.1) && digest(0) == digest(1) && digest(1) == digest(2)
    }
}

fn play(saved: &Saved, expected: &[u8], seed: u64) {
    let mut play = Play {
        world: saved.new_cluster(NODES),
        random: Random::new(seed),
        actions: saved.actions(),
        expected,
        operators: Default::default(),
        queries: Default::default(),
        connections: 100_000,
    };
    play.operators[1].repeat(&mut play.random);
    let steps_between_faults = *play.random.pick(&[3, 8, 25]);
    for _ in 0..STORM_STEPS {
        if play.random.chance(1, steps_between_faults) {
            play.draw_fault();
        }
        play.step();
    }
    play.calm_down();
    let has_ended = (0..CALM_STEPS_MAX).any(|_| {
        play.step();
        play.is_done()
    });
    assert!(has_ended, "the restore does not end");
    for place in 0..NODES {
        assert_eq!(play.world.shard(place).absent_kept_entries(GROUP), []);
        assert_eq!(view(&mut play.world, place).host.session_count(), 0);
    }
}

fn play_all(saved: &Saved, expected: &[u8]) {
    let seeds = std::env::var("MARGAY_SEEDS").unwrap_or("0..20".to_owned());
    let (first, end) = seeds.split_once("..").expect("MARGAY_SEEDS is A..B");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        eprintln!("seed {seed}");
        play(saved, expected, seed);
    }
}

#[test]
fn a_plain_machine_is_restored_whole_whatever_fails() {
    play_all(&saved_counter(), &[3]);
}

#[test]
fn a_keeping_machine_is_restored_whole_whatever_fails() {
    let (shelves, saved) = saved_shelves();
    play_all(&saved, &postcard::to_allocvec(&shelves.expected).unwrap());
}
