//! What a door serves, and how.

use super::cluster_latency::ClusterLatency;
use super::limits::RequestLimits;
use super::threads;
use crate::Budget;
use margay_client::ClientError;
use margay_types::NodeId;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How much history a door leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retention {
    /// That of this time.
    Time(Duration),
    /// So many revisions.
    Revisions(u64),
}

/// What a door serves, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses of nodes, with commas between them.
    pub addresses: String,
    /// The name of the cluster, if nodes of another one are to be passed over.
    pub cluster: Option<String>,
    /// A keyspace of the machine `kv`, with one group.
    pub keyspace: String,
    /// The URLs of all doors, this one first. Without any, the door names the address at which a client has reached it.
    pub advertise: Vec<String>,
    /// How often a quiet watcher that asks for it is told the revision.
    pub progress_interval: Duration,
    /// How long a request waits for the cluster.
    pub timeout: Duration,
    /// The certificate for the clients of etcd. If it comes with authorities, they need certificates, too. Towards the
    /// cluster, a door uses the TLS of its process.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// With these, each caller gets just what the cluster grants to the name in its certificate.
    pub roles: Option<Arc<crate::Roles>>,
    /// Whether probes are answered in plain text, although the port has TLS.
    pub has_open_probes: bool,
    /// The memory for all that its callers cause.
    pub budget: Budget,
    /// The threads that serve connections, from 1 to 64. By default, half of the processors, from 2 to 8.
    pub threads: usize,
    /// The comparisons or operations of one branch of a transaction, as etcd's `--max-txn-ops`.
    pub txn_operations_max: usize,
    /// The size of one write, as etcd's `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// Whether clients may speak TLS 1.2, too.
    pub takes_tls12: bool,
    /// Whether the common name in a client's certificate is a user, as with etcd's `--client-cert-auth`.
    pub takes_common_names: bool,
    /// How long an idle token is valid, as etcd's `--auth-token-ttl`. By default, five minutes.
    pub token_ttl_seconds: Option<u32>,
    /// Whether the status, the members and the alarms need a user while users are enabled, as in etcd 3.7.
    pub requires_login: bool,
    /// Whether a snapshot comes from any replica while the store has no leader.
    pub allows_stale_snapshot: bool,
    /// The node that has started the door. Members and health then come from the cluster.
    pub node: Option<NodeId>,
    /// With this, the door compacts older history.
    pub retention: Option<Retention>,
    /// The door fills this in when it connects.
    pub(super) latency: ClusterLatency,
}

impl Settings {
    /// The default settings for a keyspace.
    #[must_use]
    pub fn new(addresses: &str, keyspace: &str) -> Self {
        Self {
            addresses: addresses.to_owned(),
            cluster: None,
            keyspace: keyspace.to_owned(),
            advertise: Vec::new(),
            progress_interval: Duration::from_secs(5),
            timeout: margay_client::options::TIMEOUT,
            tls: None,
            roles: None,
            has_open_probes: false,
            budget: Budget::default(),
            threads: threads::default_count(),
            txn_operations_max: RequestLimits::DEFAULT.operations,
            request_bytes_max: RequestLimits::DEFAULT.write_bytes,
            takes_tls12: false,
            takes_common_names: false,
            token_ttl_seconds: None,
            requires_login: false,
            allows_stale_snapshot: false,
            node: None,
            retention: None,
            latency: ClusterLatency::default(),
        }
    }

    pub(super) const fn limits(&self) -> RequestLimits {
        RequestLimits {
            write_bytes: self.request_bytes_max,
            operations: self.txn_operations_max,
        }
    }

    pub(super) fn not_reached(&self, reason: &dyn Display) -> ClientError {
        ClientError::NotReached {
            addresses: self.addresses.clone(),
            reason: reason.to_string(),
        }
    }
}
