//! The configuration of a door (the etcd proxy).

use super::cluster_latency::ClusterLatency;
use super::limits::RequestLimits;
use super::threads;
use crate::Budget;
use margay_client::ClientError;
use margay_tls::HostPolicy;
use margay_types::NodeId;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How much history a door (the etcd proxy) keeps when it compacts its keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retention {
    /// Keep the revisions that were written within this time.
    Time(Duration),
    /// Keep this number of revisions.
    Revisions(u64),
}

/// The configuration of a door (the etcd proxy).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses of the cluster's nodes, separated by commas.
    pub addresses: String,
    /// The name of the cluster. If it is set, the door skips the nodes of other clusters.
    pub cluster: Option<String>,
    /// The name of the keyspace to serve. It must run the state machine `kv`, and consist of one Raft group.
    pub keyspace: String,
    /// The URLs of all doors, with this door first. They are reported as etcd's member list. If this list is empty, the
    /// door reports only the address at which the client has reached it. If `node` is set, the member list comes from
    /// the cluster instead.
    pub advertise: Vec<String>,
    /// The interval between progress notifications. Such a notification reports the current revision to an idle watcher
    /// that has asked for it.
    pub progress_interval: Duration,
    /// How long the door waits for the cluster to answer a command or a query. One etcd call may need several of them.
    pub timeout: Duration,
    /// The TLS certificate that the door presents to etcd clients. If certificate authorities are configured with it,
    /// clients must present certificates too. This setting does not affect the connections to the cluster, which use
    /// the TLS configuration of the process.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// The roles that the Margay cluster has granted. If this is set, each etcd client is limited to the role that is
    /// granted to the name in its certificate.
    pub roles: Option<Arc<crate::Roles>>,
    /// Whether health probes are also answered in plain HTTP on a port that uses TLS.
    pub has_open_probes: bool,
    /// The names in the `Host` header for which HTTP/1 requests are served. Browsers use HTTP/2 only with TLS.
    pub hosts: HostPolicy,
    /// The limit on the memory that the door uses for all its clients together.
    pub budget: Budget,
    /// The number of threads that serve connections, from 1 to 64. The default is half the number of processors, but at
    /// least 2 and at most 8. On a host with a single processor it is 1.
    pub threads: usize,
    /// The maximum number of comparisons in a transaction, and of operations in each branch, like etcd's
    /// `--max-txn-ops`.
    pub txn_operations_max: usize,
    /// The maximum size of a put, a deletion or a transaction, like etcd's `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// Whether clients may use TLS 1.2 in addition to TLS 1.3.
    pub takes_tls12: bool,
    /// Whether the common name in a client's certificate identifies an etcd user, as with etcd's `--client-cert-auth`.
    pub takes_common_names: bool,
    /// How long an unused authentication token stays valid, like etcd's `--auth-token-ttl`. `None` means five minutes.
    /// The setting has no effect until the keyspace runs version 4 of `kv`.
    pub token_ttl_seconds: Option<u32>,
    /// Whether a client must log in to read the status, the member list and the alarms, as in etcd 3.7. This applies
    /// only while etcd's authentication is enabled.
    pub requires_login: bool,
    /// Whether a snapshot may be read from any replica while the keyspace has no leader. Such a snapshot may lack
    /// acknowledged writes.
    pub allows_stale_snapshot: bool,
    /// The Margay node in which this door runs, or `None` for a standalone door. If it is set, the member list has the
    /// nodes that run a door, and the door reports the health of this node's replica as its own.
    pub node: Option<NodeId>,
    /// How much history to keep. If this is set, the door periodically compacts older history.
    pub retention: Option<Retention>,
    /// The timing of the cluster, from which the door derives some timeouts. The door fills it in when it connects.
    pub(super) latency: ClusterLatency,
}

impl Settings {
    /// Returns the default settings for serving `keyspace` from the nodes at `addresses`.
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
            hosts: HostPolicy::Auto,
            budget: Budget::default(),
            threads: threads::default_count(),
            txn_operations_max: RequestLimits::DEFAULT.operations,
            request_bytes_max: RequestLimits::DEFAULT.write_bytes,
            takes_tls12: false,
            takes_common_names: false,
            token_ttl_seconds: None,
            requires_login: true,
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

    /// Returns the error that says that the cluster could not be reached.
    pub(super) fn not_reached(&self, reason: &dyn Display) -> ClientError {
        ClientError::NotReached {
            addresses: self.addresses.clone(),
            reason: reason.to_string(),
        }
    }
}
