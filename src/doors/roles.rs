//! Checks the roles of the callers of a proxy (the etcd proxy or the JSON gateway).
//!
//! A *principal* is the name in a certificate. A *grant* gives a principal a role in a keyspace. The cluster stores the
//! grants, but it sees only the proxy's principal, and not those of the callers. The proxy must therefore check its
//! callers itself. No caller can get more rights than the proxy has.
//!
//! The proxy fetches the grants about twice a second, and asks the nodes in turn. If it reaches no node, it keeps using
//! the last grants that it knows.

use margay_client::clock::now_ns;
use margay_client::operator::{Deadline, Line, OperatorError, ask_cluster};
use margay_types::ClusterId;
use margay_wire::admin::access::{AccessTable, CallersRequest, Role};
use margay_wire::admin::{KnownNodesRequest, MapRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// A warning is logged each time this many polls in a row have failed.
const FAILURES_PER_WARNING: u64 = 30;
/// The cluster map (the list of nodes) is fetched once in this many polls, and on each new connection.
const POLLS_PER_MAP_REFRESH: usize = 23;
/// The minimum time between two log lines about denied access.
const DENIAL_LOG_INTERVAL_NS: u64 = 1_000_000_000;

/// A copy of the roles that a cluster grants to its principals. A background thread keeps the copy up to date.
#[derive(Debug)]
pub struct Roles {
    grants: watch::Sender<Grants>,
    /// No denied access is logged before this time.
    quiet_until_ns: AtomicU64,
}

#[derive(Debug, Default)]
struct Grants {
    table: AccessTable,
    /// The number of forced recoveries of the cluster's metadata, or 0 for the table that was read at startup. A forced
    /// recovery restarts a Raft group that has lost its quorum, and can lower the revision of `table`. Two tables are
    /// therefore compared by this count first, and then by revision.
    recovery_count: usize,
    /// The principals that are administrators in the configuration of every responding node. Removing a name from one
    /// node's configuration is thus enough: it takes effect when that node has restarted and been polled.
    administrators: Vec<String>,
}

/// A caller, identified by the name in its certificate.
#[derive(Debug)]
pub(crate) struct Principal {
    /// The name in the certificate. It is empty if the certificate has no name, and then matches no grant.
    name: String,
    roles: Arc<Roles>,
}

/// Polls the nodes in turn for the grants, and follows the nodes that join and leave the cluster.
struct GrantPoller {
    cluster: ClusterId,
    /// The configured node addresses.
    endpoints: Vec<String>,
    /// The node addresses from the latest cluster map.
    member_addresses: Vec<String>,
    /// The nodes that answered their latest poll, by address. Each value is the connection to the node, and the
    /// administrators that the node reported.
    connections: BTreeMap<String, (Line, Vec<String>)>,
    /// The number of polls so far, which selects the next node.
    poll_count: usize,
}

impl Roles {
    /// Reads the grants from the cluster at these endpoints, and starts a thread that keeps them up to date.
    ///
    /// # Errors
    /// Fails if no node returns the cluster map and the grants within `timeout`.
    pub fn follow(endpoints: Vec<String>, timeout: Duration) -> Result<Arc<Self>, OperatorError> {
        let deadline = Deadline::after(timeout);
        let map = ask_cluster(&endpoints, &MapRequest, deadline)?;
        let initial = ask_cluster(&endpoints, &CallersRequest::default(), deadline)?;
        let grants = Grants {
            table: initial.table.unwrap_or_default(),
            recovery_count: 0,
            administrators: initial.administrators,
        };
        let roles = Arc::new(Self {
            grants: watch::Sender::new(grants),
            quiet_until_ns: AtomicU64::new(0),
        });
        let member_addresses = map.nodes.into_iter().map(|it| it.address).collect();
        let poller = GrantPoller {
            cluster: map.cluster,
            member_addresses,
            endpoints,
            connections: BTreeMap::new(),
            poll_count: 0,
        };
        let weak_roles = Arc::downgrade(&roles);
        let started = thread::Builder::new()
            .name("roles".to_owned())
            .spawn(move || poller.run(&weak_roles));
        started.expect("a process that starts can have a thread");
        Ok(roles)
    }

    /// Returns the principal for a caller whose certificate has this name.
    pub(crate) fn principal(self: &Arc<Self>, name: Option<String>) -> Arc<Principal> {
        Arc::new(Principal {
            name: name.unwrap_or_default(),
            roles: Arc::clone(self),
        })
    }
}

impl GrantPoller {
    /// Polls the nodes until `roles` is dropped.
    fn run(mut self, roles: &Weak<Roles>) {
        let mut failed_count = 0;
        while let Some(asked) = roles.upgrade().map(|it| self.poll_next_node(&it.grants)) {
            failed_count = if asked.is_ok() { 0 } else { failed_count + 1 };
            if let Some(error) = asked
                .err()
                .filter(|_| failed_count % FAILURES_PER_WARNING == 0)
            {
                tracing::warn!(
                    "callers keep their last roles, because no node tells the grants: {error}"
                );
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Polls the next node, and updates `grants` from its response.
    fn poll_next_node(&mut self, grants: &watch::Sender<Grants>) -> Result<(), OperatorError> {
        let deadline = Deadline::after(POLL_TIMEOUT);
        let (mut connection, mut asked) =
            (self.next_connection(deadline)?, CallersRequest::default());
        let previous = {
            let grants = grants.borrow();
            (grants.recovery_count, grants.table.revision)
        };
        asked.known = Some(previous.1);
        let response = connection.ask(&asked, deadline)?;
        if let Some(table) = response.table {
            let recovery_count = connection
                .ask(&KnownNodesRequest, deadline)?
                .table
                .revision
                .history
                .recoveries()
                .len();
            // Ignore older grants. They come from a node that lags behind, or from a node that was left out of a forced
            // recovery.
            if (recovery_count, table.revision) > previous {
                grants.send_modify(|it| (it.recovery_count, it.table) = (recovery_count, table));
            }
        }
        let mut administrators = response.administrators.clone();
        administrators.retain(|name| {
            self.connections
                .values()
                .all(|(_, reported)| reported.contains(name))
        });
        grants.send_if_modified(|it| {
            std::mem::replace(&mut it.administrators, administrators) != it.administrators
        });
        self.connections.insert(
            connection.address().to_owned(),
            (connection, response.administrators),
        );
        Ok(())
    }

    /// Returns a connection to the next node, and refreshes `member_addresses` if that is due. The connection is taken
    /// out of `connections`, and the caller puts it back if the poll succeeds.
    fn next_connection(&mut self, deadline: Deadline) -> Result<Line, OperatorError> {
        let addresses: BTreeSet<&String> = self
            .endpoints
            .iter()
            .chain(&self.member_addresses)
            .collect();
        self.connections
            .retain(|address, _| addresses.contains(address));
        self.poll_count += 1;
        let address = addresses
            .iter()
            .nth(self.poll_count % addresses.len())
            .map(|it| (*it).clone())
            .expect("an endpoint has answered");
        let existing = self
            .connections
            .remove(&address)
            .map(|(connection, _)| connection);
        let needs_map = existing.is_none() || self.poll_count.is_multiple_of(POLLS_PER_MAP_REFRESH);
        let mut connection = existing.unwrap_or_else(|| Line::to(address.clone()));
        if needs_map {
            let map = connection.ask(&MapRequest, deadline)?;
            if map.cluster != self.cluster {
                return Err(OperatorError::OtherCluster { address });
            }
            self.member_addresses = map.nodes.into_iter().map(|it| it.address).collect();
        }
        Ok(connection)
    }
}

impl Principal {
    /// Returns whether the principal has an explicit grant of the role `backup`. A higher role does not count.
    #[cfg(feature = "etcd")]
    pub(crate) fn has_backup_role(&self) -> bool {
        self.roles
            .grants
            .borrow()
            .table
            .of(&self.name)
            .any(|it| it.role == Role::Backup)
    }

    /// Returns the principal's role in the keyspace.
    pub(crate) fn role_in(&self, keyspace: &str) -> Option<Role> {
        self.role_according_to(&self.roles.grants.borrow(), keyspace)
    }

    /// Returns the principal's role in the keyspace, according to the given grants.
    fn role_according_to(&self, current_grants: &Grants, keyspace: &str) -> Option<Role> {
        match current_grants.administrators.contains(&self.name) {
            true => Some(Role::Admin),
            false => current_grants.table.role_in(&self.name, keyspace),
        }
    }

    /// Checks that the principal has at least `role` in the keyspace. `Role::Backup` is the lowest role, so asking for
    /// it means asking for any role. The error names the missing role. It is also logged, at a limited rate.
    pub(crate) fn require_role(&self, role: Role, keyspace: &str) -> Result<(), String> {
        if self.role_in(keyspace) >= Some(role) {
            return Ok(());
        }
        let needed = if role == Role::Backup {
            "a role".to_owned()
        } else {
            format!("the role {role}")
        };
        let text = format!(
            "{} needs {needed} on {}",
            self.name,
            keyspace.escape_debug()
        );
        if now_ns() >= self.roles.quiet_until_ns.load(Relaxed) {
            self.roles
                .quiet_until_ns
                .store(now_ns() + DENIAL_LOG_INTERVAL_NS, Relaxed);
            tracing::warn!(code = "M277", "access is denied: {text}");
        }
        Err(text)
    }

    /// Completes when the principal no longer has at least `role` in the keyspace.
    pub(crate) async fn await_role_below(&self, role: Role, keyspace: &str) {
        let mut grants = self.roles.grants.subscribe();
        let _ = grants
            .wait_for(|it| self.role_according_to(it, keyspace) < Some(role))
            .await;
    }

    /// Completes when the principal's role in the keyspace is lowered or revoked.
    #[cfg(feature = "etcd")]
    pub(crate) async fn await_role_loss(&self, keyspace: &str) {
        let (mut grants, mut previous) = (self.roles.grants.subscribe(), None);
        let has_lost = |it: &Grants| {
            let current_role = self.role_according_to(it, keyspace);
            current_role < std::mem::replace(&mut previous, current_role)
        };
        let _ = grants.wait_for(has_lost).await;
        tracing::info!(
            principal = self.name,
            "a connection is closed, because its role was revoked or lowered"
        );
    }
}
