//! Takes the requests of a client's handles, and ends the client.
//!
//! ```text
//!   Running ──end requested, or last handle gone──> Ending ──sessions closed, or deadline passed──> (finish)
//! ```

use super::ledger::{Ledger, Turn};
use super::request::{Request, Result};
use crate::calls::answer::Answer;
use crate::calls::status::ClientState;
use crate::calls::watched::Watched;
use crate::error::ClientError;
use crate::protocol::Protocol;
use margay_types::ClusterId;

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
    state: Published,
}

/// The state of a client, for its handles. It is `Closed` when the driver is gone, in whatever way.
struct Published {
    shared: Watched<ClientState>,
    last: ClientState,
}

impl Published {
    fn set(&mut self, state: ClientState) {
        if core::mem::replace(&mut self.last, state) != state {
            self.shared.change(|shared| *shared = state);
        }
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        self.set(ClientState::Closed);
    }
}

impl Desk {
    /// `addresses` are those that the user gave, for error texts.
    pub(crate) fn new(addresses: String) -> Self {
        Self {
            ledger: Ledger::new(addresses),
            life: Life::Running,
            state: Published {
                shared: Watched::new(ClientState::Suspended),
                last: ClientState::Suspended,
            },
        }
    }

    /// A handle to the state of the client.
    pub(crate) fn state(&self) -> Watched<ClientState> {
        self.state.shared.clone()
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
        self.state.set(match protocol.is_connected() {
            _ if self.is_ending() => ClientState::Closed,
            true => ClientState::Connected,
            false => ClientState::Suspended,
        });
        self.ledger.deliver(protocol)
    }

    pub(crate) fn on_request(&mut self, protocol: &mut Protocol, request: Request) {
        let (is_ending, ledger) = (self.is_ending(), &mut self.ledger);
        match request {
            Request::Map {
                keyspace,
                deadline_ns,
                answer,
            } => ledger.map(protocol, keyspace.as_deref(), deadline_ns, answer),
            // The answer is dropped, which tells the caller.
            Request::Open { .. } | Request::Ask { .. } | Request::Identify { .. } if is_ending => {}
            Request::Open {
                group,
                deadline_ns,
                strategy,
                release,
                answer,
            } => ledger.open(protocol, group, strategy, deadline_ns, release, answer),
            Request::Submit { session, command } => ledger.submit(protocol, session, command),
            Request::GiveUp { session, call } => ledger.give_up(protocol, session, &call),
            Request::Ask {
                question,
                strategy,
                bytes,
                answer,
            } => ledger.ask(protocol, question, strategy, &bytes, answer),
            Request::Identify {
                place,
                read_at,
                deadline_ns,
                answer,
            } => ledger.identify(protocol, place.0, place.1, read_at, deadline_ns, answer),
            Request::Positions(answer) => {
                let cluster = protocol.map().map_or(ClusterId::ZERO, |map| map.cluster);
                answer.send((cluster, protocol.positions()));
            }
            Request::Unmapped(groups, answer) => answer.send(protocol.unmapped(groups)),
            Request::AtLeast(positions) => {
                for it in positions {
                    protocol.at_least(it.group, it.recovery, it.index);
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
            } => self.on_end(protocol, deadline_ns, answer),
        }
    }

    fn on_end(&mut self, protocol: &mut Protocol, deadline_ns: u64, answer: Answer<Result<()>>) {
        self.begin_end(protocol, deadline_ns);
        if let Life::Ending { answers, .. } = &mut self.life {
            answers.push(answer);
        }
    }

    /// Stops accepting new work and closes all sessions. Later calls do not change the deadline.
    pub(crate) fn begin_end(&mut self, protocol: &mut Protocol, deadline_ns: u64) -> Turn {
        match self.life {
            Life::Ending { .. } => Turn::Idle,
            Life::Running => {
                self.state.set(ClientState::Closed);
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
        &mut self,
        protocol: &mut Protocol,
        late: impl IntoIterator<Item = Request>,
    ) {
        let is_settled = self.ledger.is_settled();
        self.ledger.on_time(protocol, u64::MAX);
        for request in late {
            self.on_request(protocol, request);
        }
        let Life::Ending { answers, .. } = &mut self.life else {
            return;
        };
        for answer in answers.drain(..) {
            answer.send(if is_settled {
                Ok(())
            } else {
                Err(ClientError::TimedOut)
            });
        }
    }
}
