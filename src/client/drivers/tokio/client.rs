//! Defines the client handle of the low-level Tokio driver. The handle opens sessions, and runs queries without a
//! session.
//!
//! Each client has one background task that does its I/O. Handles send requests to that task through a bounded queue.
//! The numbers of sessions and of concurrent queries are limited too. At such a limit, functions whose names end in
//! `_in_turn` wait for free capacity instead of failing with `QueueFull`.

use super::call::Call;
use super::call_semaphore::CallSemaphore;
use super::driver::Driver;
use super::session::Session;
use crate::calls::Dispatcher;
use crate::calls::answer::{AnswerReceiver, AnswerSender, Permit, answer_channel};
use crate::calls::fate::Fate;
use crate::calls::limits::{QUEUE_CAPACITY, SESSIONS_MAX};
use crate::calls::lookups::RequestQueue;
use crate::calls::request::{Command, ExtraAnswer};
use crate::calls::request::{ReleaseHook, Request, SessionGuard};
use crate::calls::status::ClientState;
use crate::calls::watch_cell::WatchCell;
use crate::clock::{nanoseconds, now_ns};
use crate::drivers::start::new_protocol;
use crate::error::{ClientError, SubmitError, not_reached};
use crate::options::Options;
use crate::protocol::{Contact, Question, SessionKey};
use crate::strategy::{ReadAt, Renewal, Strategy};
use margay_types::Overflow;
use margay_types::{GroupId, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::{Map, SlotMap};
use margay_wire::client::QueryLevel;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// A handle to the low-level Tokio driver. Most programs should use [`crate::Client`] instead.
///
/// Clones are handles to the same client. The documentation of the module `tokio` describes the rules that apply to all
/// calls.
#[derive(Clone, Debug)]
pub struct Client {
    requests: mpsc::Sender<Request>,
    /// The error that calls return once the client's task has ended.
    ended_error: Arc<ClientError>,
    options: Options,
    timeout_ns: u64,
    /// The options for the sessions and queries of this handle. `strategy.renewal` says how often a session is renewed,
    /// and applies only to sessions opened with `open_with_status`.
    strategy: Strategy,
    /// Limits the concurrent calls of `query_in_turn` and `call_sessionless`.
    query_permits: CallSemaphore,
    /// Limits the number of sessions. Each session reserves a slot in the request queue for the request that closes it.
    /// The limit is below the capacity of the queue, so that slots remain for other requests.
    session_permits: CallSemaphore,
    state: WatchCell<ClientState>,
}

impl Client {
    /// Connects to the cluster at these addresses, and fetches the cluster map (its nodes, keyspaces and groups).
    /// Spawns the client's task on the current runtime. `timeout` limits this call, and each later request to the
    /// cluster.
    ///
    /// # Errors
    /// Returns `NotReached` if no node sent a map in time, or if the list of addresses is empty.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime, or in a runtime without timers. In a runtime without I/O, the client's task
    /// panics, and this call fails.
    pub async fn connect(
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connect_with(None, None, endpoints, options, timeout).await
    }

    /// Connects like [`Self::connect`], but only to a cluster whose name is `cluster`. Addresses that belong to other
    /// clusters are skipped.
    ///
    /// # Errors
    /// Returns `Refused` with `OtherCluster` if all addresses belong to other clusters. Otherwise fails like
    /// [`Self::connect`].
    ///
    /// # Panics
    /// Panics in the same cases as [`Self::connect`].
    pub async fn connect_to(
        cluster: &str,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connect_with(Some(cluster), None, endpoints, options, timeout).await
    }

    /// Spawns the client's task, and waits for the first cluster map. `cluster` is the expected cluster name, if any.
    pub(crate) async fn connect_with(
        cluster: Option<&str>,
        tls: Option<&crate::tls::Tls>,
        endpoints: &[String],
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let protocol = new_protocol(cluster, tls, endpoints, options)?;
        let timeout_ns = nanoseconds(timeout);
        let (requests, queue) = mpsc::channel(QUEUE_CAPACITY);
        let dispatcher = Dispatcher::new(endpoints.join(","));
        let state = dispatcher.state();
        tokio::spawn(Driver::new(protocol, queue, dispatcher, timeout_ns).run());
        let client = Self {
            requests,
            ended_error: Arc::new(not_reached(endpoints, "the client was closed")),
            options,
            timeout_ns,
            strategy: Strategy::default(),
            query_permits: CallSemaphore::new(),
            session_permits: CallSemaphore::with_permits(SESSIONS_MAX),
            state,
        };
        client.refresh_map().await?;
        Ok(client)
    }

    /// Returns a handle to the same client with another timeout. `timeout` limits each request of that handle, and of
    /// the sessions that it opens.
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

    /// Waits for free capacity, and then runs a command without a session (consistency level `None`).
    pub(crate) async fn call_sessionless(
        &self,
        group: GroupId,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Result<Fate, ClientError> {
        let deadline_ns = self.deadline_ns();
        let permit = self.query_permits.acquire(bytes.len(), deadline_ns).await;
        let permit = permit.ok_or(ClientError::TimedOut)?;
        let (answer, call) = self.new_call();
        let command = Command {
            operation,
            bytes,
            deadline_ns,
            answer: answer.with_permit(permit),
            extra: ExtraAnswer::Nothing,
        };
        self.post_in_turn(Request::SubmitSessionless { group, command })
            .await?;
        Ok(call.fate().await)
    }

    /// Fetches a new cluster map, for example to find groups that were created recently.
    ///
    /// # Errors
    /// Returns `NotReached` if no node sent a map in time.
    pub async fn refresh_map(&self) -> Result<Map, ClientError> {
        Ok(self.map(None).await?.map)
    }

    /// Reports which nodes the client currently fails to reach, and whether its cluster map may be out of date. Call
    /// this after a timeout to learn which addresses failed.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub async fn contact(&self) -> Result<Contact, ClientError> {
        let (answer, receiver) = answer_channel();
        self.post(Request::Contact(answer))?;
        receiver.await.ok_or_else(|| self.ended_error())
    }

    /// Returns the groups of a keyspace, in the order that is used to map keys to groups. Fetches a new cluster map if
    /// the current map lacks the keyspace.
    ///
    /// # Errors
    /// Returns `NoKeyspace` if the new map lacks the keyspace too.
    pub async fn groups(&self, keyspace: &str) -> Result<Vec<GroupId>, ClientError> {
        let known = self.map(Some(keyspace.to_owned())).await?;
        let map = known.map;
        map.keyspace(keyspace)
            .map(|found| found.groups.clone())
            .ok_or_else(|| ClientError::NoKeyspace(keyspace.to_owned()))
    }

    /// Opens a session in a group. If this future is dropped, the session is closed as soon as it opens.
    ///
    /// # Errors
    /// Returns `QueueFull` if the client has too many sessions or requests, `Refused` if the cluster refuses the
    /// session, and `NoGroup` if the cluster map lacks the group. Returns `TimedOut` if the session does not open in
    /// time. A session that opens after the timeout is closed.
    pub async fn open(&self, group: GroupId) -> Result<Session, ClientError> {
        let permit = self
            .session_permits
            .try_acquire()
            .ok_or(SubmitError::QueueFull)?;
        // Reserve a queue slot for the request that closes the session, so that its last handle can be dropped even
        // when the queue is full.
        let queue_slot = self.requests.clone().try_reserve_owned();
        let queue_slot = queue_slot.map_err(|error| self.queue_error(&error))?;
        let (request, receiver) =
            self.build_open_request(group, None, self.deadline_ns(), permit, queue_slot);
        self.post(request)?;
        let guard = receiver.await.unwrap_or_else(|| Err(self.ended_error()))?;
        Ok(Session::new(self.clone(), group, guard))
    }

    /// Opens a session in a group. Waits if the client has too many sessions or its request queue is full.
    pub(crate) async fn open_in_turn(&self, group: GroupId) -> Result<Session, ClientError> {
        self.open_with(group, None).await
    }

    /// Opens a session like `open_in_turn`, but with a `SessionStatus` through which the program can observe its state.
    pub(crate) async fn open_with_status(&self, group: GroupId) -> Result<Session, ClientError> {
        let renewal = self.strategy.renewal.unwrap_or_default();
        self.open_with(group, Some(renewal)).await
    }

    /// Waits for free capacity, and then opens a session. The session has a `SessionStatus` if `renewal` is given.
    async fn open_with(
        &self,
        group: GroupId,
        renewal: Option<Renewal>,
    ) -> Result<Session, ClientError> {
        let deadline_ns = self.deadline_ns();
        let permit = self
            .session_permits
            .acquire(0, deadline_ns)
            .await
            .ok_or(ClientError::TimedOut)?;
        let queue_slot = self.requests.clone().reserve_owned().await;
        let (request, receiver) = self.build_open_request(
            group,
            renewal,
            deadline_ns,
            permit,
            queue_slot.map_err(|_| self.ended_error())?,
        );
        self.post_in_turn(request).await?;
        let guard = receiver.await.unwrap_or_else(|| Err(self.ended_error()))?;
        Ok(Session::new(self.clone(), group, guard))
    }

    /// Builds the request that opens a session. The request that later closes the session will use `queue_slot`.
    /// `permit` counts the session against the client's limit on sessions.
    fn build_open_request(
        &self,
        group: GroupId,
        renewal: Option<Renewal>,
        deadline_ns: u64,
        permit: Permit,
        queue_slot: mpsc::OwnedPermit<Request>,
    ) -> (Request, AnswerReceiver<Result<SessionGuard, ClientError>>) {
        let (answer, receiver) = answer_channel();
        let release = ReleaseHook::new(permit, |session| {
            queue_slot.send(Request::Release(session));
        });
        let request = Request::Open {
            strategy: Strategy {
                renewal,
                ..self.strategy
            },
            group,
            deadline_ns,
            release,
            answer,
        };
        (request, receiver)
    }

    /// Opens a session in the first group of a keyspace. (A keyspace is a named set of Raft groups.)
    ///
    /// The first group holds all keys, unless the keyspace was created to spread its keys over its groups. For such a
    /// keyspace, use [`crate::Keyspace::of`], which finds the group of a key.
    ///
    /// # Errors
    /// Fails like [`Self::groups`] and [`Self::open`].
    pub async fn open_in(&self, keyspace: &str) -> Result<Session, ClientError> {
        match self.open_first_group(keyspace).await {
            // The keyspace was deleted after the cluster map was fetched. Try once more, because a newer map may have
            // another keyspace with the same name.
            Err(ClientError::Refused(Refusal::NotFound)) => self.open_first_group(keyspace).await,
            response => response,
        }
    }

    async fn open_first_group(&self, keyspace: &str) -> Result<Session, ClientError> {
        let groups = self.groups(keyspace).await?;
        let group = groups
            .first()
            .copied()
            .ok_or_else(|| ClientError::NoKeyspace(keyspace.to_owned()))?;
        self.open(group).await
    }

    /// Submits a query without a session. The returned call fails with `TimedOut` if the query is not answered in time,
    /// and with `Refused` if the cluster refuses it.
    pub fn query(
        &self,
        group: GroupId,
        operation: OperationId,
        level: QueryLevel,
        bytes: impl Into<Vec<u8>>,
    ) -> Call {
        let question = Question {
            session: None,
            group,
            operation,
            level,
            deadline_ns: self.deadline_ns(),
        };
        self.post_query(question, bytes.into())
    }

    /// Closes each session after its last command, and waits until the shutdown of the client is over. Other handles of
    /// this client cannot be used afterwards: their calls fail with `NotReached`.
    ///
    /// # Errors
    /// Returns `TimedOut` if a session was still not closed at the deadline, or a caller was still waiting for a query.
    /// A session that was not closed expires after its session timeout.
    pub async fn close(self) -> Result<(), ClientError> {
        let deadline_ns = self.deadline_ns();
        let (answer, receiver) = answer_channel();
        let end = Request::Shutdown {
            deadline_ns,
            answer,
        };
        // If the task is gone, there is nothing left to close.
        if self.requests.send(end).await.is_err() {
            return Ok(());
        }
        receiver.await.unwrap_or(Ok(()))
    }

    /// Returns the cluster map together with its *slots*, the assignment of keys to groups. Fetches a new map if the
    /// current map lacks `keyspace`. Waits if the request queue is full.
    pub(crate) async fn slot_map(&self, keyspace: &str) -> Result<SlotMap, ClientError> {
        let (answer, receiver) = answer_channel();
        let request = Request::Map {
            keyspace: Some(keyspace.to_owned()),
            deadline_ns: self.deadline_ns(),
            answer,
        };
        self.post_in_turn(request).await?;
        receiver.await.unwrap_or_else(|| Err(self.ended_error()))
    }

    /// Returns the cluster map. Fetches a new map unless `keyspace` is given and the current map contains it.
    async fn map(&self, keyspace: Option<String>) -> Result<SlotMap, ClientError> {
        let deadline_ns = self.deadline_ns();
        self.request(|answer| Request::Map {
            keyspace,
            deadline_ns,
            answer,
        })
        .await
    }

    /// Queues a request for the client's task, and waits for its result.
    pub(super) async fn request<T>(
        &self,
        build_request: impl FnOnce(AnswerSender<Result<T, ClientError>>) -> Request,
    ) -> Result<T, ClientError> {
        let (answer, receiver) = answer_channel();
        self.post(build_request(answer))?;
        receiver.await.unwrap_or_else(|| Err(self.ended_error()))
    }

    /// Queues a query without waiting. If the queue is full or closed, the returned call fails at once.
    pub(super) fn post_query(&self, question: Question, bytes: Vec<u8>) -> Call {
        let (answer, call) = self.new_call();
        let request = Request::Query {
            question,
            strategy: self.strategy,
            bytes,
            answer,
        };
        match self.post(request) {
            Ok(()) => call,
            Err(error) => Call::failed(error),
        }
    }

    /// Waits for free capacity, and then runs a query and returns its outcome.
    pub(crate) async fn query_in_turn(
        &self,
        group: GroupId,
        session: Option<SessionKey>,
        operation: OperationId,
        level: QueryLevel,
        bytes: Vec<u8>,
        deadline_ns: u64,
    ) -> Fate {
        let Some(permit) = self.query_permits.acquire(bytes.len(), deadline_ns).await else {
            return Fate::NotSent(ClientError::TimedOut);
        };
        let question = Question {
            session,
            group,
            operation,
            level,
            deadline_ns,
        };
        let (answer, call) = self.new_call();
        let request = Request::Query {
            question,
            strategy: self.strategy,
            bytes,
            answer: answer.with_permit(permit),
        };
        match self.post_in_turn(request).await {
            Ok(()) => call.fate().await,
            Err(error) => Fate::NotSent(error),
        }
    }

    /// Queues a request for the client's task. Fails if the queue is full or the client has ended.
    pub(super) fn post(&self, request: Request) -> Result<(), ClientError> {
        self.requests
            .try_send(request)
            .map_err(|error| self.queue_error(&error))
    }

    /// Queues a request for the client's task, and waits if the queue is full.
    pub(super) fn post_in_turn(
        &self,
        request: Request,
    ) -> impl Future<Output = Result<(), ClientError>> {
        // The future of `send` holds two more copies of the request, and would enlarge the future of every call. So
        // create it only if the queue is full, which is rare, and box it.
        let waiting = self.requests.try_send(request).err();
        let waiting = waiting.map(|it| Box::pin(self.requests.send(it.into_inner())));
        async move {
            match waiting {
                Some(sending) => sending.await.map_err(|_| self.ended_error()),
                None => Ok(()),
            }
        }
    }

    /// Converts a failure to queue a request into the error for the caller.
    fn queue_error<T>(&self, error: &TrySendError<T>) -> ClientError {
        match error {
            TrySendError::Full(_) => SubmitError::QueueFull.into(),
            TrySendError::Closed(_) => self.ended_error(),
        }
    }

    /// Returns the error for a call that is made after the client's task has ended.
    pub(super) fn ended_error(&self) -> ClientError {
        ClientError::clone(&self.ended_error)
    }

    /// Creates a call, and the sender with which the client's task will answer it.
    pub(super) fn new_call(&self) -> (AnswerSender<Fate>, Call) {
        Call::new(Arc::clone(&self.ended_error))
    }

    pub(crate) const fn command_bytes_max(&self) -> usize {
        self.options.command_bytes_max
    }

    pub(crate) const fn state(&self) -> &WatchCell<ClientState> {
        &self.state
    }

    /// Returns the timeout of each call.
    pub(crate) const fn timeout(&self) -> Duration {
        Duration::from_nanos(self.timeout_ns)
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline_ns(&self) -> u64 {
        now_ns().saturating_add(self.timeout_ns)
    }
}

impl RequestQueue for Client {
    async fn put(&self, request: Request) -> Result<(), ClientError> {
        self.post_in_turn(request).await
    }

    fn closed_error(&self) -> ClientError {
        self.ended_error()
    }

    fn read_at_and_deadline(&self) -> (ReadAt, u64) {
        (self.strategy.read_at, self.deadline_ns())
    }
}
