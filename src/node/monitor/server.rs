//! Accepts the connections of the node's HTTP port. It limits their number and closes idle ones, so that slow or
//! numerous clients cannot lock out a health probe.

use super::node::elapsed_since;
use super::routes::Routes;
use super::tls::{HttpSocket, HttpTlsPolicy, negotiate_tls};
use crate::runtime::BootClock;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use margay_engine::limits::monitor::{HTTP_CONNECTIONS_MAX, HTTP_HEAD_BYTES_MAX, HTTP_IDLE};
use margay_engine::shard::Clock;
use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tokio::time::{sleep, timeout};

/// The longest wait for a new connection. After it, the accept loop checks for idle connections. The loop also pauses
/// this long after a failed `accept`.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(500);

struct Connection {
    task: JoinHandle<()>,
    /// The time at which the connection's last request began, or at which it was accepted if it has had no request.
    last_used_ns: Rc<Cell<u64>>,
}

/// Runs the accept loop, forever. If there are too many connections, closes the least recently used one.
pub(super) async fn serve(listener: TcpListener, routes: Rc<Routes>, tls: Option<HttpTlsPolicy>) {
    let mut connections: Vec<Connection> = Vec::new();
    let mut epoch = None;
    loop {
        let accepted = timeout(ACCEPT_TIMEOUT, listener.accept()).await;
        let previous_epoch = epoch;
        epoch = tls.as_ref().map(|it| it.store.current().epoch());
        // The epoch increases each time a certificate authority stops being trusted. All connections are then closed,
        // so that their clients must present their certificates again.
        let must_close = |it: &mut Connection| {
            it.task.is_finished()
                || elapsed_since(it.last_used_ns.get()) >= HTTP_IDLE
                || epoch != previous_epoch
        };
        let mut to_close: Vec<Connection> = connections.extract_if(.., must_close).collect();
        match accepted {
            Ok(Ok((socket, _))) => {
                connections.push(Connection::spawn(socket, &routes, tls.clone()))
            }
            // Most likely file descriptors or memory have run out. Pause instead of spinning.
            Ok(Err(_)) => sleep(ACCEPT_TIMEOUT).await,
            Err(_) => {}
        }
        if connections.len() > HTTP_CONNECTIONS_MAX {
            connections.sort_by_key(|it| it.last_used_ns.get());
            to_close.push(connections.remove(0));
        }
        for Connection { task, .. } in to_close {
            task.abort();
            // Wait for the aborted task, because its socket stays open until the task has ended.
            let _ = task.await;
        }
        // Let the connections' tasks run before the next `accept`. Otherwise a flood of new connections could evict a
        // connection whose request has already arrived.
        yield_now().await;
    }
}

impl Connection {
    fn spawn(socket: TcpStream, routes: &Rc<Routes>, tls: Option<HttpTlsPolicy>) -> Self {
        let last_used_ns = Rc::new(Cell::new(BootClock.now_ns()));
        let (routes, last_used) = (Rc::clone(routes), Rc::clone(&last_used_ns));
        let task = spawn_local(async move {
            let has_open_probes = tls.as_ref().is_some_and(|it| it.allows_plain_probes);
            let (socket, is_allowed) = match negotiate_tls(socket, tls).await {
                Some(HttpSocket::Allowed(socket)) => (socket, true),
                Some(HttpSocket::NeedsTls(socket)) => (socket, false),
                None => return,
            };
            let service = service_fn(move |request: Request<Incoming>| {
                last_used.set(BootClock.now_ns());
                let (routes, (head, _)) = (Rc::clone(&routes), request.into_parts());
                async move {
                    Ok::<_, Infallible>(match is_allowed {
                        true => routes.answer(&head).await,
                        false => routes.answer_without_tls(head.uri.path(), has_open_probes),
                    })
                }
            });
            let mut protocol = http1::Builder::new();
            protocol.max_buf_size(HTTP_HEAD_BYTES_MAX).half_close(true);
            // An error affects only this connection, and hyper has already sent an error response if it could.
            let _ = protocol
                .serve_connection(TokioIo::new(socket), service)
                .await;
        });
        Self { task, last_used_ns }
    }
}
