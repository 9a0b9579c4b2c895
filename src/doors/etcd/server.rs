//! Starts and stops a *door* (the etcd proxy), accepts its connections, and runs its background tasks.
//!
//! The background tasks compact the history, poll the keyspace's status, fetch events for watches, renew leases, and
//! keep the login tokens in use from expiring. One more task, `attendance`, tells the keyspace that a door is serving.
//! The keyspace may extend leases after a period in which no door served.

use super::cluster_latency::ClusterLatency;
use super::credential::Credential;
use super::door_state::{Connection, DoorState, Port};
use super::limits::{
    CONNECTION_STREAMS_MAX, IDLE_TIMEOUT, SHUTDOWN_GRACE, SMALL_BYTES_MAX, STALL_TIMEOUT,
    WINDOW_BYTES,
};
use super::protocol::{AuthorityRewriter, coalesce_writes};
use super::settings::Settings;
use super::store::Store;
use super::threads::Threads;
use super::{attendance, compaction, lease, probes};
use super::{routes, tokens};
use crate::body_worker::BodyWorker;
use crate::listening::Activity;
use crate::listening::{self, SHORT_WAIT, new_runtime};
use crate::probes::answer_if_plain;
use crate::tls::{HANDSHAKE_TIMEOUT, Handshakes};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use margay_client::ClientError;
use margay_resources::kv::NAME_BYTES_MAX;
use margay_tls::HostRule;
use std::convert::Infallible;
use std::error::Error;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// An etcd proxy. It serves etcd's API from its *store*, a Margay keyspace that runs the state machine `kv`.
pub struct Door {
    store: Store,
    runtime: Runtime,
    listeners: Vec<(std::net::TcpListener, Port)>,
    /// Dropping these senders stops the threads that the door has started to serve connections and watches.
    _stop_signals: Vec<oneshot::Sender<()>>,
}

impl fmt::Debug for Door {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("Door")
            .field(&self.store.settings)
            .finish()
    }
}

impl Door {
    /// Connects to the cluster, and opens the keyspace. Blocks, so it must not be called in a Tokio task.
    ///
    /// # Errors
    /// Fails if the keyspace does not exist, does not run `kv`, or has more than one Raft group. Also
    /// fails if the cluster cannot be reached or refuses the connection.
    pub fn connect(mut settings: Settings) -> Result<Self, ClientError> {
        settings.latency = ClusterLatency::ask(&settings.addresses, settings.timeout);
        let runtime = new_runtime().map_err(|error| settings.not_reached(&error))?;
        let (threads, stop_signals) = Threads::start(runtime.handle().clone(), settings.threads)
            .map_err(|error| settings.not_reached(&error))?;
        let store = runtime.block_on(Box::pin(Store::connect(settings, threads)))?;
        Ok(Self {
            store,
            runtime,
            listeners: Vec::new(),
            _stop_signals: stop_signals,
        })
    }

    /// Returns the size of the keyspace and its size limit, as of the time when the door connected. Returns `None` if
    /// the keyspace had no leader.
    #[must_use]
    pub fn size_and_limit_bytes(&self) -> Option<(u64, u64)> {
        let stats = self.store.situation()?.standing;
        Some((stats.bytes, stats.bytes_max))
    }

    /// Returns a function for monitoring the door while `serve` runs. The function returns the reason if the keyspace
    /// has stopped answering and the door has failed to reconnect, and otherwise `None`.
    pub fn outage(&self) -> impl Fn() -> Option<String> + use<> {
        let outage = self.store.outage();
        move || outage.borrow().clone()
    }

    /// Adds a listener for etcd clients, besides the one that is passed to `serve`.
    pub fn listen_also(&mut self, listener: std::net::TcpListener) {
        self.listeners.push((listener, Port::Calls));
    }

    /// Adds a listener that serves only metrics and health probes, without TLS.
    pub fn listen_for_metrics(&mut self, listener: std::net::TcpListener) {
        self.listeners.push((listener, Port::Metrics));
    }

    /// Serves clients until `should_stop` returns true. The calling thread becomes one of the serving threads. At
    /// shutdown, streams are ended, and unary calls get a few seconds to finish.
    ///
    /// # Errors
    /// Fails if a listener cannot be used, if a thread cannot be started, or if a background task ends unexpectedly.
    pub fn serve(
        mut self,
        listener: std::net::TcpListener,
        should_stop: impl Fn() -> bool,
    ) -> io::Result<()> {
        self.listen_also(listener);
        let watch_runtime = self.store.threads.watch_runtime().clone();
        let settings = &self.store.settings;
        let handshakes = Handshakes::start(
            settings.tls.clone(),
            &["h2", "http/1.1"],
            settings.takes_tls12,
        )?;
        let (renewals, renewal_queue) = mpsc::channel(lease::IN_FLIGHT_MAX);
        let door_state = Arc::new(DoorState::new(self.store, renewals, BodyWorker::start()?));
        self.runtime.block_on(async {
            let [
                for_compaction,
                for_polling,
                for_watches,
                for_renewals,
                for_tokens,
                for_attendance,
            ] = [(); 6].map(|()| Arc::clone(&door_state));
            let (mut tasks, mut accepting) = (tokio::task::JoinSet::new(), Vec::new());
            for (listener, port) in self.listeners {
                listener.set_nonblocking(true)?;
                let (listener, door_state) =
                    (TcpListener::from_std(listener)?, Arc::clone(&door_state));
                let handshakes = handshakes.clone().filter(|_| port == Port::Calls);
                let policy = door_state.store.settings.hosts;
                let hosts = HostRule::new(listener.local_addr()?, handshakes.is_some(), policy);
                let accepted = accept((listener, port, hosts), handshakes, door_state);
                accepting.push(tasks.spawn(accepted));
            }
            tasks.spawn(async move { compaction::compact(&for_compaction.store).await });
            tasks.spawn(async move { for_polling.store.poll_status().await });
            tasks.spawn_on(
                async move { for_watches.hub.follow(&for_watches.store).await },
                &watch_runtime,
            );
            tasks.spawn(
                async move { lease::run_renewals(&for_renewals.store, renewal_queue).await },
            );
            tasks.spawn(async move { tokens::report_used(&for_tokens.store).await });
            let attending =
                tasks.spawn(async move { attendance::attend(&for_attendance.store).await });
            while !should_stop() {
                // Stop the door if a background task has ended. Otherwise watches or leases could stall while the door
                // seems healthy.
                if let Ok(Some(ended)) = timeout(SHORT_WAIT, tasks.join_next()).await {
                    return Err(io::Error::other(format!(
                        "a task of the door has ended: {ended:?}"
                    )));
                }
            }
            accepting.iter().for_each(AbortHandle::abort);
            attending.abort();
            door_state.stopping.send_replace(true);
            let _ = timeout(SHUTDOWN_GRACE, door_state.slots.drain()).await;
            tasks.abort_all();
            door_state.store.close().await;
            Ok(())
        })
    }
}

/// Accepts connections on one listener, and hands each to a serving thread. `handshakes` is `None` if the listener does
/// not use TLS.
async fn accept(
    (listener, port, hosts): (TcpListener, Port, HostRule),
    handshakes: Option<Arc<Handshakes>>,
    door_state: Arc<DoorState>,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        // Without vectored writes, a large response would be copied into a buffer that the memory budget does not
        // cover.
        .writev(true)
        .max_buf_size(2 * SMALL_BYTES_MAX);

    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(STALL_TIMEOUT)
        .keep_alive_timeout(STALL_TIMEOUT)
        .max_concurrent_streams(CONNECTION_STREAMS_MAX)
        // Allow a client to reset all its streams at once, as it does when all its calls time out together.
        .max_pending_accept_reset_streams(CONNECTION_STREAMS_MAX as usize)
        .max_send_buf_size(2 * SMALL_BYTES_MAX)
        .initial_stream_window_size(WINDOW_BYTES / 4)
        .initial_connection_window_size(WINDOW_BYTES)
        .auto_date_header(false);
    let (slots, first_byte_timeout) = (
        Arc::clone(&door_state.slots),
        handshakes
            .as_ref()
            .map_or(IDLE_TIMEOUT, |_| HANDSHAKE_TIMEOUT),
    );
    let dispatch = move |socket| {
        let (builder, handshakes, door_state) =
            (builder.clone(), handshakes.clone(), Arc::clone(&door_state));
        async move {
            let moved_state = Arc::clone(&door_state);
            let serve = move |socket: TcpStream| {
                Box::pin(async move {
                    let (client, slots) =
                        (socket.peer_addr().ok()?, Arc::clone(&moved_state.slots));
                    let (cause, reason) = Box::pin(serve_connection(
                        builder,
                        (socket, port, hosts),
                        handshakes,
                        moved_state,
                    ))
                    .await?;
                    slots.disconnects().record(client, cause, reason);
                    Some(())
                })
            };
            door_state.store.threads.serve(socket, serve).await
        }
    };
    listening::accept(listener, slots, first_byte_timeout, dispatch).await;
}

/// The reason why the door closed a connection: a single word for the metric's label, and a text for the log.
type Disconnect = (&'static str, String);

/// Serves a connection, including its TLS handshake. Returns the reason if the connection ended because of a problem
/// that is worth recording, such as a timeout or a protocol violation.
///
/// Returns `None` otherwise, for example if the client has gone, the door is stopping, or the connection was only a
/// plain HTTP health probe on a TLS port.
async fn serve_connection(
    builder: Builder<TokioExecutor>,
    (socket, port, hosts): (TcpStream, Port, HostRule),
    handshakes: Option<Arc<Handshakes>>,
    door_state: Arc<DoorState>,
) -> Option<Disconnect> {
    let local = (margay_tls::unmapped(socket.local_addr().ok()?), port, hosts);

    let Some(handshakes) = handshakes else {
        return serve_http(
            &builder,
            socket,
            Connection::new(local, Credential::Nothing, None, &door_state),
            door_state,
        )
        .await;
    };
    let settings = &door_state.store.settings;
    let socket = match settings.has_open_probes {
        true => answer_if_plain(socket, |uri| probes::status(uri, &door_state.store)).await?,
        false => socket,
    };
    let Some((mut stream, client)) = handshakes.accept(socket).await else {
        return Some(("handshake", "its handshake of TLS has failed".to_owned()));
    };
    let principal = settings
        .roles
        .as_ref()
        .map(|it| it.principal(client.chain.name()));
    let certificate = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(<[_]>::first)
        .filter(|_| settings.takes_common_names);
    let name = certificate.and_then(|it| margay_tls::common_name(it));
    let name = name.filter(|it| (1..=NAME_BYTES_MAX).contains(&it.len()));
    let credential = name.map_or(Credential::Nothing, |it| Credential::Name(it.into()));
    // The timeouts of HTTP/1 and HTTP/2 start only once the protocol is known, so wait for the first bytes here.
    let first_bytes = poll_fn(|context| Pin::new(&mut stream).poll_fill_buf(context).map_ok(drop));
    match timeout(IDLE_TIMEOUT, first_bytes).await {
        Ok(read) => read.ok()?,
        Err(_) => return Some(("timeout", "it has sent no request".to_owned())),
    }
    let connection = Connection::new(local, credential, principal.clone(), &door_state);
    let role_lost = async {
        match &principal {
            Some(principal) => principal.await_role_loss(&settings.keyspace).await,
            None => pending().await,
        }
    };
    // Close the connection, and with it its streams, if the client loses its role or its certificate is no longer
    // trusted. `role_lost` must be polled before the first call is served, because its first poll records the role that
    // it compares with later.
    tokio::select! {
        biased;
        () = role_lost => Some(("revoked", "its role was revoked".to_owned())),
        disconnect = serve_http(&builder, stream, connection, Arc::clone(&door_state)) => disconnect,
        () = handshakes.await_distrust(client) => {
            Some(("revoked", "its authority is trusted no more".to_owned()))
        }
    }
}

/// Serves HTTP/1 or HTTP/2 on a socket. The result has the same meaning as for `serve_connection`.
async fn serve_http(
    builder: &Builder<TokioExecutor>,
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    connection: Connection,
    door_state: Arc<DoorState>,
) -> Option<Disconnect> {
    let mut stopping = door_state.stopping.subscribe();

    let (hang_up, throttle) = (Arc::clone(&connection.hang_up), connection.throttle.clone());
    let (slots, activity) = (Arc::clone(&door_state.slots), Arc::new(Activity::default()));
    let (service_activity, traffic) = (Arc::clone(&activity), door_state.metrics.traffic());
    let service = service_fn(move |request| {
        let (call_guard, unread) = (service_activity.begin_call(), connection.unread.clone());
        let response = routes::respond(Arc::clone(&door_state), request, connection.clone());
        async move {
            let mut response = response.await;
            response.body_mut().attach(call_guard, &unread);
            Ok::<_, Infallible>(response)
        }
    });
    let serve = |socket| async move {
        let mut serving = pin!(builder.serve_connection(
            TokioIo::new(AuthorityRewriter::new(socket, throttle, traffic)),
            service
        ));
        tokio::select! {
            biased;
            ended = &mut serving => return classify_error(&*ended.err()?),
            _ = stopping.wait_for(|it| *it) => serving.as_mut().graceful_shutdown(),
        }
        // An error does not matter here, because the connection ends anyway.
        let _ = serving.await;
        None
    };
    tokio::select! {
        () = slots.await_eviction(&activity) => {
            Some(("displaced", "it is idle, and another needs its place".to_owned()))
        }
        disconnect = coalesce_writes(socket, serve) => disconnect.flatten(),
        () = hang_up.notified() => Some(("unread", "an answer was given up in its middle".to_owned())),
    }
}

/// Classifies the error that ended a connection as a timeout or a protocol violation. Returns `None` for any other
/// error, which usually means that the client has gone.
fn classify_error(error: &(dyn Error + 'static)) -> Option<Disconnect> {
    let error = error.downcast_ref::<hyper::Error>()?;
    let cause = match error.source() {
        _ if error.is_timeout() => "timeout",
        _ if error.is_parse() => "protocol",
        Some(source) if source.downcast_ref().is_some_and(h2::Error::is_library) => "protocol",
        _ => return None,
    };
    Some((cause, error.source().unwrap_or(error).to_string()))
}
