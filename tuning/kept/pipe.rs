//! A client that keeps a group as busy as its sessions allow.

use crate::nodes::{Nodes, PATIENCE, seconds_since};
use margay_client::clock::now_ns;
use margay_client::{Completion, Driver, Options, Outcome, Protocol, Question, SessionKey};
use margay_machine::{Command, DecodeOwned, Machine, Query};
use margay_types::{ClientId, GroupId, OperationId};
use margay_wire::client::QueryLevel;
use std::collections::VecDeque;

const SESSIONS: usize = 4;

/// The most bytes that one session has under way.
const SESSION_BYTES_MAX: usize = 4 << 20;

/// The pause between two looks of [`Pipe::run`], and the longest wait in a turn.
const LOOK_NS: u64 = 50_000_000;

/// The commands of a scene.
pub(crate) trait Work {
    /// Encodes the next command. `None` if there is none until more outputs have come.
    fn next(&mut self, out: &mut Vec<u8>) -> Option<OperationId>;

    fn on_output(&mut self, operation: OperationId, output: &[u8]) {
        let _ = (operation, output);
    }
}

pub(crate) fn encode<M: Machine, C: Command<M>>(command: &C, out: &mut Vec<u8>) -> OperationId {
    command.encode(out);
    C::OPERATION
}

pub(crate) struct Pipe {
    driver: Driver,
    group: GroupId,
    /// Each with the operations that it has under way.
    sessions: Vec<(SessionKey, VecDeque<OperationId>)>,
}

impl Pipe {
    /// It connects at its first use.
    pub(crate) fn to(nodes: &Nodes, group: GroupId) -> Self {
        let options = Options {
            session_timeout_ms: 600_000,
            session_bytes_max: SESSION_BYTES_MAX,
            silence_ns: 30_000_000_000,
            retry_ns_max: 20_000_000,
            ..Options::default()
        };
        let client = ClientId::new(u128::from(now_ns()).to_le_bytes());
        let protocol = Protocol::new(options, nodes.endpoints(), client, now_ns());
        Self {
            driver: Driver::new(protocol).expect("the kernel has an epoll"),
            group,
            sessions: Vec::new(),
        }
    }

    /// Runs the work to its end, and calls `look` every 50 ms.
    pub(crate) fn run<W: Work>(&mut self, work: &mut W, mut look: impl FnMut(&W)) {
        while self.sessions.len() < SESSIONS {
            let key = self.driver.protocol.open_session(self.group);
            self.sessions.push((key, VecDeque::new()));
        }
        let (mut bytes, mut held) = (Vec::new(), None);
        let (mut answered_ns, mut looked_ns) = (now_ns(), 0);
        loop {
            let protocol = &mut self.driver.protocol;
            while let Some(operation) = held.take().or_else(|| {
                bytes.clear();
                work.next(&mut bytes)
            }) {
                let freest = self.sessions.iter_mut().min_by_key(|it| it.1.len());
                let (key, under_way) = freest.expect("there are sessions");
                let write = |out: &mut Vec<u8>| out.extend_from_slice(&bytes);
                if protocol.submit(*key, operation, u64::MAX, write).is_err() {
                    held = Some(operation);
                    break;
                }
                under_way.push_back(operation);
            }
            if held.is_none() && self.sessions.iter().all(|it| it.1.is_empty()) {
                return look(work);
            }
            self.turn(answered_ns);
            if self.take_outputs(work) {
                answered_ns = now_ns();
            }
            if now_ns() - looked_ns >= LOOK_NS {
                looked_ns = now_ns();
                look(work);
            }
        }
    }

    /// Runs one command, and returns its output.
    pub(crate) fn call<M: Machine, C: Command<M>>(&mut self, command: &C) -> C::Output {
        struct One(Option<OperationId>, Vec<u8>);

        impl Work for One {
            fn next(&mut self, out: &mut Vec<u8>) -> Option<OperationId> {
                self.0.take().inspect(|_| out.append(&mut self.1))
            }

            fn on_output(&mut self, _: OperationId, output: &[u8]) {
                self.1 = output.to_vec();
            }
        }

        let mut bytes = Vec::new();
        let mut one = One(Some(encode(command, &mut bytes)), bytes);
        self.run(&mut one, |_| {});
        decoded(&one.1)
    }

    /// Asks a linearizable query, again and again until it is answered.
    pub(crate) fn ask<M: Machine, Q: Query<M>>(&mut self, query: &Q) -> Vec<u8> {
        let question = Question {
            session: None,
            group: self.group,
            operation: Q::OPERATION,
            level: QueryLevel::Linearizable,
            deadline_ns: u64::MAX,
        };
        self.driver.protocol.ask(question, |out| query.encode(out));
        let asked_ns = now_ns();
        loop {
            self.turn(asked_ns);
            if let Some(completion) = self.driver.protocol.next_completion() {
                let Completion::Query {
                    outcome: Outcome::Done(bytes),
                    ..
                } = completion
                else {
                    panic!("a query has no answer: {completion:?}");
                };
                return bytes.to_vec();
            }
        }
    }

    fn turn(&mut self, since_ns: u64) {
        let protocol = &self.driver.protocol;
        assert!(
            seconds_since(since_ns) < PATIENCE.as_secs_f64(),
            "no answer comes: {:?}",
            self.sessions.iter().find_map(|it| protocol.obstacle(it.0))
        );
        self.driver.turn(now_ns() + LOOK_NS).expect("epoll works");
    }

    /// Returns whether there was any.
    fn take_outputs(&mut self, work: &mut impl Work) -> bool {
        let mut has_any = false;
        while let Some(completion) = self.driver.protocol.next_completion() {
            if matches!(completion, Completion::Opened { .. }) {
                continue;
            }
            let Completion::Command {
                session,
                outcome: Outcome::Done(output),
                ..
            } = completion
            else {
                panic!("a command has no output: {completion:?}");
            };
            let ours = self.sessions.iter_mut().find(|it| it.0 == session);
            let operation = ours.and_then(|it| it.1.pop_front());
            work.on_output(operation.expect("it was submitted here"), output);
            has_any = true;
        }
        has_any
    }
}

pub(crate) fn decoded<T: DecodeOwned>(bytes: &[u8]) -> T {
    T::decode(bytes).expect("the server is this program")
}
