//! Gives each caller of a door just what the cluster grants to the name in its certificate.
//!
//! The door asks the nodes in turn for the grants, twice a second. It still acts as its own principal, so nobody gets
//! more than that has. A door that reaches no node goes by the last grants that it knows, as a node does.

use margay_client::clock::now_ns;
use margay_client::operator::{Deadline, Line, OperatorError, ask_cluster};
use margay_types::ClusterId;
use margay_wire::admin::MapRequest;
use margay_wire::admin::access::{Callers, CallersRequest, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use tokio::sync::watch;

const PAUSE: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(1);
/// Older grants are those of a node that is behind. After so many answers with no others, group 0 was recovered.
const OLDER_MAX: u32 = 120;
/// The log tells of each so many failures in a row.
const FAILED_TOLD: u64 = 30;
/// The members are read again after so many turns.
const MAP_TURNS: usize = 23;
/// After a denial is logged, others are not for this time.
const DENIALS_PAUSE_NS: u64 = 1_000_000_000;

/// The grants of a cluster, kept up to date.
#[derive(Debug)]
pub struct Roles {
    known: watch::Sender<Callers>,
    quiet_until_ns: AtomicU64,
}

/// The holder of a certificate.
#[derive(Debug)]
pub(crate) struct Principal {
    /// Empty if the certificate has no name. No grant has such a principal.
    name: String,
    roles: Arc<Roles>,
}

impl Roles {
    /// Reads the grants from one of these nodes, and follows them on a thread of its own.
    ///
    /// # Errors
    /// No node has told them in time.
    pub fn follow(addresses: Vec<String>, patience: Duration) -> Result<Arc<Self>, OperatorError> {
        let deadline = Deadline::after(patience);
        let (map, first) = (
            ask_cluster(&addresses, &MapRequest, deadline)?,
            ask_cluster(&addresses, &CallersRequest::default(), deadline)?,
        );
        let nodes = Nodes {
            cluster: map.cluster,
            members: Vec::new(),
            endpoints: addresses,
            lines: BTreeMap::new(),
            turn: 0,
        };
        let roles = Arc::new(Self {
            known: watch::Sender::new(first.unwrap_or_default()),
            quiet_until_ns: AtomicU64::new(0),
        });
        let own = Arc::downgrade(&roles);
        let started = thread::Builder::new()
            .name("roles".to_owned())
            .spawn(move || poll(&own, nodes));
        started.expect("a process that starts can have a thread");
        Ok(roles)
    }

    pub(crate) fn of(self: &Arc<Self>, name: Option<String>) -> Arc<Principal> {
        Arc::new(Principal {
            name: name.unwrap_or_default(),
            roles: Arc::clone(self),
        })
    }
}

fn poll(roles: &Weak<Roles>, mut nodes: Nodes) {
    let (mut older_count, mut failed_count) = (0, 0);
    while let Some(roles) = roles.upgrade() {
        let mut asked = CallersRequest::default();
        let known = roles.known.borrow().table.revision;
        asked.known = Some(known);
        let told = nodes.ask_next(&asked);
        failed_count = if told.is_ok() { 0 } else { failed_count + 1 };
        match told {
            Ok(Some(older)) if older.table.revision < known && older_count < OLDER_MAX => {
                older_count += 1
            }
            Ok(callers) => {
                older_count = 0;
                callers
                    .into_iter()
                    .for_each(|it| _ = roles.known.send_replace(it));
            }
            Err(error) if failed_count % FAILED_TOLD == 0 => tracing::warn!(
                "callers keep their last roles, because no node tells the grants: {error}"
            ),
            Err(_) => {}
        }
        drop(roles);
        thread::sleep(PAUSE);
    }
}

/// The nodes of the cluster, however they come and go.
struct Nodes {
    cluster: ClusterId,
    endpoints: Vec<String>,
    members: Vec<String>,
    lines: BTreeMap<String, Line>,
    turn: usize,
}

impl Nodes {
    fn ask_next(&mut self, asked: &CallersRequest) -> Result<Option<Callers>, OperatorError> {
        let all: BTreeSet<&String> = self.endpoints.iter().chain(&self.members).collect();
        self.lines.retain(|address, _| all.contains(address));
        self.turn += 1;
        let address = all
            .iter()
            .nth(self.turn % all.len())
            .map(|it| (*it).clone())
            .expect("an endpoint has answered");
        let (known, deadline) = (self.lines.remove(&address), Deadline::after(PATIENCE));
        let needs_map = known.is_none() || self.turn.is_multiple_of(MAP_TURNS);
        let mut line = known.unwrap_or_else(|| Line::to(address.clone()));
        if needs_map {
            let map = line.ask(&MapRequest, deadline)?;
            if map.cluster != self.cluster {
                return Err(OperatorError::OtherCluster { address });
            }
            self.members = map.nodes.into_iter().map(|it| it.address).collect();
        }
        let told = line.ask(asked, deadline)?;
        self.lines.insert(address, line);
        Ok(told)
    }
}

impl Principal {
    pub(crate) fn role_in(&self, keyspace: &str) -> Option<Role> {
        self.role_by(&self.roles.known.borrow(), keyspace)
    }

    fn role_by(&self, callers: &Callers, keyspace: &str) -> Option<Role> {
        match callers.administrators.contains(&self.name) {
            true => Some(Role::Admin),
            false => callers.table.role_in(&self.name, keyspace),
        }
    }

    /// Checks for a role. The error says what is lacking, and so does the log.
    pub(crate) fn demand(&self, role: Role, keyspace: &str) -> Result<(), String> {
        if self.role_in(keyspace) >= Some(role) {
            return Ok(());
        }
        let text = format!(
            "{} needs the role {role} on {}",
            self.name,
            keyspace.escape_debug()
        );
        if now_ns() >= self.roles.quiet_until_ns.load(Relaxed) {
            self.roles
                .quiet_until_ns
                .store(now_ns() + DENIALS_PAUSE_NS, Relaxed);
            tracing::warn!(code = "M277", "access is denied: {text}");
        }
        Err(text)
    }

    /// Ends when it has less than this role.
    pub(crate) async fn falls_below(&self, role: Role, keyspace: &str) {
        let mut known = self.roles.known.subscribe();
        let _ = known
            .wait_for(|it| self.role_by(it, keyspace) < Some(role))
            .await;
    }

    /// Ends when it has a lower role than at some time since the call.
    #[cfg(feature = "etcd")]
    pub(crate) async fn loses_role(&self, keyspace: &str) {
        let (mut known, mut before) = (self.roles.known.subscribe(), None);
        let has_lost = |it: &Callers| {
            let now = self.role_by(it, keyspace);
            now < std::mem::replace(&mut before, now)
        };
        let _ = known.wait_for(has_lost).await;
        tracing::info!(
            principal = self.name,
            "a connection is closed, because its role was revoked or lowered"
        );
    }
}
