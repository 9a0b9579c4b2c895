//! Accepts TLS connections from the clients of the etcd proxy and the gateway, and detects when a client's certificate
//! is no longer trusted.

use crate::listening::new_thread;
use margay_tls::{Chain, ClientCertificates, Failure, Store, unmapped};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The time limit for a TLS handshake. A connection that exceeds it is closed, and so stops counting against the
/// connection limit.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// One interval with two uses:
///
/// * After a refused handshake is logged, further refusals within this interval are counted instead of logged. Their
///   number is logged at the end of the interval.
/// * Each connection checks this often that its certificate authority is still trusted.
const REFUSAL_LOG_AND_TRUST_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A client's certificate chain, and the *epoch* at which it was last verified. The epoch is a counter that rises when
/// a certificate authority is removed from the trusted ones.
pub(crate) struct VerifiedClient {
    pub(crate) chain: Chain,
    epoch: u64,
}

/// Returns the name, the description and the value of each certificate metric. The metrics cover the proxy's server
/// certificates (`for_callers`), and the client certificates with which it connects to the cluster.
pub(crate) fn metrics(for_callers: Option<&Store>) -> Vec<(&'static str, &'static str, usize)> {
    let for_cluster = margay_client::tls::default_store();
    let stores = || for_callers.into_iter().chain(for_cluster.as_deref());
    let Some(expiry) = stores()
        .map(|it| it.current().first_to_expire().expiry_seconds())
        .min()
    else {
        return Vec::new();
    };
    let has_problem =
        |it: &&Store| it.refusal().is_some() || it.current().expiry_warning().is_some();
    vec![
        (
            "certificate_expiry_timestamp_seconds",
            "When the first of its certificates expires",
            usize::try_from(expiry).unwrap_or(usize::MAX),
        ),
        (
            "certificate_problems",
            "Its certificates that expire soon, or whose successors were refused",
            stores().filter(has_problem).count(),
        ),
    ]
}

/// Runs TLS handshakes on a separate thread, so that they do not delay other work, such as requests and the renewal of
/// etcd leases.
pub(crate) struct Handshakes {
    store: Arc<Store>,
    /// The protocols that are offered through ALPN.
    protocols: &'static [&'static str],
    allows_tls12: bool,
    thread: Handle,
    _keep_alive: oneshot::Sender<()>,
    /// The number of handshakes refused in the current `REFUSAL_LOG_AND_TRUST_CHECK_INTERVAL`, including the refusal
    /// that was logged.
    refusal_count: Arc<AtomicU64>,
}

impl Handshakes {
    /// Starts the handshake thread. Returns `None` if there is no certificate store, which means that TLS is off.
    pub(crate) fn start(
        store: Option<Arc<Store>>,
        protocols: &'static [&'static str],
        allows_tls12: bool,
    ) -> std::io::Result<Option<Arc<Self>>> {
        let Some(store) = store else {
            return Ok(None);
        };
        let (thread, keep_alive) = new_thread("handshakes")?;
        Ok(Some(Arc::new(Self {
            store,
            protocols,
            allows_tls12,
            thread,
            _keep_alive: keep_alive,
            refusal_count: Arc::default(),
        })))
    }

    /// Performs the handshake, and returns the connection with the client's certificate chain. Clients must present a
    /// certificate if trusted authorities are configured. Returns `None` if the handshake fails or times out.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
    ) -> Option<(TlsStream<TcpStream>, VerifiedClient)> {
        let (credentials, client) = (self.store.current(), unmapped(socket.peer_addr().ok()?));
        let server = match self.allows_tls12 {
            true => credentials.server_from_tls12(self.protocols),
            false => credentials.server(ClientCertificates::Required, self.protocols),
        };
        let accept = TlsAcceptor::from(server).accept(socket);
        let task = self.thread.spawn(timeout(HANDSHAKE_TIMEOUT, accept));
        let error = match task.await.ok()?.ok()? {
            Ok(stream) => {
                let (chain, epoch) = (Chain::of(stream.get_ref().1), credentials.epoch());
                return Some((stream, VerifiedClient { chain, epoch }));
            }
            Err(error) => error,
        };
        // An error that is not a TLS error only means that the client disconnected, and is not logged.
        let cause = Failure::of(error.get_ref()?.downcast_ref()?, credentials.certificate());
        if self.refusal_count.fetch_add(1, Ordering::Relaxed) == 0 {
            tracing::warn!(%client, "connection refused: {cause}");
            let refusal_count = Arc::clone(&self.refusal_count);
            self.thread.spawn(async move {
                sleep(REFUSAL_LOG_AND_TRUST_CHECK_INTERVAL).await;
                if let count @ 1.. = refusal_count.swap(0, Ordering::Relaxed) - 1 {
                    tracing::warn!(count, "more connections were refused");
                }
            });
        }
        None
    }

    /// Completes when the client's certificate chain is no longer trusted.
    pub(crate) async fn await_distrust(&self, mut client: VerifiedClient) {
        loop {
            sleep(REFUSAL_LOG_AND_TRUST_CHECK_INTERVAL).await;
            let credentials = self.store.current();
            if std::mem::replace(&mut client.epoch, credentials.epoch()) == credentials.epoch() {
                continue;
            }
            let chain = client.chain.clone();
            if !self
                .thread
                .spawn(async move { credentials.trusts(&chain) })
                .await
                .unwrap_or(false)
            {
                return tracing::warn!(
                    name = client.chain.name(),
                    "a connection is closed, because its authority is trusted no more"
                );
            }
        }
    }
}
