//! Runs one etcd call in the door (the etcd proxy), from its request headers to its last response. This file identifies
//! the caller, checks its role, limits the number of concurrent calls, and enforces the client's deadline. The handlers
//! of the methods are in other modules.
//!
//! The *store* is the keyspace of the Margay cluster that holds the door's data.

use super::credential::Credential;
use super::door_state::{Connection, DoorState};
use super::election::{self, Candidate};
use super::failure::{
    Code, Failure, NO_LEADER, REPLACED, Result, STOPPED, TIMED_OUT, TOO_MANY, WRONG_PASSWORD,
};
use super::lease::Renewer;
use super::limits::{SMALL_BYTES_MAX, STALL_TIMEOUT, UNREAD_DIVISOR};
use super::maintenance::{self, SERVICE_UNKNOWN, SERVING};
use super::metrics::{CallRecord, Method};
use super::protocol::accounts::PasswordRequest;
use super::protocol::messages::{
    CampaignResponse, Empty, HealthRequest, LeaseId, LeaseResponse, MemberListRequest,
    RangeResponse, TxnRequest,
};
use super::protocol::{self, Body, Encoding, Message, RequestReader, ResponseWriter};
use super::store_access::StoreAccess;
use super::{auth, range, required_roles, snapshot, tokens, txn, watch};
use crate::memory_pool::Reservation;
use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::{HeaderMap, Response};
use margay_resources::kv::Authorize;
use std::any::TypeId;
use std::future::{pending, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

pub(super) type ResponseFuture = Pin<Box<dyn Future<Output = Result<Response<Body>>> + Send>>;

/// The kinds of calls whose response is a stream.
#[derive(Clone, Copy)]
pub(super) enum StreamKind {
    Range,
    Watch,
    KeepAlive,
    Observe,
    Health,
    Snapshot,
}

/// A call whose request headers have arrived.
pub(super) struct Call {
    door_state: Arc<DoorState>,
    /// A copy of the connection's state. If the call carries a token, the token becomes the `credential` of this copy.
    connection: Connection,
    /// Whether the call uses gRPC or JSON.
    encoding: Encoding,
    reader: RequestReader,
    /// Whether the client asked to fail, instead of waiting, while the keyspace has no leader.
    needs_leader: bool,
    /// The timeout from the client's `grpc-timeout` header.
    client_timeout: Option<Duration>,
}

impl Call {
    pub(super) fn new(
        door_state: Arc<DoorState>,
        mut connection: Connection,
        encoding: Encoding,
        headers: &HeaderMap,
        body: Incoming,
    ) -> Self {
        let (mut needs_leader, mut client_timeout) = (false, None);
        for (name, value) in headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
        {
            match name {
                "hasleader" | "grpc-metadata-hasleader" => needs_leader = value == b"true",
                "grpc-timeout" => client_timeout = parse_timeout(value),
                "token" | "authorization" | "grpc-metadata-token" if !value.is_empty() => {
                    let token = value.strip_prefix(b"Bearer ").unwrap_or(value);
                    connection.credential = Credential::Token(tokens::hash(token));
                }
                _ => {}
            }
        }
        let reservation = door_state.store.pool.reserve_with_copies(encoding.copies());
        let reader = RequestReader::new(
            body,
            encoding,
            door_state.store.settings.limits(),
            reservation,
        );
        Self {
            door_state,
            connection,
            encoding,
            reader,
            needs_leader,
            client_timeout,
        }
    }

    /// Runs a unary call. `serve` turns the decoded request into the response.
    pub(super) async fn unary<Q: Message, A: Message>(
        mut self,
        method: Method,
        serve: impl AsyncFnOnce(StoreAccess<'_>, Q, &mut Reservation) -> Result<A>,
    ) -> Result<Response<Body>> {
        let door_state = Arc::clone(&self.door_state);
        let record = CallRecord::timed(&door_state.metrics, method);
        let (store, encoding) = (&door_state.store, self.encoding);
        // A large gRPC range response is encoded while it is sent, so memory is reserved for only one copy of it.
        let is_single_copy =
            encoding == Encoding::Grpc && TypeId::of::<A>() == TypeId::of::<RangeResponse>();
        let mut reservation =
            store
                .pool
                .reserve_with_copies(if is_single_copy { 1 } else { encoding.copies() });
        // Start a timer only if the client's timeout is shorter than the door's own timeout.
        let client_timeout = self
            .client_timeout
            .filter(|it| *it < store.settings.timeout);
        let answer = tokio::select! {
            biased;
            answer = async {
                self.admit(method)?;
                let _permit = door_state.requests.try_acquire().map_err(|_| TOO_MANY)?;
                let unread_bytes_max = store.settings.budget.bytes() / UNREAD_DIVISOR;
                if !self.connection.unread.allows_call(unread_bytes_max) {
                    return Err(TOO_MANY);
                }
                let (request, caller) = (self.request().await?, self.connection.credential.caller());
                let answer = serve(StoreAccess { store, caller }, request, &mut reservation).await;
                if !matches!(code_of(&answer), Some(Code::Unauthenticated | Code::InvalidArgument)) {
                    store.used_tokens.note(caller);
                }
                answer.map_err(|it| election::service_failure(method, it))
            } => answer,
            timed_out = await_deadline(client_timeout) => Err(timed_out),
        };
        record.finish(code_of(&answer));
        Ok(protocol::unary_response(encoding, answer?, reservation))
    }

    /// Runs a `Txn` call. Whether the caller needs the role `write` depends on the operations in the request.
    pub(super) fn txn(self, method: Method) -> impl Future<Output = Result<Response<Body>>> {
        let principal = self.connection.principal.clone();
        self.unary(
            method,
            async move |access: StoreAccess<'_>,
                        request: TxnRequest,
                        reservation: &mut Reservation| {
                if let Some(principal) = &principal {
                    required_roles::require_role_for_txn(
                        principal,
                        &request,
                        &access.store.settings.keyspace,
                    )?;
                }
                txn::txn(access, request, reservation).await
            },
        )
    }

    /// Runs a `MemberList` call. A linearizable one succeeds only while the store has a leader.
    pub(super) async fn members(self, method: Method) -> Result<Response<Body>> {
        let own_address = self.connection.own_address;
        let serve = async move |access: StoreAccess<'_>,
                                request: MemberListRequest,
                                _: &mut Reservation| {
            access.require_login().await?;
            if request.linearizable {
                access.store.read_situation().await?;
            }
            Ok(maintenance::members(access.store, own_address))
        };
        self.unary(method, serve).await
    }

    /// Runs an `Authenticate` call. The logins of one connection run one at a time.
    pub(super) async fn log_in(self, method: Method) -> Result<Response<Body>> {
        let login = Arc::clone(&self.connection.login);
        let serve =
            async move |access: StoreAccess<'_>, request: PasswordRequest, _: &mut Reservation| {
                let _guard = login.lock().await;
                let answer = auth::authenticate(access, &request).await;
                if answer.as_ref().err() == Some(&WRONG_PASSWORD) {
                    access.store.passwords.note_failure(&request.name);
                }
                answer
            };
        self.unary(method, serve).await
    }

    /// Runs a `Lock` or `Campaign` call. The call puts the caller's key into the store, and waits until the caller
    /// holds the lock or wins the election.
    ///
    /// The wait may be long, so the call counts against the limit on watch streams. The wait runs in a separate task,
    /// which can still remove the key after the client has disconnected.
    pub(super) async fn campaign<A: Message + From<CampaignResponse>>(
        self,
        method: Method,
    ) -> Result<Response<Body>> {
        let (door_state, encoding, client_timeout) = (
            Arc::clone(&self.door_state),
            self.encoding,
            self.client_timeout,
        );
        let record = CallRecord::untimed(&door_state.metrics, method);
        let outcome = tokio::select! {
            outcome = self.wait_to_lead(method) => outcome,
            timed_out = await_deadline(client_timeout) => Err(timed_out),
        };
        record.finish(code_of(&outcome));
        Ok(protocol::unary_response(
            encoding,
            A::from(outcome?),
            door_state.store.pool.reserve(),
        ))
    }

    /// Spawns the task that waits for the lock or the election, and returns that task's result.
    async fn wait_to_lead(mut self, method: Method) -> Result<CampaignResponse> {
        self.admit(method)?;
        let door_state = Arc::clone(&self.door_state);
        let permit = Arc::clone(&door_state.watch_streams).try_acquire_owned();
        let (permit, request) = (permit.map_err(|_| TOO_MANY)?, self.request().await?);
        let credential = self.resolve_user().await;
        let credential = credential.map_err(|it| election::service_failure(method, it))?;
        let (mut sender, answer) = oneshot::channel();
        let reader = self.reader;
        self.door_state
            .store
            .threads
            .watch_runtime()
            .spawn(async move {
                let access = StoreAccess {
                    store: &door_state.store,
                    caller: credential.caller(),
                };
                let campaign = async {
                    let entered = Candidate::enter(access, request).await;
                    // Drop the reader to release the memory reserved for the request. The wait does not need that
                    // memory.
                    drop(reader);
                    entered?
                        .campaign(access, &door_state.hub, sender.closed())
                        .await
                };
                let outcome = tokio::select! {
                    biased;
                    interruption = await_interruption(&door_state) => Err(interruption),
                    outcome = Box::pin(campaign) => outcome,
                };
                let _ = sender.send(outcome.map_err(|it| election::service_failure(method, it)));
                drop(permit);
            });
        answer.await.unwrap_or(Err(TIMED_OUT))
    }

    /// Runs a call whose response is a stream.
    pub(super) fn stream(self, method: Method, kind: StreamKind) -> ResponseFuture {
        Box::pin(async move {
            let door_state = Arc::clone(&self.door_state);
            let opened = self.open(method, kind).await;
            opened.inspect_err(|it| door_state.metrics.note_handled(method, Some(it.code)))
        })
    }

    /// Lets a gRPC watch or keep-alive stream buffer requests before its handler asks for them. Does nothing for other
    /// streams.
    fn start_reading_ahead(&mut self, kind: StreamKind) {
        match kind {
            _ if self.encoding == Encoding::Json => {}
            StreamKind::Watch => {
                let throttle = self.connection.throttle.clone();
                self.reader
                    .read_ahead(&self.door_state.watch_backlogs, Some(throttle));
            }
            StreamKind::KeepAlive => self
                .reader
                .read_ahead(&self.door_state.lease_backlogs, None),
            StreamKind::Range | StreamKind::Observe | StreamKind::Health | StreamKind::Snapshot => {
            }
        }
    }

    /// Admits a streaming call, spawns the task that produces its messages, and returns the response that carries them.
    async fn open(mut self, method: Method, kind: StreamKind) -> Result<Response<Body>> {
        self.start_reading_ahead(kind);
        self.admit(method)?;
        let door_state = Arc::clone(&self.door_state);
        let (semaphore, pool, thread) = match kind {
            StreamKind::Range | StreamKind::Snapshot => (
                &door_state.requests,
                &door_state.store.pool,
                Handle::current(),
            ),
            StreamKind::Watch | StreamKind::Observe | StreamKind::Health => (
                &door_state.watch_streams,
                &door_state.hub.pool,
                door_state.store.threads.watch_runtime().clone(),
            ),
            StreamKind::KeepAlive => {
                self.reader.set_buffer_limit(SMALL_BYTES_MAX);
                (
                    &door_state.lease_streams,
                    &door_state.store.pool,
                    Handle::current(),
                )
            }
        };
        let permit = Arc::clone(semaphore)
            .try_acquire_owned()
            .map_err(|_| TOO_MANY)?;
        let (mut writer, response) =
            protocol::stream_response(self.encoding, pool, Arc::clone(&self.connection.hang_up));
        let mut is_answered = false;
        if let (StreamKind::KeepAlive, Encoding::Json) = (kind, self.encoding)
            && let Some(first) = self.renew_first().await?
        {
            writer.send(first).await?;
            is_answered = self.reader.has_ended();
        }
        thread.spawn(async move {
            let (closed, needs_leader, timed_out) = (
                writer.closed(),
                self.needs_leader,
                await_deadline(self.client_timeout),
            );
            let result: Result<()> = tokio::select! {
                biased;
                // A JSON client that sends a single renewal parses the whole response as one value. An error after the
                // result would make that value invalid, and the client would treat its successful renewal as failed.
                () = ready(()), if is_answered => Ok(()),
                interruption = await_interruption(&door_state) => Err(interruption),
                result = Box::pin(self.serve(kind, &mut writer)) => result,
                () = closed => return door_state.metrics.note_handled(method, Some(Code::Canceled)),
                () = door_state.store.leader_lost(), if needs_leader => Err(NO_LEADER),
                timed_out = timed_out => Err(timed_out),
            };
            door_state.metrics.note_handled(method, code_of(&result));
            if let Err(Failure { code, .. }) = result {
                door_state.metrics.note_failure(code);
            }
            writer.end(result).await;
            drop(permit);
        });
        Ok(response)
    }

    /// Renews the first lease of a JSON keep-alive stream before the response headers are sent. Returns `None` if the
    /// client sends no request.
    ///
    /// If a response has status 200 but contains no TTL, JSON clients conclude that their lease has expired. So the
    /// status is sent only after the first renewal has succeeded, and the stream must not end before that renewal's TTL
    /// is sent.
    async fn renew_first(&mut self) -> Result<Option<LeaseResponse>> {
        let Some(LeaseId { id }) = timeout(STALL_TIMEOUT, self.reader.next())
            .await
            .map_err(|_| TIMED_OUT)??
        else {
            return Ok(None);
        };
        let (door_state, credential) = (&self.door_state, &self.connection.credential);
        let renewer = Renewer::new(&door_state.store, &door_state.renewals, credential);
        renewer.renew_once(id).await.map(Some)
    }

    /// Runs the handler of a streaming call, which sends its messages to `writer`.
    async fn serve(&mut self, kind: StreamKind, writer: &mut ResponseWriter) -> Result<()> {
        let (door_state, credential) = (
            Arc::clone(&self.door_state),
            self.connection.credential.clone(),
        );
        let (store, hub) = (&door_state.store, &door_state.hub);
        let access = StoreAccess {
            store,
            caller: credential.caller(),
        };
        match kind {
            StreamKind::Range => {
                range::range_stream(access, self.request().await?, writer).await?;
                store.used_tokens.note(access.caller);
                Ok(())
            }
            StreamKind::KeepAlive => {
                let renewer = Renewer::new(store, &door_state.renewals, &credential);
                renewer.keep_alive(&mut self.reader, writer).await
            }
            StreamKind::Watch => watch::serve(access, hub, &mut self.reader, writer).await,
            StreamKind::Observe => {
                let (request, user) = (self.request().await?, self.resolve_user().await?);
                election::observe(
                    StoreAccess {
                        store,
                        caller: user.caller(),
                    },
                    hub,
                    request,
                    writer,
                )
                .await
            }
            StreamKind::Health => {
                let HealthRequest { service } = self.request().await?;
                writer
                    .send(if service.is_empty() {
                        SERVING
                    } else {
                        SERVICE_UNKNOWN
                    })
                    .await?;
                pending().await
            }
            StreamKind::Snapshot => {
                self.request::<Empty>().await?;
                snapshot::send(access, writer).await
            }
        }
    }

    /// Returns the caller's credential, with a token replaced by the name of its user. A long call needs the name,
    /// because the token may expire during the call.
    async fn resolve_user(&mut self) -> Result<Credential> {
        let (store, credential) = (&self.door_state.store, &self.connection.credential);
        let user = match credential {
            Credential::Token(_) => {
                StoreAccess {
                    store,
                    caller: credential.caller(),
                }
                .authorize(Authorize::Any)
                .await?
            }
            Credential::Nothing | Credential::Name(_) => None,
        };
        store.used_tokens.note(credential.caller());
        Ok(user.unwrap_or_else(|| credential.clone()))
    }

    /// Counts the call as started in the metrics. Fails if the caller lacks the role for `method`. Also fails if
    /// `needs_leader` is set and the store has no leader.
    fn admit(&self, method: Method) -> Result<()> {
        let store = &self.door_state.store;
        self.door_state.metrics.note_started(method);
        if let Some(principal) = &self.connection.principal
            && let Err(denied) =
                required_roles::require_role(principal, method, &store.settings.keyspace)
        {
            // If the store is unhealthy, report that instead of the denial. `etcdctl endpoint health` would take
            // "permission denied" as a sign of health.
            return store.require_health().and(Err(denied));
        }
        match self.needs_leader && store.situation().is_none() {
            true => Err(NO_LEADER),
            false => Ok(()),
        }
    }

    /// Reads and decodes the call's single request.
    async fn request<Q: Message>(&mut self) -> Result<Q> {
        let mut request = pin!(self.reader.read_unary(&self.door_state.worker));
        // Nearly every request arrives together with its headers, and needs no timer.
        if let Some(request) = request.as_mut().now_or_never() {
            return request;
        }
        Box::pin(timeout(STALL_TIMEOUT, request))
            .await
            .map_err(|_| TIMED_OUT)?
    }
}

/// Waits until all streams must end, and returns the failure to report. Streams end when the door stops. They also end
/// when the door reconnects to the store, because the keyspace may have been replaced. The clients then open new
/// streams, at this door or another.
async fn await_interruption(door_state: &DoorState) -> Failure {
    let mut stopping = door_state.stopping.subscribe();
    tokio::select! {
        () = door_state.store.replaced() => REPLACED,
        _ = stopping.wait_for(|it| *it) => STOPPED,
    }
}

/// Waits until the client's timeout has passed, and returns the failure to report. Never returns if there is no
/// timeout.
async fn await_deadline(client_timeout: Option<Duration>) -> Failure {
    match client_timeout {
        Some(time) => Box::pin(sleep(time)).await,
        None => pending().await,
    }
    Failure::new(Code::DeadlineExceeded, "context deadline exceeded")
}

fn code_of<T>(result: &Result<T>) -> Option<Code> {
    result.as_ref().err().map(|it| it.code)
}

/// Parses the header `grpc-timeout`, which is a number followed by a unit.
fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    let unit = match unit {
        b'H' => Duration::from_hours(1),
        b'M' => Duration::from_mins(1),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(str::from_utf8(digits).ok()?.parse().ok()?)
}
