//! Routes and answers the gateway's HTTP requests: commands and queries by POST, WebSocket upgrades, and the pages for
//! health, metrics and OpenAPI.

use super::caller::Caller;
use super::capacity::Capacity;
use super::idempotency::{KeyHashes, KeyedPosts};
use super::keyspaces::{Keyspaces, ServedKeyspace};
use super::limits::{
    BODY_BYTES_MAX, DOCUMENT_AGE_MAX_NS, DRAINED_BYTES_MAX, SMALL_BYTES_MAX, STALL_TIMEOUT,
};
use super::metrics::{self, Metrics};
use super::outcome::{self, Cause, Failure, Outcome, PendingCall};
use super::request::{COMMAND_LEVELS, Parameters, QUERY_LEVELS};
use super::settings::Settings;
use super::socket::Socket;
use super::{input, openapi};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, StatusCode, Version};
use margay_client::clock::now_ns;
use margay_client::encoded::{AnyMachine, Until};
use margay_client::{Client, ClientState, Delivered, Fate, QueryLevel, Reply, Session};
use margay_json::{Kind, Operation};
use margay_tls::HostRule;
use margay_types::Index;
use margay_wire::admin::access::Role;
use percent_encoding::percent_decode_str;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::timeout;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<Full<Bytes>>;

/// The place where a request handler leaves an accepted WebSocket. The task that owns the connection takes it from
/// there when the connection has stopped speaking HTTP.
pub(super) type UpgradeSlot = Mutex<Option<(OnUpgrade, Socket)>>;

/// A state machine's default limit for waiting until clients have received a command's events. It is added to the
/// timeout of a command that waits for that.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(5);

const JSON: &str = "application/json";
/// The error message for an unknown path.
const NO_SUCH_PATH: &str = "no such path; there are POST /v1/KEYSPACE/commands/NAME, POST /v1/KEYSPACE/queries/NAME, \
                     GET /v1/KEYSPACE/session, GET /openapi.json, GET /health and GET /metrics";

pub(super) struct Routes {
    pub(super) settings: Settings,
    pub(super) keyspaces: Keyspaces,
    pub(super) capacity: Arc<Capacity>,
    pub(super) metrics: Arc<Metrics>,
    /// The rule for accepted `Host` headers. It is set once the gateway knows its listening address.
    pub(super) hosts: OnceLock<HostRule>,
    /// Sends the commands that have an `Idempotency-Key`.
    keyed_posts: KeyedPosts,
    /// The cached `/openapi.json`: the version of the cluster map from which it was built, the time of the build in
    /// nanoseconds, and the text.
    document: tokio::sync::Mutex<Option<(Index, u64, Bytes)>>,
}

/// The body of a response, together with its memory reservation. Both are released when the connection drops the body.
struct ReservedText {
    text: String,
    _reservation: Option<Reservation>,
}

impl AsRef<[u8]> for ReservedText {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

enum Route<'a> {
    /// A POST, with its keyspace and the kind and name of its operation.
    Call(&'a str, Kind, &'a str),
    /// A request for a WebSocket, with its keyspace.
    Session(&'a str),
    /// A request for `/openapi.json`.
    OpenApi,
    Health,
    Metrics,
}

impl Routes {
    pub(super) fn new(client: Client, settings: Settings, capacity: Capacity) -> Self {
        Self {
            keyspaces: Keyspaces::new(client, &settings),
            keyed_posts: KeyedPosts::new(settings.idempotency_time),
            settings,
            capacity: Arc::new(capacity),
            metrics: Arc::default(),
            hosts: OnceLock::new(),
            document: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn health_status(&self) -> StatusCode {
        match self.keyspaces.client.state() == ClientState::Connected {
            true => StatusCode::OK,
            false => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Answers an HTTP request. Checks the headers `Host` and `Origin` first, and adds the CORS headers for an allowed
    /// origin.
    pub(super) async fn respond(
        &self,
        request: Request,
        caller: &Caller,
        upgrade: &UpgradeSlot,
    ) -> Response {
        let host = request.headers().get(header::HOST);
        let host = host.map(HeaderValue::as_bytes);
        if host.is_none() && request.version() == Version::HTTP_11 {
            return refusal(Cause::BadInput.because("HTTP/1.1 needs the header Host"));
        }
        if self.hosts.get().is_some_and(|it| it.refuses(host)) {
            return refusal(Cause::Forbidden.because(crate::FOREIGN_HOST));
        }
        // Browsers send `Origin` with each POST and WebSocket request. If any origin were allowed, any web page could
        // call a gateway in its visitor's network.
        let Some(origin) = request.headers().get(header::ORIGIN).cloned() else {
            return self
                .route(request, caller, upgrade)
                .await
                .unwrap_or_else(refusal);
        };
        let mut allowed = self.settings.origins.iter();
        if !allowed.any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            let reason = format!("pages of this origin may not call: see --allow-origin {origin}");
            return refusal(Cause::Forbidden.because(reason));
        }
        let mut response = match request.method() == Method::OPTIONS {
            true => preflight(&request),
            false => (Box::pin(self.route(request, caller, upgrade)).await).unwrap_or_else(refusal),
        };
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
        response
    }

    async fn route(
        &self,
        mut request: Request,
        caller: &Caller,
        upgrade: &UpgradeSlot,
    ) -> Result<Response, Failure> {
        // Read the body first, because a client that is still sending would miss an error response.
        let (body, _reservation) = self
            .read_body(&mut request)
            .await
            .inspect_err(|it| self.metrics.count_request(&Err(it.clone())))?;
        let uri = request.uri().clone();
        let path = percent_decode_str(uri.path()).decode_utf8_lossy();
        let (method, route) = match Vec::from_iter(path.splitn(5, '/'))[..] {
            ["", "v1", keyspace, "commands", name] => {
                ("POST", Route::Call(keyspace, Kind::Command, name))
            }
            ["", "v1", keyspace, "queries", name] => {
                ("POST", Route::Call(keyspace, Kind::Query, name))
            }
            ["", "v1", keyspace, "session"] => ("GET", Route::Session(keyspace)),
            ["", "openapi.json"] => ("GET", Route::OpenApi),
            ["", "health"] => ("GET", Route::Health),
            ["", "metrics"] => ("GET", Route::Metrics),
            _ => return Err(Cause::NotFound.because(NO_SUCH_PATH)),
        };
        let is_page = matches!(route, Route::OpenApi | Route::Health | Route::Metrics);
        if request.method() != method && !(is_page && request.method() == Method::HEAD) {
            let mut response = refusal(Cause::BadMethod.because(format!("use {method}")));
            let headers = response.headers_mut();
            headers.insert(header::ALLOW, HeaderValue::from_static(method));
            return Ok(response);
        }
        let keyspaces = &self.keyspaces;
        match route {
            Route::Call(keyspace, kind, name) => {
                // A command sent by POST always needs the role `write`. A state machine may allow some commands for the
                // role `read`, such as subscribing to events, but that exception applies only on a WebSocket.
                let role = if kind == Kind::Query {
                    Role::Read
                } else {
                    Role::Write
                };
                caller
                    .require_role(role, keyspace)
                    .inspect_err(|it| self.metrics.count_request(&Err(it.clone())))?;
                let parameters = parameters_of(&request, kind, name, &body)?;
                let call = |served| self.call(served, caller, (kind, name), &parameters, &body);
                let outcome = keyspaces.with_keyspace(keyspace, call).await;
                self.metrics.count_request(&outcome);
                Ok(response_of(outcome))
            }
            Route::Session(keyspace) => {
                Box::pin(self.open_socket(keyspace, request, caller, upgrade)).await
            }
            Route::OpenApi => Ok(with_content_type(
                StatusCode::OK,
                JSON,
                Box::pin(self.document()).await?,
            )),
            Route::Metrics => Ok(self.metrics_page()),
            Route::Health if keyspaces.client.state() == ClientState::Connected => Ok(
                with_content_type(StatusCode::OK, JSON, "{\"status\":\"connected\"}\n".into()),
            ),
            Route::Health => Err(no_node_failure()),
        }
    }

    fn metrics_page(&self) -> Response {
        let is_connected = self.keyspaces.client.state() == ClientState::Connected;
        let counts = [
            self.capacity.gauges(),
            crate::tls::metrics(self.settings.tls.as_deref()),
        ]
        .concat();
        with_content_type(
            StatusCode::OK,
            metrics::CONTENT_TYPE,
            self.metrics.text(counts, is_connected).into(),
        )
    }

    /// Returns `/openapi.json`. The document is cached briefly, and concurrent callers wait for a single build.
    async fn document(&self) -> Result<Bytes, Failure> {
        let map = self.keyspaces.client.driver().refresh_map().await?;
        let mut cached = self.document.lock().await;
        if let Some((version, built_ns, text)) = &*cached
            && *version >= map.version
            && now_ns() - built_ns < DOCUMENT_AGE_MAX_NS
        {
            return Ok(text.clone());
        }
        let names: Vec<String> = map.keyspaces.iter().map(|it| it.name.clone()).collect();
        let document = openapi::document(&self.keyspaces, &names).await;
        let text = self
            .capacity
            .worker
            .run(true, move || Bytes::from(format!("{document}\n")))
            .await
            .ok_or_else(internal_failure)?;
        *cached = Some((map.version, now_ns(), text.clone()));
        Ok(text)
    }

    /// Runs a command or query that was sent by POST.
    async fn call(
        &self,
        served: Arc<ServedKeyspace>,
        caller: &Caller,
        (kind, name): (Kind, &str),
        parameters: &Parameters,
        body: &Bytes,
    ) -> Outcome {
        let description = &served.description;
        let operation = description.operation(kind, name);
        let operation = operation.map_err(|it| Cause::NotFound.of(it))?;
        // No caller controls the session of a POST. It may end at any time, and a lock would get a second holder.
        if operation.holds_for_session() {
            return Err(Cause::Refused.because(format!("`{name}` {}", openapi::HOLDS_NOTE)));
        }
        let worker = &self.capacity.worker;
        let encode = {
            let (description, name, body) =
                (Arc::clone(description), name.to_owned(), body.clone());
            move || input::encode_body(&description, kind, &name, &body)
        };
        let (bytes, routing) = worker
            .run(body.len() > SMALL_BYTES_MAX, encode)
            .await
            .ok_or_else(internal_failure)??;
        let session = served.session(parameters, &routing)?;
        let chosen = (&session, parameters.group.is_some());
        let warning = served.check_group(chosen, operation, &routing)?;
        caller
            .respect_users(&served, &session, (operation, &bytes))
            .await?;
        let pending = PendingCall::new(description, operation, &bytes, warning);
        let client = &self.keyspaces.client;
        let output = if kind == Kind::Query {
            if parameters.level(&QUERY_LEVELS)? < QueryLevel::BoundedLinearizable {
                // A POST's query runs outside any session, so at these weak levels it could miss earlier POSTs. Require
                // at least the state that the shared session has seen.
                Box::pin(async { client.at_least(&session.token().await?).await }).await?;
            }
            let _permit = self
                .capacity
                .acquire_post_permit(self.settings.timeout)
                .await?;
            let reply = Box::pin(parameters.query(client, &session, operation.id(), bytes)).await?;
            pending.on_reply(reply, self.capacity.reserve())?
        } else {
            let until = parameters.level(&COMMAND_LEVELS)?;
            let call_result = match parameters.idempotency {
                Some(key) => {
                    Box::pin(
                        self.keyed_posts
                            .call(&session, key, (operation, bytes), until),
                    )
                    .await?
                }
                None => self.run_command(&session, operation, &bytes, until).await?,
            };
            let mut outcome = pending.on_command_result(
                call_result,
                until == Until::Received,
                self.capacity.reserve(),
            );
            outcome::name_full_nodes(&mut outcome, &self.capacity.full_nodes, client).await;
            outcome?
        };
        Box::pin(output.into_json(&session, worker, session.token().await.ok())).await
    }

    /// Sends a command that has no idempotency key. `shared` is the session that the gateway's POSTs to this Raft group
    /// share. `until` says whether to wait only until the command is applied, or also until its events are received.
    async fn run_command(
        &self,
        shared: &Session<AnyMachine>,
        operation: &Operation,
        bytes: &[u8],
        until: Until,
    ) -> Result<Fate<Delivered<Reply>>, Failure> {
        let (client, limit) = (&self.keyspaces.client, self.settings.timeout);
        if client.state() == ClientState::Suspended {
            // No node is connected, so wait before handing the command to the session. A timeout here is a clear
            // refusal. A timeout after the hand-over may leave the outcome `unknown`.
            let reached = timeout(limit, client.changed(ClientState::Suspended));
            Box::pin(reached).await.map_err(|_| no_node_failure())?;
        }
        if until == Until::Applied {
            return Ok(shared
                .giving_up()
                .call_encoded(operation.id(), bytes, until)
                .await);
        }
        // Use a separate session. In the shared session, all later commands would also wait until this command's events
        // are received.
        let own_session = Box::pin(shared.open())
            .await?
            .within(limit + RECEIPT_TIMEOUT);
        Ok(Box::pin(own_session.call_encoded(operation.id(), bytes, until)).await)
    }

    /// Accepts a WebSocket request. Opens the session before the upgrade, so that a failure can be reported with an
    /// HTTP status.
    async fn open_socket(
        &self,
        keyspace: &str,
        mut request: Request,
        caller: &Caller,
        upgrade: &UpgradeSlot,
    ) -> Result<Response, Failure> {
        caller.require_role(Role::Read, keyspace)?;
        let parameters = Parameters::from_query_string(request.uri().query(), &["key", "group"])?;
        let response = match handshake(&mut request) {
            Ok(response) => response,
            Err(refusal) => return Ok(*refusal),
        };
        let slot = Arc::new(self.capacity.acquire_socket_slot()?);
        let open = |served| Socket::open(served, caller.clone(), &parameters, Arc::clone(&slot));
        let socket = self.keyspaces.with_keyspace(keyspace, open).await?;
        *upgrade.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((hyper::upgrade::on(&mut request), socket));
        Ok(response)
    }

    /// Reads the body of a request. A refused body is still read and discarded, up to `DRAINED_BYTES_MAX`, so that the
    /// client gets the error. In two cases the body is refused without reading it:
    ///
    /// * Its announced size exceeds `DRAINED_BYTES_MAX`.
    /// * Its announced size exceeds `BODY_BYTES_MAX`, and the client waits for `100 Continue` before sending it.
    async fn read_body(&self, request: &mut Request) -> Result<(Bytes, Reservation), Failure> {
        let too_large =
            || Cause::TooLarge.because(format!("a body has at most {BODY_BYTES_MAX} bytes"));
        let announced_bytes =
            usize::try_from(request.body().size_hint().exact().unwrap_or_default())
                .unwrap_or(usize::MAX);
        if announced_bytes > DRAINED_BYTES_MAX
            || (announced_bytes > BODY_BYTES_MAX && request.headers().contains_key(header::EXPECT))
        {
            return Err(too_large());
        }
        let read = async {
            let (mut body, mut read_bytes) = (Ok((Vec::new(), self.capacity.reserve())), 0);
            while read_bytes <= DRAINED_BYTES_MAX
                && let Some(frame) = request.body_mut().frame().await
            {
                let frame = frame.map_err(|error| Cause::BadInput.because(error))?;
                let piece = frame.data_ref().map_or(&[][..], |it| &it[..]);
                read_bytes += piece.len();
                body = body.and_then(|(mut bytes, mut reservation)| {
                    if read_bytes.max(announced_bytes) > BODY_BYTES_MAX {
                        return Err(too_large());
                    }
                    reservation.grow(piece.len())?;
                    bytes.extend_from_slice(piece);
                    Ok((bytes, reservation))
                });
            }
            body.map(|(bytes, reservation)| (bytes.into(), reservation))
        };
        let too_slow =
            |_| Cause::TooSlow.because(format!("the body took more than {STALL_TIMEOUT:?}"));
        timeout(STALL_TIMEOUT, read).await.map_err(too_slow)?
    }
}

/// Returns the parameters of a POST. Only a query may have `token`. The `Idempotency-Key` of a query is ignored,
/// because a query changes nothing and some libraries send a key with every POST.
fn parameters_of(
    request: &Request,
    kind: Kind,
    name: &str,
    body: &[u8],
) -> Result<Parameters, Failure> {
    let known = &["key", "group", "level", "token"][..3 + usize::from(kind == Kind::Query)];
    let mut parameters = Parameters::from_query_string(request.uri().query(), known)?;
    if kind == Kind::Command {
        parameters.idempotency = KeyHashes::of(request.headers(), name, body)?;
    }
    Ok(parameters)
}

fn no_node_failure() -> Failure {
    Cause::Unavailable.because("no node can be reached")
}

fn internal_failure() -> Failure {
    Cause::Refused.because("the gateway has failed at this request")
}

/// Returns the response that upgrades the connection to a WebSocket. If the request is not a valid handshake, the error
/// is the response that refuses it.
fn handshake(request: &mut Request) -> Result<Response, Box<Response>> {
    // The header `Connection` may be split over several lines, but the WebSocket library reads only the first.
    let lines = request
        .headers()
        .get_all(header::CONNECTION)
        .iter()
        .map(HeaderValue::as_bytes);
    if let Ok(joined) = HeaderValue::from_bytes(&Vec::from_iter(lines).join(&b", "[..])) {
        request.headers_mut().insert(header::CONNECTION, joined);
    }
    create_response_with_body(request, Full::default).map_err(|error| {
        let mut response =
            refusal(Cause::BadInput.because(format!("this needs a WebSocket: {error}")));
        response.headers_mut().insert(
            header::SEC_WEBSOCKET_VERSION,
            HeaderValue::from_static("13"),
        );
        Box::new(response)
    })
}

fn with_content_type(status: StatusCode, kind: &'static str, text: Bytes) -> Response {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

fn response_of(outcome: Outcome) -> Response {
    let (status, text) = (
        outcome::status_code(&outcome),
        outcome::text("", &outcome) + "\n",
    );
    let body = Bytes::from_owner(ReservedText {
        text,
        _reservation: outcome.ok().map(|it| it.reservation),
    });
    let mut response = with_content_type(status, JSON, body);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        let seconds = HeaderValue::from_static("1");
        response.headers_mut().insert(header::RETRY_AFTER, seconds);
    }
    response
}

/// Returns the error response for `failure`.
fn refusal(failure: Failure) -> Response {
    response_of(Err(failure))
}

/// Answers a CORS preflight request from an allowed origin. Allows all headers that the browser asks for, such as those
/// for a proxy or for tracing.
fn preflight(request: &Request) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "content-type"),
        (header::ACCESS_CONTROL_MAX_AGE, "600"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    if let Some(requested) = request
        .headers()
        .get(header::ACCESS_CONTROL_REQUEST_HEADERS)
    {
        response
            .headers_mut()
            .insert(header::ACCESS_CONTROL_ALLOW_HEADERS, requested.clone());
    }
    response
}
