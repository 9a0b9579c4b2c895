//! Decides whether a *door* (the node's etcd proxy) may *open* a store, that is, begin to serve it. A *store* is the
//! keyspace behind a door, and is identified by the number of its Raft group.
//!
//! An operator may migrate from etcd one host at a time, while etcd still runs on the other hosts. If the door on the
//! first host opened, both the door and etcd would accept writes. These rules prevent that:
//!
//! * A node *objects* to a store if another program listens on its door's port, or did so while the store existed.
//! * An objecting node may stop or leave while its etcd keeps running. So each node records the objections that it
//!   receives, and also copies the records of other nodes.
//! * A node may have missed an objection. So it needs answers from a majority of the nodes before it opens the store.
//! * A recorded objection is *withdrawn* when its node answers again, has a door for the keyspace, and no longer
//!   objects. A node that was replaced or moved cannot withdraw, because its new host may never have had the etcd.
//! * A node that times out when the store first appears may be recorded as objecting (see `timed_out_objectors`).
//!
//! An operator can override the recorded objections and the need for a majority by creating the file `store-permitted`.
//!
//! These rules are skipped if this node, or a node that answers, has already served the store: a stray listener on one
//! host must not keep the other doors closed.

use super::data_directory::{OPENED_STORE_FILE, PERMITTED_FILE, REFUSED_BY_FILE};
use super::marker::Marker;
use margay_client::operator::OperatorError;
use margay_node::runtime::service_state;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MapNode, Objector, ServiceState};
use std::path::Path;

/// A node of the cluster map, and the answer that came from its address.
pub(crate) struct ServiceAnswer {
    pub(crate) node: MapNode,
    /// The state that the process at the node's address has reported. That process need not be `node`: after a disk was
    /// replaced, it runs on another data directory.
    pub(crate) state: Result<ServiceState, OperatorError>,
}

/// The group of a store, and the nodes that object to opening it.
type ObjectionRecord = (GroupId, Vec<Objector>);

/// The state that this node keeps to decide on the first opening of a store.
#[derive(Clone)]
pub(super) struct FirstOpening {
    /// The file that names the store that this node last served.
    opened_store: Marker,
    /// The file that records the nodes that object to a store.
    objectors_file: Marker,
    /// The file with which an operator overrides the recorded objections.
    permitted: Marker,
    /// Whether `note_no_store` was called since `open` last asked the nodes. If so, the next store is a new one.
    was_store_missing: bool,
}

/// The reason why a store must not open yet, and how an operator can override it.
pub(super) struct Objection {
    pub(super) reason: String,
    pub(super) remedy: String,
}

impl FirstOpening {
    /// Reads which store this node last served, and makes that visible to the other nodes.
    pub(super) fn load(data: &Path) -> Self {
        let opened_store = Marker::new(data, OPENED_STORE_FILE);
        let group = opened_store
            .read()
            .and_then(|it| it.parse().ok())
            .map(GroupId::new);
        service_state::update(|it| it.opened_store = group);
        let objectors_file = Marker::new(data, REFUSED_BY_FILE);
        Self {
            opened_store,
            objectors_file,
            permitted: Marker::new(data, PERMITTED_FILE),
            was_store_missing: false,
        }
    }

    /// Records that the store is missing or being restored, so the next store is a new one. Deletes `store-permitted`,
    /// because the operator's permission was not given for that new store.
    pub(super) fn note_no_store(&mut self) {
        self.permitted.remove();
        self.was_store_missing = true;
    }

    /// Makes the recorded objections visible to the other nodes.
    pub(super) fn publish_record(&self) {
        let record = self.read_record();
        service_state::update(|it| it.recorded_objections = record);
    }

    /// Checks that the store with this group may open, and records that it has opened.
    ///
    /// # Errors
    /// Fails if neither this node nor an answering node has served the store yet, and `require_consent` fails.
    pub(super) fn open(
        &mut self,
        keyspace: &str,
        group: GroupId,
        ask_nodes: impl FnOnce() -> Vec<ServiceAnswer>,
    ) -> Result<(), Objection> {
        if service_state::current().opened_store == Some(group) {
            return Ok(());
        }
        let (nodes, is_new_store) = (ask_nodes(), std::mem::take(&mut self.was_store_missing));
        let mut states = nodes.iter().filter_map(member_state);
        if !states.any(|it| has_opened(it, keyspace, group)) {
            self.require_consent(&nodes, keyspace, group, is_new_store)?;
        }
        self.opened_store.write(&group.to_string());
        self.objectors_file.remove();
        self.permitted.remove();
        service_state::update(|it| it.opened_store = Some(group));
        self.publish_record();
        Ok(())
    }

    /// Updates this node's record of objectors, and fails if a node objects now.
    ///
    /// Unless `store-permitted` exists, it also fails in these cases:
    ///
    /// * This node or an answering node has recorded an objection that was not withdrawn.
    /// * Fewer than a majority of the nodes have answered.
    fn require_consent(
        &self,
        nodes: &[ServiceAnswer],
        keyspace: &str,
        group: GroupId,
        is_new_store: bool,
    ) -> Result<(), Objection> {
        // Drop a recorded objector that is watching its port again. If it still objects, its answer says so below.
        let unwithdrawn = |record: Option<&ObjectionRecord>| -> Vec<Objector> {
            let record = record.filter(|(store, _)| *store == group);
            let objectors = record.into_iter().flat_map(|(_, objectors)| objectors);
            let absent = objectors.filter(|it| why_unwatched(it, nodes, keyspace).is_some());
            absent.cloned().collect()
        };
        let current_objections: Vec<(Objector, Objection)> = nodes
            .iter()
            .filter_map(|answer| {
                let state = answer.state.as_ref().ok()?;
                let objection = current_objection(answer.node.node, state, keyspace, group)?;
                Some((objector_at(answer), objection))
            })
            .collect();

        let mut objectors = unwithdrawn(self.read_record().as_ref());
        for state in nodes.iter().filter_map(member_state) {
            objectors.extend(unwithdrawn(state.recorded_objections.as_ref()));
        }
        // Nodes that time out count as objectors only if the store is new. An existing store may have been served for
        // years by an old release, which did not record the opening.
        let unchecked = timed_out_objectors(nodes).filter(|_| is_new_store);
        objectors.extend(
            current_objections
                .iter()
                .map(|(it, _)| it.clone())
                .chain(unchecked),
        );
        // With a fixed order, the file is written only when the set of objectors changes.
        objectors.sort_unstable();
        objectors.dedup();
        self.save_objectors(group, &objectors);

        if let Some((_, objection)) = current_objections.into_iter().next() {
            return Err(objection);
        }
        if self.permitted.read().is_some() {
            return Ok(());
        }
        let unwatched = objectors.iter().find_map(|objector| {
            let situation = why_unwatched(objector, nodes, keyspace)?;
            Some(recorded_objection(objector.node, situation))
        });
        let objection = unwatched
            .or_else(|| listed_objection(nodes, group))
            .or_else(|| missing_majority(nodes));
        objection.map_or(Ok(()), Err)
    }

    /// Reads this node's record of objectors. Returns `None` if the file is missing or invalid.
    fn read_record(&self) -> Option<ObjectionRecord> {
        serde_json::from_str(&self.objectors_file.read()?).ok()
    }

    fn save_objectors(&self, group: GroupId, objectors: &[Objector]) {
        let text = serde_json::json!([group, objectors]).to_string();
        if objectors.is_empty() {
            self.objectors_file.remove();
        } else if self.objectors_file.read().as_ref() != Some(&text) {
            self.objectors_file.write(&text);
        }
        self.publish_record();
    }
}

/// Returns the state that a node has reported. Returns `None` if the node has not answered, or if its incarnation (the
/// id of its data directory) differs from the one in the cluster map. Version 0.1.2 reports a zero incarnation, which
/// is accepted.
fn member_state(answer: &ServiceAnswer) -> Option<&ServiceState> {
    let state = answer.state.as_ref().ok();
    state.filter(|it| it.incarnation == answer.node.incarnation || it.incarnation.is_zero())
}

/// Builds the `Objector` for a node. Uses the incarnation from its answer, or the one from the cluster map if it has
/// not answered.
fn objector_at(answer: &ServiceAnswer) -> Objector {
    let node = &answer.node;
    let state = answer.state.as_ref();
    let incarnation = state.map_or(node.incarnation, |it| it.incarnation);
    Objector::new(node.node, incarnation, node.address.clone())
}

/// Returns `None` if `objector` is still watching its door's port. That requires an answer from the same data directory
/// at the same address, with a door for `keyspace`.
///
/// Otherwise returns the reason as a phrase for a message, such as "does not answer now".
fn why_unwatched(
    objector: &Objector,
    nodes: &[ServiceAnswer],
    keyspace: &str,
) -> Option<&'static str> {
    let Some(answer) = nodes.iter().find(|it| it.node.node == objector.node) else {
        return Some("is no member now");
    };
    let Ok(state) = &answer.state else {
        return Some("does not answer now");
    };
    if state.incarnation != objector.incarnation {
        Some("has another data directory now")
    } else if answer.node.address != objector.address {
        Some("has another address now")
    } else if state.door_keyspace.as_deref() != Some(keyspace) {
        Some("has no door for this keyspace now")
    } else {
        None
    }
}

/// Returns the nodes that timed out, as objectors. Such a node may be running, with an etcd on its door's port. A node
/// that refuses the connection is not included.
///
/// The result is empty unless some node is waiting for an etcd's data to be imported. Without that, there is no sign of
/// an etcd.
fn timed_out_objectors(nodes: &[ServiceAnswer]) -> impl Iterator<Item = Objector> {
    let mut states = nodes.iter().flat_map(|it| &it.state);
    let awaits_import = states.any(|it| it.services.awaits_import);
    let timed_out = nodes
        .iter()
        .filter(move |it| awaits_import && matches!(it.state, Err(OperatorError::TimedOut { .. })));
    timed_out.map(objector_at)
}

/// Returns an objection if any answering node still has an objector to this store in its record.
///
/// The objection may look withdrawn to this node and still hold. Suppose that this node is the objector, and its
/// directory was copied to another host. It then still reaches itself under its old address, so only other nodes can
/// notice the move.
fn listed_objection(nodes: &[ServiceAnswer], group: GroupId) -> Option<Objection> {
    nodes.iter().find_map(|answer| {
        let (store, objectors) = member_state(answer)?.recorded_objections.as_ref()?;
        let objector = objectors.first().filter(|_| *store == group)?;
        let situation = format!("node {} still lists as objecting", answer.node.node);
        Some(recorded_objection(objector.node, &situation))
    })
}

/// Returns an objection unless a majority of the nodes has answered.
fn missing_majority(nodes: &[ServiceAnswer]) -> Option<Objection> {
    let answers = nodes.iter().filter_map(member_state).count();
    (answers <= nodes.len() / 2).then(|| Objection {
        reason: "a majority of the nodes must answer before this door first serves it".to_owned(),
        remedy: format!("start the other nodes, or {}", permission_remedy()),
    })
}

/// Builds the `Objection` for a recorded objector. `situation` says why its objection still holds.
fn recorded_objection(node: NodeId, situation: &str) -> Objection {
    Objection {
        reason: format!("an etcd may have the port of the door on node {node}, which {situation}"),
        remedy: permission_remedy(),
    }
}

fn permission_remedy() -> String {
    format!(
        "to serve this store all the same, create the file {PERMITTED_FILE} in the data directory of a node with a door"
    )
}

/// Returns whether the node with this state serves the store, or has served it.
fn has_opened(state: &ServiceState, keyspace: &str, group: GroupId) -> bool {
    // A door that keeps running while its keyspace is replaced serves the new store without a restart, so
    // `opened_store` still names the old store.
    let is_serving = state
        .serving_children
        .iter()
        .any(|subcommand| subcommand == "etcd");
    state.opened_store == Some(group)
        || (is_serving && state.door_keyspace.as_deref() == Some(keyspace))
}

/// Returns the objection of a node whose door's port is taken now, or was taken while this store or a newer one
/// existed. Newer stores have higher group numbers.
fn current_objection(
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
