//! Starts a gateway (the JSON proxy), accepts its connections, and shuts them down when it stops.

use super::caller::{Caller, distrusted};
use super::capacity::Capacity;
use super::limits::{IDLE_TIMEOUT, LINGER, SESSION_TIMEOUT_MS, SMALL_BYTES_MAX, STALL_TIMEOUT};
use super::routes::{Routes, UpgradeSlot};
use super::settings::Settings;
use crate::listening::Activity;
use crate::listening::{SHORT_WAIT, accept, new_runtime};
use crate::probes::answer_if_plain;
use crate::tls::{HANDSHAKE_TIMEOUT, Handshakes, VerifiedClient};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use margay_client::{Client, ClientError, ClientState, Options};
use margay_tls::HostRule;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A gateway that is connected to its cluster. A gateway is a proxy that serves state machines as JSON over HTTP and
/// WebSockets.
pub struct Gateway {
    routes: Arc<Routes>,
    runtime: Runtime,
}

impl fmt::Debug for Gateway {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = &self.routes.settings;
        formatter.debug_tuple("Gateway").field(settings).finish()
    }
}

impl Gateway {
    /// Connects to the cluster. Blocks, so it must not be called in a Tokio task.
    ///
    /// # Errors
    /// Fails if the connection cannot be made, for example with `ClientError::NotReached` if no node responds in time.
    pub fn connect(settings: Settings) -> Result<Self, ClientError> {
        let (addresses, connect_timeout) = (&settings.addresses, settings.timeout);
        let not_reached = |error: io::Error| ClientError::NotReached {
            addresses: addresses.clone(),
            reason: error.to_string(),
        };
        let (runtime, capacity) = (
            new_runtime().map_err(not_reached)?,
            Capacity::new(settings.budget, &settings.addresses).map_err(not_reached)?,
        );

        let options = Options {
            session_timeout_ms: SESSION_TIMEOUT_MS,
            ..Options::default()
        };
        let client = match &settings.cluster {
            Some(name) => runtime.block_on(Client::connect_to(
                name,
                addresses,
                options,
                connect_timeout,
            )),
            None => runtime.block_on(Client::connect_with(addresses, options, connect_timeout)),
        };
        let routes = Arc::new(Routes::new(client?, settings, capacity));
        Ok(Self { routes, runtime })
    }

    /// Serves clients on this thread until `should_stop` returns true. Then gives the requests in progress a limited
    /// time to finish, and closes the gateway's sessions.
    ///
    /// # Errors
    /// Fails if the listener cannot be used, or if the thread for TLS handshakes cannot be started.
    pub fn serve(
        self,
        listener: std::net::TcpListener,
        should_stop: impl Fn() -> bool,
    ) -> io::Result<()> {
        listener.set_nonblocking(true)?;
        // Make the kernel close a connection whose client stops reading a response. Accepted sockets inherit this
        // option.
        let stall_ms = u32::try_from(STALL_TIMEOUT.as_millis()).expect("it is short");
        rustix::net::sockopt::set_tcp_user_timeout(&listener, stall_ms)?;
        let Self { routes, runtime } = self;
        let settings = &routes.settings;
        let hosts = HostRule::new(
            listener.local_addr()?,
            settings.tls.is_some(),
            settings.hosts,
        );
        routes.hosts.get_or_init(|| hosts);
        let handshakes = Handshakes::start(routes.settings.tls.clone(), &["http/1.1"], false)?;
        let (stop, stopping) = watch::channel(false);
        let (slots, first_byte_timeout) = (
            &routes.capacity.connection_slots,
            handshakes
                .as_ref()
                .map_or(IDLE_TIMEOUT, |_| HANDSHAKE_TIMEOUT),
        );
        let shared_routes = Arc::clone(&routes);
        let serve = move |socket| {
            serve_connection(
                socket,
                handshakes.clone(),
                Arc::clone(&shared_routes),
                stopping.clone(),
            )
        };
        runtime.block_on(async {
            let listener = TcpListener::from_std(listener)?;
            let accepting = tokio::spawn(accept(
                listener,
                Arc::clone(slots),
                first_byte_timeout,
                serve,
            ));
            let mut last_state = ClientState::Connected;
            while !should_stop() {
                sleep(SHORT_WAIT).await;
                routes.capacity.divide_event_memory();
                let state = routes.keyspaces.client.state();
                match (
                    std::mem::replace(&mut last_state, state) != state,
                    state == ClientState::Connected,
                ) {
                    (true, true) => tracing::info!("a node is reached again"),
                    (true, false) => tracing::warn!("no node can be reached"),
                    (false, _) => {}
                }
            }
            accepting.abort();
            stop.send_replace(true);
            // Closing a session releases its locks, on which a WebSocket client may rely for up to one session timeout.
            // So give the connections at least that long to end.
            let session_timeout = Duration::from_millis(SESSION_TIMEOUT_MS.into());
            let drain_timeout = routes.settings.timeout.max(session_timeout) + 2 * LINGER;
            let _ = timeout(drain_timeout, slots.drain()).await;
            // Ignore a failure, because a session that is not closed expires through its timeout.
            let _ = routes.keyspaces.client.within(LINGER).close().await;
            Ok(())
        })
    }
}

/// Serves one TCP connection, after the TLS handshake if TLS is configured. The result only allows early returns with
/// `?`.
async fn serve_connection(
    socket: TcpStream,
    handshakes: Option<Arc<Handshakes>>,
    routes: Arc<Routes>,
    stopping: watch::Receiver<bool>,
) -> Option<()> {
    let Some(handshakes) = handshakes else {
        return Box::pin(serve_http(socket, None, &routes, stopping)).await;
    };
    let socket = match routes.settings.has_open_probes {
        true => {
            answer_if_plain(socket, |uri| {
                (uri.path() == "/health").then(|| routes.health_status())
            })
            .await?
        }
        false => socket,
    };
    let (stream, client) = handshakes.accept(socket).await?;
    Box::pin(serve_http(
        stream,
        Some((handshakes, client)),
        &routes,
        stopping,
    ))
    .await
}

/// Serves HTTP on a connection. If a request upgrades it to a WebSocket, goes on to serve that.
async fn serve_http(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    tls: Option<(Arc<Handshakes>, VerifiedClient)>,
    routes: &Routes,
    stopping: watch::Receiver<bool>,
) -> Option<()> {
    let (upgrade, activity) = (UpgradeSlot::default(), Activity::default());
    let caller = Caller(
        routes
            .settings
            .roles
            .as_ref()
            .map(|it| it.principal(tls.as_ref().and_then(|(_, client)| client.chain.name()))),
    );
    let mut distrusted = pin!(distrusted(tls));
    {
        let service = service_fn(|request| async {
            let _call_guard = activity.begin_call();
            Ok::<_, Infallible>(routes.respond(request, &caller, &upgrade).await)
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(SMALL_BYTES_MAX)
            .serve_connection(TokioIo::new(socket), service);
        let (mut connection, mut stopping) = (pin!(connection.with_upgrades()), stopping.clone());
        tokio::select! {
            biased;
            ended = &mut connection => ended.ok()?,
            () = routes.capacity.connection_slots.await_eviction(&activity) => return None,
            () = &mut distrusted => return None,
            _ = stopping.changed() => {
                connection.as_mut().graceful_shutdown();
                connection.await.ok()?;
            }
        }
    }
    let upgrade = upgrade.into_inner();
    let (connection, socket) = upgrade.unwrap_or_else(PoisonError::into_inner)?;
    let shared = (
        routes.keyspaces.client.clone(),
        Arc::clone(&routes.capacity),
        Arc::clone(&routes.metrics),
    );
    Box::pin(socket.serve(
        connection.await.ok()?,
        shared,
        routes.settings.silence_max,
        (stopping, distrusted),
    ))
    .await;
    Some(())
}
