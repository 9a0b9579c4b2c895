//! Performs the TLS handshake for the node's HTTP port. TLS and plain text share the port, and the first byte of a
//! connection shows which of them the client uses.

use crate::runtime::BootClock;
use margay_engine::codes::Code;
use margay_engine::shard::Clock;
use margay_tls::{ClientCertificates, Failure, Store, begins_handshake, unmapped};
use std::cell::Cell;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The minimum time between two log messages of one thread about failed handshakes.
const REFUSAL_LOG_INTERVAL_NS: u64 = 2_000_000_000;

thread_local! {
    /// The time before which this thread logs no further failed handshake.
    static QUIET_UNTIL_NS: Cell<u64> = const { Cell::new(0) };
}

/// The TLS settings of the HTTP port, which determine the clients that it serves.
#[derive(Clone)]
pub struct HttpTlsPolicy {
    /// The node's certificate, key and trusted authorities, which can be reloaded.
    pub store: Arc<Store>,
    /// Whether TLS clients must present a certificate.
    pub clients: ClientCertificates,
    /// Whether connections without TLS are served too.
    pub allows_plain: bool,
    /// Whether the health probes (`/livez` and `/readyz`) are answered in plain text even if `allows_plain` is false.
    pub allows_plain_probes: bool,
}

/// A byte stream, with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

/// A connection that is ready for HTTP. The variant says whether its requests may be served.
pub(super) enum HttpSocket {
    /// A connection, with or without TLS, whose requests may be served.
    Allowed(Box<dyn Socket>),
    /// A plain-text connection to a port that requires TLS. Its requests are refused, except for health probes if
    /// `allows_plain_probes` is set.
    NeedsTls(Box<dyn Socket>),
}

/// Detects whether a new connection uses TLS, and if so performs the handshake. Without a `policy`, the connection is
/// served in plain text.
///
/// Returns `None` if the connection or the handshake fails. A client whose handshake is refused gets a TLS alert with
/// the reason.
pub(super) async fn negotiate_tls(
    socket: TcpStream,
    policy: Option<HttpTlsPolicy>,
) -> Option<HttpSocket> {
    let Some(policy) = policy else {
        return Some(HttpSocket::Allowed(Box::new(socket)));
    };
    let mut first_byte = [0];
    socket.peek(&mut first_byte).await.ok()?;
    if !begins_handshake(&first_byte) {
        return Some(match policy.allows_plain {
            true => HttpSocket::Allowed(Box::new(socket)),
            false => HttpSocket::NeedsTls(Box::new(socket)),
        });
    }
    let credentials = policy.store.current();
    let acceptor = TlsAcceptor::from(credentials.server(policy.clients, &["http/1.1"]));
    let client = unmapped(socket.peer_addr().ok()?);
    let error = match acceptor.accept(socket).await {
        Ok(stream) => return Some(HttpSocket::Allowed(Box::new(stream))),
        Err(error) => error,
    };
    // Each `?` returns without logging if the error is not a TLS error. Such an error usually means that the client has
    // disconnected.
    let cause = Failure::of(error.get_ref()?.downcast_ref()?, credentials.certificate());
    let now_ns = BootClock.now_ns();
    if now_ns >= QUIET_UNTIL_NS.get() {
        QUIET_UNTIL_NS.set(now_ns + REFUSAL_LOG_INTERVAL_NS);
        tracing::warn!(code = %Code::TlsRefused, "HTTP connection refused: {client}: {cause}");
    }
    None
}
