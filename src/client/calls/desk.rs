//! Takes the requests of a client's handles, and ends the client.
//!
//! ```text
//!   Running ──end requested, or last handle gone──> Ending ──sessions closed, or deadline passed──> (finish)
//! ```

use super::ledger::{Ledger, Turn};
use super::request::{Request, Result};
use crate::calls::answer::Answer;
use crate::error::ClientError;
use crate::protocol::Protocol;

/// The stage of a client.
enum Life {
    Running,
    /// The sessions are being closed. At the deadline the client ends without waiting for them.
    Ending {
        deadline_ns: u64,
        answers: Vec<Answer<Result<()>>>,
    },
}

/// The calls of one client, and its stage.
pub(crate) struct Desk {
    ledger: Ledger,
    life: Life,
}

impl Desk {
    /// `addresses` are those that the user gave, for error texts.
    pub(crate) const fn new(addresses: String) -> Self {
        Self {
            ledger: Ledger::new(addresses),
            life: Life::Running,
        }
    }

    /// Whether the client is ending. It then takes only the requests that are already in the queue.
    pub(crate) const fn is_ending(&self) -> bool {
        matches!(self.life, Life::Ending { .. })
    }

    /// Whether nothing is left to do.
    pub(crate) fn is_over(&self, now_ns: u64) -> bool {
        match self.life {
            Life::Running => false,
            Life::Ending { deadline_ns, .. } => self.ledger.is_settled() || deadline_ns <= now_ns,
        }
    }

    /// The latest time for the next call of [`Self::on_time`].
    pub(crate) fn due_ns(&self, protocol: &Protocol) -> u64 {
        let end_ns = match self.life {
            Life::Running => u64::MAX,
            Life::Ending { deadline_ns, .. } => deadline_ns,
        };
        protocol.due_ns().min(self.ledger.due_ns()).min(end_ns)
    }

    /// Advances the time of the protocol, and ends calls whose deadline has passed.
    pub(crate) fn on_time(&mut self, protocol: &mut Protocol, now_ns: u64) {
        protocol.on_time(now_ns);
        self.ledger.on_time(protocol, now_ns);
    }

    /// Passes the protocol's completions on to the calls.
    pub(crate) fn deliver(&mut self, protocol: &mut Protocol) -> Turn {
        self.ledger.deliver(protocol)
    }

    pub(crate) fn on_request(&mut self, protocol: &mut Protocol, request: Request) {
        let ledger = &mut self.ledger;
        match request {
            Request::Map {
                keyspace,
                deadline_ns,
                answer,
            } => ledger.map(protocol, keyspace.as_deref(), deadline_ns, answer),
            Request::Open {
                group,
                deadline_ns,
                overflow,
                release,
                answer,
            } => {
                // A client that is ending opens no sessions. The answer is dropped, which tells the caller.
                if matches!(self.life, Life::Running) {
                    ledger.open(protocol, (group, overflow, deadline_ns), release, answer);
                }
            }
            Request::Submit { session, command } => ledger.submit(protocol, session, command),
            Request::GiveUp { session, call } => ledger.give_up(protocol, session, &call),
            Request::Ask {
                question,
                bytes,
                answer,
            } => {
                // Nor does it ask queries.
                if matches!(self.life, Life::Running) {
                    ledger.ask(protocol, question, &bytes, answer);
                }
            }
            Request::Close {
                session,
                deadline_ns,
                answer,
            } => ledger.close(protocol, session, deadline_ns, answer),
            Request::Ended { session, answer } => answer.send(ledger.ended(session)),
            Request::Recoveries { session, answer } => answer.send(protocol.recoveries(session)),
            Request::Contact(answer) => answer.send(protocol.contact()),
            Request::Loose { group, command } => ledger.submit_loose(protocol, group, command),
            Request::Events { session, answer } => answer.send(ledger.events(session)),
            Request::Release(session) => ledger.release(protocol, session),
            Request::End {
                deadline_ns,
                answer,
            } => {
                self.begin_end(protocol, deadline_ns);
                if let Life::Ending { answers, .. } = &mut self.life {
                    answers.push(answer);
                }
            }
        }
    }

    /// Stops accepting new work and closes all sessions. Later calls do not change the deadline.
    pub(crate) fn begin_end(&mut self, protocol: &mut Protocol, deadline_ns: u64) -> Turn {
        match self.life {
            Life::Ending { .. } => Turn::Idle,
            Life::Running => {
                self.ledger.release_all(protocol);
                self.life = Life::Ending {
                    deadline_ns,
                    answers: Vec::new(),
                };
                Turn::Moved
            }
        }
    }

    /// The client is over. Commands that were not sent never will be, and requests that came too late are answered.
    pub(crate) fn finish(
        mut self,
        protocol: &mut Protocol,
        late: impl IntoIterator<Item = Request>,
    ) {
        let is_settled = self.ledger.is_settled();
        self.ledger.on_time(protocol, u64::MAX);
        for request in late {
            self.on_request(protocol, request);
        }
        let Life::Ending { answers, .. } = self.life else {
            return;
        };
        for answer in answers {
            answer.send(if is_settled {
                Ok(())
            } else {
                Err(ClientError::TimedOut)
            });
        }
    }
}
