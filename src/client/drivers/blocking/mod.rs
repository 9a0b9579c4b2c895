//! The low-level blocking driver. Most programs should use [`crate::sync::Client`], which is built on it.
//!
//! This driver has untyped sessions, and commands that can be awaited later or cancelled. A call blocks until its
//! response arrives or its deadline passes.
//!
//! Each client has one background thread that does the I/O. A `Client` is a handle that sends requests to this thread
//! through a bounded queue. The thread runs the `Protocol` (the client's I/O-free state machine), and sends each answer
//! back to its caller.
//!
//! The thread keeps the sessions alive as long as a handle exists, even when there are no calls. When the last handle
//! is dropped, the thread closes the sessions and ends. This shutdown takes at most the timeout that was passed to
//! `connect`. Dropping the last handle waits up to a second for the shutdown, whereas [`Client::end`] waits until it is
//! over. If the process exits first, the sessions expire after their session timeout.
//!
//! A query that misses its deadline is abandoned, and has changed nothing. A command that misses its deadline after it
//! was sent may still be applied, at most once, as long as its session is open. To learn the final outcome, use
//! [`Client::submit`], which returns a call that you can wait for again or cancel.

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
use crate::drivers::start::new_protocol;
use crate::error::ClientError;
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

/// A handle to the low-level blocking driver. Most programs should use [`crate::sync::Client`] instead.
///
/// Calls block the calling thread. Clones are handles to the same driver, and can be used in other threads.
#[derive(Clone, Debug)]
pub struct Client {
    thread: Arc<DriverThread>,
    /// The cluster map from the time of connecting, or from the last `refresh_map`.
    map: Arc<SlotMap>,
    timeout_ns: u64,
    /// The options for the sessions and queries of this handle. `strategy.renewal` says how often a session is renewed,
    /// and applies only to sessions opened with `open_with_status`.
    strategy: Strategy,
}

impl Client {
    /// Connects to the cluster at these addresses, and fetches the cluster map (its nodes, keyspaces and groups).
    /// `timeout` limits this call, and each later request to the cluster.
    ///
    /// # Errors
    /// Returns `NotReached` if no node sent a map in time, or if the list of addresses is empty.
    pub fn connect(
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connect_with(None, None, endpoints, options, timeout)
    }

    /// Connects like [`Self::connect`], but only to a cluster whose name is `cluster`. Addresses that belong to other
    /// clusters are skipped.
    ///
    /// # Errors
    /// Returns `Refused` with `OtherCluster` if all addresses belong to other clusters. Otherwise fails like
    /// [`Self::connect`].
    pub fn connect_to(
        cluster: &str,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connect_with(Some(cluster), None, endpoints, options, timeout)
    }

    /// Starts the client's thread, and waits for the first cluster map. `cluster` is the expected cluster name, if any.
    pub(crate) fn connect_with(
        cluster: Option<&str>,
        tls: Option<&crate::tls::Tls>,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let protocol = new_protocol(cluster, tls, endpoints, options)?;
        let timeout_ns = nanoseconds(timeout);
        let thread = DriverThread::spawn(protocol, endpoints.join(","), timeout_ns)?;
        let map = request_map(&thread, timeout_ns, None)?;
        Ok(Self {
            thread: Arc::new(thread),
            map: Arc::new(map),
            timeout_ns,
            strategy: Strategy::default(),
        })
    }

    /// Returns a handle to the same client with another timeout. `timeout` limits each request to the cluster.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        let mut client = self.clone();
        client.timeout_ns = nanoseconds(timeout);
        client
    }

    /// Returns a handle to the same client that opens sessions with the policy `overflow`. The policy says what happens
    /// when a session cannot keep up with its events. Sessions that are already open keep their policy.
    #[must_use]
    pub fn on_overflow(&self, overflow: Overflow) -> Self {
        self.with_strategy(|strategy| strategy.overflow = overflow)
    }

    /// Returns a handle to the same client whose strategy is modified by `change`.
    pub(crate) fn with_strategy(&self, change: impl FnOnce(&mut Strategy)) -> Self {
        let mut client = self.clone();
        change(&mut client.strategy);
        client
    }

    /// Returns this handle's copy of the cluster map, which [`Self::refresh_map`] updates.
    #[must_use]
    pub fn map(&self) -> &Map {
        &self.map.map
    }

    /// Fetches a new cluster map, for example to find groups that were created recently.
    ///
    /// # Errors
    /// Returns `NotReached` if no node sent a map in time.
    pub fn refresh_map(&mut self) -> Result<(), ClientError> {
        self.map = Arc::new(request_map(&self.thread, self.timeout_ns, None)?);
        Ok(())
    }

    /// Reports which nodes the client currently fails to reach, and whether its cluster map may be out of date. Call
    /// this after a timeout to learn which addresses failed.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn contact(&self) -> Result<Contact, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(Request::Contact(answer))?;
        receiver.wait().ok_or_else(|| self.ended_error())
    }

    /// Returns the groups of a keyspace, in the order that is used to map keys to groups. Fetches a new cluster map if
    /// the current map lacks the keyspace.
    ///
    /// # Errors
    /// Returns `NoKeyspace` if the new map lacks the keyspace too.
    pub fn groups(&mut self, keyspace: &str) -> Result<Vec<GroupId>, ClientError> {
        if self.map().keyspace(keyspace).is_none() {
            self.refresh_map()?;
        }
        self.map()
            .keyspace(keyspace)
            .map(|found| found.groups.clone())
            .ok_or_else(|| ClientError::NoKeyspace(keyspace.to_owned()))
    }

    /// Returns the cluster map together with its *slots*, the assignment of keys to groups. Fetches a new map if the
    /// background thread's map lacks `keyspace`. Does not update the copy that `map` returns.
    ///
    /// # Errors
    /// Returns `NotReached` if no node sent a map in time.
    pub fn slot_map(&self, keyspace: &str) -> Result<SlotMap, ClientError> {
        let keyspace = Some(keyspace.to_owned());
        request_map(&self.thread, self.timeout_ns, keyspace)
    }

    /// Opens a session in a group.
    ///
    /// # Errors
    /// Returns `QueueFull` if the client has too many sessions or requests, `Refused` if the cluster refuses the
    /// session, and `NoGroup` if the cluster map lacks the group. Returns `TimedOut` if the session does not open in
    /// time. A session that opens after the timeout is closed.
    pub fn open(&mut self, group: GroupId) -> Result<SessionKey, ClientError> {
        Ok(self.open_with(group, None)?.key)
    }

    /// Opens a session with a `SessionStatus`, through which the program can observe its state. The session stays open
    /// until [`Self::release`] is called.
    pub(crate) fn open_with_status(&self, group: GroupId) -> Result<SessionGuard, ClientError> {
        self.open_with(group, Some(self.strategy.renewal.unwrap_or_default()))
    }

    /// Opens a session. If `renewal` is given, the client regularly asks the group to confirm that the session has not
    /// expired, and publishes the result in a `SessionStatus`.
    fn open_with(
        &self,
        group: GroupId,
        renewal: Option<Renewal>,
    ) -> Result<SessionGuard, ClientError> {
        self.round_trip(|answer| Request::Open {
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

    /// Closes a session without waiting for it to end. If the request queue is full, this waits until the request
    /// fits, because the session would otherwise stay open.
    pub(crate) fn release(&self, session: SessionKey) {
        // If the thread has ended, so has the session.
        let _ = self.thread.post_blocking(Request::Release(session));
    }

    pub(crate) fn state(&self) -> &WatchCell<ClientState> {
        &self.thread.state
    }

    /// Runs a command and returns its output.
    ///
    /// # Errors
    /// Returns `OutcomeUnknown` if the command was sent but not answered in time, or if its session was lost in the
    /// meantime. Other errors say why the command was refused or not sent, or why its output is not available.
    pub fn command(
        &mut self,
        session: SessionKey,
        operation: OperationId,
        bytes: &[u8],
    ) -> Result<Reply, ClientError> {
        self.fate(session, operation, bytes).into_result()
    }

    /// Runs a command and returns its outcome, a `Fate`. If there is no output, the outcome says whether the command
    /// may have been applied, so that the caller can decide whether to retry.
    pub fn fate(&mut self, session: SessionKey, operation: OperationId, bytes: &[u8]) -> Fate {
        let submitted = self.submit(session, operation, bytes);
        submitted.map_or_else(Fate::NotSent, |mut call| call.wait(Duration::MAX))
    }

    /// Submits a command without waiting for its output, so that many commands can be in flight. When this returns, the
    /// command's position in the order of the session's commands is fixed.
    ///
    /// # Errors
    /// Fails if the client has ended or its request queue is full. The command was not accepted.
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

    /// Returns a reader for the events that a session receives from now on. Each reader gets its own copy of every
    /// event.
    ///
    /// The first reader of a session also gets the events since the session opened (at most the newest 128 KiB), unless
    /// the session has already sent a command or a query.
    ///
    /// # Errors
    /// Returns `Submit` with `NotOpen` if the session has ended.
    pub fn events<E: DecodeOwned>(&self, session: SessionKey) -> Result<Events<E>, ClientError> {
        self.round_trip(|answer| Request::Events { session, answer })
            .map(Events::new)
    }

    /// Queues a command for the client's thread, without waiting. The closure `request` wraps the command in a
    /// `Request`. `extra` says what the thread should report besides the command's output.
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

    /// Cancels a command of `session`. Wait for the call again to learn the outcome. The error `Refused` with `Skipped`
    /// means that the command was not applied and never will be. An output means that it was too late to cancel.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn give_up(&mut self, session: SessionKey, call: &Call) -> Result<(), ClientError> {
        let call = call.ticket();
        self.thread.post(Request::Cancel { session, call })
    }

    /// Runs a query and returns its output. `target` names the group and, optionally, a session in that group.
    ///
    /// # Errors
    /// Returns `TimedOut` if the query was not answered in time, and `Refused` if the cluster refused it.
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

    /// Runs a query and returns its outcome.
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
        let posted = self.thread.post(Request::Query {
            question,
            strategy: self.strategy,
            bytes,
            answer,
        });
        match posted {
            Ok(()) => receiver
                .wait()
                .unwrap_or_else(|| Fate::NotSent(self.ended_error())),
            Err(error) => Fate::NotSent(error),
        }
    }

    /// Closes a session. Succeeds if the session is already gone.
    ///
    /// # Errors
    /// Returns `TimedOut` if the group did not confirm the close in time. The client then keeps trying to close the
    /// session. Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn close(&mut self, session: SessionKey) -> Result<(), ClientError> {
        let deadline_ns = self.deadline_ns();
        self.round_trip(|answer| Request::Close {
            session,
            deadline_ns,
            answer,
        })
    }

    /// Returns why a session was lost, or `None` if it is still open or was closed on request. The client remembers
    /// only the last `limits::ENDED_SESSIONS_MAX` losses, and returns `None` for older ones too.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn why_lost(&mut self, session: SessionKey) -> Result<Option<Refusal>, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(Request::WhyLost { session, answer })?;
        receiver.wait().ok_or_else(|| self.ended_error())
    }

    /// Returns the recovery number of the session's group, or `None` if the session is not open. The number is 0 at
    /// first, and changes whenever an operator recovers the group by force. A forced recovery may discard log entries,
    /// so indexes from before a recovery cannot be compared with indexes from after it.
    ///
    /// # Errors
    /// Fails like [`Self::why_lost`].
    pub fn recoveries(&mut self, session: SessionKey) -> Result<Option<u32>, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread
            .post(Request::RecoveryNumber { session, answer })?;
        receiver.wait().ok_or_else(|| self.ended_error())
    }

    /// Closes all sessions, waits until they are closed, and shuts the client down. Other handles of this client cannot
    /// be used afterwards.
    ///
    /// If this process is a fork of the one that created the client, this only drops the handle and returns `Ok`.
    ///
    /// # Errors
    /// Returns `TimedOut` if a session was still not closed at the deadline, or a caller was still waiting for a query.
    /// A session that was not closed expires after its session timeout.
    pub fn end(self) -> Result<(), ClientError> {
        let deadline_ns = self.deadline_ns();
        let (answer, receiver) = answer_channel();
        let end = Request::Shutdown {
            deadline_ns,
            answer,
        };
        // Posting fails only if the driver thread has ended, or if this process was forked and lacks that thread. In
        // both cases there is nothing to close.
        if self.thread.post_blocking(end).is_err() {
            return Ok(());
        }
        receiver.wait().unwrap_or(Ok(()))
    }

    /// Queues the request that `build_request` builds, and blocks until the client's thread has answered it.
    fn round_trip<T>(
        &self,
        build_request: impl FnOnce(AnswerSender<Result<T, ClientError>>) -> Request,
    ) -> Result<T, ClientError> {
        let (answer, receiver) = answer_channel();
        self.thread.post(build_request(answer))?;
        receiver.wait().unwrap_or_else(|| Err(self.ended_error()))
    }

    /// Returns the error for a call that is made after the client's thread has ended.
    fn ended_error(&self) -> ClientError {
        self.thread.end_reason.error()
    }

    /// Returns a handle to the same client whose timeout is the time from now until `until_ns`.
    pub(crate) fn until(&self, until_ns: u64) -> Self {
        self.within(Duration::from_nanos(until_ns.saturating_sub(now_ns())))
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline_ns(&self) -> u64 {
        now_ns().saturating_add(self.timeout_ns)
    }
}

impl RequestQueue for Client {
    async fn put(&self, request: Request) -> Result<(), ClientError> {
        self.thread.post(request)
    }

    fn closed_error(&self) -> ClientError {
        self.ended_error()
    }

    fn read_at_and_deadline(&self) -> (ReadAt, u64) {
        (self.strategy.read_at, self.deadline_ns())
    }
}

/// Asks the client's thread for the cluster map. The thread fetches a new map, unless `keyspace` is given and the
/// current map contains it.
fn request_map(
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
