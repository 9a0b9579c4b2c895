//! The configuration of a gateway (the JSON proxy).

use crate::Budget;
use margay_client::protocol::IdempotencyKey;
use margay_json::Catalog;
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
    /// The state machines that the gateway can call.
    pub catalog: Catalog,
    /// How long a request waits for the cluster. The commands of a WebSocket instead wait for as long as their session
    /// is open.
    pub timeout: Duration,
    /// How long a WebSocket client may fail to answer pings or to read. After that, the WebSocket and its session are
    /// closed.
    pub silence_max: Duration,
    /// The origins whose pages may call the gateway from a browser, such as `https://example.com`.
    pub origins: Vec<String>,
    /// The TLS certificate that the gateway presents to its clients. If it comes with trusted authorities, the clients
    /// need certificates too. Connections to the cluster use the TLS configuration of the process instead.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// The cluster's role grants. If they are set, each caller gets only the rights that the cluster grants to the name
    /// in its certificate.
    pub roles: Option<Arc<crate::Roles>>,
    /// Whether health probes are also answered in plain HTTP on a port that uses TLS.
    pub has_open_probes: bool,
    /// Whether a request is refused if its `Host` header names a host other than `localhost`, a subdomain of
    /// `localhost` or an IP address.
    pub refuses_other_hosts: bool,
    /// The memory budget that all callers share. The gateway derives its limits from it. In the worst case, the total
    /// memory use can exceed the budget.
    pub budget: Budget,
    /// Whether a POST is refused if its command acquires something, such as a lock, until its session ends. Ordinary
    /// POSTs to a group share one session, which does not end when a caller goes away.
    pub refuses_holding_posts: bool,
    /// Whether a request is refused if its URL selects another group than the key in its input does. Otherwise the
    /// response only has a warning.
    pub refuses_wrong_groups: bool,
    /// How long a group remembers an `Idempotency-Key` after its last use. The range is one second to ten minutes.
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
            refuses_other_hosts: false,
            budget: Budget::default(),
            refuses_holding_posts: false,
            refuses_wrong_groups: false,
            idempotency_time: IdempotencyKey::LIFETIME_MAX,
        }
    }
}
