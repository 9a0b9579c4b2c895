//! Answers requests of HTTP.

use super::keyspaces::{Found, Keyspaces};
use super::limits::{BODY_BYTES_MAX, ROOM_BYTES_MAX, SMALL_BYTES_MAX, SOCKETS_MAX, STALL};
use super::openapi;
use super::outcome::{self, Cause, Failure, Outcome};
use super::request::{COMMAND_LEVELS, Parameters, QUERY_LEVELS};
use super::settings::Settings;
use super::socket::Socket;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, StatusCode};
use margay_client::encoded::{AnyMachine, Until};
use margay_client::{Client, ClientState, Delivered, Fate, QueryLevel, Reply, Session};
use margay_json::{Kind, Operation};
use percent_encoding::percent_decode_str;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<Full<Bytes>>;

/// Where a request leaves the WebSocket that its connection is about to become.
pub(super) type Upgrade = Mutex<Option<(OnUpgrade, Socket)>>;

/// How long a machine waits for slow receivers, unless its author has chosen otherwise.
const RECEIPT_TIME: Duration = Duration::from_secs(5);

const PATHS: &str = "no such path; there are POST /v1/KEYSPACE/commands/NAME, POST /v1/KEYSPACE/queries/NAME, \
                     GET /v1/KEYSPACE/session, GET /openapi.json and GET /health";

pub(super) struct Routes {
    pub(super) settings: Settings,
    pub(super) keyspaces: Keyspaces,
    room: Semaphore,
    sockets: Arc<Semaphore>,
}

enum Route<'a> {
    Call(&'a str, Kind, &'a str),
    Session(&'a str),
    Description,
    Health,
}

impl Routes {
    pub(super) fn new(client: Client, settings: Settings) -> Self {
        Self {
            keyspaces: Keyspaces::new(client, settings.catalog.clone()),
            settings,
            room: Semaphore::new(ROOM_BYTES_MAX),
            sockets: Arc::new(Semaphore::new(SOCKETS_MAX)),
        }
    }

    pub(super) async fn respond(&self, request: Request, upgrade: &Upgrade) -> Response {
        // Browsers name the page in each POST and WebSocket. Otherwise any page could use the network of its reader.
        let Some(origin) = request.headers().get(header::ORIGIN).cloned() else {
            return self.route(request, upgrade).await.unwrap_or_else(refusal);
        };
        let mut allowed = self.settings.origins.iter();
        if !allowed.any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            let reason = format!("pages of this origin may not call: see --allow-origin {origin}");
            return refusal(Cause::Forbidden.because(reason));
        }
        let mut response = match request.method() == Method::OPTIONS {
            true => preflight(),
            false => (Box::pin(self.route(request, upgrade)).await).unwrap_or_else(refusal),
        };
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
        response
    }

    async fn route(&self, mut request: Request, upgrade: &Upgrade) -> Result<Response, Failure> {
        // A client that is still sending would miss a refusal, so the body comes first.
        let (body, _room) = self.body(&mut request).await?;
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
            ["", "openapi.json"] => ("GET", Route::Description),
            ["", "health"] => ("GET", Route::Health),
            _ => return Err(Cause::NotFound.because(PATHS)),
        };
        let is_probe = request.method() == Method::HEAD && matches!(route, Route::Health);
        if request.method() != method && !is_probe {
            let mut response = refusal(Cause::BadMethod.because(format!("use {method}")));
            let headers = response.headers_mut();
            headers.insert(header::ALLOW, HeaderValue::from_static(method));
            return Ok(response);
        }
        let keyspaces = &self.keyspaces;
        match route {
            Route::Call(keyspace, kind, name) => {
                let known =
                    &["key", "group", "level", "token"][..3 + usize::from(kind == Kind::Query)];
                let parameters = Parameters::of_url(uri.query(), known)?;
                let call = |found| self.call(found, kind, name, &parameters, &body);
                Ok(told(&keyspaces.with(keyspace, call).await))
            }
            Route::Session(keyspace) => Box::pin(self.open(keyspace, request, upgrade)).await,
            Route::Description => {
                let document = Box::pin(openapi::document(keyspaces)).await?;
                Ok(json(StatusCode::OK, document.to_string()))
            }
            Route::Health if keyspaces.client.state() == ClientState::Connected => {
                Ok(json(StatusCode::OK, r#"{"status":"connected"}"#.to_owned()))
            }
            Route::Health => Err(unreached()),
        }
    }

    async fn call(
        &self,
        found: Arc<Found>,
        kind: Kind,
        name: &str,
        parameters: &Parameters,
        body: &[u8],
    ) -> Outcome {
        let description = &*found.description;
        let operation = description.operation(kind, name);
        let operation = operation.map_err(|it| Cause::NotFound.of(it))?;
        let bytes = description.encode(operation, &margay_json::parse(body)?)?;
        let session = found.session(parameters)?;
        let client = &self.keyspaces.client;
        let mut done = if kind == Kind::Query {
            if parameters.level(&QUERY_LEVELS)? < QueryLevel::BoundedLinearizable {
                // It is asked outside any session, and could otherwise go back behind an answer of this gateway.
                Box::pin(async { client.at_least(&session.token().await?).await }).await?;
            }
            Box::pin(parameters.ask(client, &session, description, operation, bytes)).await?
        } else {
            let until = parameters.level(&COMMAND_LEVELS)?;
            let fate = self.command(&session, operation, &bytes, until).await?;
            outcome::of_command(description, operation, fate, until == Until::Received)?
        };
        done.token = session.token().await.ok();
        Ok(done)
    }

    async fn command(
        &self,
        shared: &Session<AnyMachine>,
        operation: &Operation,
        bytes: &[u8],
        until: Until,
    ) -> Result<Fate<Delivered<Reply>>, Failure> {
        let (client, limit) = (&self.keyspaces.client, self.settings.timeout);
        if client.state() == ClientState::Suspended {
            // Once the session has the command, its outcome could only be unknown.
            let reached = timeout(limit, client.changed(ClientState::Suspended));
            Box::pin(reached).await.map_err(|_| unreached())?;
        }
        if until == Until::Applied {
            return Ok(shared.call_encoded(operation.id(), bytes, until).await);
        }
        // In the shared session, all later commands would wait for its receivers, too.
        let own = Box::pin(shared.open()).await?.within(limit + RECEIPT_TIME);
        Ok(Box::pin(own.call_encoded(operation.id(), bytes, until)).await)
    }

    /// Opens the session before the upgrade, so that a failure has a status of HTTP.
    async fn open(
        &self,
        keyspace: &str,
        mut request: Request,
        upgrade: &Upgrade,
    ) -> Result<Response, Failure> {
        let parameters = Parameters::of_url(request.uri().query(), &["key", "group"])?;
        let response = create_response_with_body(&request, Full::default)
            .map_err(|error| Cause::BadInput.because(format!("this needs a WebSocket: {error}")))?;
        let place = Arc::clone(&self.sockets).try_acquire_owned().map_err(|_| {
            Cause::Unavailable.because(format!("the gateway has {SOCKETS_MAX} WebSockets"))
        })?;
        let place = Arc::new(place);
        let open = |found| Socket::open(found, &parameters, Arc::clone(&place));
        let socket = self.keyspaces.with(keyspace, open).await?;
        *upgrade.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((hyper::upgrade::on(&mut request), socket));
        Ok(response)
    }

    /// Reads a body. One that is refused is still read to its end, unless its client waits for leave to send it.
    async fn body(
        &self,
        request: &mut Request,
    ) -> Result<(Vec<u8>, Option<SemaphorePermit<'_>>), Failure> {
        let too_large =
            || Cause::TooLarge.because(format!("a body has at most {BODY_BYTES_MAX} bytes"));
        let size = request.body().size_hint().exact().unwrap_or_default();
        if size > BODY_BYTES_MAX as u64 && request.headers().contains_key(header::EXPECT) {
            return Err(too_large());
        }
        let read = async {
            let mut body = Ok((Vec::new(), None::<SemaphorePermit<'_>>));
            while let Some(frame) = request.body_mut().frame().await {
                let frame = frame.map_err(|error| Cause::BadInput.because(error))?;
                let piece = frame.data_ref().map_or(&[][..], |it| &it[..]);
                body = body.and_then(|(mut bytes, mut room)| {
                    if bytes.len() + piece.len() > BODY_BYTES_MAX {
                        return Err(too_large());
                    }
                    bytes.extend_from_slice(piece);
                    self.make_room(&mut room, bytes.len())?;
                    Ok((bytes, room))
                });
            }
            body
        };
        let late = |_| Cause::TooSlow.because(format!("the body took more than {STALL:?}"));
        timeout(STALL, read).await.map_err(late)?
    }

    fn make_room<'a>(
        &'a self,
        room: &mut Option<SemaphorePermit<'a>>,
        bytes: usize,
    ) -> Result<(), Failure> {
        let had = SMALL_BYTES_MAX + room.as_ref().map_or(0, SemaphorePermit::num_permits);
        if bytes > had {
            let more = u32::try_from(bytes - had).expect("a body is small");
            let more = self.room.try_acquire_many(more);
            let more = more.map_err(|_| Cause::Unavailable.because("too many large requests"))?;
            match room {
                Some(room) => room.merge(more),
                None => *room = Some(more),
            }
        }
        Ok(())
    }
}

fn unreached() -> Failure {
    Cause::Unavailable.because("no node can be reached")
}

fn json(status: StatusCode, text: String) -> Response {
    let mut response = Response::new((text + "\n").into());
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

fn told(outcome: &Outcome) -> Response {
    json(outcome::status_code(outcome), outcome::text("", outcome))
}

fn refusal(failure: Failure) -> Response {
    told(&Err(failure))
}

fn preflight() -> Response {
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
    response
}
