//! The configuration of a gateway (the JSON proxy).

use crate::Budget;
use margay_client::protocol::IdempotencyKey;
use margay_json::Catalog;
use margay_tls::HostPolicy;
use std::sync::Arc;
use std::time::Duration;

/// The configuration of a gateway, the proxy that serves state machines as JSON over HTTP and WebSockets.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses of the cluster's nodes, separated by commas.
    pub addresses: String,
    /// The name of the cluster. If it is set, the gateway skips the nodes of other clusters.
    pub cluster: Option<String>,
    /// The state machines that the gateway can call, with the schemas for converting their operations to and from JSON.
    pub catalog: Catalog,
    /// The timeout for a call to the cluster. A request can take longer, for example if it needs several calls. A
    /// command sent through a WebSocket has no timeout, and waits for as long as the WebSocket's session is open.
    pub timeout: Duration,
    /// How long a WebSocket client may go without answering pings, or without reading. After that, the WebSocket is
    /// closed.
    pub silence_max: Duration,
    /// The origins whose pages may call the gateway from a browser, such as `https://example.com`.
    pub origins: Vec<String>,
    /// The TLS certificate that the gateway presents to its clients. If the store also has trusted certificate
    /// authorities, clients must present certificates too. Connections to the cluster do not use this setting, but the
    /// process-wide TLS configuration.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// The roles that the cluster grants. If this is set, each caller gets only the rights that the cluster grants to
    /// the name in its certificate.
    pub roles: Option<Arc<crate::Roles>>,
    /// Whether a port that uses TLS also answers `/health` in plain HTTP, for health probes.
    pub has_open_probes: bool,
    /// The names in the `Host` header for which requests are served.
    pub hosts: HostPolicy,
    /// The memory budget that all callers share. The gateway derives its limits from it. In the worst case, the total
    /// memory use can exceed the budget.
    pub budget: Budget,
    /// How long a Raft group remembers an `Idempotency-Key` after its last use. The value is clamped to the range from
    /// one second to ten minutes.
    pub idempotency_time: Duration,
}

impl Settings {
    /// Returns the default settings for serving the machines in `catalog` from the nodes at `addresses`.
    #[must_use]
    pub fn new(addresses: &str, catalog: Catalog) -> Self {
        Self {
            addresses: addresses.to_owned(),
            cluster: None,
            catalog,
            timeout: margay_client::options::TIMEOUT,
            silence_max: Duration::from_secs(10),
            origins: Vec::new(),
            tls: None,
            roles: None,
            has_open_probes: false,
            hosts: HostPolicy::Auto,
            budget: Budget::default(),
            idempotency_time: IdempotencyKey::LIFETIME_MAX,
        }
    }
}
