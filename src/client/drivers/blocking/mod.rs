//! Programs use [`crate::sync::Client`]; this is the driver below it.
//!
//! It has sessions without types, and commands that can be awaited later or cancelled. A call blocks until its answer
//! arrives, or until its deadline.
//!
//! ```text
//!   Client ──requests──> ┌───────────────────────────────┐
//!   (clones, in any      │ a thread for each client      │
//!    thread)             │   ledger ── open calls        │──> sockets
//!   call  <───answer──── │   Protocol                    │<──
//!                        └───────────────────────────────┘
//! ```
//!
//! The thread keeps the sessions alive as long as a handle exists, even when there are no calls. When the last handle
//! is dropped, the thread closes the sessions, within the timeout of one call, and ends. The drop waits a second for
//! that, and [`Client::end`] waits until it is done. If the process ends first, the sessions end by their own timeout.
//!
//! When the deadline of a call passes, the result says what is known. A query is abandoned and has changed nothing. A
//! command that was sent may still be applied, once, as long as its session lives. To learn its final outcome, use
//! [`Client::submit`]: you can wait for that call again, or cancel it.

mod call;
mod driver_thread;
mod events;
pub mod typed;

pub use crate::calls::fate::Reply;
pub use crate::calls::limits;
pub use call::Call;
pub use events::Events;

use crate::calls::answer::{AnswerSender, answer_channel};
use crate::calls::fate::Fate;
use crate::calls::lookups::RequestQueue;
use crate::calls::request::ExtraAnswer;
use crate::calls::request::{Command, ReleaseHook, Request, SessionGuard};
use crate::calls::status::ClientState;
use crate::calls::watch_cell::WatchCell;
use crate::clock::{nanoseconds, now_ns};
use crate::drivers::start::start;
use crate::error::{ClientError, SubmitError};
use crate::options::Options;
use crate::protocol::SessionKey;
use crate::protocol::{Contact, Question};
use crate::strategy::{ReadAt, Renewal, Strategy};
use driver_thread::DriverThread;
use margay_machine::DecodeOwned;
use margay_types::Overflow;
use margay_types::{GroupId, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::{Map, SlotMap};
use margay_wire::client::QueryLevel;
use std::sync::Arc;
use std::time::Duration;

/// Programs use [`crate::sync::Client`]; this is a handle to its driver.
///
/// Its calls block. Clones are handles to the same driver, for use in other threads.
#[derive(Clone, Debug)]
pub struct Client {
    thread: Arc<DriverThread>,
    /// The newest map that this handle has seen.
    map: Arc<SlotMap>,
    timeout_ns: u64,
    /// Its renewal applies only to sessions that the program has as its own.
    strategy: Strategy,
}

impl Client {
    /// Connects to the cluster at these addresses, and gets its map. Each call waits for at most `timeout`.
    ///
    /// # Errors
    /// `NotReached` when no node sent a map in time, or the list of addresses is empty.
    pub fn connect(
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::begin(None, None, endpoints, options, timeout)
    }

    /// Like [`Self::connect`], but only to a cluster with this name. Addresses of other clusters are passed over.
    ///
    /// # Errors
    /// See [`Self::connect`]. `Refused` with `OtherCluster` when all addresses belong to other clusters.
    pub fn connect_to(
        cluster: &str,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::begin(Some(cluster), None, endpoints, options, timeout)
    }

    pub(crate) fn begin(
        cluster: Option<&str>,
        tls: Option<&crate::tls::Tls>,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let protocol = start(cluster, tls, endpoints, options)?;
        let timeout_ns = nanoseconds(timeout);
        let thread = DriverThread::spawn(protocol, endpoints.join(","), timeout_ns)?;
        let map = ask_map(&thread, timeout_ns, None)?;
        Ok(Self {
            thread: Arc::new(thread),
            map: Arc::new(map),
            timeout_ns,
            strategy: Strategy::default(),
        })
    }

    /// A handle to the same client whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        let mut client = self.clone();
        client.timeout_ns = nanoseconds(timeout);
        client
    }

    /// A handle to the same client. The sessions that it opens have this policy for the case that they cannot keep up
    /// with their events. Sessions that are open already keep theirs.
    #[must_use]
    pub fn on_overflow(&self, overflow: Overflow) -> Self {
        self.with(|strategy| strategy.overflow = overflow)
    }

    /// A handle to the same client with another strategy.
    pub(crate) fn with(&self, change: impl FnOnce(&mut Strategy)) -> Self {
        let mut client = self.clone();
        change(&mut client.strategy);
        client
    }

    /// The newest map that this handle has seen.
    #[must_use]
    pub fn map(&self) -> &Map {
        &self.map.map
    }

    /// Gets a new map from the cluster, for example to find groups that were created recently.
    ///
    /// # Errors
    /// `NotReached` when no node sent a map in time.
    pub fn refresh_map(&mut self) -> Result<(), ClientError> {
        self.map = Arc::new(ask_map(&self.thread, self.timeout_ns, None)?);
        Ok(())
    }

    /// How well the client is in touch with its cluster now. After a timeout, this names the addresses that failed.
    ///
    /// # Errors
    /// `NotReached` when the client has ended. `QueueFull` when its queue is full.
    pub fn contact(&self) -> Result<Contact, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(Request::Contact(answer))?;
        receiver.wait().ok_or_else(|| self.ended())
    }

    /// The groups of a keyspace, in the order to which keys are mapped. Gets a new map when the present one lacks the
    /// keyspace.
    ///
    /// # Errors
    /// `NoKeyspace` when the new map lacks it, too.
    pub fn groups(&mut self, keyspace: &str) -> Result<Vec<GroupId>, ClientError> {
        if self.map().keyspace(keyspace).is_none() {
            self.refresh_map()?;
        }
        self.map()
            .keyspace(keyspace)
            .map(|found| found.groups.clone())
            .ok_or_else(|| ClientError::NoKeyspace(keyspace.to_owned()))
    }

    /// The map with the slots of this keyspace. Gets a new map when the present one lacks the keyspace.
    ///
    /// # Errors
    /// `NotReached` when no node sent a map in time.
    pub fn slot_map(&self, keyspace: &str) -> Result<SlotMap, ClientError> {
        let keyspace = Some(keyspace.to_owned());
        ask_map(&self.thread, self.timeout_ns, keyspace)
    }

    /// Opens a session in a group.
    ///
    /// # Errors
    /// `Refused`, or `TimedOut`. A session that opens after the timeout is closed.
    pub fn open(&mut self, group: GroupId) -> Result<SessionKey, ClientError> {
        Ok(self.open_with(group, None)?.key)
    }

    /// Opens a session that has a status. It stays open until [`Self::release`].
    pub(crate) fn open_own(&self, group: GroupId) -> Result<SessionGuard, ClientError> {
        self.open_with(group, Some(self.strategy.renewal.unwrap_or_default()))
    }

    fn open_with(
        &self,
        group: GroupId,
        renewal: Option<Renewal>,
    ) -> Result<SessionGuard, ClientError> {
        self.ask(|answer| Request::Open {
            strategy: Strategy {
                renewal,
                ..self.strategy
            },
            group,
            deadline_ns: self.deadline_ns(),
            release: ReleaseHook::none(),
            answer,
        })
    }

    /// Closes a session without waiting for its end. A full queue delays this, but must not keep the session open.
    pub(crate) fn release(&self, session: SessionKey) {
        while self.thread.post(Request::Release(session)) == Err(SubmitError::QueueFull.into()) {
            std::thread::yield_now();
        }
    }

    pub(crate) fn state(&self) -> &WatchCell<ClientState> {
        &self.thread.state
    }

    /// Runs a command and returns its output.
    ///
    /// # Errors
    /// `OutcomeUnknown` when it was not answered in time, or its session was lost meanwhile. Otherwise the refusal.
    pub fn command(
        &mut self,
        session: SessionKey,
        operation: OperationId,
        bytes: &[u8],
    ) -> Result<Reply, ClientError> {
        self.fate(session, operation, bytes).into_result()
    }

    /// Runs a command. Without an output, the result says what is known, so that the caller can decide whether to run
    /// it again.
    pub fn fate(&mut self, session: SessionKey, operation: OperationId, bytes: &[u8]) -> Fate {
        let submitted = self.submit(session, operation, bytes);
        submitted.map_or_else(Fate::NotSent, |mut call| call.wait(Duration::MAX))
    }

    /// Submits a command without waiting for its output, so that many can be in flight. When this returns, the command
    /// has its place in the session's order.
    ///
    /// # Errors
    /// When the client has ended or its queue is full. The command was not accepted.
    pub fn submit(
        &mut self,
        session: SessionKey,
        operation: OperationId,
        bytes: &[u8],
    ) -> Result<Call, ClientError> {
        self.post_command(operation, bytes.to_vec(), ExtraAnswer::Nothing, |command| {
            Request::Submit { session, command }
        })
    }

    /// The events of a session from now on; from its opening on, if this is its first call. Each call of this function
    /// gets all of them.
    ///
    /// # Errors
    /// `Submit` with `NotOpen` if the session has ended.
    pub fn events<E: DecodeOwned>(&self, session: SessionKey) -> Result<Events<E>, ClientError> {
        self.ask(|answer| Request::Events { session, answer })
            .map(Events::new)
    }

    /// Puts the request into the queue that `request` makes of a command.
    pub(crate) fn post_command(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
        request: impl FnOnce(Command) -> Request,
    ) -> Result<Call, ClientError> {
        let (answer, receiver) = answer_channel();
        let command = Command {
            operation,
            bytes,
            deadline_ns: self.deadline_ns(),
            answer,
            extra,
        };
        self.thread.post(request(command))?;
        Ok(Call::new(receiver, Arc::clone(&self.thread.end_reason)))
    }

    /// Cancels a command of this session. Wait for the call again to learn the outcome: `Refused` with `Skipped` means
    /// that the command was not applied and never will be. An output means that it was too late to cancel.
    ///
    /// # Errors
    /// `NotReached` when the client has ended. `QueueFull` when its queue is full.
    pub fn give_up(&mut self, session: SessionKey, call: &Call) -> Result<(), ClientError> {
        let call = call.ticket();
        self.thread.post(Request::GiveUp { session, call })
    }

    /// Asks a query, in a session or without one.
    ///
    /// # Errors
    /// `TimedOut`, or the refusal.
    pub fn query(
        &mut self,
        target: (GroupId, Option<SessionKey>),
        operation: OperationId,
        level: QueryLevel,
        bytes: &[u8],
    ) -> Result<Reply, ClientError> {
        let ((group, session), deadline_ns) = (target, self.deadline_ns());
        self.query_fate(
            group,
            session,
            operation,
            level,
            bytes.to_vec(),
            deadline_ns,
        )
        .into_result()
    }

    /// Asks a query. Without an answer, the result says what is known.
    pub(crate) fn query_fate(
        &self,
        group: GroupId,
        session: Option<SessionKey>,
        operation: OperationId,
        level: QueryLevel,
        bytes: Vec<u8>,
        deadline_ns: u64,
    ) -> Fate {
        let question = Question {
            session,
            group,
            operation,
            level,
            deadline_ns,
        };
        let (answer, receiver) = answer_channel();
        let posted = self.thread.post(Request::Ask {
            question,
            strategy: self.strategy,
            bytes,
            answer,
        });
        match posted {
            Ok(()) => receiver
                .wait()
                .unwrap_or_else(|| Fate::NotSent(self.ended())),
            Err(error) => Fate::NotSent(error),
        }
    }

    /// Closes a session. Succeeds if the session is already gone.
    ///
    /// # Errors
    /// `TimedOut` when the end was not confirmed. The session then ends by its timeout.
    pub fn close(&mut self, session: SessionKey) -> Result<(), ClientError> {
        let deadline_ns = self.deadline_ns();
        self.ask(|answer| Request::Close {
            session,
            deadline_ns,
            answer,
        })
    }

    /// Why a session was lost; `None` while it lives, or when it was closed.
    ///
    /// # Errors
    /// `NotReached` when the client has ended. `QueueFull` when its queue is full.
    pub fn why_lost(&mut self, session: SessionKey) -> Result<Option<Refusal>, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(Request::Ended { session, answer })?;
        receiver.wait().ok_or_else(|| self.ended())
    }

    /// How often an operator has recovered the group of a session; `None` if the session is not open. A recovery may
    /// give up entries, so indexes from before it say nothing about the group after it.
    ///
    /// # Errors
    /// See [`Self::why_lost`].
    pub fn recoveries(&mut self, session: SessionKey) -> Result<Option<u32>, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(Request::Recoveries { session, answer })?;
        receiver.wait().ok_or_else(|| self.ended())
    }

    /// Closes all sessions and waits until they are closed. Other handles of this client cannot be used afterwards.
    ///
    /// # Errors
    /// `TimedOut` when the end of a session was not confirmed. The session then ends by its timeout.
    pub fn end(self) -> Result<(), ClientError> {
        let deadline_ns = self.deadline_ns();
        let (answer, receiver) = answer_channel();
        let end = Request::End {
            deadline_ns,
            answer,
        };
        // If the thread is gone, there is nothing left to close.
        if self.thread.post(end).is_err() {
            return Ok(());
        }
        receiver.wait().unwrap_or(Ok(()))
    }

    fn ask<T>(
        &self,
        make: impl FnOnce(AnswerSender<Result<T, ClientError>>) -> Request,
    ) -> Result<T, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(make(answer))?;
        receiver.wait().unwrap_or_else(|| Err(self.ended()))
    }

    fn ended(&self) -> ClientError {
        self.thread.end_reason.error()
    }

    /// A handle to the same client whose calls wait until `until_ns` at most.
    pub(crate) fn until(&self, until_ns: u64) -> Self {
        self.within(Duration::from_nanos(until_ns.saturating_sub(now_ns())))
    }

    pub(crate) fn deadline_ns(&self) -> u64 {
        now_ns().saturating_add(self.timeout_ns)
    }
}

impl RequestQueue for Client {
    async fn put(&self, request: Request) -> Result<(), ClientError> {
        self.thread.post(request)
    }

    fn closed_error(&self) -> ClientError {
        self.ended()
    }

    fn read_at_and_deadline(&self) -> (ReadAt, u64) {
        (self.strategy.read_at, self.deadline_ns())
    }
}

fn ask_map(
    thread: &DriverThread,
    timeout_ns: u64,
    keyspace: Option<String>,
) -> Result<SlotMap, ClientError> {
    let (answer, receiver) = answer_channel();
    thread.post(Request::Map {
        keyspace,
        deadline_ns: now_ns().saturating_add(timeout_ns),
        answer,
    })?;
    let ended = || Err(thread.end_reason.error());
    receiver.wait().unwrap_or_else(ended)
}

#[cfg(test)]
#[path = "blocking_tests.rs"]
mod tests;
