//! Dispatches the requests of a client's handles to its table of open calls, and shuts the client down.
//!
//! The client's driver (the thread or task that does its I/O) owns a `Dispatcher` and calls it from its event loop.
//!
//! The shutdown begins when a handle requests it, or when the last handle is dropped. The client first closes its
//! sessions, so that their locks are freed without waiting for the session timeout. When the sessions are closed and
//! the awaited queries are answered, or when the deadline has passed, the driver calls `finish`.

use super::call_table::{CallTable, Progress};
use super::request::{Request, Result};
use crate::calls::answer::AnswerSender;
use crate::calls::status::ClientState;
use crate::calls::watch_cell::WatchCell;
use crate::error::ClientError;
use crate::protocol::Protocol;
use margay_types::ClusterId;

/// Whether a client is running or shutting down.
enum ClientStage {
    Running,
    /// The client is closing its sessions. At the deadline, it stops even if some are still open.
    ShuttingDown {
        deadline_ns: u64,
        /// The channels to the callers that wait for the end of the shutdown.
        answers: Vec<AnswerSender<Result<()>>>,
    },
}

/// The open calls of one client, and the state of its shutdown.
pub(crate) struct Dispatcher {
    calls: CallTable,
    stage: ClientStage,
    state: StatePublisher,
}

/// Publishes the `ClientState` to the client's handles. Dropping it publishes `Closed`, so that the handles see this
/// state no matter how the driver ends.
struct StatePublisher {
    shared: WatchCell<ClientState>,
    /// A copy of the published state, so that an unchanged state wakes no handle.
    last_published: ClientState,
}

impl StatePublisher {
    fn set(&mut self, state: ClientState) {
        if core::mem::replace(&mut self.last_published, state) != state {
            self.shared.change(|shared| *shared = state);
        }
    }
}

impl Drop for StatePublisher {
    fn drop(&mut self) {
        self.set(ClientState::Closed);
    }
}

impl Dispatcher {
    /// Creates the dispatcher of a new client. `addresses` are the node addresses that the user gave, for error
    /// messages.
    pub(crate) fn new(addresses: String) -> Self {
        Self {
            calls: CallTable::new(addresses),
            stage: ClientStage::Running,
            state: StatePublisher {
                shared: WatchCell::new(ClientState::Suspended),
                last_published: ClientState::Suspended,
            },
        }
    }

    /// Returns a cell through which a handle can read the client's state and wait for changes.
    pub(crate) fn state(&self) -> WatchCell<ClientState> {
        self.state.shared.clone()
    }

    /// Returns whether the client is shutting down. It then opens no more sessions and sends no new queries.
    pub(crate) const fn is_shutting_down(&self) -> bool {
        matches!(self.stage, ClientStage::ShuttingDown { .. })
    }

    /// Returns whether the shutdown is complete or its deadline has passed. The driver should then call `finish`.
    pub(crate) fn is_shutdown_over(&self, now_ns: u64) -> bool {
        match self.stage {
            ClientStage::Running => false,
            ClientStage::ShuttingDown { deadline_ns, .. } => {
                self.calls.is_drained() || deadline_ns <= now_ns
            }
        }
    }

    /// Returns the time by which [`Self::on_time`] must be called again.
    pub(crate) fn due_ns(&self, protocol: &Protocol) -> u64 {
        let end_ns = match self.stage {
            ClientStage::Running => u64::MAX,
            ClientStage::ShuttingDown { deadline_ns, .. } => deadline_ns,
        };
        protocol.due_ns().min(self.calls.due_ns()).min(end_ns)
    }

    /// Advances the protocol's clock, and fails overdue calls that wait in the table. Overdue queries and commands in
    /// flight are reported by the next `deliver`.
    pub(crate) fn on_time(&mut self, protocol: &mut Protocol, now_ns: u64) {
        protocol.on_time(now_ns);
        self.calls.on_time(protocol, now_ns);
    }

    /// Publishes the client's state, and answers the calls for which the protocol has a result.
    pub(crate) fn deliver(&mut self, protocol: &mut Protocol) -> Progress {
        self.state.set(match protocol.is_connected() {
            _ if self.is_shutting_down() => ClientState::Closed,
            true => ClientState::Connected,
            false => ClientState::Suspended,
        });
        self.calls.deliver(protocol)
    }

    pub(crate) fn on_request(&mut self, protocol: &mut Protocol, request: Request) {
        let (is_ending, calls) = (self.is_shutting_down(), &mut self.calls);
        match request {
            Request::Map {
                keyspace,
                deadline_ns,
                answer,
            } => calls.map(protocol, keyspace.as_deref(), deadline_ns, answer),
            // Ignoring the request drops its answer channel, from which the caller learns that the client was closed.
            Request::Open { .. } | Request::Query { .. } | Request::Identify { .. }
                if is_ending => {}
            Request::Open {
                group,
                deadline_ns,
                strategy,
                release,
                answer,
            } => calls.open(protocol, group, strategy, deadline_ns, release, answer),
            Request::Submit { session, command } => calls.submit(protocol, session, command),
            Request::Cancel { session, call } => calls.cancel(protocol, session, &call),
            Request::Query {
                question,
                strategy,
                bytes,
                answer,
            } => calls.ask(protocol, question, strategy, &bytes, answer),
            Request::Identify {
                position,
                read_at,
                deadline_ns,
                answer,
            } => calls.ask_identity(
                protocol,
                position.0,
                position.1,
                read_at,
                deadline_ns,
                answer,
            ),
            Request::Positions(only, answer) => {
                let cluster = protocol.map().map_or(ClusterId::ZERO, |map| map.cluster);
                answer.send((cluster, protocol.positions_of(only)));
            }
            Request::Unmapped(groups, answer) => answer.send(protocol.newer_than_map(groups)),
            Request::AtLeast(positions) => {
                for it in positions {
                    protocol.at_least(it.group, it.recovery, it.index);
                }
            }
            Request::Close {
                session,
                deadline_ns,
                answer,
            } => calls.close(protocol, session, deadline_ns, answer),
            Request::WhyLost { session, answer } => answer.send(calls.ended(session)),
            Request::RecoveryNumber { session, answer } => {
                answer.send(protocol.recoveries(session))
            }
            Request::Contact(answer) => answer.send(protocol.contact()),
            Request::SubmitSessionless { group, command } => {
                calls.submit_sessionless(protocol, group, command)
            }
            Request::Events { session, answer } => answer.send(calls.events(session)),
            Request::Release(session) => calls.release(protocol, session),
            Request::Shutdown {
                deadline_ns,
                answer,
            } => self.on_shutdown_request(protocol, deadline_ns, answer),
        }
    }

    fn on_shutdown_request(
        &mut self,
        protocol: &mut Protocol,
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    ) {
        self.begin_shutdown(protocol, deadline_ns);
        if let ClientStage::ShuttingDown { answers, .. } = &mut self.stage {
            answers.push(answer);
        }
    }

    /// Begins the shutdown, and starts to close all sessions. If the shutdown has already begun, its deadline stays
    /// unchanged.
    pub(crate) fn begin_shutdown(&mut self, protocol: &mut Protocol, deadline_ns: u64) -> Progress {
        match self.stage {
            ClientStage::ShuttingDown { .. } => Progress::Idle,
            ClientStage::Running => {
                self.state.set(ClientState::Closed);
                self.calls.close_all(protocol);
                self.stage = ClientStage::ShuttingDown {
                    deadline_ns,
                    answers: Vec::new(),
                };
                Progress::Made
            }
        }
    }

    /// Completes the shutdown:
    ///
    /// * Fails the commands that still wait in their session's queue.
    /// * Handles `unhandled`, the requests that the driver had not taken from its queue yet.
    /// * Reports to the senders of `Request::Shutdown` whether the shutdown finished in time.
    pub(crate) fn finish(
        &mut self,
        protocol: &mut Protocol,
        unhandled: impl IntoIterator<Item = Request>,
    ) {
        let is_settled = self.calls.is_drained();
        self.calls.on_time(protocol, u64::MAX);
        for request in unhandled {
            self.on_request(protocol, request);
        }
        let ClientStage::ShuttingDown { answers, .. } = &mut self.stage else {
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
