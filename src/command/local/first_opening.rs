//! Decides whether a store that no door has served yet may open.
//!
//! An operator who moves from etcd one host at a time leaves that etcd running on the other hosts. A door that opened
//! on the first host would take writes beside it. So a store opens for the first time only if no running node sees the
//! port of its door taken, or saw that while the store existed. A node that has objected may then be restarted while
//! its etcd keeps running, so its objection is stored here, and holds until that node withdraws it.
//!
//! Once any door has served the store, this check is over: a stray listener on one host must not shut the other doors.

use super::data_directory::{OPENED_STORE_FILE, REFUSED_BY_FILE};
use super::marker::Marker;
use margay_node::runtime::service_state;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::ServiceState;
use std::path::Path;

/// Each node of the cluster, with the state of its services if it has answered.
pub(crate) type NodeStates = Vec<(NodeId, Option<ServiceState>)>;

/// The records of a node about the first opening of its store.
#[derive(Clone)]
pub(super) struct FirstOpening {
    opened_store: Marker,
    refused_by: Marker,
}

/// Why a store must not open yet, and how an operator can overrule that.
pub(super) struct Objection {
    pub(super) reason: String,
    pub(super) remedy: String,
}

impl FirstOpening {
    /// Loads the records, and makes them visible to the other nodes.
    pub(super) fn load(data: &Path) -> Self {
        let opened_store = Marker::new(data, OPENED_STORE_FILE);
        let group = opened_store
            .read()
            .and_then(|it| it.parse().ok())
            .map(GroupId::new);
        service_state::update(|it| it.opened_store = group);
        let refused_by = Marker::new(data, REFUSED_BY_FILE);
        Self {
            opened_store,
            refused_by,
        }
    }

    /// Checks that the store of this group may open, and records that it does.
    ///
    /// # Errors
    /// No door has served the store yet, and a node objects.
    pub(super) fn open(
        &self,
        keyspace: &str,
        group: GroupId,
        ask_nodes: impl FnOnce() -> NodeStates,
    ) -> Result<(), Objection> {
        if service_state::current().opened_store == Some(group) {
            return Ok(());
        }
        let nodes = ask_nodes();
        let mut states = nodes.iter().filter_map(|(_, state)| state.as_ref());
        if !states.any(|it| has_opened(it, keyspace, group)) {
            self.require_consent(&nodes, keyspace, group)?;
        }
        self.opened_store.write(&group.to_string());
        self.refused_by.remove();
        service_state::update(|it| it.opened_store = Some(group));
        Ok(())
    }

    fn require_consent(
        &self,
        nodes: &NodeStates,
        keyspace: &str,
        group: GroupId,
    ) -> Result<(), Objection> {
        let stored = self.refused_by.read().unwrap_or_default();
        let mut words = stored.split(' ');
        let is_of_this_store = words.next() == Some(&group.to_string());
        let earlier: Vec<&str> = words.filter(|_| is_of_this_store).collect();
        let mut record = group.to_string();
        let mut first: Option<Objection> = None;
        for (node, state) in nodes {
            let objection = match state {
                Some(state) => objection_of(*node, state, keyspace, group),
                None if earlier.contains(&node.to_string().as_str()) => {
                    Some(self.stored_objection(*node))
                }
                None => None,
            };
            if objection.is_some() {
                record += &format!(" {node}");
            }
            first = first.or(objection);
        }
        if first.is_some() && record != stored {
            self.refused_by.write(&record);
        }
        first.map_or(Ok(()), Err)
    }

    fn stored_objection(&self, node: NodeId) -> Objection {
        let file = self.refused_by.path().display();
        Objection {
            reason: format!(
                "the port of the door was taken on node {node}, which does not answer now"
            ),
            remedy: format!("start that node, or to serve this store, remove {file}"),
        }
    }
}

fn has_opened(state: &ServiceState, keyspace: &str, group: GroupId) -> bool {
    // A door that keeps running while its keyspace is replaced serves the new store without a new start.
    let is_serving = state.serving_children.iter().any(|verb| verb == "etcd");
    state.opened_store == Some(group)
        || (is_serving && state.door_keyspace.as_deref() == Some(keyspace))
}

fn objection_of(
    node: NodeId,
    state: &ServiceState,
    keyspace: &str,
    group: GroupId,
) -> Option<Objection> {
    let refuses_store =
        state.door_keyspace.as_deref() == Some(keyspace) && state.refused_store >= Some(group);
    let reason = match &state.taken_address {
        Some(address) => {
            format!(
                "another program has {address} on node {node}, perhaps an etcd that still takes writes"
            )
        }
        None if refuses_store => {
            format!(
                "the port of the door was taken on node {node}, and this store may not have the data of that etcd"
            )
        }
        None => return None,
    };
    let remedy =
        "to serve this store, remove the file port-taken-PORT from the directory of that node"
            .to_owned();
    Some(Objection { reason, remedy })
}
