//! TLS towards the clients of etcd.

use super::limits::{HANDSHAKE_TIME, REFUSALS_PAUSE};
use margay_tls::{ClientCertificates, Failure, Store};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Does handshakes on a thread of their own, so that they hold up no request or renewal.
pub(super) struct Handshakes {
    store: Arc<Store>,
    thread: Handle,
    /// The number of refusals since the pause after a line of the log began.
    refused: Arc<AtomicU64>,
}

impl Handshakes {
    pub(super) fn new(store: Arc<Store>, thread: Handle) -> Self {
        Self {
            store,
            thread,
            refused: Arc::default(),
        }
    }

    /// Returns the connection with the epoch of its credentials. Clients need certificates if there are authorities.
    pub(super) async fn accept(&self, socket: TcpStream) -> Option<(TlsStream<TcpStream>, u64)> {
        let (credentials, client) = (self.store.current(), socket.peer_addr().ok()?);
        let server = credentials.server(ClientCertificates::Required, &["h2", "http/1.1"]);
        let accept = TlsAcceptor::from(server).accept(socket);
        let task = self.thread.spawn(timeout(HANDSHAKE_TIME, accept));
        let error = match task.await.ok()?.ok()? {
            Ok(stream) => return Some((stream, credentials.epoch())),
            Err(error) => error,
        };
        // Otherwise the client has only left.
        let cause = Failure::of(error.get_ref()?.downcast_ref()?, credentials.certificate());
        if self.refused.fetch_add(1, Ordering::Relaxed) == 0 {
            tracing::warn!(%client, "connection refused: {cause}");
            let refused = Arc::clone(&self.refused);
            self.thread.spawn(async move {
                sleep(REFUSALS_PAUSE).await;
                if let count @ 1.. = refused.swap(0, Ordering::Relaxed) - 1 {
                    tracing::warn!(count, "more connections were refused");
                }
            });
        }
        None
    }

    /// Ends when an authority of this epoch is trusted no more.
    pub(super) async fn distrust(&self, epoch: u64) {
        while self.store.current().epoch() == epoch {
            sleep(REFUSALS_PAUSE).await;
        }
    }
}
