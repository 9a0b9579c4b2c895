//! What a gateway serves, and how.

use crate::Budget;
use margay_client::protocol::IdempotencyKey;
use margay_json::Catalog;
use std::sync::Arc;
use std::time::Duration;

/// The settings of a gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses of nodes, with commas between them.
    pub addresses: String,
    /// The name of the cluster, if nodes of another one are to be passed over.
    pub cluster: Option<String>,
    /// The machines that it can call.
    pub catalog: Catalog,
    /// How long a request waits for the cluster. The commands of a WebSocket wait for as long as their session lives.
    pub timeout: Duration,
    /// A WebSocket whose client neither answers pings nor reads for this long is closed, and its session with it.
    pub silence_max: Duration,
    /// The origins whose pages may call from a browser, such as `https://example.com`.
    pub origins: Vec<String>,
    /// The certificate for its clients. If it comes with authorities, they need certificates, too. Towards the cluster,
    /// a gateway uses the TLS of its process.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// With these, each caller gets just what the cluster grants to the name in its certificate.
    pub roles: Option<Arc<crate::Roles>>,
    /// Whether probes are answered in plain text, although the port has TLS.
    pub has_open_probes: bool,
    /// Whether only requests for localhost or an IP address are answered.
    pub refuses_other_hosts: bool,
    /// The memory for all that its callers cause.
    pub budget: Budget,
    /// Whether a command that holds something for its session is refused by POST, whose callers share one session.
    pub refuses_holding_posts: bool,
    /// Whether an input is refused, and not only warned of, if the URL has chosen another group than that of its key.
    pub refuses_wrong_groups: bool,
    /// How long a group remembers an `Idempotency-Key` after its last use: from a second to ten minutes.
    pub idempotency_time: Duration,
}

impl Settings {
    /// The default settings.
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
