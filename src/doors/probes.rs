//! Answers health probes in plain HTTP on a port that otherwise uses TLS. Probes come from a kubelet or a load
//! balancer, which has no client certificate for the TLS handshake.

use crate::tls::HANDSHAKE_TIMEOUT;
use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::future::ready;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The buffer size for the head of a request. This is the minimum that hyper allows.
const HEAD_BYTES_MAX: usize = 8 << 10;

/// Returns the socket if the client starts a TLS handshake. Otherwise answers one plain HTTP request, and returns
/// `None`. The response has no body. Its status is the result of `probe`, or 400 if `probe` returns `None`.
pub(crate) async fn answer_if_plain(
    socket: TcpStream,
    probe: impl Fn(&Uri) -> Option<StatusCode>,
) -> Option<TcpStream> {
    let mut first_byte = [0];
    socket.peek(&mut first_byte).await.ok()?;
    if margay_tls::begins_handshake(&first_byte) {
        return Some(socket);
    }
    let service = service_fn(move |request: Request<Incoming>| {
        let mut response = Response::new(Empty::<Bytes>::new());
        *response.status_mut() = probe(request.uri()).unwrap_or(StatusCode::BAD_REQUEST);
        ready(Ok::<_, Infallible>(response))
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(socket), service);
    // Errors are caused by the client, and can be ignored.
    let _ = timeout(HANDSHAKE_TIMEOUT, Box::pin(connection)).await;
    None
}
