//! A program with one session, whose calls run the world until they are answered.

use crate::client::{GROUP, leader_of};
use crate::machine::Count;
use crate::program::Program;
use crate::world::World;
use core::assert_matches;
use margay_client::{
    Completion, Outcome, QueryKey, QueryLevel, Question, ReadAt, SessionKey, Strategy,
};
use margay_machine::Encode;
use margay_types::{Index, NodeId, OperationId};
use margay_wire::Refusal;
use std::collections::BTreeMap;

pub(crate) struct Caller {
    pub(crate) program: Program,
    pub(crate) key: SessionKey,
    /// The numbers of the events that the program has got.
    pub(crate) events: Vec<u64>,
    pub(crate) completed: u64,
    pub(crate) may_be_denied: bool,
    pub(crate) lost: Option<Refusal>,
    answers: BTreeMap<QueryKey, (Index, Result<Vec<u8>, Refusal>)>,
}

pub(crate) fn node(place: usize) -> NodeId {
    NodeId::new(u16::try_from(place + 1).expect("few nodes"))
}

/// The places of the leader and of the two followers.
pub(crate) fn roles(world: &mut World) -> [usize; 3] {
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

pub(crate) fn reading_at(read_at: ReadAt) -> Strategy {
    let mut strategy = Strategy::default();
    strategy.read_at = read_at;
    strategy
}

impl Caller {
    pub(crate) fn open(world: &mut World, mut program: Program, strategy: Strategy) -> Self {
        Self {
            key: program.open_as(world, strategy),
            program,
            events: Vec::new(),
            completed: 0,
            may_be_denied: false,
            lost: None,
            answers: BTreeMap::new(),
        }
    }

    /// A session that reads at the node in this place.
    pub(crate) fn at(world: &mut World, number: u8, place: usize) -> Self {
        let strategy = reading_at(ReadAt::Node(node(place)));
        let mut caller = Self::open(world, Program::numbered(number, 5_000), strategy);
        caller.until(world, |it| it.reads_at() == Some(node(place)));
        caller.steps(world, 3);
        caller
    }

    pub(crate) fn reads_at(&self) -> Option<NodeId> {
        self.program.protocol.reads_at(self.key)
    }

    /// The program's share of a tick.
    pub(crate) fn exchange(&mut self, world: &mut World) {
        self.program.exchange(world);
        while let Some(completion) = self.program.protocol.next_completion() {
            match completion {
                Completion::Event { number, .. } => self.events.push(number),
                Completion::Command {
                    outcome: Outcome::Refused(Refusal::DENIED),
                    ..
                } if self.may_be_denied => {
                    self.completed += 1;
                }
                Completion::Command { outcome, .. } => {
                    assert_matches!(outcome, Outcome::Done(_));
                    self.completed += 1;
                }
                Completion::Lost { refusal, .. } => self.lost = Some(refusal),
                Completion::Query {
                    query,
                    index,
                    outcome,
                } => {
                    let output = match outcome {
                        Outcome::Done(output) => Ok(output.to_vec()),
                        Outcome::Refused(refusal) => Err(refusal),
                        Outcome::NoOutput(_) | Outcome::Unknown => panic!("{outcome:?}"),
                    };
                    self.answers.insert(query, (index, output));
                }
                Completion::Opened { .. }
                | Completion::NotOpened { .. }
                | Completion::Pending { .. }
                | Completion::QueryTimedOut { .. }
                | Completion::Closed { .. } => panic!("{completion:?}"),
            }
        }
    }

    pub(crate) fn steps(&mut self, world: &mut World, count: usize) {
        for _ in 0..count {
            self.exchange(world);
            world.step();
        }
    }

    /// Returns the number of ticks that it took.
    #[track_caller]
    pub(crate) fn until(&mut self, world: &mut World, is_so: impl Fn(&Self) -> bool) -> usize {
        for ticks in 0..1_000 {
            self.exchange(world);
            if is_so(self) {
                return ticks;
            }
            world.step();
        }
        panic!("not within ten seconds");
    }

    pub(crate) fn submit(&mut self, operation: u16, command: &impl Encode) {
        let (protocol, operation) = (&mut self.program.protocol, OperationId::new(operation));
        let taken = protocol.submit(self.key, operation, u64::MAX, |out| command.encode(out));
        taken.expect("there is room");
    }

    pub(crate) fn call(&mut self, world: &mut World, operation: u16, command: &impl Encode) {
        let before = self.completed;
        self.submit(operation, command);
        self.until(world, |it| it.completed > before);
    }

    pub(crate) fn count(&mut self, world: &mut World) {
        let (answer_bytes, filler) = (0, String::new());
        self.call(
            world,
            1,
            &Count {
                answer_bytes,
                filler,
            },
        );
    }

    /// Asks in the session how often the machine has counted.
    pub(crate) fn ask(&mut self, level: QueryLevel) -> QueryKey {
        self.ask_as(Some(self.key), level, Strategy::default())
    }

    pub(crate) fn ask_as(
        &mut self,
        session: Option<SessionKey>,
        level: QueryLevel,
        strategy: Strategy,
    ) -> QueryKey {
        let question = Question {
            session,
            group: GROUP,
            operation: OperationId::new(1),
            level,
            deadline_ns: u64::MAX,
        };
        self.program.protocol.ask_as(question, strategy, |_| {})
    }

    pub(crate) fn has_answer(&self, query: QueryKey) -> bool {
        self.answers.contains_key(&query)
    }

    #[track_caller]
    pub(crate) fn answer(
        &mut self,
        world: &mut World,
        query: QueryKey,
    ) -> (Index, Result<Vec<u8>, Refusal>) {
        self.until(world, |it| it.has_answer(query));
        self.answers[&query].clone()
    }

    #[track_caller]
    pub(crate) fn counted(&mut self, world: &mut World, query: QueryKey) -> u64 {
        let output = self.answer(world, query).1.expect("an answer");
        postcard::from_bytes(&output).expect("a count")
    }
}
